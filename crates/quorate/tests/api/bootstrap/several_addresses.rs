//! Members with several addresses.

use std::time::Duration;

use quorate::{Cluster, MemoryData, Node, OpenError};

use super::{agree, config, free_ports};

#[test]
fn first_responding_address_is_used() {
    let [dead, one, two, three] = free_ports();
    let cluster = format!(
        "a=http://127.0.0.1:{dead},a=http://127.0.0.2:{one},b=http://127.0.0.1:{two},\
         b=http://127.0.0.3:{two},c=http://127.0.0.1:{three}"
    );
    let cluster = Cluster::parse(&cluster).expect("etcd takes it");
    let open = |name: &str, port: u16| {
        let mut config = config(name, &MemoryData::new()).cluster(cluster.clone());
        config = config.listen(format!("0.0.0.0:{port}"));
        Node::open(config).expect("it opens")
    };
    let nodes = [open("a", one), open("b", two), open("c", three)];
    agree(&nodes);
    nodes[0].member_changes().find(|members| members.len() == 3);
    let members = nodes[2].members().wait().expect("they are kept").members;
    let urls = members.iter().find(|member| member.name == "a").map(|member| &member.peer_urls);
    let expected = [format!("http://127.0.0.1:{dead}"), format!("http://127.0.0.2:{one}")];
    assert_eq!(urls.expect("it is a member")[..], expected);
    // A member that joins later gets all addresses, and publishes all of its own.
    let [four, closed] = free_ports();
    let own = format!("http://127.0.0.1:{closed},http://127.0.0.1:{four}");
    let mut late = config("d", &MemoryData::new()).at(own).join(format!("127.0.0.3:{two}"));
    late = late.listen(format!("127.0.0.1:{four}"));
    let late = Node::open(late).expect("it is taken in");
    assert!(late.get("from/0").wait().expect("it is served").is_some());
    let is_there = |members: &[quorate::members::Member]| {
        members.iter().any(|member| member.name == "d" && member.peer_urls.len() == 2)
    };
    nodes[1].member_changes().find(|members| is_there(members));
}

#[test]
fn several_addresses_require_a_listen_address() {
    let cluster = Cluster::new("t").member("a", "127.0.0.1:1,127.0.0.2:1");
    let error = Node::open(config("a", &MemoryData::new()).cluster(cluster)).expect_err("where?");
    let expected = "invalid config field network (listen): missing, expected an address, \
        because other members use several addresses";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn own_address_must_match_the_cluster() {
    let [port] = free_ports();
    let open = |own: &str| {
        let cluster = Cluster::new("t").member("a", format!("http://127.0.0.1:{port}"));
        let config = config("a", &MemoryData::new())
            .cluster(cluster)
            .at(own)
            .request_timeout(Duration::from_secs(1));
        Node::open(config).map(drop)
    };
    open(&format!("127.0.0.1:{port}")).expect("it is the same without the scheme");
    open(&format!("http://localhost:{port}")).expect("it is the same host");
    let error = open("http://127.0.0.1:1").expect_err("it is another port");
    assert!(matches!(error, OpenError::Config(_)), "{error}");
    let expected = format!(
        "invalid config field address: \"http://127.0.0.1:1\", expected \
         \"http://127.0.0.1:{port}\" as in `cluster`"
    );
    assert_eq!(error.to_string(), expected);
}
