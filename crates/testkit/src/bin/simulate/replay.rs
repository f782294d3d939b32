//! `simulate replay`: runs one plan from its file.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use quorate_testkit::{Options, Plan};

use crate::arguments::{self, ArgList, only_file};
use crate::workload::run_plan;
use crate::{UNUSABLE, complain, say};

struct ReplayArgs {
    plan: PathBuf,
    html: Option<PathBuf>,
    options: Options,
}

/// Runs the command.
pub(crate) fn main(words: ArgList) -> Result<io::Result<ExitCode>, String> {
    Ok(replay(&parse(words)?))
}

fn parse(mut words: ArgList) -> Result<ReplayArgs, String> {
    let mut options = Options { timeline: true, ..Options::default() };
    let mut plan = None;
    let mut html = None;
    while let Some(word) = words.next() {
        match word.as_str() {
            "--trace" => options.lines_max = usize::MAX,
            "--html" => html = Some(words.value(&word)?.into()),
            "--sabotage" => options.sabotage = Some(words.parse(&word, arguments::sabotage)?),
            _ => only_file(&mut plan, word)?,
        }
    }
    let plan = plan.ok_or_else(|| "replay needs the file of a plan".to_owned())?.into();
    Ok(ReplayArgs { plan, html, options })
}

/// Reads a plan; prints the reason if that fails.
pub(crate) fn read_plan(file: &Path) -> Option<Plan> {
    let read = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let plan = read.and_then(|text| Plan::from_json(&text).map_err(|error| error.to_string()));
    plan.map_err(|problem| complain(&format!("{}: {problem}", file.display()))).ok()
}

fn replay(request: &ReplayArgs) -> io::Result<ExitCode> {
    let Some(plan) = read_plan(&request.plan) else { return Ok(ExitCode::from(UNUSABLE)) };
    let (lines, timeline, code, verdict) = match run_plan(&plan, &request.options) {
        Ok(report) => {
            let verdict = format!(
                "no promise was broken: {} events, trace hash {:016x}",
                report.events, report.trace_hash
            );
            (report.lines, report.timeline, ExitCode::SUCCESS, verdict)
        }
        Err(failure) => {
            let verdict = format!("VIOLATION {}", failure.report());
            (failure.lines, failure.timeline, ExitCode::FAILURE, verdict)
        }
    };
    for line in &lines {
        say(line)?;
    }
    if let Some(timeline) = timeline {
        say(&timeline.to_text())?;
        if let Some(html) = &request.html {
            std::fs::write(html, timeline.to_html())?;
        }
    }
    say(&verdict)?;
    Ok(code)
}
