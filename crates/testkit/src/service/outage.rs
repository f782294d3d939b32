//! An outage: one machine stays silent for minutes, and the service must go on without it.
//!
//! It begins when all other faults have ended, so it is certain that a quorum remains.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::executor::{self, SIMULATION, sleep};
use super::local::run_local;
use super::machines::{self, EndCause, MachineKind};
use super::{connection, links, names, nemesis, platform, rights};
use crate::rng::Stream;
use crate::sim::{millis, secs};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PlannedOutage {
    /// Since the end of the other faults.
    at_ms: u32,
    /// Until the final checks begin.
    lasting_ms: u32,
    kind: OutageKind,
    victim: OutageVictim,
    /// The position of the victim among those of its kind, unless a lease decides.
    nth: u8,
    /// Whether it aims at the holder of the oldest lease, which is the leader of most elections.
    is_aimed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OutageKind {
    /// The machine has no power.
    Dead,
    /// It runs, and reaches no other one.
    Unreachable,
    /// It reaches no replica, but all other machines.
    CutFromReplicas,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OutageVictim {
    /// A process that uses the store.
    Caller,
    /// A replica; if the outage is aimed, the one that serves such a process.
    Member,
}

#[derive(Clone, Copy)]
struct PresentOutage {
    machine: usize,
    kind: OutageKind,
    /// Its position among the faults of the timeline.
    span: usize,
}

run_local! {
    static PRESENT: Cell<Option<PresentOutage>>;
}

impl PlannedOutage {
    /// Returns the outage with this number. Any six in a row have all kinds and victims.
    pub(super) fn draw(number: u64, random: &mut Stream) -> Self {
        use OutageKind::{CutFromReplicas, Dead, Unreachable};
        Self {
            at_ms: random.below(3_000) as u32,
            lasting_ms: random.between(120_000, 150_000) as u32,
            kind: [CutFromReplicas, Dead, Unreachable][(number % 3) as usize],
            victim: [OutageVictim::Caller, OutageVictim::Member][(number % 2) as usize],
            nth: random.below(60) as u8,
            is_aimed: (number / 6).is_multiple_of(2),
        }
    }

    /// Begins the outage and waits for its time, unless the service can spare no machine.
    pub(super) async fn play(self) {
        sleep(millis(self.at_ms.into())).await;
        let Some(machine) = self.choose().await else { return };
        begin(machine, self.kind);
        sleep(millis(self.lasting_ms.into())).await;
    }

    async fn choose(self) -> Option<usize> {
        let mut replicas = machines::wanted(MachineKind::Replica);
        if !platform::may_lose_volume().await {
            replicas.clear();
        }
        let workers = workers_with_twins();
        let holder = rights::oldest_lease().filter(|_| self.is_aimed);
        let (aimed, first, second) = match self.victim {
            OutageVictim::Caller => (holder.map(|lease| lease.holder), &workers, &replicas),
            OutageVictim::Member => {
                let member = holder.map(|lease| lease.member).filter(|_| names::has_etcd());
                (member.or(platform::leader().filter(|_| self.is_aimed)), &replicas, &workers)
            }
        };
        let aimed = aimed.filter(|machine| first.contains(machine) || second.contains(machine));
        let candidates = if first.is_empty() { second } else { first };
        aimed.or_else(|| candidates.iter().copied().cycle().nth(self.nth.into()))
    }
}

/// Returns the workers for which another one runs the same program.
fn workers_with_twins() -> Vec<usize> {
    let workers = machines::wanted(MachineKind::Worker);
    let program = |worker: usize| machines::with(worker, |machine| machine.program.clone());
    let has_twin = |worker: &usize| {
        let own = program(*worker);
        workers.iter().any(|other| other != worker && Arc::ptr_eq(&program(*other), &own))
    };
    workers.iter().copied().filter(has_twin).collect()
}

/// Returns the machine that is away.
pub(super) fn missing() -> Option<usize> {
    PRESENT.get().map(|outage| outage.machine)
}

/// Returns whether the outage stands between two machines.
pub(super) fn separates(one: usize, other: usize) -> bool {
    let Some(PresentOutage { machine, kind, .. }) = PRESENT.get() else { return false };
    let peer = match (one == machine, other == machine) {
        (true, false) => other,
        (false, true) => one,
        _ => return false,
    };
    let is_replica = machines::with(peer, |peer| peer.kind == MachineKind::Replica);
    kind != OutageKind::CutFromReplicas || is_replica
}

fn begin(machine: usize, kind: OutageKind) {
    let what = match kind {
        OutageKind::Dead => "loses power",
        OutageKind::Unreachable => "is cut off from all machines",
        OutageKind::CutFromReplicas if names::has_etcd() => "is cut off from the members of etcd",
        OutageKind::CutFromReplicas => "is cut off from the replicas",
    };
    let name = machines::name(machine);
    let span = nemesis::open_span(format!("{name} {what}, and stays so; no connection is reset"));
    PRESENT.set(Some(PresentOutage { machine, kind, span }));
    nemesis::cut(&[machine], &separated_from(machine), false, Duration::MAX);
    machines::with(machine, |own| own.is_unreachable = kind != OutageKind::CutFromReplicas);
    if kind == OutageKind::Dead {
        machines::with(machine, |own| own.is_held = true);
        machines::end(machine, EndCause::PowerLoss, what.to_owned(), Duration::ZERO);
    }
    executor::spawn(SIMULATION, async {
        sleep(connection::KEEPALIVE_TIME).await;
        connection::give_up_across(separates, false);
        while missing().is_some() {
            sleep(RETRANSMISSIONS_TIME).await;
            connection::give_up_across(separates, true);
        }
    });
}

/// Brings the machine back. Returns whether one was away.
pub(super) fn end() -> bool {
    let Some(PresentOutage { machine, span, .. }) = PRESENT.get() else { return false };
    for peer in separated_from(machine) {
        links::restore(machine, peer);
        links::restore(peer, machine);
    }
    PRESENT.set(None);
    nemesis::close_span(span);
    machines::with(machine, |own| own.is_unreachable = false);
    machines::start(machine);
    true
}

fn separated_from(machine: usize) -> Vec<usize> {
    machines::select(|_| true).into_iter().filter(|peer| separates(machine, *peer)).collect()
}

/// For so long Linux repeats a packet by default.
const RETRANSMISSIONS_TIME: Duration = secs(924);
