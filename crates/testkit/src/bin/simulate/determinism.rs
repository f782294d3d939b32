//! `simulate determinism`: runs every seed twice, the second time in a new process, and checks that
//! both runs are the same.

use std::io;
use std::ops::Range;
use std::process::{Command, ExitCode};
use std::time::Duration;

use quorate_testkit::{MembersRange, Options};
use serde::{Deserialize, Serialize};

use crate::arguments::{self, ArgList};
use crate::say;
use crate::workload::{WorkloadArg, run_plan};

struct DeterminismArgs {
    seeds: Range<u64>,
    members: Option<MembersRange>,
    time: Option<Duration>,
    /// Whether this is the second process, which prints the results of its runs.
    second: bool,
    trace: bool,
}

/// Result of a run, as far as two runs are compared.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct RunDigest {
    events: u64,
    hash: u64,
    checkpoints: Vec<u64>,
    /// Violation, if there was one.
    violation: Option<String>,
    /// All events as text, if they were requested.
    lines: Vec<String>,
}

/// Runs the command.
pub(crate) fn main(words: ArgList) -> Result<io::Result<ExitCode>, String> {
    let request = parse(words)?;
    Ok(if request.second { report(&request) } else { determinism(&request) })
}

fn parse(mut words: ArgList) -> Result<DeterminismArgs, String> {
    let mut request =
        DeterminismArgs { seeds: 0..20, members: None, time: None, second: false, trace: false };
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => request.seeds = words.parse(&word, arguments::seeds)?,
            "--members" => request.members = Some(words.parse(&word, |text| text.parse().ok())?),
            "--time" => request.time = Some(words.parse(&word, arguments::time)?),
            "--second" => request.second = true,
            "--trace" => request.trace = true,
            _ => return Err(format!("{word} is unknown")),
        }
    }
    Ok(request)
}

fn determinism(request: &DeterminismArgs) -> io::Result<ExitCode> {
    for seed in request.seeds.clone() {
        let first = run_here(request, seed, false);
        let second = run_there(request, seed, false)?;
        let Some(difference) = compare(&first, &second) else { continue };
        say(&format!("seed {seed} ran differently the second time: {difference}"))?;
        let first = run_here(request, seed, true);
        let second = run_there(request, seed, true)?;
        say(&match first_difference(&first.lines, &second.lines) {
            Some((position, first, second)) => {
                format!("event {position} was\n  {first}\nand the second time\n  {second}")
            }
            None => "the texts of all events are equal".to_owned(),
        })?;
        return Ok(ExitCode::FAILURE);
    }
    let count = request.seeds.end - request.seeds.start;
    say(&format!("{count} seeds ran the same twice, the second time in another process"))?;
    Ok(ExitCode::SUCCESS)
}

/// Runs a seed in this process.
fn run_here(request: &DeterminismArgs, seed: u64, lines: bool) -> RunDigest {
    let options = Options {
        members: request.members.map(|range| range.draw(seed)),
        duration: request.time,
        lines_max: if lines { usize::MAX } else { 0 },
        ..Options::default()
    };
    match run_plan(&WorkloadArg::Mixed.plan(seed, &options), &options) {
        Ok(report) => RunDigest {
            events: report.events,
            hash: report.trace_hash,
            checkpoints: report.checkpoints,
            violation: None,
            lines: report.lines,
        },
        Err(failure) => {
            let violation = Some(failure.to_string());
            RunDigest { violation, lines: failure.lines, ..RunDigest::default() }
        }
    }
}

/// Runs a seed in a new process.
fn run_there(request: &DeterminismArgs, seed: u64, lines: bool) -> io::Result<RunDigest> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["determinism", "--second", "--seeds", &seed.to_string()]);
    if let Some(members) = request.members {
        command.args(["--members", &members.to_string()]);
    }
    if let Some(time) = request.time {
        command.args(["--time", &time.as_secs().to_string()]);
    }
    if lines {
        command.arg("--trace");
    }
    let output = command.output()?;
    if !output.status.success() {
        let problem = String::from_utf8_lossy(&output.stderr).into_owned();
        return Err(io::Error::other(format!("the second process failed: {problem}")));
    }
    serde_json::from_slice(&output.stdout).map_err(io::Error::other)
}

/// Runs the seeds in the second process and prints the result of each run.
fn report(request: &DeterminismArgs) -> io::Result<ExitCode> {
    for seed in request.seeds.clone() {
        let seen = run_here(request, seed, request.trace);
        say(&serde_json::to_string(&seen).map_err(io::Error::other)?)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the first difference between two runs, if there is one.
fn compare(first: &RunDigest, second: &RunDigest) -> Option<String> {
    if first == second {
        return None;
    }
    if first.violation != second.violation {
        let words =
            |seen: &RunDigest| seen.violation.clone().unwrap_or_else(|| "no violation".into());
        return Some(format!("{}, then {}", words(first), words(second)));
    }
    // Each checkpoint covers all events before it, so all checkpoints after the first different one
    // differ, too.
    let shared = first.checkpoints.len().min(second.checkpoints.len());
    let first_half = &first.checkpoints[..shared];
    let second_half = &second.checkpoints[..shared];
    let mut equal = 0..shared;
    while !equal.is_empty() {
        let middle = equal.start + equal.len() / 2;
        if first_half[middle] == second_half[middle] {
            equal.start = middle + 1;
        } else {
            equal.end = middle;
        }
    }
    let from = equal.start * CHECKPOINT_EVENTS;
    Some(format!("within the {CHECKPOINT_EVENTS} events from number {from} on"))
}

/// Returns the first line in which two traces differ, and its number from 0.
fn first_difference<'a>(
    first: &'a [String],
    second: &'a [String],
) -> Option<(usize, &'a str, &'a str)> {
    let line =
        |lines: &'a [String], position: usize| lines.get(position).map_or("the end", |line| line);
    let longest = first.len().max(second.len());
    let position = (0..longest).find(|position| first.get(*position) != second.get(*position))?;
    Some((position, line(first, position), line(second, position)))
}

/// Number of events between two checkpoints.
const CHECKPOINT_EVENTS: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(checkpoints: &[u64]) -> RunDigest {
        RunDigest {
            checkpoints: checkpoints.to_vec(),
            hash: checkpoints.len() as u64,
            ..RunDigest::default()
        }
    }

    #[test]
    fn the_first_checkpoint_that_differs_is_found() {
        assert_eq!(compare(&seen(&[1, 2]), &seen(&[1, 2])), None);
        for position in 0..9 {
            let mut other: Vec<u64> = (0..9).collect();
            other[position..].iter_mut().for_each(|checkpoint| *checkpoint += 100);
            let same: Vec<u64> = (0..9).collect();
            let from = position * CHECKPOINT_EVENTS;
            let expected = format!("within the 1024 events from number {from} on");
            assert_eq!(compare(&seen(&same), &seen(&other)), Some(expected));
        }
        let after = Some("within the 1024 events from number 1024 on".to_owned());
        assert_eq!(compare(&seen(&[1]), &seen(&[1, 2])), after);
    }

    #[test]
    fn a_violation_in_one_of_two_runs_is_reported() {
        let broken = RunDigest { violation: Some("one-vote".to_owned()), ..RunDigest::default() };
        let found = compare(&broken, &RunDigest::default());
        assert_eq!(found, Some("one-vote, then no violation".to_owned()));
    }

    #[test]
    fn the_first_line_that_differs_is_found() {
        let lines =
            |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let first = lines(&["a", "b"]);
        let second = lines(&["a", "c", "d"]);
        assert_eq!(first_difference(&first, &second), Some((1, "b", "c")));
        assert_eq!(first_difference(&first[..1], &second[..2]), Some((1, "the end", "c")));
        assert_eq!(first_difference(&first, &first), None);
    }
}
