//! A lease on the archive: what it costs, and how pods continue without a person.

use std::time::Duration;

use super::fleet::{self, Ending, PROGRESS_WITHIN, create, draw_count, is_ready, live, states};
use super::losses::{continue_from_archive, kill_all, prepare_loss};
use super::restarts::{await_step, stop_all};
use super::saved::{give_up_between, give_up_unsaved, head_of, last_head, seals_from};
use super::settings::edit;
use super::{IS_HOPELESS, MAY_RESTORE, rollouts, shape};
use crate::scenarios::platform::at_work;
use crate::scenarios::platform::conditions::disturb;
use crate::scenarios::platform::ledger::ledger;
use crate::scenarios::platform::pods::{self, chance, pick};
use crate::scenarios::platform::roles::reaches;
use crate::service::bucket::bucket;
use crate::service::executor::{self, now, sleep, timeout, until};
use crate::service::journal::ensure;
use crate::service::{machines, nemesis};
use crate::sim::{millis, secs};

pub(super) fn draw_lease() -> Duration {
    secs(pick(&[10, 10, 20]))
}

pub(super) async fn change_lease() {
    let others = [None, Some(secs(10)), Some(secs(20))];
    let others = Vec::from_iter(others.into_iter().filter(|it| *it != shape().loss_max));
    set_lease(pick(&others)).await;
}

/// Changes the setting by an update, and waits until the archive shows that.
pub(super) async fn set_lease(lease: Option<Duration>) {
    if lease != shape().loss_max {
        edit(|_, own| own.loss_max = lease);
        rollouts::roll_with(false).await;
        fleet::settle().await;
    }
    let seconds = lease.unwrap_or_default().as_secs();
    let is_promised = || last_head().is_some_and(|head| u64::from(head.lease_seconds) == seconds);
    let follows = reaches(PROGRESS_WITHIN, is_promised).await;
    ensure(follows, "the lease follows the settings", (lease, last_head()));
    // A lease ends only after the first segment without it.
    sleep(secs(1)).await;
}

/// Returns the lease. First it sets one, if there is none.
async fn require_lease() -> Duration {
    let lease = shape().loss_max.unwrap_or_else(draw_lease);
    set_lease(Some(lease)).await;
    prepare_loss().await;
    lease
}

/// Takes the archive away for longer than the lease.
pub(super) async fn outlast_lease() {
    let lease = require_lease().await;
    let holder = pick(&fleet::voters());
    grant_at(holder, lease + secs(4));
    let hangs = chance(30);
    bucket(|it| (it.is_down, it.hanging) = (!hangs, if hangs { live() } else { Vec::new() }));
    sleep(lease + millis(200)).await;
    let count = ledger(|it| it.revisions.len());
    let lease_count = || machines::replica(holder)?.reader().map(|it| it.lease_count());
    let granted = lease_count();
    live().into_iter().for_each(ask_member);
    sleep(secs(8)).await;
    let has_stopped = count == ledger(|it| it.revisions.len());
    ensure(has_stopped, "a cluster without its lease acknowledges nothing", states());
    // A holder that has just left the members shows no count.
    let has_ended_one = granted.zip(lease_count()).is_some_and(|(before, now)| now < before.max(1));
    ensure(!has_ended_one, "no lease expires while its renewals are refused", granted);
    let are_killed = chance(30);
    if are_killed {
        kill_all().await;
    }
    bucket(|it| (it.is_down, it.hanging) = (false, Vec::new()));
    if are_killed {
        continue_from_archive(Some(lease)).await;
    }
}

/// Grants a lease that is never renewed.
fn grant_at(pod: usize, time_to_live: Duration) {
    let Some((process, db)) = machines::process(pod).zip(at_work::client_of(pod)) else { return };
    executor::spawn(process, async move { _ = db.lease(time_to_live).await });
}

/// Reads at the member of a pod, past the replica that holds the requests of its client back.
fn ask_member(pod: usize) {
    let member = machines::replica(pod).and_then(|replica| replica.operator());
    let Some((process, member)) = machines::process(pod).zip(member) else { return };
    executor::spawn(process, async move {
        let read = member.get("any").await;
        ensure(read.is_err(), "a member without the lease confirms no read", read);
    });
}

/// Kills all pods during their last stop, or during their start from the archive.
pub(super) async fn lose_all_at_a_step() {
    let lease = require_lease().await;
    bucket(|it| it.failure_ppm = pick(&[0, 20_000]));
    IS_HOPELESS.set(true);
    let mut doomed = live();
    match pick(&["stop", "start", "continue"]) {
        "stop" => fleet::delete_all(Ending::Signal),
        "start" => {
            stop_all().await;
            give_up_unsaved(Some(lease));
            doomed = create(draw_count());
        }
        _ => {
            kill_all().await;
            give_up_unsaved(Some(lease));
            doomed = create(draw_count());
            sleep(lease).await;
        }
    }
    await_step().await;
    doomed.into_iter().for_each(pods::kill);
    kill_all().await;
    bucket(|it| it.failure_ppm = 0);
    continue_from_archive(Some(lease)).await;
}

/// Loses all pods, but the platform still lists one of those with data.
pub(super) async fn keep_silent_pod() {
    let lease = require_lease().await;
    let generation = last_head().map_or(0, |head| head.generation);
    let silent = pick(&fleet::voters());
    live().into_iter().for_each(pods::kill);
    live().into_iter().filter(|it| *it != silent).for_each(|it| fleet::delete(it, Ending::Kill));
    fleet::await_terminated().await;
    continue_from_archive(Some(lease)).await;
    let has_sealed = reaches(lease * 2, || !seals_from(generation).is_empty()).await;
    ensure(!has_sealed, "pods do not continue while a listed one is silent", states());
    fleet::delete(silent, Ending::Kill);
}

/// Lets the platform replace pods that it no longer reaches, and that go on serving.
pub(super) async fn lose_sight_of_pods() {
    let lease = require_lease().await;
    MAY_RESTORE.set(true);
    disturb();
    let head = last_head().expect("a segment has promised the lease");
    let unseen = fleet::lose_sight();
    let new = create(draw_count());
    nemesis::cut(&unseen, &new, false, Duration::MAX);
    // The unseen pods may give their own cluster up, and start from the archive, too.
    let succeeds = |pod: &usize| {
        is_ready(*pod) && pods::member(*pod).is_some_and(|it| it.cluster.get() != head.cluster)
    };
    let serves = || new.iter().chain(&unseen).any(succeeds);
    if chance(50) {
        let has_continued = reaches(lease * 2, serves).await;
        ensure(!has_continued, "pods do not continue beside signs of life", states());
    }
    // The operator may be sure too early.
    let is_ordered = chance(30);
    if is_ordered {
        sleep(secs(5)).await;
        pods::order_to_continue(pick(&new));
    }
    if !is_ordered || chance(50) {
        bucket(|it| it.deny_all(&unseen));
    }
    let begun = now();
    let has_continued = timeout(PROGRESS_WITHIN, until(serves)).await.is_some();
    ensure(has_continued, "pods continue once the lease has passed", (now() - begun, states()));
    give_up_writes_of(head.cluster, head.generation, lease);
    if chance(50) {
        for seal in seals_from(head.generation) {
            bucket(|it| it.objects.remove(&seal.to_string()));
        }
    }
    bucket(|it| it.denied.clear());
    sleep(secs(8)).await;
    fleet::regain_sight();
    if new.iter().any(succeeds) && chance(50) {
        unseen.into_iter().for_each(|pod| fleet::delete(pod, Ending::Kill));
    }
}

/// Notes that a successor serves, which has the writes of a generation up to its seal.
fn give_up_writes_of(cluster: u64, generation: u64, lease: Duration) {
    let seal = seals_from(generation).first().copied();
    ensure(seal.is_some(), "a successor seals the chain that it gives up", generation);
    let Some(seal) = seal.map(head_of) else { return };
    // The revisions of the successor are further by twice that.
    give_up_between(seal.saved_revision, seal.revision + (1 << 31), Some(lease));
    ledger(|it| it.former.insert(cluster));
}
