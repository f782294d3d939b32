//! `simulate shrink`: finds a smaller plan that breaks the same promise.

use std::io;
use std::panic;
use std::path::PathBuf;
use std::process::ExitCode;

use quorate_testkit::recipes::steady;
use quorate_testkit::shrink::{Budget, Shrunk, shrink};
use quorate_testkit::{Failure, Options, Plan};

use crate::arguments::{self, ArgList, only_file};
use crate::replay::read_plan;
use crate::workload::run_plan;
use crate::{UNUSABLE, say};

struct ShrinkArgs {
    plan: PathBuf,
    out: PathBuf,
    budget: Budget,
    options: Options,
}

/// Runs the command.
pub(crate) fn main(words: ArgList) -> Result<io::Result<ExitCode>, String> {
    Ok(shrink_file(&parse(words)?))
}

fn parse(mut words: ArgList) -> Result<ShrinkArgs, String> {
    let mut options = Options::default();
    let mut budget = Budget::default();
    let mut plan = None;
    let mut out = None;
    while let Some(word) = words.next() {
        match word.as_str() {
            "--runs" => budget = words.parse(&word, parse_budget)?,
            "--out" => out = Some(words.value(&word)?.into()),
            "--sabotage" => options.sabotage = Some(words.parse(&word, arguments::sabotage)?),
            _ => only_file(&mut plan, word)?,
        }
    }
    let plan: PathBuf = plan.ok_or_else(|| "shrink needs the file of a plan".to_owned())?.into();
    let out = out.unwrap_or_else(|| plan.with_extension("small.json"));
    Ok(ShrinkArgs { plan, out, budget, options })
}

/// Parses a number of runs. Their budget has no time limit, so every machine finds the same plan.
pub(crate) fn parse_budget(text: &str) -> Option<Budget> {
    let runs_max = arguments::positive(text)?;
    Some(Budget { runs_max, time_max: std::time::Duration::MAX, ..Budget::default() })
}

fn shrink_file(request: &ShrinkArgs) -> io::Result<ExitCode> {
    let Some(plan) = read_plan(&request.plan) else { return Ok(ExitCode::from(UNUSABLE)) };
    let Err(failure) = run_plan(&plan, &request.options) else {
        say("the plan breaks no promise: there is nothing to shrink")?;
        return Ok(ExitCode::FAILURE);
    };
    let shrunk = shrink_quietly(&plan, failure, &request.options, request.budget);
    std::fs::write(&request.out, shrunk.plan.to_json())?;
    say(&format!("VIOLATION {}", shrunk.failure.report()))?;
    say(&format!(
        "{} faults and {} operations were left after {} runs, in {}",
        shrunk.plan.faults.len(),
        shrunk.plan.operations.len(),
        shrunk.runs,
        request.out.display()
    ))?;
    Ok(ExitCode::SUCCESS)
}

/// Shrinks a plan without printing the panics of members, which may be the failure itself.
pub(crate) fn shrink_quietly(
    plan: &Plan,
    failure: Box<Failure>,
    options: &Options,
    budget: Budget,
) -> Shrunk {
    let options = Options { timeline: false, lines_max: 0, ..options.clone() };
    // A steady plan has no faults to remove, and its limits follow from its conditions.
    let budget = if steady::is_steady(plan) { Budget { runs_max: 0, ..budget } } else { budget };
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let shrunk = shrink(plan, failure, &|plan| run_plan(plan, &options), budget);
    panic::set_hook(hook);
    shrunk
}
