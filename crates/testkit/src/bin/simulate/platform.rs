//! `simulate platform`: runs identical replicas on a platform that scales, moves and wipes them.

use std::io;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quorate_testkit::{Failure, platform};

use crate::arguments::{self, ArgList};
use crate::say;

/// Runs the command.
pub(crate) fn main(mut words: ArgList) -> Result<io::Result<ExitCode>, String> {
    let mut seeds = 0..200;
    let mut threads = 1;
    let mut lines_max = 0;
    let mut only = None;
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => seeds = words.parse(&word, arguments::seeds)?,
            "--threads" => threads = words.parse(&word, arguments::positive)?,
            "--episode" => only = Some(words.parse(&word, platform::episode)?),
            "--trace" => lines_max = usize::MAX,
            _ => return Err(format!("{word} is unknown")),
        }
    }
    Ok(run(seeds, only, threads, lines_max))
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
    let present = |failure: &Failure| {
        failed.fetch_add(1, Ordering::Relaxed);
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
            match platform::run_episode(seed, only, lines_max) {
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
    say(&format!("{} seeds in {:.1?}, {failed} broke a promise", count?, begun.elapsed()))?;
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The run ends after so many seeds have broken a promise.
const FAILURES_MAX: u64 = 8;
