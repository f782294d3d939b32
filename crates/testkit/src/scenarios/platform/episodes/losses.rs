//! Faults that destroy volumes, perhaps those of a quorum.

use std::time::Duration;

use quorate::replicas::{Readiness, WaitCause};

use super::{first_pods, pause, redundant_voters};
use crate::scenarios::platform::ledger::{self, ledger};
use crate::scenarios::platform::pods::{self, chance, pick, wanted};
use crate::scenarios::platform::roles;
use crate::scenarios::platform::shape::{PODS_MAX, PlatformShape, SHAPE};
use crate::service::executor::{self, now, sleep};
use crate::service::journal::{self, ensure};
use crate::service::plan::{FaultAction, PlannedFault, Victim};
use crate::service::{links, machines, nemesis};
use crate::sim::{millis, secs};

/// Starts some of the first pods more than once.
pub(super) async fn disturb_start() {
    if chance(40) {
        interrupt_pact().await;
    }
    for _ in 0..pick(&[0, 1, 2, 3]) {
        pause(millis(pick(&[400, 1_500]))).await;
        let pod = pick(&first_pods());
        pods::kill(pod);
        // No replica could know of a cluster whose only member is wiped at once.
        if pod > 0 && chance(30) && wanted().filter(|it| pods::owner(*it).is_some()).ne([pod]) {
            pods::wipe(pod);
        }
        pause(secs(1)).await;
        pods::start(pod);
    }
}

/// Restarts a pod when only some have recorded that they agree to create the cluster.
async fn interrupt_pact() {
    let has_agreed = |pod: &usize| machines::with(*pod, |it| it.volume.note != Default::default());
    let until = now() + secs(5);
    while !wanted().any(|it| has_agreed(&it)) && now() < until {
        sleep(millis(2)).await;
    }
    let is_first = chance(30);
    if let Some(pod) = wanted().find(|it| has_agreed(it) == is_first) {
        pods::kill(pod);
        pause(secs(pick(&[1, 1, 30]))).await;
        pods::start(pod);
    }
}

/// Stops a voter or wants more of them, and kills the new one at the moment of its promotion.
pub(super) async fn interrupt_promotion() {
    let grows = wanted().len() >= 3 && chance(40);
    if grows {
        roles::store_voters(1).await;
        roles::settle().await;
    }
    ledger(|it| it.promoted = None);
    if grows {
        roles::VOTERS.set(3);
        roles::ARE_VOTERS_DUE.set(true);
    } else {
        pods::signal(pick(&roles::voter_pods()));
    }
    let until = now() + secs(5);
    while ledger(|it| it.promoted.is_none()) && now() < until {
        sleep(millis(1)).await;
        ledger(ledger::observe);
    }
    match ledger(|it| it.promoted).and_then(pods::pod_of) {
        Some(successor) if successor > 0 && chance(50) => pods::wipe(successor),
        successor => successor.into_iter().for_each(pods::kill),
    }
    pause(secs(20)).await;
}

/// Gives a pod a copy of another one's volume, or an old copy of its own.
pub(super) async fn clone_volume() {
    redundant_voters().await;
    let from = pick(&first_pods());
    let copy = pods::copy(from);
    sleep(secs(2)).await;
    pods::mount(pick(&first_pods()), copy, &format!("a copy of the volume of pod {from}"));
    pause(secs(3)).await;
}

/// Wipes all voters but one, which may have older data, and may be away when the others return.
pub(super) async fn lose_quorum() {
    let voters = redundant_voters().await;
    let survivors =
        pods::members().into_iter().map(|it| it.pod).filter(|it| !voters[1..].contains(it));
    if chance(70) {
        pods::isolate(pick(&Vec::from_iter(survivors)));
        sleep(secs(4)).await;
    }
    voters[1..].iter().copied().for_each(pods::wipe);
    links::heal();
    // Another pod must not take its address, or no replica could know that it exists.
    if !SHAPE.get().has_changing_addresses && voters[0] < SHAPE.get().voters {
        pods::kill(voters[0]);
    }
    voters[1..].iter().copied().for_each(pods::start);
    pause(secs(15)).await;
    roles::heal().await;
    let says_so = || match pods::readiness(voters[0]) {
        Readiness::Waiting(WaitCause::NoQuorum { is_lost, missing, .. }) => {
            is_lost && missing.len() == voters.len() - 1
        }
        _ => false,
    };
    let is_said = roles::reaches(secs(40), says_so).await;
    ensure(is_said, "a survivor names the voters that are lost", pods::readiness(voters[0]));
}

/// Wipes all pods. They must not create a cluster until the operator says so.
pub(super) async fn lose_all_volumes() {
    SHAPE.set(PlatformShape { may_create: false, ..SHAPE.get() });
    (0..PODS_MAX)
        .filter(|pod| machines::volume(*pod).note != Default::default())
        .chain(wanted())
        .for_each(pods::wipe);
    wanted().for_each(pods::start);
    sleep(secs(8)).await;
    ensure(
        pods::members().is_empty(),
        "replicas create no cluster if they may not",
        pods::readiness(0),
    );
    roles::continue_from(pick(&first_pods()), |_| true).await;
}

/// Starts a voter whose data are beyond repair, while all others have long been down.
pub(super) async fn damage_volume() {
    let voters = redundant_voters().await;
    let pod = pick(&voters);
    wanted().for_each(pods::kill);
    sleep(secs(11)).await;
    machines::volume(pod).data.refuse();
    pods::start(pod);
    pause(secs(12)).await;
}

pub(super) async fn mix_faults() {
    let lost_ppm = pick(&[0, 0, 20_000, 200_000]);
    for _ in 0..pods::random(|it| it.between(3, 20)) {
        links::LINKS.with_borrow_mut(|links| links.lost_ppm = lost_ppm);
        let [pod, other] = [(); 2].map(|()| pick(&first_pods()));
        match pods::random(|it| it.index(10)) {
            0 | 1 => pods::kill(pod),
            // One pod keeps its volume, because replicas that all forget create a new cluster.
            2 if pod > 0 => pods::wipe(pod),
            3 => pods::signal(pod),
            4 => {
                journal::log(pod, format!("no longer reaches pod {other}"));
                nemesis::cut(&[pod], &[other], true, Duration::MAX);
            }
            5 => pods::isolate(pod),
            6 => links::heal(),
            7 => {
                let action = FaultAction::Pause(Victim::Nth(pod as u8));
                let lasting_ms = pods::random(|it| it.between(1_000, 8_000)) as u32;
                nemesis::schedule(PlannedFault { at_ms: 0, lasting_ms, action });
            }
            _ => wanted().for_each(pods::start),
        }
        pause(secs(pick(&[1, 3, 12]))).await;
    }
    executor::until(nemesis::has_finished).await;
}
