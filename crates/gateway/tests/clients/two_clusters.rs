//! A gateway at a replica that has found a second cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::replicas::{Listing, Readiness, WaitCause};
use quorate::{Config, MemoryData, Replica, Replicas};
use quorate_gateway::Gateway;

use crate::http::ask_at;
use crate::users::{check, enable, token};

/// Returns two replicas that each have a cluster with users, once the first one reports that.
fn rivals() -> [Replica; 2] {
    let hub = Hub::new();
    let lists_both = Arc::new(AtomicBool::new(false));
    let replicas = ["a", "b"].map(|name| {
        let lists_both = lists_both.clone();
        let list = move || match lists_both.load(Ordering::Relaxed) {
            true => Ok(Listing::unordered(["a", "b"])),
            false => Ok(Listing::unordered([name])),
        };
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        let replica = Replica::start(config, Replicas::source(list).voters(1));
        let replica = replica.expect("the settings are valid");
        replica.on_ready().wait().expect("it starts");
        enable(&replica.client());
        replica
    });
    lists_both.store(true, Ordering::Relaxed);
    let deadline = Instant::now() + Duration::from_mins(2);
    while !matches!(replicas[0].readiness(), Readiness::Waiting(WaitCause::TwoClusters { .. })) {
        assert!(Instant::now() < deadline, "the replica is {}", replicas[0].readiness());
        std::thread::sleep(Duration::from_millis(20));
    }
    replicas
}

#[test]
fn callers_keep_their_rights_to_the_status_and_to_backups_but_cannot_write() {
    let replicas = rivals();
    let gateway = Gateway::for_replica(&replicas[0]).listen("127.0.0.1:0").serve().unwrap();
    let url = &gateway.urls()[0];
    let [app, root] = ["app", "root"].map(|name| token(url, name));
    for path in ["maintenance/status", "maintenance/snapshot"] {
        check(url, "", path, "{}", "user name is empty");
        check(url, "guessed.1", path, "{}", "invalid auth token");
    }
    check(url, &app, "maintenance/status", "{}", "header");
    check(url, &app, "maintenance/snapshot", "{}", "permission denied");
    check(url, &root, "maintenance/snapshot", "{}", "blob");
    check(url, &root, "maintenance/transfer-leadership", "{}", "a second cluster");
    assert_eq!(ask_at(url, "GET", "/metrics", "").0, 200);
    check(url, &root, "kv/put", r#"{"key":"YXBw"}"#, "timed out");
    replicas.iter().for_each(Replica::kill);
}
