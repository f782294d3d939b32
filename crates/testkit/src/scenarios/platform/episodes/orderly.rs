//! Changes that no caller may notice.

use super::{first_pods, pause};
use crate::scenarios::platform::conditions::{IDLE_UNTIL, IS_COMPACTED, REQUEST_TIME_MAX, disturb};
use crate::scenarios::platform::ledger::ledger;
use crate::scenarios::platform::pods::{self, chance, pick, wanted};
use crate::scenarios::platform::roles::{
    self, SETTLED_WITHIN, VOTERS, await_end, reaches, store_voters,
};
use crate::scenarios::platform::shape::{PlatformShape, SHAPE, draw_count};
use crate::service::executor::{now, sleep};
use crate::service::journal::ensure;
use crate::service::machines;
use crate::sim::secs;

pub(super) async fn scale() {
    // The voters follow a stated count, and stay odd.
    if SHAPE.get().states_count && VOTERS.get() > 1 {
        scale_to(VOTERS.get() - 1).await;
        roles::settle().await;
    }
    scale_to(if chance(30) { pick(&[1, 2, 2, 4]) } else { pods::random(draw_count) }).await;
}

async fn scale_to(count: usize) {
    if count < VOTERS.get() && !SHAPE.get().states_count {
        store_voters((count - 1) | 1).await;
        roles::settle().await;
    }
    let before = wanted().len();
    let is_parallel = chance(50);
    (before..count).for_each(pods::start);
    (count..before).for_each(|pod| machines::with(pod, |machine| machine.is_wanted = false));
    for pod in (count..before).rev() {
        pods::signal(pod);
        if !is_parallel {
            await_end(pod).await;
        }
    }
    roles::heal().await;
    if chance(50) {
        (count..before).for_each(pods::wipe);
    }
}

pub(super) async fn roll() {
    let shape = SHAPE.get();
    let before = ledger(|it| it.members.len());
    // The only holder of the data needs a successor, and so does one of two voters.
    let needs_copy = roles::voter_pods().len() < 3 && shape.standbys == 0;
    if wanted().len() == 1 {
        disturb();
    }
    for pod in first_pods().into_iter().rev() {
        restart(pod, false).await;
    }
    // A pod that gets the address of an absent member takes its role, and zones want their votes.
    if !needs_copy && !shape.has_changing_addresses && shape.zones == 1 {
        let copies = ledger(|it| it.members.len()) - before;
        ensure(copies == 0, "a restart moves no data", copies);
    }
}

pub(super) async fn renew_volumes() {
    if chance(50) {
        SHAPE.set(PlatformShape { names: ("store", Some("shop")), ..SHAPE.get() });
    }
    for pod in first_pods().into_iter().filter(|_| wanted().len() >= 3) {
        restart(pod, true).await;
    }
}

/// Stops a pod in order, starts it again, and waits until it is ready.
async fn restart(pod: usize, is_wiped: bool) {
    let has_successor =
        roles::shortfall().is_none() && pods::members().len() > roles::voter_pods().len();
    let signalled = now();
    pods::signal(pod);
    await_end(pod).await;
    if has_successor {
        let time = now() - signalled;
        ensure(time < secs(10), "a shutdown waits no longer than it has to", (pod, time));
        ensure(!roles::voter_pods().contains(&pod), "a shutdown hands its vote to a stand-by", pod);
    }
    if is_wiped {
        pods::wipe(pod);
    }
    // An order that was left behind must not harm a cluster that works.
    if wanted().len() >= 3 && chance(10) {
        pods::order_to_continue(pod);
    }
    pause(secs(2)).await;
    pods::start(pod);
    await_ready(pod).await;
}

async fn await_ready(pod: usize) {
    let is_ready = || pods::readiness(pod).is_ready() && !machines::volume(pod).has_order;
    ensure(
        reaches(SETTLED_WITHIN, is_ready).await,
        "a replica of a healthy cluster gets ready",
        (pod, pods::readiness(pod)),
    );
}

pub(super) async fn change_voters() {
    // Members that have long served their own replicas then become clients.
    if chance(50) && wanted().len() >= 3 {
        store_voters(3).await;
        sleep(REQUEST_TIME_MAX).await;
        store_voters(1).await;
        roles::settle().await;
    }
    // A further wish may arrive before the roles have followed.
    for _ in 0..pick(&[1, 2, 3]) {
        store_voters(pick(&[1, 3, 5, 7]).min((wanted().len() - 1) | 1)).await;
        pause(secs(3)).await;
    }
}

pub(super) async fn give_wrong_order() {
    for pod in first_pods() {
        pods::order_to_continue(pod);
        await_ready(pod).await;
    }
}

/// Outlasts the default history, and the time for which results are kept.
pub(super) async fn run_for_hours() {
    scale_to(3).await;
    IDLE_UNTIL.set(now() + secs(2 * 3_600));
    sleep(secs(3_600) - now().min(secs(3_600))).await;
    IS_COMPACTED.set(true);
    sleep(IDLE_UNTIL.get() - now()).await;
}
