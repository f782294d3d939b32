//! Rejected bootstraps and their messages.

use std::error::Error;

use quorate::{Cluster, Config, MemoryData, Node};

use super::{agree, config, free_ports};

/// Returns the message of the error with all its sources.
fn complaint(config: Config) -> String {
    let error = Node::open(config).expect_err("it must not be");
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text += &format!(": {error}");
        cause = error.source();
    }
    text
}

#[test]
fn invalid_descriptions_are_rejected() {
    let check = |cluster: Cluster, expected: &str| {
        let said = complaint(config("a", &MemoryData::new()).cluster(cluster));
        assert_eq!(said, format!("invalid config field {expected}"));
    };
    let cluster = Cluster::new("t");
    check(cluster.clone(), "cluster (number of members): 0, expected 1 to 7");
    check(
        cluster.clone().member("b", "h:1").member("c", "h:2"),
        "name: \"a\", expected one of the members of `cluster`: b, c",
    );
    check(
        cluster.clone().member("a", "h:1").member("a", "h:2"),
        "cluster: two members named \"a\", expected unique member names",
    );
    check(
        cluster.clone().member("a", "h:1,h:2").member("b", "h:3,h:1"),
        "cluster: duplicate address \"h:1\", expected unique addresses",
    );
    check(
        cluster.member("a", "h:1").member("b", "unix://x"),
        "cluster (member address): \"unix://x\", expected host:port or http://host:port",
    );
}

struct Three {
    cluster: Cluster,
    addresses: [String; 3],
    nodes: Vec<Node>,
}

fn found_three() -> Three {
    let addresses = free_ports::<3>().map(|port| format!("127.0.0.1:{port}"));
    let add = |cluster: Cluster, (name, address): (&str, &String)| cluster.member(name, address);
    let cluster = ["a", "b", "c"].into_iter().zip(&addresses).fold(Cluster::new("t"), add);
    let open = |name| Node::open(config(name, &MemoryData::new()).cluster(cluster.clone()));
    let nodes: Vec<Node> = ["a", "b", "c"].map(|name| open(name).expect("it opens")).into();
    agree(&nodes);
    let is_known =
        |members: &[quorate::members::Member]| members.iter().all(|member| member.data_id != 0);
    nodes[0].member_changes().find(|members| members.len() == 3 && is_known(members));
    Three { cluster, addresses, nodes }
}

/// A member that is bootstrapped again with the same description and an empty folder.
#[test]
fn member_with_a_wiped_folder_is_advised_to_rejoin() {
    let Three { cluster, addresses, mut nodes } = found_three();
    nodes.pop().expect("there are three").kill();
    let again = Node::open(config("c", &MemoryData::new()).cluster(cluster)).expect("it opens");
    let cause = again.on_stop().wait().expect("it is told");
    let text = format!("{cause}: {}", cause.source().map(ToString::to_string).unwrap_or_default());
    assert!(text.contains("let it rejoin"), "{text}");
    drop(again);
    // The killed member may have led, and a join request without a leader is refused for that.
    agree(&nodes);
    let own = || config("c", &MemoryData::new()).at(&addresses[2]);
    let said = complaint(own().join(&addresses[0]));
    assert!(said.contains("belongs to another member: if that member has lost its data"), "{said}");
    nodes.push(Node::open(own().rejoin(&addresses[0])).expect("it is taken in"));
    agree(&nodes);
}

/// With another token it is in a cluster of its own, which never has a quorum.
#[test]
fn member_with_another_token_is_not_accepted() {
    let Three { cluster, mut nodes, .. } = found_three();
    nodes.pop().expect("there are three").kill();
    let other = cluster.with_token("other");
    let stranger = Node::open(config("c", &MemoryData::new()).cluster(other)).expect("it opens");
    assert_ne!(stranger.cluster_id(), nodes[0].cluster_id());
    agree(&nodes);
    let problems = stranger.problems();
    assert!(!problems.is_empty(), "it must not seem well");
}

#[test]
fn data_of_another_member_are_not_opened() {
    let data = MemoryData::new();
    drop(Node::open(Config::in_memory(&data).named("a")).expect("it opens"));
    let said = complaint(Config::in_memory(&data).named("b"));
    assert!(said.contains(", not to member \"b\": correct the configuration, or "), "{said}");
}
