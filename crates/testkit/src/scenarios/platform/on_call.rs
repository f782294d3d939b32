//! Checks that each lasting harm is reported, and that orderly changes are not.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::monitoring::{Problem, ProblemKind};
use quorate::replicas::Readiness;

use super::conditions::{IDLE_UNTIL, WAS_DISTURBED};
use super::ledger::ledger;
use super::shape::SHAPE;
use super::{pods, roles};
use crate::service::executor::{ProcessId, now, sleep};
use crate::service::journal::{JOURNAL, ensure};
use crate::service::machines::{self, MachineKind};
use crate::service::platform::leader;
use crate::sim::secs;

/// Since when each of some states has held without a break.
struct Lasting<Key>(BTreeMap<Key, Duration>);

impl<Key: Ord + Copy> Lasting<Key> {
    /// Notes the present ones, and returns those that have held for so long.
    fn update(&mut self, present: impl Iterator<Item = Key>, time: Duration) -> Vec<Key> {
        let since = |key| (key, self.0.get(&key).copied().unwrap_or(now()));
        self.0 = present.map(since).collect();
        self.0.iter().filter(|(_, since)| now() >= **since + time).map(|(key, _)| *key).collect()
    }
}

/// Checks all pods, and never ends.
pub(super) async fn observe() {
    let mut lines_read = 0;
    let mut stalled = Lasting(BTreeMap::new());
    let mut absent = Lasting(BTreeMap::new());
    loop {
        let is_idle = now() < IDLE_UNTIL.get();
        sleep(secs(if is_idle { 10 } else { 1 })).await;
        lines_read = check_log(lines_read);
        check_writes(&mut stalled, is_idle);
        check_voters(&mut absent);
    }
}

/// Returns the problems that the process in a pod reports.
pub(super) fn kinds_at(pod: usize) -> Vec<ProblemKind> {
    let problems = machines::replica(pod).map(|replica| replica.problems());
    problems.iter().flatten().map(Problem::kind).collect()
}

/// Checks the lines after those that were read, and returns the number of all. A problem is logged
/// before it fires an alert. The workloads cause warnings on purpose. A change of the voters can
/// delay a request, which is rightly logged, and which has a limit of its own.
fn check_log(read: usize) -> usize {
    let is_warning = |text: &&String| {
        (text.starts_with("WARN") || text.starts_with("ERROR")) && !text.contains(": slow request ")
    };
    let (count, warning) = JOURNAL.with_borrow(|journal| {
        let lines = &journal.timeline.logs;
        (lines.len(), lines[read..].iter().map(|line| &line.text).find(is_warning).cloned())
    });
    if !WAS_DISTURBED.get() && !SHAPE.get().has_workloads() {
        ensure(warning.is_none(), "orderly changes cause no warning and no alert", warning);
    }
    count
}

/// Checks the processes that have run for a while without an acknowledged write, and without a
/// problem that explains that.
fn check_writes(stalled: &mut Lasting<(ProcessId, usize)>, is_idle: bool) {
    let count = ledger(|ledger| ledger.revisions.len());
    let mut running = machines::select(|machine| machine.kind == MachineKind::Replica);
    running
        .retain(|pod| matches!(pods::readiness(*pod), Readiness::Ready(_) | Readiness::Waiting(_)));
    let explains = |kind: ProblemKind| kind.stops_writes() || kind == ProblemKind::DiskStuck;
    if is_idle || running.iter().flat_map(|pod| kinds_at(*pod)).any(explains) {
        running.clear();
    }
    let present = running.into_iter().filter_map(|pod| Some((machines::process(pod)?, count)));
    let silent = stalled.update(present, STALL_REPORTED_WITHIN);
    ensure(silent.is_empty(), "a problem names the cause of writes that stall", silent);
}

/// Checks a leader that has had a voter without a process for a while.
fn check_voters(absent: &mut Lasting<(ProcessId, usize, u64)>) {
    let running = pods::members();
    let leading = leader().and_then(|pod| Some((machines::process(pod)?, pod)));
    let missing = roles::recorded()
        .into_iter()
        .filter(|member| !member.is_learner && running.iter().all(|other| other.id != member.id));
    let present = missing.filter_map(|member| leading.map(|(id, pod)| (id, pod, member.id)));
    for (_, pod, id) in absent.update(present, SHAPE.get().replace_after() + secs(10)) {
        let kinds = kinds_at(pod);
        let is_named = kinds.contains(&ProblemKind::VoterMissing);
        ensure(is_named, "a voter that stays away is a problem", (id, kinds));
    }
}

const STALL_REPORTED_WITHIN: Duration = secs(20);
