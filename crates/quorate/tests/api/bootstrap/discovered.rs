//! Clusters of members that discover each other.

use std::thread;
use std::time::{Duration, Instant};

use quorate::discovery::{Discovery, DiscoveryError};
use quorate::{Config, MemoryData, Node, OpenError};

use super::{agree, config, free_ports};
use crate::peers::{Etcd, NameServer};

/// Opens members at the same time, each with its own discovery.
fn open_all(members: &[Config], discovery: impl Fn() -> Discovery) -> Vec<Node> {
    thread::scope(|scope| {
        let open = |config: &Config| {
            let config = config.clone().discover(discovery());
            scope.spawn(|| Node::open(config))
        };
        let opening: Vec<_> = members.iter().map(open).collect();
        let opened = opening.into_iter().map(|it| it.join().expect("no panic").expect("it opens"));
        opened.collect()
    })
}

fn three() -> Vec<Config> {
    three_at(free_ports())
}

fn three_at(ports: [u16; 3]) -> Vec<Config> {
    let config = |(name, port)| config(name, &MemoryData::new()).at(url(port));
    ["a", "b", "c"].into_iter().zip(ports).map(config).collect()
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

#[test]
fn members_bootstrap_through_a_url_and_need_it_only_once() {
    let Some(etcd) = Etcd::start() else { return };
    let url = etcd.prepare("three", "3");
    let members = three();
    let nodes = open_all(&members, || Discovery::url(&url));
    agree(&nodes);
    let id = nodes[0].cluster_id();
    for node in nodes {
        node.close().wait().expect("it closes");
    }
    drop(etcd);
    let nodes = open_all(&members, || Discovery::url(&url).within(Duration::ZERO));
    agree(&nodes);
    assert_eq!(nodes[2].cluster_id(), id);
}

#[test]
fn members_bootstrap_with_a_token() {
    let Some(etcd) = Etcd::start() else { return };
    etcd.prepare_token("MQ==");
    let ports = free_ports();
    let [member, late, _] = &three_at(ports)[..] else { unreachable!("there are three") };
    let discovery = || Discovery::token("t", [&etcd.url]);
    let nodes = open_all(std::slice::from_ref(member), discovery);
    agree(&nodes);
    let error = Node::open(late.clone().discover(discovery())).expect_err("there was one place");
    let OpenError::Discovery(DiscoveryError::ClusterFull { members }) = error else {
        panic!("{error}")
    };
    assert_eq!(members, format!("a={}", url(ports[0])));
}

#[test]
fn members_bootstrap_through_dns_records() {
    let ports = free_ports();
    let members = three_at(ports);
    // The second service is for members that are reached by `https`.
    let records = ["_etcd-server", "_etcd-server-ssl"]
        .map(|service| ports.map(|port| format!("{service}._tcp.example.test,localhost,{port}")));
    let Some(server) = NameServer::start(&records.concat()) else { return };
    let nodes = open_all(&members, || Discovery::dns("example.test").name_server(server.address));
    agree(&nodes);
    // At first, each member had numbers for the others; in the end, all members have all names.
    nodes[0].member_changes().find(|members| {
        let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        ["a", "b", "c"].iter().all(|name| names.contains(name))
    });
}

#[test]
fn discovery_reports_progress_and_resumes_after_cancellation() {
    let Some(etcd) = Etcd::start() else { return };
    let url = etcd.prepare("killed", "2");
    let members = three();
    let discovery = Discovery::url(&url);
    thread::scope(|scope| {
        let opening = scope.spawn(|| Node::open(members[0].clone().discover(discovery.clone())));
        let end = Instant::now() + Duration::from_secs(60);
        while discovery.progress().found == 0 && Instant::now() < end {
            thread::yield_now();
        }
        assert_eq!((discovery.progress().found, discovery.progress().size), (1, 2));
        discovery.cancel();
        let error = opening.join().expect("no panic").expect_err("it was cut off");
        assert!(matches!(error, OpenError::Discovery(DiscoveryError::Cancelled)), "{error}");
    });
    let wiped = members[0].clone().discover(Discovery::url(&url)).data(&MemoryData::new());
    let error = Node::open(wiped).expect_err("it has forgotten that it registered");
    assert!(error.to_string().starts_with("discovery: found duplicate id: "), "{error}");
    agree(&open_all(&members[..2], || Discovery::url(&url)));
}

#[test]
fn undiscoverable_members_are_rejected() {
    let discovery = || Discovery::url("http://127.0.0.1:1/x");
    let check = |config: Config, expected: &str| {
        let error = Node::open(config.discover(discovery())).expect_err("it cannot be");
        assert_eq!(error.to_string(), format!("invalid config field {expected}"));
    };
    let data = MemoryData::new();
    check(
        config("a", &data),
        "address: None, expected host:port or http://host:port for discovery",
    );
    check(
        config("a", &data).at("h:1").join("h:2"),
        "discovery: mutually exclusive with `cluster` and `join`, expected only one of them",
    );
    check(
        Config::in_memory(&data).at("h:1"),
        "network: None, expected TCP or a custom transport for discovery",
    );
}
