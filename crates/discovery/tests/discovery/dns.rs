//! SRV records of a real name server.

use std::net::TcpStream;

use quorate_discovery::{Discovery, DiscoveryError, JoiningMember};

use crate::member::Disk;
use crate::peers::NameServer;

/// Starts a name server with three members of `example.test`, and thirty of the service with the
/// suffix `many`.
fn name_server() -> Option<NameServer> {
    let record = |service, port| format!("{service}._tcp.example.test,localhost,{port}");
    let mut records = vec![
        record("_etcd-server-ssl", 2381),
        record("_etcd-server", 2382),
        record("_etcd-server", 2383),
    ];
    records.extend((3000..3030).map(|port| record("_etcd-server-many", port)));
    NameServer::start(&records)
}

fn find(discovery: &Discovery, url: &str) -> Result<String, DiscoveryError> {
    discovery.find(JoiningMember {
        name: "me",
        urls: &[url.to_owned()],
        id: String::new(),
        size_max: 7,
        registration: &mut Disk::default(),
    })
}

/// Returns the members sorted, since the name server chooses their order.
fn sorted(members: &str) -> Vec<String> {
    let mut urls: Vec<String> = members.split(',').map(str::to_owned).collect();
    urls.sort();
    urls
}

#[test]
fn records_contain_all_members() {
    let Some(server) = name_server() else { return };
    let discovery = Discovery::dns("example.test").name_server(server.address);
    let found = find(&discovery, "http://127.0.0.1:2382").expect("it is among them");
    let expected =
        ["0=https://localhost:2381", "1=http://localhost:2383", "me=http://localhost:2382"];
    assert_eq!(sorted(&found), expected);
    let error = find(&discovery, "http://127.0.0.1:2381").expect_err("it is another scheme");
    let expected = "cannot find local etcd member \"me\" in SRV records: no record matches \
        http://127.0.0.1:2381, found https://localhost:2381, ";
    assert!(error.to_string().starts_with(expected), "{error}");
    let error =
        find(&Discovery::dns("other.test").name_server(server.address), "http://127.0.0.1:1");
    let expected = "error querying DNS SRV records for _etcd-server-ssl._tcp.other.test and \
        _etcd-server._tcp.other.test: ";
    assert!(error.expect_err("no records").to_string().starts_with(expected));
}

/// An operator that migrates to TLS has records of both kinds.
#[test]
fn records_of_both_kinds_name_each_member_once() {
    let record = |service, port| format!("{service}._tcp.example.test,localhost,{port}");
    let records = (1..=3).flat_map(|port| {
        let several = ["_etcd-server-ssl", "_etcd-server"].map(|service| record(service, port));
        let others = record("_etcd-server-ssl-ports", port + 10);
        several.into_iter().chain([others, record("_etcd-server-ports", port)])
    });
    let Some(server) = NameServer::start(&records.collect::<Vec<_>>()) else { return };
    let discovery = Discovery::dns("example.test").name_server(server.address);
    for (discovery, scheme, first) in [
        (discovery.clone(), "http", 1),
        (discovery.clone(), "https", 1),
        (discovery.clone().service_suffix("ports"), "http", 1),
        (discovery.service_suffix("ports"), "https", 11),
    ] {
        let found =
            find(&discovery, &format!("{scheme}://127.0.0.1:{first}")).expect("it is there");
        let [second, third] = [first + 1, first + 2];
        let expected = [
            format!("0={scheme}://localhost:{second}"),
            format!("1={scheme}://localhost:{third}"),
            format!("me={scheme}://localhost:{first}"),
        ];
        assert_eq!(sorted(&found), expected);
        assert_eq!((discovery.progress().found, discovery.progress().size), (3, 3));
    }
}

/// The answer needs TCP, since it does not fit into a datagram.
#[test]
fn long_responses_are_read_completely() {
    let Some(server) = name_server() else { return };
    assert!(TcpStream::connect(server.address).is_ok(), "it listens for TCP, too");
    let discovery =
        Discovery::dns("example.test").name_server(server.address).service_suffix("many");
    let found = find(&discovery, "http://127.0.0.1:3007").expect("it is among them");
    assert_eq!(sorted(&found).len(), 30, "{found}");
}
