//! The platform: it probes the replicas, and scales, rolls and wipes them, one change at a time.

use std::cell::Cell;
use std::time::Duration;

use quorate::monitoring::{Consensus, Role};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::executor::{self, ProcessId, now, sleep, timeout, until};
use super::machines::{self, EndCause, Machine, MachineKind, name};
use super::nemesis::{self, during};
use super::plan::FaultAction;
use super::summary::Occurrence;
use super::{idle, journal, listener, outage, rights, shared_ports, store_events};
use crate::exemptions::Exemption;
use crate::sim::{millis, secs};
use crate::timeline::{MarkKind, StateKind};

/// A port and a path.
pub(super) type ReadinessProbe = (u16, String);

thread_local! {
    static IS_CHANGING: Cell<bool> = const { Cell::new(false) };
}

/// Keeps the readiness of a replica current.
pub(super) async fn probe(machine: usize, probe: Option<ReadinessProbe>) {
    loop {
        until(|| machines::process(machine).is_some()).await;
        let Some(id) = machines::process(machine) else { continue };
        let is_ready = match &probe {
            Some(probe) => {
                let status = timeout(PROBE_INTERVAL, ask(id, probe)).await.flatten();
                let status = status.as_deref().unwrap_or("no response");
                let result = format!("{status} for {} on port {}", probe.1, probe.0);
                machines::with(machine, |machine| machine.probe_result = result);
                status.starts_with(['2', '3'])
            }
            None if executor::is_paused(id) => false,
            None if machines::with(machine, |it| it.kind == MachineKind::Worker) => true,
            None => machines::replica(machine).is_some_and(|it| it.readiness().is_ready()),
        };
        let was_ready =
            machines::with_process(id, |it| std::mem::replace(&mut it.is_ready, is_ready));
        if was_ready == Some(!is_ready) {
            journal::log(machine, if is_ready { "is ready" } else { "is not ready" }.to_owned());
        }
        sleep(if is_ready { PROBE_INTERVAL } else { PROBE_INTERVAL / 4 }).await;
    }
}

pub(super) async fn ask(id: ProcessId, (port, path): &ReadinessProbe) -> Option<String> {
    let mut connection = listener::dial(id, Some(id.machine), *port).await.ok()?;
    connection.hide();
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    connection.write_all(request.as_bytes()).await.ok()?;
    let mut start = [0; "HTTP/1.1 200".len()];
    connection.read_exact(&mut start).await.ok()?;
    Some(String::from_utf8_lossy(start.last_chunk::<3>()?).into_owned())
}

/// Shows the roles of the members in the timeline.
pub(crate) async fn observe_roles() {
    loop {
        for machine in
            machines::select(|it| it.kind == MachineKind::Replica && it.process.is_some())
        {
            let (kind, term) = match consensus(machine).map(|it| (it.role, it.term.get())) {
                Some((Role::Leader, term)) => (StateKind::Leader, term),
                Some((Role::Candidate, term)) => (StateKind::Candidate, term),
                other => (StateKind::Follower, other.map_or(0, |(_, term)| term)),
            };
            journal::set_state(machine, kind, term);
        }
        sleep(idle::stretch(ROLES_INTERVAL)).await;
    }
}

/// Records the changes of the store and of the cluster, and whether they are idle.
pub(super) async fn observe_changes() {
    let mut first = None;
    let mut last_revision = None;
    loop {
        store_events::follow_changes();
        rights::note_expired();
        let leader = leader();
        if let Some(leader) = leader
            && let Some(present) = consensus(leader)
        {
            let voters = Vec::from_iter(present.membership.voters());
            if !nemesis::has_affected(Duration::ZERO) {
                first = None;
            }
            let first = first.get_or_insert((leader, voters.clone()));
            if first.0 != leader {
                Occurrence::NewLeader.note();
            }
            if first.1 != voters {
                Occurrence::NewRole.note();
            }
        }
        let revision = leader.and_then(machines::replica).and_then(|replica| replica.reader());
        let revision = revision.map(|reader| reader.revision());
        if revision.is_none() || revision != last_revision || nemesis::is_disturbing() {
            idle::note_activity();
        }
        last_revision = revision;
        sleep(idle::stretch(ROLES_INTERVAL)).await;
    }
}

pub(crate) fn leader() -> Option<usize> {
    let term = |machine| consensus(machine).filter(|it| it.role == Role::Leader).map(|it| it.term);
    let replicas = machines::wanted(MachineKind::Replica).into_iter();
    replicas.filter_map(|machine| Some((term(machine)?, machine))).max().map(|(_, machine)| machine)
}

fn consensus(machine: usize) -> Option<Consensus> {
    machines::replica(machine)?.status()?.consensus.ok()
}

/// Returns the replicas and workers that should be ready, and are not.
pub(super) fn unready() -> Vec<usize> {
    let is_unready = |machine: &usize| {
        let waits = machines::replica(*machine).is_some_and(|it| !it.readiness().is_ready());
        waits
            || !machines::with(*machine, |machine| machine.is_ready() && !machine.is_on_probation())
    };
    let present = nemesis::victims().into_iter().filter(|own| Some(*own) != outage::missing());
    present.filter(is_unready).collect()
}

/// Returns why a machine is not ready.
pub(super) fn explain(machine: usize) -> String {
    let last_end = machines::with(machine, |machine| machine.last_end.clone());
    let cause = match (machines::process(machine), machines::replica(machine)) {
        _ if machines::with(machine, |it| it.is_on_probation()) => "it keeps failing".to_owned(),
        (None, _) => "it does not run".to_owned(),
        (_, None) if machines::with(machine, |it| it.kind == MachineKind::Replica) => {
            "it has not called `Replica::start`".to_owned()
        }
        (_, Some(replica)) if !replica.readiness().is_ready() => {
            format!("its replica is {}", replica.readiness())
        }
        _ => machines::with(machine, |it| format!("it fails its probe with {}", it.probe_result)),
    };
    let last = if last_end.is_empty() { "" } else { "; its last process " };
    let hint = machines::process(machine).and_then(shared_ports::explain).unwrap_or_default();
    format!("{}: {cause}{hint}{last}{last_end}", name(machine))
}

/// Returns for how many machines in turn a fault may wait.
pub(super) fn restarts_max(action: FaultAction) -> u32 {
    match action {
        FaultAction::Rollout | FaultAction::Scale { .. } => nemesis::victims().len() as u32,
        FaultAction::Wipe(_) => 1,
        FaultAction::Deploy { .. } => 2 * nemesis::victims().len() as u32,
        _ => 0,
    }
}

/// Restarts the replicas and the workers in the other version, each when the last one is ready.
/// After `undone_after` of them and a pause, they return to the former version.
pub(super) async fn roll_out(has_new_volumes: bool, undone_after: Option<u8>, pause: Duration) {
    let _turn = take_turn().await;
    let is_updated = !machines::with(0, |machine| machine.is_updated);
    let is_rolled = |it: &Machine| matches!(it.kind, MachineKind::Replica | MachineKind::Worker);
    let mut order = machines::select(is_rolled);
    if executor::with_process(executor::current(), |it| it.random.chance(500_000)) {
        order.reverse();
    }
    order.truncate(undone_after.map_or(usize::MAX, usize::from));
    roll(&order, is_updated, has_new_volumes).await;
    if undone_after.is_some() {
        sleep(pause).await;
        roll(&order, !is_updated, has_new_volumes).await;
    }
}

async fn roll(order: &[usize], is_updated: bool, has_new_volumes: bool) {
    let restarts = async {
        for &machine in order {
            let lacks_volume = machines::replica(machine).map(|it| it.is_without_volume());
            let is_wiped =
                lacks_volume.is_some_and(|it| it || has_new_volumes) && may_lose_volume().await;
            machines::with(machine, |machine| machine.is_updated = is_updated);
            machines::stop(machine).await;
            if is_wiped && machines::process(machine).is_none() {
                journal::mark(machine, MarkKind::Stopped, "gets an empty volume".to_owned());
                empty_volume(machine);
            } else if lacks_volume == Some(true) {
                machines::with(machine, |machine| machine.volume.files = None);
            }
            until(|| machines::with(machine, |it| !it.is_wanted || it.is_ready())).await;
        }
    };
    if !is_updated {
        Occurrence::Rollback.note();
    }
    let text = if is_updated { "a rolling update begins" } else { "a rollback begins" };
    during(text.to_owned(), restarts).await;
}

pub(super) async fn scale(count: usize) {
    let _turn = take_turn().await;
    let all = machines::of_kind(MachineKind::Replica);
    let before = machines::wanted(MachineKind::Replica).len();
    // Below three, a crash during the hand-over would take the quorum away for good.
    let count = count.max(before.min(3));
    let changes = async {
        all.iter().take(count).skip(before).copied().for_each(machines::start);
        for &machine in all[..before].iter().skip(count).rev() {
            if !await_redundancy().await {
                break;
            }
            machines::with(machine, |machine| machine.is_wanted = false);
            machines::stop(machine).await;
        }
    };
    if count != before {
        during(format!("the replicas are scaled from {before} to {count}"), changes).await;
    }
}

pub(super) async fn wipe(choose: impl FnOnce() -> usize, down: Duration) {
    let _turn = take_turn().await;
    if may_lose_volume().await {
        let machine = choose();
        machines::end(machine, EndCause::Kill, "loses its volume".to_owned(), down);
        empty_volume(machine);
        let text = format!("{} loses its volume, and is down for {down:?}", name(machine));
        during(text, sleep(down)).await;
    }
}

fn empty_volume(machine: usize) {
    Occurrence::LostVolume.note();
    machines::with(machine, |machine| machine.volume = Default::default());
}

pub(super) async fn may_lose_volume() -> bool {
    machines::wanted(MachineKind::Replica).len() >= 3 && await_redundancy().await
}

/// Waits until the cluster can lose any volume for good. Returns whether it can.
async fn await_redundancy() -> bool {
    let mut since = now();
    let has_lasted = || {
        if !is_redundant() {
            since = now();
        }
        now() >= since + STABLE_TIME
    };
    !Exemption::NoRedundancy.applies(timeout(REDUNDANCY_TIMEOUT, until(has_lasted)).await.is_none())
}

fn is_redundant() -> bool {
    let Some(leader) = leader().and_then(consensus) else { return false };
    let replicas = machines::wanted(MachineKind::Replica).into_iter();
    let agreeing: Vec<_> = replicas
        .filter_map(|machine| machines::replica(machine)?.status())
        .filter(|it| it.consensus.as_ref().is_ok_and(|it| it.membership == leader.membership))
        .map(|status| status.member_id)
        .collect();
    let voters = || leader.membership.voters();
    voters().count() >= 3
        && !leader.membership.is_joint()
        && voters().all(|voter| agreeing.contains(&voter))
        && unready().is_empty()
}

struct PlatformTurn;

async fn take_turn() -> PlatformTurn {
    until(|| !IS_CHANGING.replace(true)).await;
    PlatformTurn
}

impl Drop for PlatformTurn {
    fn drop(&mut self) {
        IS_CHANGING.set(false);
    }
}

const PROBE_INTERVAL: Duration = secs(1);
const ROLES_INTERVAL: Duration = millis(100);
const STABLE_TIME: Duration = secs(1);
const REDUNDANCY_TIMEOUT: Duration = secs(10);
