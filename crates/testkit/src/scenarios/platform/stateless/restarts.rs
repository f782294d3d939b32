//! Changes in which all pods stop, so that the data pass through the archive.

use std::time::Duration;

use quorate::replicas::{Readiness, WaitCause};

use super::fleet::{
    self, Ending, PROGRESS_WITHIN, create, delete, draw_count, is_ready, live, states,
};
use super::saved::await_saved;
use super::{IS_HOPELESS, MAY_RESTORE, shape};
use crate::scenarios::platform::at_work;
use crate::scenarios::platform::conditions::disturb;
use crate::scenarios::platform::ledger::ledger;
use crate::scenarios::platform::pods::{self, chance, pick, readiness, up_to};
use crate::scenarios::platform::roles::reaches;
use crate::scenarios::platform::shape::SHAPE;
use crate::service::bucket::bucket;
use crate::service::executor::{now, sleep};
use crate::service::journal::ensure;
use crate::service::links::LINKS;
use crate::service::{machines, nemesis};
use crate::sim::{millis, secs};

pub(super) async fn recreate() {
    impair();
    stop_all().await;
    let count = draw_count();
    let spread = millis(pick(&[0, 100, 2_000]));
    for _ in 0..count {
        create(1);
        sleep(up_to(spread)).await;
    }
    if spread.is_zero() && reaches(PROGRESS_WITHIN, || live().into_iter().any(is_ready)).await {
        let voters = fleet::voters();
        let are_enough = voters.len() >= 3 || SHAPE.get().voters.min(count) < 3;
        ensure(are_enough, "pods that start together vote before one of them serves", voters);
    }
    finish().await;
}

/// Kills a pod that is calling the store, or any other, during the last stop or the first start.
pub(super) async fn crash_at_a_step() {
    impair();
    fleet::delete_all(Ending::Signal);
    // An election takes much of a short grace period.
    if chance(50) && shape().grace_period >= secs(30) {
        let pod = await_step().await;
        pod.filter(|_| fleet::voters().len() >= 3).into_iter().for_each(pods::kill);
    }
    fleet::await_terminated().await;
    let count = create(draw_count()).len();
    let pod = await_step()
        .await
        .filter(|pod| live().contains(pod) && chance(80))
        .unwrap_or(pick(&live()));
    if SHAPE.get().voters.min(count) >= 3 && chance(50) {
        delete(pod, Ending::Kill);
        create(1);
    } else {
        pods::kill(pod);
        sleep(up_to(secs(8))).await;
        machines::start(pod);
    }
    finish().await;
}

/// Scales to zero again while the pods start.
pub(super) async fn stop_at_a_step() {
    impair();
    stop_all().await;
    create(draw_count());
    await_step().await;
    live().into_iter().for_each(pods::signal);
    recreate().await;
}

/// Starts two groups that reach the archive, and not each other.
pub(super) async fn start_divided() {
    impair();
    stop_all().await;
    let [one, other] = [(); 2].map(|()| create(pick(&[1, 2, 3])));
    nemesis::cut(&one, &other, false, Duration::MAX);
    reaches(PROGRESS_WITHIN, || live().into_iter().any(is_ready)).await;
    sleep(secs(3)).await;
    let serving = [one, other].map(|group| group.into_iter().any(is_ready));
    ensure(serving[0] != serving[1], "one of two groups continues from the archive", states());
    finish().await;
}

/// Stops all processes, and starts some of them on their folders, beside new pods.
pub(super) async fn return_with_folders() {
    impair();
    live().into_iter().for_each(pods::signal);
    reaches(PROGRESS_WITHIN, || !live().into_iter().any(pods::runs)).await;
    let spread = pick(&[100, 100, 8_000]);
    for pod in live() {
        if chance(25) {
            delete(pod, Ending::Kill);
            create(1);
        } else {
            machines::start(pod);
        }
        sleep(up_to(millis(spread)) * 3 / live().len().max(3) as u32).await;
    }
    finish().await;
}

/// Starts new pods while the old ones stop. A copy may take longer than those have.
pub(super) async fn replace_all() {
    impair();
    MAY_RESTORE.set(true);
    let usual = LINKS.with_borrow(|links| links.bulk_time);
    let time = pick(&[usual, millis(40)]);
    LINKS.with_borrow_mut(|links| links.bulk_time = time);
    fleet::delete_all(Ending::Signal);
    sleep(up_to(secs(pick(&[0, 3])))).await;
    create(draw_count());
    fleet::await_terminated().await;
    LINKS.with_borrow_mut(|links| links.bulk_time = usual);
    finish().await;
}

/// Starts pods beside an archive that is down, or that has no create-only put.
pub(super) async fn start_beside_fault() {
    disturb();
    for is_down in [true, false] {
        stop_all().await;
        bucket(|it| (it.is_down, it.ignores_condition) = (is_down, !is_down));
        create(draw_count());
        await_all(|cause| cause.to_string().starts_with("cannot use the archive")).await;
        bucket(|it| (it.is_down, it.ignores_condition) = (false, false));
        fleet::settle().await;
    }
}

/// Stops all pods while a handler runs. It has a third of the grace period.
pub(super) async fn stop_at_work() {
    disturb();
    for need in [shape().grace_period / 5, secs(60)] {
        let restart = async {
            live().into_iter().for_each(pods::signal);
            stop_all().await;
            create(draw_count());
            fleet::settle().await;
        };
        at_work::stop_all(pick(&live()), need, restart).await;
    }
}

/// Stops all pods when a backup would take longer than they have, and their first put stalls.
pub(super) async fn stop_with_large_data() {
    disturb();
    await_saved(secs(10)).await;
    bucket(|it| (it.transfer_time, it.stalled_puts) = (secs(60), 1));
    stop_all().await;
    bucket(|it| (it.transfer_time, it.stalled_puts) = (Duration::ZERO, 0));
    create(draw_count());
}

/// Waits until all pods name a cause. None may take a write meanwhile.
pub(super) async fn await_all(is_expected: fn(&WaitCause) -> bool) {
    let before = ledger(|it| it.revisions.len());
    let waits = |pod| matches!(readiness(pod), Readiness::Waiting(cause) if is_expected(&cause));
    let do_wait = reaches(PROGRESS_WITHIN, || live().into_iter().all(waits)).await;
    ensure(
        do_wait && ledger(|it| it.revisions.len()) == before,
        "pods wait and name the cause",
        states(),
    );
}

/// Lets the store be slow and fail at times, as far as the grace period allows.
fn impair() {
    disturb();
    let grace = shape().grace_period;
    let failure_ppm = if grace >= secs(30) { pick(&[0, 20_000]) } else { 0 };
    let time = up_to(grace / pick(&[12, 100]));
    bucket(|it| (it.failure_ppm, it.transfer_time) = (failure_ppm, time));
}

async fn finish() {
    fleet::settle().await;
    bucket(|it| (it.failure_ppm, it.transfer_time) = (0, Duration::ZERO));
}

pub(super) async fn stop_all() {
    fleet::delete_all(Ending::Signal);
    fleet::await_terminated().await;
}

pub(super) async fn stop_with_loss() {
    let errors = fleet::error_count();
    IS_HOPELESS.set(true);
    stop_all().await;
    ensure(fleet::error_count() > errors, "a shutdown that loses data returns an error", errors);
}

/// Waits for one of the next requests to the store, or responses. Returns its pod.
pub(super) async fn await_step() -> Option<usize> {
    let count = 24 + 8 * live().len();
    let due = bucket(|it| it.callers.len()) + pods::random(|it| it.index(count));
    let end = now() + secs(6);
    while bucket(|it| it.callers.len()) <= due && now() < end {
        sleep(millis(2)).await;
    }
    bucket(|it| it.callers.get(due).copied())
}
