//! What the platform does to one pod, and what it sees of it. The position of a pod's machine is
//! its ordinal.

use std::cell::Cell;
use std::time::Duration;

use quorate::monitoring::Consensus;
use quorate::replicas::{Listing, Readiness};
use quorate_runtime::threads;
use quorate_types::ClusterId;

use super::conditions::allow_warnings;
use super::shape::{PODS_MAX, SHAPE};
use crate::rng::Stream;
use crate::service::executor::{self, SIMULATION, current};
use crate::service::machines::{self, EndCause, MachineKind, POOL, Volume};
use crate::service::{devices, journal, nemesis};
use crate::sim::secs;

/// The member that runs in a pod.
pub(super) struct PodMember {
    pub(super) pod: usize,
    pub(super) cluster: ClusterId,
    pub(super) id: u64,
    pub(super) consensus: Consensus,
}

thread_local! {
    /// The pod of a second service. The source lists its address, as an outdated DNS does.
    pub(super) static STRANGER: Cell<Option<usize>> = const { Cell::new(None) };
/// Whether its own source lists the other pods, too.
pub(super) static STRANGER_LISTS_ALL: Cell<bool> = const { Cell::new(false) };
}

/// Draws from the random numbers of the present process.
pub(super) fn random<T>(draw: impl FnOnce(&mut Stream) -> T) -> T {
    executor::with_process(current(), |process| draw(&mut process.random))
}

pub(super) fn chance(percent: u64) -> bool {
    random(|it| it.chance(percent * 10_000))
}

pub(super) fn pick<T: Copy>(choices: &[T]) -> T {
    choices[random(|it| it.index(choices.len()))]
}

pub(super) fn up_to(longest: Duration) -> Duration {
    random(|it| it.duration(Duration::ZERO, longest))
}

/// Returns the pods that should run. Further ones may have a volume.
pub(super) fn wanted() -> std::ops::Range<usize> {
    0..machines::wanted(MachineKind::Replica).len()
}

/// Starts a pod, unless it runs.
pub(super) fn start(pod: usize) {
    if runs(pod) {
        return;
    }
    if SHAPE.get().has_changing_addresses {
        let first = if SHAPE.get().reuses_addresses { 0 } else { executor::now().as_millis() };
        let pool = (first..).map(|number| format!("{POOL}{number}"));
        let skipped = random(|it| it.index(wanted().len().max(4)));
        let address = pool.filter(|it| machines::find(it).is_none()).nth(skipped);
        machines::with(pod, |machine| machine.pool_address = address);
        journal::log(pod, format!("is at {}", devices::address(pod)));
    }
    machines::start(pod);
}

pub(super) fn kill(pod: usize) {
    if runs(pod) {
        allow_warnings();
    }
    machines::with(pod, |machine| machine.is_held = true);
    let cause = pick(&[EndCause::Kill, EndCause::PowerLoss]);
    machines::end(pod, cause, "is killed".to_owned(), Duration::ZERO);
}

pub(super) fn signal(pod: usize) {
    machines::with(pod, |machine| machine.is_held = true);
    executor::spawn(SIMULATION, machines::stop(pod));
}

pub(super) fn wipe(pod: usize) {
    mount(pod, Volume::default(), "an empty volume");
}

pub(super) fn mount(pod: usize, volume: Volume, what: &str) {
    kill(pod);
    journal::log(pod, format!("gets {what}"));
    machines::with(pod, |machine| machine.volume = volume);
}

pub(super) fn copy(pod: usize) -> Volume {
    let volume = machines::volume(pod);
    Volume { data: volume.data.after_crash(), ..volume }
}

pub(super) fn order_to_continue(pod: usize) {
    allow_warnings();
    journal::log(pod, "gets the order to continue".to_owned());
    machines::with(pod, |machine| machine.volume.has_order = true);
}

pub(super) fn isolate(pod: usize) {
    journal::log(pod, "is cut off".to_owned());
    nemesis::cut(&[pod], &machines::select(|_| true), false, Duration::MAX);
}

pub(super) fn runs(pod: usize) -> bool {
    machines::process(pod).is_some()
}

pub(super) fn readiness(pod: usize) -> Readiness {
    machines::replica(pod).map_or(Readiness::Stopped, |replica| replica.readiness())
}

pub(super) fn member(pod: usize) -> Option<PodMember> {
    let status = machines::replica(pod)?.status()?;
    let consensus = status.consensus.ok()?;
    Some(PodMember { pod, cluster: status.cluster_id, id: status.member_id.get(), consensus })
}

pub(super) fn members() -> Vec<PodMember> {
    machines::select(|it| it.process.is_some())
        .into_iter()
        .filter(|it| STRANGER.get() != Some(*it))
        .filter_map(member)
        .collect()
}

/// Returns the id and the name of the member whose usable data a pod has.
pub(super) fn owner(pod: usize) -> Option<(u64, String)> {
    let owner =
        machines::with(pod, |it| it.volume.data.owner().filter(|_| !it.volume.data.is_refused()));
    owner.map(|(_, id, name)| (id.get(), name))
}

pub(super) fn pod_of(id: u64) -> Option<usize> {
    (0..PODS_MAX).find(|pod| owner(*pod).is_some_and(|it| it.0 == id))
}

/// The source of the replicas. Its result is up to two seconds old.
pub(super) fn listing() -> Listing {
    let shape = SHAPE.get();
    let count = wanted().len();
    let outdated = STRANGER.get().map(devices::address);
    let listing = match shape.has_changing_addresses {
        _ if STRANGER.get() == Some(current().machine) => {
            let others = wanted().filter(|_| STRANGER_LISTS_ALL.get()).map(devices::address);
            return Listing::ordered(outdated.into_iter().chain(others));
        }
        true => Listing::unordered(wanted().map(devices::address).chain(outdated)),
        false => {
            Listing::ordered((0..count.max(shape.voters)).map(devices::address).chain(outdated))
                .with_ordinals()
        }
    };
    threads::sleep(up_to(secs(pick(&[0, 0, 2]))));
    listing.wanted(if shape.states_count { count } else { 0 })
}
