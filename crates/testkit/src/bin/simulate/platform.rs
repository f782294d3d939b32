//! `simulate platform`: runs identical replicas on a platform that scales, moves and wipes them.

use std::io;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quorate_testkit::{Failure, exemptions, platform};

use crate::arguments::{self, ArgList};
use crate::say;

/// Runs the command.
pub(crate) fn main(mut words: ArgList) -> Result<io::Result<ExitCode>, String> {
    let mut seeds = None;
    let mut threads = 1;
    let mut lines_max = 0;
    let mut only = None;
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => seeds = Some(words.parse(&word, arguments::seeds)?),
            "--threads" => threads = words.parse(&word, arguments::positive)?,
            "--episode" => only = Some(words.parse(&word, platform::episode)?),
            "--trace" => lines_max = usize::MAX,
            _ => return Err(format!("{word} is unknown")),
        }
    }
    if !cfg!(all(target_os = "linux", target_env = "gnu")) {
        return Err("the platform needs Linux with glibc".to_owned());
    }
    Ok(match seeds {
        None if is_replay() && lines_max == 0 => shrink(0, only, threads),
        seeds => run(seeds.unwrap_or(0..200), only, threads, lines_max),
    })
}

/// Returns whether the environment selects what a simulation runs.
fn is_replay() -> bool {
    let is_set = |name| std::env::var_os(name).is_some_and(|it| !it.is_empty());
    ["QUORATE_PLAN", "QUORATE_SEED", "QUORATE_SEEDS"].into_iter().any(is_set)
}

fn run(
    seeds: Range<u64>,
    only: Option<usize>,
    threads: usize,
    lines_max: usize,
) -> io::Result<ExitCode> {
    let begun = Instant::now();
    let next = AtomicU64::new(seeds.start);
    let failed = AtomicU64::new(0);
    let lowest = AtomicU64::new(u64::MAX);
    let present = |failure: &Failure| {
        failed.fetch_add(1, Ordering::Relaxed);
        lowest.fetch_min(failure.seed, Ordering::Relaxed);
        failure.lines.iter().try_for_each(|line| say(line))?;
        say(&failure.report())
    };
    let work = || -> io::Result<u64> {
        let mut count = 0;
        while failed.load(Ordering::Relaxed) < FAILURES_MAX {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if !seeds.contains(&seed) {
                break;
            }
            count += 1;
            match platform::run(seed, only, lines_max) {
                Ok(report) => report.lines.iter().try_for_each(|line| say(line))?,
                Err(failure) => present(&failure)?,
            }
        }
        Ok(count)
    };
    let count: io::Result<u64> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let panicked = |_| Err(io::Error::other("a thread panicked"));
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(panicked)).sum()
    });
    let failed = failed.into_inner();
    say(&exemptions::summary())?;
    say(&format!("{} seeds in {:.1?}, {failed} broke a promise", count?, begun.elapsed()))?;
    if failed == 0 || is_replay() {
        return Ok(u8::from(failed > 0).into());
    }
    shrink(lowest.into_inner(), only, threads).and(Ok(ExitCode::FAILURE))
}

/// Runs a seed, or what the environment selects, and shrinks a failure.
fn shrink(seed: u64, only: Option<usize>, threads: usize) -> io::Result<ExitCode> {
    let sim = platform::simulation(only).seeds(seed..seed + 1).threads(threads);
    match sim.export("target/quorate").try_run() {
        Ok(summary) => say(&summary.to_string()).and(Ok(ExitCode::SUCCESS)),
        Err(finding) => say(&format!("\n{finding}")).and(Ok(ExitCode::FAILURE)),
    }
}

/// The run ends after so many seeds have broken a promise.
const FAILURES_MAX: u64 = 8;
