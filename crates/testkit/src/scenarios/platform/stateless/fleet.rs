//! The pods of a Deployment. A new one gets a free machine, with an empty folder.

use std::cell::RefCell;
use std::time::Duration;

use quorate::replicas::Listing;
use quorate_runtime::threads;

use super::shape;
use crate::scenarios::platform::ledger;
use crate::scenarios::platform::pods::{self, pick, readiness};
use crate::scenarios::platform::roles::{reaches, recorded};
use crate::scenarios::platform::shape::SHAPE;
use crate::service::executor::{self, SIMULATION, now, sleep};
use crate::service::journal::{self, ensure};
use crate::service::machines::{self, MachineKind, POOL, Volume};
use crate::service::platform::leader;
use crate::service::{devices, links};
use crate::sim::{millis, secs};

#[derive(Default)]
struct Fleet {
    /// From the oldest.
    live: Vec<usize>,
    terminating: Vec<usize>,
    /// They run, and only they list each other.
    unseen: Vec<usize>,
    version: usize,
    error_count: usize,
    last_kill: Duration,
}

/// How the platform ends a pod.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    Signal,
    /// It is killed after the grace period.
    LostSignal,
    Kill,
}

thread_local! {
    static FLEET: RefCell<Fleet> = RefCell::default();
}

pub(super) fn live() -> Vec<usize> {
    FLEET.with_borrow(|fleet| fleet.live.clone())
}

fn existing() -> Vec<usize> {
    FLEET.with_borrow(|fleet| [&fleet.live[..], &fleet.terminating].concat())
}

pub(super) fn draw_count() -> usize {
    pick(&[1, 1, 2, 2, 3, 3, 3, 3, 4, 6])
}

pub(super) fn change_version() {
    FLEET.with_borrow_mut(|fleet| fleet.version += 1);
}

pub(super) fn note_error() {
    FLEET.with_borrow_mut(|fleet| fleet.error_count += 1);
}

/// Returns how many replicas have stopped with an error.
pub(super) fn error_count() -> usize {
    FLEET.with_borrow(|fleet| fleet.error_count)
}

/// Returns when a deleted pod was last killed while it ran.
pub(super) fn last_kill() -> Duration {
    FLEET.with_borrow(|fleet| fleet.last_kill)
}

pub(super) fn create(count: usize) -> Vec<usize> {
    (0..count).map(|_| create_one()).collect()
}

/// Creates pods that are not part of the Deployment.
pub(super) fn create_unseen(count: usize) -> Vec<usize> {
    let pods = create(count);
    FLEET.with_borrow_mut(|fleet| {
        fleet.live.retain(|pod| !pods.contains(pod));
        fleet.unseen.extend(&pods);
    });
    pods
}

pub(super) async fn delete_unseen(ending: Ending) {
    let unseen = FLEET.with_borrow(|fleet| fleet.unseen.clone());
    if ending == Ending::Signal {
        unseen.iter().copied().for_each(pods::signal);
        reaches(shape().grace_period, || !unseen.iter().copied().any(pods::runs)).await;
    }
    for pod in FLEET.with_borrow_mut(|fleet| std::mem::take(&mut fleet.unseen)) {
        pods::kill(pod);
        machines::with(pod, |machine| machine.is_wanted = false);
    }
}

/// Takes all pods out of the Deployment, although they run on. Returns them.
pub(super) fn lose_sight() -> Vec<usize> {
    FLEET.with_borrow_mut(|fleet| {
        fleet.unseen = std::mem::take(&mut fleet.live);
        fleet.unseen.clone()
    })
}

pub(super) fn regain_sight() {
    FLEET.with_borrow_mut(|fleet| fleet.live.append(&mut fleet.unseen));
}

fn create_one() -> usize {
    let existing = [existing(), FLEET.with_borrow(|fleet| fleet.unseen.clone())].concat();
    let all = machines::of_kind(MachineKind::Replica);
    let Some(pod) = all.iter().copied().find(|pod| !existing.contains(pod)) else {
        let program = machines::with(0, |machine| machine.program.clone());
        machines::add(format!("replica-{}", all.len()), MachineKind::Replica, program);
        return create_one();
    };
    let taken = Vec::from_iter(
        existing.iter().filter_map(|it| machines::with(*it, |it| it.pool_address.clone())),
    );
    let mut free = (0..).map(|number| format!("{POOL}{number}")).filter(|it| !taken.contains(it));
    let version = FLEET.with_borrow(|fleet| fleet.version % 6 + 4);
    let template =
        if shape().has_templates { format!("-bcdfbcdf{version}") } else { String::new() };
    let name = format!("shop{template}-{:05x}", pods::random(|it| it.below(1 << 20)));
    let address = free.nth(pods::random(|it| it.index(8)));
    journal::log(pod, format!("is created as {name} at {address:?}"));
    machines::with(pod, |machine| {
        machine.volume = Volume::default();
        machine.pool_address = address;
        machine.pod_name = Some(name);
    });
    FLEET.with_borrow_mut(|fleet| fleet.live.push(pod));
    machines::start(pod);
    pod
}

/// Deletes a pod. The signals of pods that are deleted together arrive at different times.
pub(super) fn delete(pod: usize, ending: Ending) {
    FLEET.with_borrow_mut(|fleet| {
        fleet.live.retain(|it| *it != pod);
        fleet.terminating.push(pod);
    });
    journal::log(pod, format!("is deleted: {ending:?}"));
    machines::with(pod, |machine| machine.is_held = true);
    let delay = millis(1) + pods::up_to(millis(pick(&[10, 300, 2_000])));
    executor::spawn(SIMULATION, async move {
        if ending == Ending::Signal {
            sleep(delay).await;
            pods::signal(pod);
        }
        let grace = if ending == Ending::Kill { Duration::ZERO } else { shape().grace_period };
        let has_ended = reaches(grace, || !pods::runs(pod)).await;
        ensure(
            has_ended || ending != Ending::Signal,
            "a shutdown ends within the grace period",
            pod,
        );
        if !has_ended {
            FLEET.with_borrow_mut(|fleet| fleet.last_kill = now());
        }
        pods::kill(pod);
        machines::with(pod, |machine| machine.is_wanted = false);
        FLEET.with_borrow_mut(|fleet| fleet.terminating.retain(|it| *it != pod));
    });
}

pub(super) fn delete_all(ending: Ending) {
    live().into_iter().for_each(|pod| delete(pod, ending));
}

pub(super) async fn await_terminated() {
    reaches(PROGRESS_WITHIN, || existing() == live()).await;
}

pub(super) fn is_ready(pod: usize) -> bool {
    readiness(pod).is_ready()
}

/// Returns the readiness of all pods, for a report.
pub(super) fn states() -> Vec<String> {
    existing().into_iter().map(|pod| format!("{pod}: {}", readiness(pod))).collect()
}

/// Returns the pods whose members run and vote.
pub(super) fn voters() -> Vec<usize> {
    let members = recorded();
    let votes = |id| members.iter().any(|member| member.id == id && !member.is_learner);
    pods::members().into_iter().filter(|it| votes(it.id)).map(|it| it.pod).collect()
}

/// Waits until all pods serve, with as many voters as they allow, and checks the data.
pub(super) async fn settle() {
    links::heal();
    await_terminated().await;
    let due = (SHAPE.get().voters.min(live().len()) - 1) | 1;
    let all_vote =
        || due < 3 || recorded().iter().filter(|it| !it.is_learner).count() == voters().len();
    let is_settled = || {
        live().into_iter().all(is_ready)
            && all_vote()
            && (due..=SHAPE.get().voters).contains(&voters().len())
    };
    for pause in [millis(500), Duration::ZERO] {
        let has_settled = reaches(PROGRESS_WITHIN, is_settled).await;
        ensure(has_settled, "pods get ready and vote without a person", states());
        sleep(pause).await;
    }
    ledger::check_writes(leader().unwrap_or_default()).await;
}

/// Checks the members of a cluster whose last update is long over.
pub(super) async fn check_copies() {
    let due = (SHAPE.get().voters + SHAPE.get().standbys).min(live().len());
    let are_due = reaches(PROGRESS_WITHIN, || pods::members().len() == due).await;
    ensure(are_due, "former voters give their data up", states());
}

/// The source of the replicas. Its result is up to two seconds old.
pub(super) fn listing() -> Listing {
    let unseen = FLEET.with_borrow(|fleet| fleet.unseen.clone());
    let pods = if unseen.contains(&executor::current().machine) {
        unseen
    } else if SHAPE.get().seed.is_multiple_of(2) {
        existing()
    } else {
        live()
    };
    let listing = Listing::unordered(pods.into_iter().map(devices::address));
    threads::sleep(pods::up_to(secs(pick(&[0, 0, 2]))));
    listing
}

pub(super) const PROGRESS_WITHIN: Duration = secs(55);
