//! Which replicas accept each other, and what one says that is not accepted.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate::replicas::WaitCause;
use quorate::{Dialer, RemoteClients, Security};

use super::fleet::{Fleet, SECRET, eventually};

/// Returns a fleet of the service `shop` in which only its voter runs. Further pods get no data.
fn lone_voter() -> Fleet {
    let mut fleet = Fleet::with(|replicas| replicas.name("shop").voters(1).standbys(0));
    fleet.start(0);
    fleet.client(0).put("k", "v").wait().expect("it serves");
    fleet
}

fn await_unreachable(fleet: &Fleet, pod: usize) {
    fleet.await_cause(pod, |cause| {
        assert!(!cause.to_string().contains("CONTINUE"), "{cause}");
        matches!(cause, WaitCause::Unreachable { cause, .. } if cause.contains("secret"))
    });
}

#[test]
fn the_name_of_the_service_counts_until_a_replica_knows_its_cluster() {
    let mut fleet = lone_voter();
    fleet.start_with(1, |config, replicas| (config, replicas.name("cart")));
    fleet.await_cause(1, |cause| cause.to_string().contains(r#"service "shop", not to "cart""#));
    for former in ["shop", "none"] {
        fleet.stop(1);
        fleet.start_with(1, |config, replicas| (config, replicas.name("cart").former_name(former)));
        assert!(fleet.client(1).get("k").wait().unwrap().is_some());
    }
}

#[test]
fn a_replica_whose_requests_are_refused_is_not_ready() {
    let mut fleet = lone_voter();
    fleet.start_with(1, |config, all| (config.remote_clients(RemoteClients::secret(NEW)), all));
    await_unreachable(&fleet, 1);
}

#[test]
fn a_replica_with_another_secret_says_so_and_does_not_offer_to_continue() {
    let mut fleet = Fleet::running(3);
    fleet.stop(2);
    fleet.start_with(2, |config, all| (config.over_tcp(Security::shared_secret(NEW)), all));
    await_unreachable(&fleet, 2);
}

#[test]
fn an_empty_replica_does_not_take_a_refusal_for_the_absence_of_a_cluster() {
    let mut fleet = lone_voter();
    fleet.start_with(1, |config, all| (config.over_tcp(Security::shared_secret(NEW)), all));
    await_unreachable(&fleet, 1);
}

#[test]
fn three_rolling_updates_change_the_secret() {
    let mut fleet = lone_voter();
    fleet.start(1);
    for (own, accepted) in [(SECRET, NEW), (NEW, SECRET), (NEW, NEW)] {
        for pod in [1, 0] {
            fleet.kill(pod);
            let security = Security::shared_secrets(own, accepted);
            fleet.start_with(pod, |config, replicas| (config.over_tcp(security), replicas));
            fleet.await_roles([1, 0, 1]);
            fleet.client(1).put("k", own).wait().unwrap();
        }
    }
    fleet.kill(1);
    fleet.start(1);
    await_unreachable(&fleet, 1);
}

#[test]
fn reports_share_a_connection() {
    let mut fleet = lone_voter();
    let dials = Arc::new(AtomicUsize::new(0));
    let counted = dials.clone();
    let leader = fleet.address(0).to_owned();
    let dialer = Dialer::new(move |to, timeout| {
        counted.fetch_add(usize::from(to == leader), Ordering::Relaxed);
        Dialer::default().dial(to, timeout)
    });
    fleet.start_with(1, |config, replicas| (config.dialer(dialer), replicas.name("cart")));
    let leader = fleet.replica(0).operator().unwrap();
    let counts = || {
        (
            leader.metrics().connections.unwrap().contact_requests as usize,
            dials.load(Ordering::Relaxed),
        )
    };
    eventually(counts, |(reports, dials)| *reports > 10 * dials);
}

const NEW: &str = "9f2c41d07be85a36c1f04e97d2b8a653";
