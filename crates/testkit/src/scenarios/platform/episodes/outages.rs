//! Faults that may fail requests, but destroy no quorum of the data.

use std::cell::Cell;
use std::time::Duration;

use quorate::replicas::{Readiness, ReplicaRole, WaitCause};

use super::{first_pods, pause, redundant_voters};
use crate::scenarios::platform::at_work;
use crate::scenarios::platform::conditions::{
    CALM_SINCE, IS_COMPACTED, READY_UNTIL, REQUEST_TIME_MAX, WORKLOAD_TIMEOUT_MAX, calm_down,
    disturb,
};
use crate::scenarios::platform::ledger::ledger;
use crate::scenarios::platform::pods::{self, chance, pick, wanted};
use crate::scenarios::platform::roles::{self, SETTLED_WITHIN, reaches, shortfall, voter_pods};
use crate::scenarios::platform::shape::SHAPE;
use crate::service::executor::{now, sleep};
use crate::service::journal::{self, ensure};
use crate::service::links::LINKS;
use crate::service::machines::{self, DiskState};
use crate::service::nemesis;
use crate::service::plan::{FaultAction, Victim};
use crate::service::platform::leader;
use crate::sim::{millis, secs};
use quorate_workloads::unreliable::{CUT_TIME_MAX, FAULTY_PERCENT};

thread_local! {
    /// Until when the replicas remember that all disks were slow.
    static SLOW_UNTIL: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Lets single requests of the workloads go wrong, and then also compactions overtake the late
/// ones.
pub(super) async fn fail_requests() {
    let lasting = secs(12);
    FAULTY_PERCENT.set(pick(&[3, 10, 20]));
    sleep(lasting).await;
    IS_COMPACTED.set(true);
    nemesis::carry_out(FaultAction::Compact, lasting).await;
    FAULTY_PERCENT.set(0);
    sleep(CUT_TIME_MAX).await;
}

pub(super) async fn pause_replica() {
    redundant_voters().await;
    let pod = pick(&first_pods());
    let lasting = secs(pick(&[2, 6, 15]));
    nemesis::carry_out(FaultAction::Pause(Victim::Nth(pod as u8)), lasting).await;
    for _ in 0..100 {
        sleep(millis(20)).await;
        let said = pods::readiness(pod);
        let advises = matches!(
            said,
            Readiness::Waiting(WaitCause::NoQuorum { .. } | WaitCause::Diverged { .. })
        );
        ensure(!advises, "a replica that was paused gives no advice before it has asked", said);
    }
}

pub(super) async fn cut_link() {
    let voters = redundant_voters().await;
    let leader = leader().unwrap_or_default();
    let other = voters[usize::from(voters[0] == leader)];
    nemesis::cut(&[leader], &[other], false, Duration::MAX);
    sleep(SHAPE.get().replace_after() + secs(10)).await;
    ensure(voter_pods() == voters, "one cut link removes no voter", (voters, voter_pods()));
    let serves = reaches(secs(10), || pods::readiness(other).is_ready()).await;
    ensure(serves, "a replica reaches its leader through another member", pods::readiness(other));
}

/// Fills or stalls the disk of a voter. Its requests, and its vote if possible, go elsewhere.
pub(super) async fn impair_disk() {
    let voters = redundant_voters().await;
    let pod = pick(&voters);
    let is_full = chance(50);
    journal::log(pod, format!("has a {} disk", if is_full { "full" } else { "stuck" }));
    machines::with(pod, |it| it.disk = DiskState { is_full, is_stuck: !is_full, ..it.disk });
    let is_relieved = || {
        let has_vote = voter_pods().contains(&pod);
        leader().is_some_and(|it| it != pod)
            && has_vote == (pods::readiness(pod) == Readiness::Ready(ReplicaRole::Voter))
            && (!has_vote || wanted().len() == voters.len())
    };
    sleep(SLOW_UNTIL.get().saturating_sub(now()) + secs(5)).await;
    let needs_copy = SHAPE.get().standbys == 0 && wanted().len() > voters.len();
    let limit = if needs_copy { SHAPE.get().replace_after() + secs(15) } else { secs(4) };
    ensure(reaches(limit, is_relieved).await, "a voter with a bad disk gives its vote away", pod);
    // Writes keep their order, so they wait for one that is stuck until its timeout.
    sleep(WORKLOAD_TIMEOUT_MAX * u32::from(SHAPE.get().has_workloads() && !is_full)).await;
    calm_down();
    pause(secs(25)).await;
    disturb();
    // A voter is not ready while it fetches what it has missed.
    READY_UNTIL.set(now());
    machines::with(pod, |machine| machine.disk = DiskState::default());
    let due = leader().and_then(pods::member).map(|it| it.consensus.commit);
    let has_caught_up =
        || pods::member(pod).is_none_or(|it| Some(it.consensus.applied.index) >= due);
    ensure(
        reaches(SETTLED_WITHIN * 2, has_caught_up).await,
        "a member catches up once its disk works",
        pod,
    );
}

/// Makes all disks and links slow. No role may change for that, and a wiped voter is replaced.
pub(super) async fn slow_all_down() {
    let impairs = [chance(25), chance(25)];
    if impairs[0] {
        impair_disk().await;
        roles::settle().await;
    }
    let write = millis(pick(&[0, 300, 1_200, 3_000]));
    let link = millis(pick(&[10, 100, 300]));
    journal::log(0, format!("all writes take up to {write:?}, and all links {link:?}"));
    let set_times = |write, link| {
        wanted().for_each(|pod| machines::with(pod, |machine| machine.disk.delay = write));
        LINKS.with_borrow_mut(|links| std::mem::replace(&mut links.delay_max, link))
    };
    let usual = set_times(write, link);
    let state = || (voter_pods(), ledger(|it| it.members.len()), shortfall());
    let before = state();
    let is_upset = reaches(SHAPE.get().replace_after() + secs(5), || state() != before).await;
    ensure(!is_upset, "slow disks and links move no role", (before, state()));
    if voter_pods().len() >= 3 {
        let pod = pick(&voter_pods());
        pods::wipe(pod);
        pods::start(pod);
        roles::await_roles(SETTLED_WITHIN + (write + link * 2) * REPLACEMENT_ROUNDS).await;
    }
    set_times(Duration::ZERO, usual);
    SLOW_UNTIL.set(now() + write + SLOW_FOR);
    sleep(write + link * 2).await;
    if impairs[1] {
        roles::settle().await;
        impair_disk().await;
    }
}

pub(super) async fn lose_zone() {
    let zones = SHAPE.get().zones;
    wanted().skip(pods::random(|it| it.index(zones))).step_by(zones).for_each(pods::kill);
    pause(secs(40)).await;
    for said in wanted().map(pods::readiness) {
        let is_lost = matches!(said, Readiness::Waiting(WaitCause::NoQuorum { is_lost: true, .. }));
        ensure(!is_lost, "voters that are merely away do not count as lost", said);
    }
}

/// Kills the leader. The others stay ready, and serve as before while it is still away.
pub(super) async fn lose_leader() {
    let voters = redundant_voters().await;
    leader().into_iter().for_each(pods::kill);
    calm_down();
    sleep(REQUEST_TIME_MAX + secs(pick(&[1, 4]))).await;
    disturb();
    let second = pick(&voters);
    if wanted().len() > voters.len() && pods::runs(second) {
        pods::signal(second);
        roles::await_end(second).await;
        let is_leaderless = reaches(secs(3), || leader().is_none()).await
            && !reaches(secs(5), || leader().is_some()).await;
        ensure(!is_leaderless, "a shutdown waits for a successor that the quorum needs", second);
    }
}

/// Cuts the leader off from the replicas. The worker still reaches it, and has to leave it.
pub(super) async fn cut_leader_off() {
    redundant_voters().await;
    let pod = leader().unwrap_or_default();
    nemesis::cut(&[pod], &Vec::from_iter(wanted()), false, Duration::MAX);
    let waits = reaches(secs(12), || !pods::readiness(pod).is_ready()).await;
    ensure(waits, "a replica without a leader is not ready", pod);
    // Its workloads would go on failing.
    if !SHAPE.get().has_workloads() {
        CALM_SINCE.set(now() + secs(3));
        sleep(secs(6)).await;
        disturb();
    }
}

/// Restarts all members at once, perhaps at new addresses, beside a replica without data.
pub(super) async fn restart_members() {
    (0..=roles::VOTERS.get() + SHAPE.get().standbys).for_each(pods::start);
    roles::settle().await;
    pods::members().into_iter().for_each(|member| pods::kill(member.pod));
    pause(secs(10)).await;
}

/// Keeps a voter away. It loses its vote, and later its membership, but neither too early.
pub(super) async fn stay_away() {
    let shape = SHAPE.get();
    let pod = pick(&redundant_voters().await);
    // An earlier absence does not count.
    if chance(50) {
        pods::isolate(pod);
        sleep(secs(5)).await;
        roles::settle().await;
    }
    let voters = voter_pods();
    let begun = now();
    pick(&[pods::kill as fn(usize), pods::isolate])(pod);
    sleep(shape.replace_after() - secs(2)).await;
    ensure(
        voter_pods() == voters,
        "an absent voter keeps its vote for a while",
        (pod, voter_pods()),
    );
    sleep(secs(4)).await;
    ensure(!pods::readiness(pod).is_ready(), "a replica without a leader is not ready", pod);
    if wanted().len() > voters.len() {
        let is_replaced = || voter_pods().len() == voters.len() && !voter_pods().contains(&pod);
        ensure(
            reaches(secs(15), is_replaced).await,
            "an absent voter is replaced",
            (pod, voter_pods()),
        );
        pause(secs(30)).await;
        let is_member = roles::recorded().iter().any(|it| pods::pod_of(it.id) == Some(pod));
        let is_due = now() + secs(2) > begun + shape.forget_after();
        ensure(
            is_member || is_due || leader().is_none(),
            "an absent member is kept for a while",
            pod,
        );
    }
}

pub(super) async fn restart_all() {
    wanted().for_each(pods::kill);
    pause(secs(3)).await;
    roles::settle().await;
    let voters = voter_pods();
    let signalled = now();
    wanted().for_each(pods::signal);
    for pod in wanted() {
        roles::await_end(pod).await;
    }
    if !SHAPE.get().has_workloads() {
        let time = now() - signalled;
        ensure(time < secs(25), "a shutdown waits no longer than it has to", time);
        if !SHAPE.get().has_changing_addresses {
            voters[..=voters.len() / 2].iter().copied().for_each(pods::start);
            let is_led = reaches(SETTLED_WITHIN, || leader().is_some()).await;
            ensure(is_led, "no vote moves to a high ordinal when all pods stop", voters);
        }
    }
    pause(secs(3)).await;
}

/// Stops a pod while long handlers run there, and then all pods.
pub(super) async fn stop_at_work() {
    redundant_voters().await;
    at_work::stop_one(pick(&[leader().unwrap_or_default(), pick(&first_pods())])).await;
    roles::settle().await;
    let restart = async {
        wanted().for_each(pods::signal);
        let have_ended = reaches(secs(29), || !wanted().any(pods::runs)).await;
        ensure(have_ended, "a shutdown ends within the grace period", "a running pod");
        roles::settle().await;
    };
    at_work::stop_all(pick(&first_pods()), secs(pick(&[14, 22, 60])), restart).await;
}

/// Keeps a member away, if possible a stand-by. A client fetches the data, but not too early.
pub(super) async fn miss_standby() {
    redundant_voters().await;
    (0..=roles::VOTERS.get() + SHAPE.get().standbys).for_each(pods::start);
    roles::settle().await;
    let voters = voter_pods();
    let members = pods::members();
    members
        .iter()
        .map(|it| it.pod)
        .min_by_key(|it| voters.contains(it))
        .into_iter()
        .for_each(pods::kill);
    let is_replaced = || pods::members().len() >= members.len();
    let is_early = reaches(SHAPE.get().replace_after() - secs(2), is_replaced).await;
    let is_due = !is_early && reaches(secs(17), is_replaced).await;
    ensure(is_due, "a client fetches the data of an absent member at replace_after", is_early);
}

/// Stops the only holder of the data, while the others take most of its grace period to fetch them.
pub(super) async fn hand_over_slowly() {
    pods::start(1);
    roles::store_voters(1).await;
    roles::settle().await;
    let pod = leader().unwrap_or_default();
    let others = Vec::from_iter(pods::members().iter().map(|it| it.pod).filter(|it| *it != pod));
    LINKS.with_borrow_mut(|links| links.messages_cut_until = now() + secs(pick(&[5, 8])));
    others.iter().copied().for_each(pods::wipe);
    others.into_iter().for_each(pods::start);
    sleep(secs(1)).await;
    pods::signal(pod);
    roles::await_end(pod).await;
    ensure(
        leader().is_some() && !voter_pods().contains(&pod),
        "a shutdown waits for a successor that the quorum needs",
        pod,
    );
}

/// Keeps a voter away until a short log is purged, and makes its snapshot slow.
pub(super) async fn return_after_purge() {
    let pod = pick(&redundant_voters().await);
    pods::signal(pod);
    roles::await_end(pod).await;
    let consensus = |pod: Option<usize>| pod.and_then(pods::member).map(|it| it.consensus);
    let commit = || consensus(leader()).map(|it| it.commit);
    let left = commit();
    reaches(secs(30), || consensus(leader()).map(|it| it.log_start.index) > left).await;
    let due = commit();
    let usual = LINKS.with_borrow_mut(|links| std::mem::replace(&mut links.bulk_time, millis(200)));
    pods::start(pod);
    let has_data = || {
        matches!(pods::readiness(pod), Readiness::Ready(ReplicaRole::Voter | ReplicaRole::Standby))
    };
    if reaches(secs(15), has_data).await {
        let applied = consensus(Some(pod)).map(|it| it.applied.index);
        ensure(applied >= due, "a member is ready once it has the data", (applied, due));
    }
    LINKS.with_borrow_mut(|links| links.bulk_time = usual);
}

/// The writes and round trips of an election and of the changes that replace a voter.
const REPLACEMENT_ROUNDS: u32 = 60;

/// For so long after a slow write, a disk does not count as better than a stuck one.
const SLOW_FOR: Duration = secs(30);
