//! The promises about readiness, shutdowns and the archive that are watched during a whole run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::replicas::{Readiness, ReplicaRole, WaitCause};

use super::conditions::{IDLE_UNTIL, READY_UNTIL, is_calm_since};
use super::shape::SHAPE;
use super::{pods, roles, stateless};
use crate::service::executor::{ProcessId, now, sleep};
use crate::service::journal::ensure;
use crate::service::machines::{self, MachineKind};
use crate::service::platform::leader;
use crate::sim::{millis, secs};

/// Since when each process has been behind each promise.
type Arrears = BTreeMap<(Option<ProcessId>, &'static str), Duration>;

pub(super) async fn observe() {
    let mut arrears = Arrears::new();
    let mut have_served = BTreeSet::new();
    let mut backups = Vec::new();
    loop {
        sleep(if now() < IDLE_UNTIL.get() { secs(10) } else { millis(250) }).await;
        arrears =
            if is_orderly() { check_pods(&arrears, &mut have_served) } else { Arrears::new() };
        let before = std::mem::replace(&mut backups, stateless::backups());
        // The platform may hide them all.
        if backups != before && !backups.is_empty() {
            let is_kept = backups.last() >= before.last() && backups.len() >= before.len().min(2);
            ensure(is_kept, "an archive keeps its last backups", (before, &backups));
        }
    }
}

/// Returns whether all pods reach each other, and have done so for a while.
pub(super) fn is_orderly() -> bool {
    is_calm_since(now()) && (SHAPE.get().stateless.is_some() || READY_UNTIL.get() == Duration::MAX)
}

fn check_pods(before: &Arrears, have_served: &mut BTreeSet<Option<ProcessId>>) -> Arrears {
    let mut arrears = Arrears::new();
    let Some(leader) = leader() else { return arrears };
    let members = roles::recorded();
    let running = machines::select(|it| it.kind == MachineKind::Replica && it.process.is_some());
    let voter = Readiness::Ready(ReplicaRole::Voter);
    let has_voter = running.iter().any(|pod| pods::readiness(*pod) == voter);
    for pod in running {
        let said = pods::readiness(pod);
        let process = machines::process(pod);
        let mut bound = |is_behind: bool, seconds, promise| {
            let since = before.get(&(process, promise)).copied().unwrap_or(now());
            arrears.extend(is_behind.then_some(((process, promise), since)));
            ensure(!is_behind || now() < since + secs(seconds), promise, (pod, &said));
        };
        let id = pods::owner(pod).map(|it| it.0);
        let votes = members.iter().any(|it| Some(it.id) == id && !it.is_learner);
        bound(said.is_ready() && votes != (said == voter), 6, "a replica reports its role");
        let leaves = said == Readiness::Stopping && !SHAPE.get().has_workloads();
        bound(leaves && !votes, 8, "a replica without a vote stops at once");
        bound(leaves && pod == leader && has_voter, 6, "a shutdown hands the leadership over");
        have_served.extend(said.is_ready().then_some(process));
        let Readiness::Waiting(cause) = &said else { continue };
        let has_served = have_served.contains(&process);
        bound(has_served, 1, "a replica stays ready through orderly changes and elections");
        bound(needs_operator(cause), 3, "orderly changes call for no operator");
    }
    arrears
}

fn needs_operator(cause: &WaitCause) -> bool {
    use WaitCause::{Diverged, Folder, NoQuorum, NoRemoteAccess, TwoClusters};
    matches!(
        cause,
        Diverged { .. }
            | Folder { .. }
            | NoRemoteAccess
            | TwoClusters { .. }
            | NoQuorum { is_lost: true, .. }
    )
}
