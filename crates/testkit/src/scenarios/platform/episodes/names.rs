//! Names that lead to another service, or nowhere.

use std::sync::Arc;
use std::time::Duration;

use quorate::Replica;
use quorate::replicas::{Readiness, WaitCause};

use super::{first_pods, redundant_voters};
use crate::scenarios::platform::conditions::set_dns_down;
use crate::scenarios::platform::ledger::{self, ledger};
use crate::scenarios::platform::pods::{self, STRANGER, chance, pick, wanted};
use crate::scenarios::platform::roles::{self, SETTLED_WITHIN, reaches};
use crate::scenarios::platform::shape::{PODS_MAX, SHAPE};
use crate::service::executor::sleep;
use crate::service::journal::ensure;
use crate::service::links::{self, LINKS};
use crate::service::platform::leader;
use crate::service::{Env, ServiceResult, machines, nemesis};
use crate::sim::secs;

/// Gives the address of a pod to another service. The pod returns, and reaches that one first.
pub(super) async fn meet_another_service() {
    redundant_voters().await;
    let stranger = PODS_MAX - 1;
    if wanted().contains(&stranger) {
        return;
    }
    let pod = pick(&first_pods());
    pick(&[pods::wipe as fn(usize), pods::wipe, pods::kill])(pod);
    pods::wipe(stranger);
    let address = machines::with(pod, |it| it.pool_address.clone());
    let program = machines::with(stranger, |it| {
        it.pool_address = address;
        std::mem::replace(&mut it.program, Arc::new(|env| Box::pin(other_service(env, "cart"))))
    });
    STRANGER.set(Some(stranger));
    machines::start(stranger);
    machines::with(stranger, |it| it.is_wanted = false);
    sleep(secs(2)).await;
    nemesis::cut(&[pod], &Vec::from_iter(wanted()), false, Duration::MAX);
    pods::start(pod);
    sleep(secs(8)).await;
    ensure(!pods::readiness(pod).is_ready(), "a replica joins no other service", pod);
    links::heal();
    sleep(secs(5)).await;
    ledger(ledger::observe);
    pods::wipe(stranger);
    STRANGER.set(None);
    machines::with(stranger, |it| it.program = program);
}

/// Starts a second cluster with the same name. It is a rival only once each lists the other.
pub(super) async fn meet_second_cluster() {
    let stranger = PODS_MAX - 1;
    if first_pods().len() < wanted().len() {
        return;
    }
    pods::wipe(stranger);
    pods::isolate(stranger);
    let name = SHAPE.get().names.0;
    let program = machines::with(stranger, |it| {
        it.pool_address = None;
        std::mem::replace(&mut it.program, Arc::new(move |env| Box::pin(other_service(env, name))))
    });
    STRANGER.set(Some(stranger));
    machines::start(stranger);
    machines::with(stranger, |it| it.is_wanted = false);
    reaches(SETTLED_WITHIN, || pods::readiness(stranger).is_ready()).await;
    links::heal();
    let waits =
        |pod| matches!(pods::readiness(pod), Readiness::Waiting(WaitCause::TwoClusters { .. }));
    let is_upset = reaches(secs(6), || wanted().chain([stranger]).any(waits)).await;
    ensure(!is_upset, "an outdated address makes no rival", roles::shortfall());
    // Replicas without data must not turn to the only leader that they find meanwhile.
    let former = leader().unwrap_or_default();
    pods::kill(former);
    sleep(secs(3)).await;
    pods::start(former);
    pods::STRANGER_LISTS_ALL.set(true);
    let is_noticed = reaches(SETTLED_WITHIN, || wanted().all(waits)).await;
    ensure(is_noticed, "the replicas of two clusters say so", roles::shortfall());
    // Each replica tries a request meanwhile.
    sleep(secs(2)).await;
    restart_leader(waits).await;
    pods::STRANGER_LISTS_ALL.set(false);
    ledger(ledger::observe);
    pods::wipe(stranger);
    STRANGER.set(None);
    machines::with(stranger, |it| it.program = program);
    // First the leader remembers it, and then each replica.
    let is_forgotten = reaches(secs(40), || !wanted().any(waits)).await;
    ensure(is_forgotten, "replicas forget a rival that has gone", roles::shortfall());
}

/// Restarts the leader, and checks that the other replicas go on waiting meanwhile.
async fn restart_leader(waits: fn(usize) -> bool) {
    let Some(former) = leader() else { return };
    pods::kill(former);
    let unaware = || wanted().find(|pod| *pod != former && !waits(*pod));
    let is_forgotten = reaches(secs(10), || unaware().is_some()).await;
    ensure(!is_forgotten, "a rival outlasts a change of leader", unaware());
    // Only a running member keeps the replicas without data through a long outage.
    if leader().is_none() && !pods::members().is_empty() {
        sleep(secs(20)).await;
    }
    pods::start(former);
    let serving = || wanted().find(|pod| *pod != former && pods::readiness(*pod).is_ready());
    let serves = reaches(secs(6), || serving().is_some()).await;
    ensure(!serves, "a rival outlasts a change of leader", serving());
}

async fn other_service(env: Env, name: &str) -> ServiceResult {
    let replicas = env.replicas().name(name).voters(1).standbys(pick(&[0, 1]));
    Ok(Replica::start(env.replica_config(), replicas)?.on_stop().await?)
}

/// Starts enough empty pods for a cluster, which reach only each other. Their addresses sort first.
pub(super) async fn start_cut_off() {
    let shape = SHAPE.get();
    let old = Vec::from_iter(wanted());
    let new = Vec::from_iter(old.len()..(old.len() + shape.voters).min(PODS_MAX));
    nemesis::cut(&old, &new, false, Duration::MAX);
    for &pod in &new {
        pods::wipe(pod);
        let address = shape.has_changing_addresses.then(|| format!("{}00{pod}", machines::POOL));
        machines::with(pod, |it| it.pool_address = address);
        machines::start(pod);
    }
    let serves = reaches(secs(8), || new.iter().any(|it| pods::owner(*it).is_some())).await;
    ensure(!serves, "replicas create no cluster while listed ones may have data", new);
}

/// Fails the source, and then restarts the leader and another pod, or takes the quorum away.
pub(super) async fn lose_dns() {
    let voters = redundant_voters().await;
    sleep(secs(6)).await;
    set_dns_down(true);
    LINKS.with_borrow_mut(|links| links.is_source_down = true);
    for pod in [leader().unwrap_or_default(), pick(&first_pods())] {
        pods::kill(pod);
        sleep(secs(3)).await;
        machines::start(pod);
        let is_ready = || wanted().all(|pod| pods::readiness(pod).is_ready());
        ensure(
            reaches(SETTLED_WITHIN, is_ready).await,
            "replicas need no DNS once they know their cluster",
            roles::shortfall(),
        );
    }
    if chance(50) {
        voters[1..].iter().copied().for_each(pods::kill);
        sleep(secs(12)).await;
        let said = pods::readiness(voters[0]);
        ensure(
            !matches!(said, Readiness::Waiting(WaitCause::NoQuorum { .. })),
            "no replica advises to continue while names do not resolve",
            said,
        );
    }
    set_dns_down(false);
    LINKS.with_borrow_mut(|links| links.is_source_down = false);
}
