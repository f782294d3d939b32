//! The episode in which a quorum gets old copies of its volumes.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{pause, redundant_voters};
use crate::exemptions::Exemption;
use crate::rng::nanos;
use crate::scenarios::platform::ledger::{self, ledger, writes_at};
use crate::scenarios::platform::pods::{self, chance, pick, wanted};
use crate::scenarios::platform::roles::{self, advised_pod, diverged_pod, expect_advice, reaches};
use crate::scenarios::platform::shape::{PODS_MAX, SHAPE};
use crate::service::disk::WRITTEN;
use crate::service::executor::{now, sleep};
use crate::service::journal::{JOURNAL, ensure};
use crate::service::links;
use crate::service::platform::leader;
use crate::sim::{millis, secs};
use crate::timeline::LogLine;

/// Gives a quorum the volumes that it had earlier, while it ran or before its last start.
pub(super) async fn set_quorum_back() {
    // In a crowd, reports spread slowly.
    if chance(5) {
        (0..25).for_each(pods::start);
        roles::settle().await;
    }
    let voters = redundant_voters().await;
    let old = &voters[..=voters.len() / 2];
    let members = Vec::from_iter(old.iter().copied().map(pods::owner));
    let is_restarted = chance(60);
    old.iter().filter(|_| is_restarted).copied().for_each(pods::kill);
    let copied = ledger(|it| it.acknowledged.clone());
    let copies = Vec::from_iter(old.iter().copied().map(pods::copy));
    if !is_restarted && chance(50) {
        leader().into_iter().for_each(pods::isolate);
        sleep(secs(3)).await;
    }
    roles::settle().await;
    reaches(secs(10), || ledger(|it| it.acknowledged.len()) > copied.len() + 5).await;
    sleep(secs(2)).await;
    let has_changed =
        roles::voter_pods() != voters || old.iter().copied().map(pods::owner).ne(members);
    if Exemption::RolesMoved.applies(has_changed) {
        return;
    }
    old.iter().copied().for_each(pods::kill);
    sleep(secs(3)).await;
    let acknowledged = ledger(|it| {
        it.kept.clear();
        it.was_set_back = true;
        WRITTEN.with_borrow_mut(|written| written.set_back.extend(it.cluster.map(|it| it.0)));
        it.acknowledged.clone()
    });
    let begun = now();
    let is_unobserved = chance(40);
    ledger(|it| it.is_forked = is_unobserved);
    wanted().filter(|_| is_unobserved).for_each(pods::kill);
    for (pod, copy) in old.iter().zip(copies) {
        pods::mount(*pod, copy, "an old copy of its volume");
        start_repeatedly(*pod).await;
    }

    if is_unobserved {
        pause(secs(pick(&[6, 9, 60]))).await;
        links::LINKS.with_borrow_mut(|it| it.contacts_cut_until = now() + secs(pick(&[0, 1])));
        if SHAPE.get().seed % LATE_VOTERS_EVERY == LATE_VOTERS_EVERY - 1 {
            wanted().filter(|pod| !voters.contains(pod)).for_each(pods::start);
            sleep(secs(20)).await;
        }
        wanted().for_each(pods::start);
    }
    sleep(secs(12)).await;
    reaches(secs(10), || diverged_pod().is_some()).await;
    // A member that the old copies have removed before they heard it keeps its side of the fork.
    let kept = BTreeSet::from_iter(
        ledger(|it| it.kept.clone()).iter().flat_map(ledger::writes_in).flatten(),
    );
    if let Some(pod) = diverged_pod().or(leader()).filter(|_| is_unobserved) {
        let count = ledger(|it| it.acknowledged.len());
        ledger::excuse(pod, Exemption::KeptAside, |it| kept.contains(it) && !copied.contains(it));
        if ledger(|it| it.acknowledged.len()) < count {
            let is_report = |it: &LogLine| {
                it.at >= nanos(begun) && it.text.contains("the history has forked at")
            };
            let is_reported = JOURNAL.with_borrow(|it| it.timeline.logs.iter().any(is_report));
            ensure(is_reported, "a fork is reported with both of its sides", pod);
        }
    }
    choose(old, &copied, &acknowledged, is_unobserved).await;
}

/// Makes the operator's choice. The `old` pods have the `copied` ones of the `acknowledged` writes.
async fn choose(
    old: &[usize],
    copied: &BTreeSet<u64>,
    acknowledged: &BTreeSet<u64>,
    is_unobserved: bool,
) {
    let pod = match diverged_pod() {
        Some(pod) => {
            let served = ledger(|it| it.acknowledged.difference(&writes_at(pod)).count());
            ensure(is_unobserved || served == 0, NOT_SERVED, served);
            depose_leader().await;
            if chance(30) {
                return keep_old_data(old, |write| !copied.contains(write)).await;
            }
            let held = writes_at(pod);
            let lacks = |write| !held.contains(write);
            let is_old_side =
                ledger(|it| it.acknowledged.clone()).intersection(acknowledged).any(lacks);
            if old.contains(&pod) && is_old_side {
                return wipe_old_side(pod, |write| !acknowledged.contains(write)).await;
            }
            let Some(pod) = restart_diverged(pod).await else { return };
            pod
        }
        // The members have rejected the copies.
        None if leader().is_none() => expect_advice(advised_pod()),
        // A newer voter has won the election.
        None => return,
    };
    roles::continue_from(pod, |write| !acknowledged.contains(write)).await;
}

/// Starts a pod, at times after further starts during which it reaches no other one.
async fn start_repeatedly(pod: usize) {
    for _ in 0..pick(&[0, 0, 1, 3]) {
        pods::isolate(pod);
        pods::start(pod);
        sleep(millis(50)).await;
        pods::kill(pod);
    }
    links::heal();
    pods::start(pod);
}

/// Checks that no replica serves while the old copies elect their next leader.
async fn depose_leader() {
    let Some(former) = leader() else { return };
    pods::isolate(former);
    check_none_serves(secs(5)).await;
    links::heal();
    check_none_serves(secs(8)).await;
}

async fn check_none_serves(lasting: Duration) {
    let serving = || wanted().find(|pod| pods::readiness(*pod).is_ready());
    ensure(!reaches(lasting, || serving().is_some()).await, NOT_SERVED, serving());
}

/// Checks that the others do not serve while that pod is away. Returns the pod that they name,
/// unless they elect it: a copy whose member was opened often enough is merely behind.
async fn restart_diverged(pod: usize) -> Option<usize> {
    pods::kill(pod);
    check_none_serves(secs(16)).await;
    pods::start(pod);
    sleep(secs(5)).await;
    reaches(secs(5), || diverged_pod().or(leader()).is_some()).await;
    // The members may have rejected the copies meanwhile.
    (diverged_pod().is_some() || leader().is_none())
        .then(|| expect_advice(diverged_pod().or_else(advised_pod)))
}

/// Wipes all newer data. The `old` pods go on, even if the others stay away.
async fn keep_old_data(old: &[usize], is_given_up: impl Fn(&u64) -> bool) {
    (0..PODS_MAX)
        .filter(|pod| !old.contains(pod) && pods::owner(*pod).is_some())
        .for_each(pods::wipe);
    let before = ledger(|it| it.acknowledged.clone());
    ledger(|it| it.is_forked = true);
    if SHAPE.get().has_defaults || chance(50) {
        wanted().for_each(pods::start);
    }
    let goes_on = reaches(SHAPE.get().forget_after() * 2, || leader().is_some()).await;
    ensure(goes_on, GOES_ON, roles::shortfall());
    ledger::excuse(leader().unwrap_or_default(), Exemption::GivenUp, |it| {
        before.contains(it) && is_given_up(it)
    });
}

/// Wipes an old copy that has led for a moment, before a replica with the newer data was elected.
async fn wipe_old_side(pod: usize, is_given_up: impl Fn(&u64) -> bool) {
    let before = ledger(|it| it.acknowledged.clone());
    pods::wipe(pod);
    pods::start(pod);
    let is_served = || leader().is_some_and(|pod| pods::readiness(pod).is_ready());
    let goes_on = reaches(SHAPE.get().forget_after() * 2, is_served).await;
    ensure(goes_on, GOES_ON, roles::shortfall());
    ledger::excuse(leader().unwrap_or_default(), Exemption::GivenUp, |it| {
        before.contains(it) && is_given_up(it)
    });
}

/// In one of so many seeds, the old copies have time to replace the voters with the newer data.
const LATE_VOTERS_EVERY: u64 = 100;

const NOT_SERVED: &str = "old copies do not serve while they know of newer data";
const GOES_ON: &str = "one side of a fork goes on once the data of the other are gone";
