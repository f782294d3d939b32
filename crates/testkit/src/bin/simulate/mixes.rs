//! `simulate mixes`: finds small combinations of fault classes that reach situations which are rare
//! in other runs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_testkit::{Counts, FaultClass, Faults, Level, Options, run_seed};

use crate::arguments::{self, ArgList};
use crate::say;

struct MixesArgs {
    /// Seeds of the usual draw, which all mixes are compared with.
    seeds: Range<u64>,
    /// Number of seeds for each mix.
    each: u64,
    threads: usize,
    /// Number of mixes to show.
    shown: usize,
}

/// A counter of a run, and the power of two that its value reached.
type CounterBucket = (&'static str, u32);

/// What the runs of a mix reached.
#[derive(Default)]
struct MixCoverage {
    buckets: BTreeMap<CounterBucket, u64>,
    time: Duration,
    failures: u64,
}

/// Runs the command.
pub(crate) fn main(words: ArgList) -> Result<io::Result<ExitCode>, String> {
    Ok(run(&parse(words)?))
}

fn parse(mut words: ArgList) -> Result<MixesArgs, String> {
    let mut request = MixesArgs { seeds: 0..2_000, each: 8, threads: 1, shown: 20 };
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => request.seeds = words.parse(&word, arguments::seeds)?,
            "--each" => request.each = words.parse(&word, arguments::positive)?,
            "--threads" => request.threads = words.parse(&word, arguments::positive)?,
            "--shown" => request.shown = words.parse(&word, arguments::positive)?,
            _ => return Err(format!("{word} is unknown")),
        }
    }
    Ok(request)
}

fn run(request: &MixesArgs) -> io::Result<ExitCode> {
    let classes: Vec<FaultClass> =
        FaultClass::all().filter(|class| *class <= FaultClass::ActorStalls).collect();
    let pairs = classes.iter().enumerate().flat_map(|(position, one)| {
        classes[position + 1..].iter().map(|other| vec![*one, *other]).collect::<Vec<_>>()
    });
    // The usual draw is split into pieces, so that all threads take part in it.
    let usual = request
        .seeds
        .clone()
        .step_by(PIECE as usize)
        .map(|first| (Vec::new(), first..request.seeds.end.min(first + PIECE)));
    let mixes = pairs.map(|mix| (mix, request.seeds.start..request.seeds.start + request.each));
    let work: Vec<(Vec<FaultClass>, Range<u64>)> = usual.chain(mixes).collect();
    let next = AtomicUsize::new(0);
    let results = Mutex::new(BTreeMap::new());
    std::thread::scope(|scope| {
        let one = || {
            while let Some((mix, seeds)) = work.get(next.fetch_add(1, Ordering::Relaxed)) {
                let reached = reach(mix, seeds.clone());
                let Ok(mut results) = results.lock() else { return };
                let known: &mut MixCoverage = results.entry(mix.clone()).or_default();
                known.add(reached);
            }
        };
        (0..request.threads).for_each(|_| drop(scope.spawn(one)));
    });
    let results = results.into_inner().map_err(|_| io::Error::other("a thread panicked"))?;
    report(results, request.shown)?;
    Ok(ExitCode::SUCCESS)
}

impl MixCoverage {
    fn add(&mut self, other: Self) {
        for (bucket, runs) in other.buckets {
            *self.buckets.entry(bucket).or_default() += runs;
        }
        self.time += other.time;
        self.failures += other.failures;
    }

    fn count(&mut self, counts: &Counts) {
        for (name, count) in counts.fields() {
            // A run that did something sixteen times has done it eight times, too.
            for power in 0..u64::BITS - count.leading_zeros() {
                *self.buckets.entry((name, power)).or_default() += 1;
            }
        }
    }
}

/// Runs seeds with only these fault classes, at their highest level; with the usual classes if none
/// is given.
fn reach(mix: &[FaultClass], seeds: Range<u64>) -> MixCoverage {
    let with = |faults: Faults, class: &FaultClass| faults.with(*class, Level::High);
    let faults = match mix {
        [] => Faults::swarm(),
        mix => mix.iter().fold(Faults::none(), with),
    };
    let options = Options { faults, ..Options::default() };
    let mut reached = MixCoverage::default();
    let begun = Instant::now();
    for seed in seeds {
        match run_seed(seed, &options) {
            Ok(report) => reached.count(&report.counts),
            Err(_) => reached.failures += 1,
        }
    }
    reached.time = begun.elapsed();
    reached
}

/// Shows the mixes, each by what it reaches beyond the usual draw and the mixes shown before.
fn report(mut results: BTreeMap<Vec<FaultClass>, MixCoverage>, shown: usize) -> io::Result<()> {
    let usual = results.remove(&Vec::new()).unwrap_or_default();
    say(&format!("{} failures and {:?} in the usual draw", usual.failures, usual.time))?;
    let is_rare =
        |position: &CounterBucket| usual.buckets.get(position).copied().unwrap_or(0) <= RARE_RUNS;
    let mut known: BTreeSet<CounterBucket> = BTreeSet::new();
    for _ in 0..shown {
        let new = |reached: &MixCoverage| -> Vec<CounterBucket> {
            let buckets = reached.buckets.keys().copied();
            buckets.filter(|position| is_rare(position) && !known.contains(position)).collect()
        };
        let best = results.iter().max_by_key(|(_, reached)| new(reached).len());
        let Some((mix, reached)) = best else { return Ok(()) };
        let (names, new): (Vec<&str>, _) = (mix.iter().map(|it| it.name()).collect(), new(reached));
        let mut buckets: Vec<&str> = new.iter().map(|(name, _)| *name).collect();
        buckets.dedup();
        let MixCoverage { time, failures, .. } = reached;
        say(&format!(
            "{:>4} in {time:.1?}, {failures} failures: {}: {}",
            new.len(),
            names.join(" "),
            buckets.join(", ")
        ))?;
        known.extend(new);
        let mix = mix.clone();
        results.remove(&mix);
    }
    Ok(())
}

/// Number of seeds of the usual draw that a thread runs at a time.
const PIECE: u64 = 50;

/// A situation is rare if at most this many runs of the usual draw reach it.
const RARE_RUNS: u64 = 1;
