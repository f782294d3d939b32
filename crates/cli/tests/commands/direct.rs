//! The connection to the port of the replicas, and the commands that also work with a gateway.

use std::time::{Duration, Instant};

use quorate::RemoteClients;
use quorate::replicas::{Readiness, ReplicaRole, WaitCause};
use serde_json::json;

use crate::ports::free_port;
use crate::program::{WORKS, assert_contains, succeeded};
use crate::running::{add_users, status_when};
use crate::service::{SECRET, Service};

#[test]
fn status_names_a_dead_voter_and_responds_without_a_quorum() {
    let service = Service::with(3, |_, config, replicas| (config, replicas));
    let (site, access) = (&service.site, service.access());
    let (status, code) = status_when(site, &access, "1 more voter can fail");
    assert_eq!((&status["members"][2]["name"], code), (&json!("shop-2"), Some(0)));

    service.replicas[2].kill();
    let (status, _) = status_when(site, &access, "no further voter can fail");
    assert_contains(&status["problems"].to_string(), &["shop-2 does not respond"]);

    service.replicas[1].kill();
    let summary = "there is no quorum: shop-1 and shop-2 do not respond";
    assert_eq!(status_when(site, &access, summary).1, Some(1));
}

#[test]
fn a_deletion_is_found_and_undone_without_a_gateway() {
    let service = Service::new();
    let (site, client) = (&service.site, service.client());
    client.put("shop/a", "1").wait().expect(WORKS);
    let before = client.put("shop/b", "2").wait().expect(WORKS).header.revision;
    client.delete_prefix("shop/").wait().expect(WORKS);
    let keys = format!("{} shop/", service.access());
    assert_eq!(site.json(&format!("history {keys} --deletions"))["deleted"], 2);
    assert_eq!(site.json_lines(&format!("diff {keys} --from {before}")).len(), 2);
    assert_contains(&site.text(&format!("undo {keys} --after {before}")), &["Nothing was changed"]);
    assert_eq!(site.json(&format!("undo {keys} --after {before} --yes"))["put"], 2);
    assert_eq!(client.get("shop/b").wait().expect(WORKS).expect("it is back").value, "2");
}

#[test]
fn a_wrong_secret_and_a_wrong_address_are_named() {
    let service = Service::new();
    let (site, address) = (&service.site, &service.addresses[0]);
    std::fs::write(site.path("other"), SECRET.replace('5', "6")).expect(WORKS);
    site.refuses(&format!("list {address} --secret-file other"), 1, &["secret", "QUORATE_SECRET"]);
    site.refuses(&format!("status {address}"), 1, &["--secret-file"]);
    site.refuses(&format!("list {address} --secret-file missing"), 1, &["--secret-file"]);
    site.refuses("get shop/a 127.0.0.1:2380", 2, &["HOST:PORT", "comes first"]);
    let closed = format!("127.0.0.1:{}", free_port());
    site.refuses(&format!("list {closed} --secret-file secret"), 1, &[&closed, "port"]);

    let line = format!("put {closed},{address} key value");
    succeeded(&line, &site.quorate(&line).env("QUORATE_SECRET", SECRET).output().expect(WORKS));
}

#[test]
fn the_secret_of_workers_is_taken_too() {
    const OF_WORKERS: &str = "0a6d3b58c1f94e72b8d05c3e9a7f1246";
    let service = Service::with(1, |_, config, replicas| {
        (config.remote_clients(RemoteClients::secret(OF_WORKERS)), replicas.voters(1))
    });
    std::fs::write(service.site.path("secret"), OF_WORKERS).expect(WORKS);
    service.site.text(&format!("put {} key value", service.access()));
}

#[test]
fn a_user_has_only_its_rights() {
    let service = Service::new();
    add_users(&service.client());
    let (site, access) = (&service.site, format!("{} --user app:app", service.access()));
    site.text(&format!("put {access} app/key value"));
    assert_eq!(site.json_lines(&format!("dump {access} app/")).len(), 1);
    for command in ["put ACCESS other value", "list ACCESS", "delete ACCESS --prefix a --yes"] {
        site.refuses(&command.replace("ACCESS", &access), 1, &["permission", "has rights"]);
    }
    site.refuses(&format!("get {} --user app:wrong app/key", service.access()), 1, &["--user"]);
}

#[test]
fn a_replica_without_data_is_passed_over_and_named_if_it_is_alone() {
    let service = Service::with(3, |_, config, replicas| (config, replicas.voters(1).standbys(0)));
    let is_client = |number: &usize| {
        service.replicas[*number].readiness() == Readiness::Ready(ReplicaRole::Client)
    };
    let address = &service.addresses[(0..3).find(is_client).expect("one has no data")];
    let all = format!("{address},{} --secret-file secret", service.addresses.join(","));
    service.site.text(&format!("put {all} key value"));
    let alone = format!("get {address} --secret-file secret key");
    service.site.refuses(&alone, 1, &["a replica that has the data"]);
}

#[test]
fn a_write_to_a_cluster_with_an_old_version_names_the_member_and_the_way() {
    let service =
        Service::unready(1, |_, config, replicas| (config.pretend_version(7), replicas.voters(1)));
    let replica = &service.replicas[0];
    let deadline = Instant::now() + Duration::from_secs(90);
    while !matches!(replica.readiness(), Readiness::Waiting(WaitCause::OldVersion { .. })) {
        assert!(Instant::now() < deadline, "it stays {}", replica.readiness());
        std::thread::park_timeout(Duration::from_millis(10));
    }
    let put = format!("put {} key value", service.access());
    service.site.refuses(&put, 1, &["keeps the cluster", "0.1.4"]);
}
