//! Moments of power failures, drawn from a recording and checked on several threads.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, thread};

use quorate_types::SplitMix64;
use tempfile::TempDir;

use super::disk::{Change, Loss, Outage, Recording};

/// A power failure, and what the program was doing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) phase: &'static str,
    pub(crate) outage: Outage,
}

/// Draws `count` moments: before and after the ends of syncs, and some between; equally many in
/// each phase. `phases` has for each change what the program was doing.
pub(crate) fn draw(
    recording: &Recording,
    phases: &[&'static str],
    count: usize,
    random: &mut SplitMix64,
) -> Vec<Moment> {
    let mut by_phase: BTreeMap<&'static str, Vec<usize>> = BTreeMap::new();
    for (index, (phase, change)) in phases.iter().zip(&recording.changes).enumerate() {
        if matches!(change, Change::Synced { .. }) || index % BETWEEN == 0 {
            by_phase.entry(phase).or_default().extend([index, index + 1]);
        }
    }
    let turns = by_phase.iter().cycle().take(count).enumerate();
    let moments = turns.map(|(turn, (phase, indexes))| {
        let after = indexes[random.below(indexes.len() as u64) as usize];
        let loss = Loss::ALL[(turn / by_phase.len()) % Loss::ALL.len()];
        Moment { phase, outage: Outage { after, loss, seed: random.draw() } }
    });
    moments.collect()
}

/// Results after power failures, and errors.
pub(crate) struct Findings<T> {
    pub(crate) good: Vec<(&'static str, T)>,
    pub(crate) bad: Vec<String>,
}

impl<T: Send> Findings<T> {
    pub(crate) fn new() -> Self {
        Self { good: Vec::new(), bad: Vec::new() }
    }

    /// Checks every moment and adds the results.
    pub(crate) fn add(
        &mut self,
        recording: &Recording,
        moments: &[Moment],
        judge: impl Fn(&Moment) -> Result<T, String> + Sync,
    ) {
        let next = AtomicUsize::new(0);
        let findings = Mutex::new(self);
        let work = || {
            while let Some(moment) = moments.get(next.fetch_add(1, Ordering::Relaxed)) {
                let found = judge(moment);
                let mut findings = findings.lock().expect("no worker panicked");
                match found {
                    Ok(found) => findings.good.push((moment.phase, found)),
                    Err(finding) => {
                        let kept = match findings.bad.len() {
                            0..KEPT_MAX => keep(recording, moment),
                            _ => String::new(),
                        };
                        findings.bad.push(format!("{moment:?}: {finding}{kept}"));
                    }
                }
            }
        };
        thread::scope(|scope| (0..WORKERS).for_each(|_| drop(scope.spawn(work))));
    }

    /// Fails if there was any error, or if one of `phases` never occurred.
    pub(crate) fn check(&self, phases: &[&str]) {
        let bad = &self.bad;
        assert!(bad.is_empty(), "{} findings:\n{}", bad.len(), bad.join("\n"));
        for phase in phases {
            assert!(self.good.iter().any(|(met, _)| met == phase), "{phase} was not reached");
        }
    }
}

/// Returns the number of power failures to try: `count`, multiplied by `QUORATE_OUTAGES`.
pub(crate) fn count(count: usize) -> usize {
    let factor = env::var("QUORATE_OUTAGES");
    factor.map_or(count, |factor| count * factor.parse::<usize>().expect("a number"))
}

/// Writes the content of the disk to a permanent folder: opening it repeats the finding.
fn keep(recording: &Recording, moment: &Moment) -> String {
    let folder = TempDir::new().expect("a temporary folder").keep();
    recording.image(moment.outage).write(&folder).expect("writable");
    format!("; what the disk held is kept in {}", folder.display())
}

const WORKERS: usize = 2;
/// Besides the syncs, one change in this many is a moment for a power failure.
const BETWEEN: usize = 10;
const KEPT_MAX: usize = 5;
