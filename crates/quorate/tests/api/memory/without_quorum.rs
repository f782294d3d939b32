//! A member that has lost its quorum.

use std::assert_matches;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::members::{MemberChange, NewMember};
use quorate::monitoring::Problem;
use quorate::{Cluster, Config, Error, MemoryData, Node};

use crate::memory::{OPENED, open_three};

/// Long enough that no response can come from a request that has timed out.
const NEVER: Duration = Duration::from_mins(50);

/// Much less than [`NEVER`], and more than a slow machine takes.
const SOON: Duration = Duration::from_secs(60);

#[test]
fn last_member_reports_what_it_knows_about_the_cluster() {
    let (_hub, nodes) = open_three();
    for node in &nodes {
        node.member_changes().find(|members| members.len() == 3);
    }
    let [last, second, third] = nodes;
    let client = last.client().with_timeout(NEVER);
    // The records change until the leader has registered each member.
    while client.members().wait().unwrap().members.iter().any(|it| it.version == 0) {
        client.after(Duration::from_millis(10)).wait().unwrap();
    }
    let before = client.known_members().wait().unwrap();
    assert_eq!((before.members.len(), before.is_current), (3, true));
    second.kill();
    third.kill();

    let known = client.known_members().wait_timeout(SOON).expect("it does not wait").unwrap();
    assert_eq!((&known.members, known.is_current), (&before.members, false));
    let members = client.members().wait_timeout(SOON).expect("it does not wait").unwrap();
    assert_eq!(members.members, before.value.members);
    let alarms = client.known_alarms().wait_timeout(SOON).expect("it does not wait").unwrap();
    assert_eq!((alarms.alarms.len(), alarms.is_current), (0, false));
    assert!(last.problems().iter().any(|problem| matches!(problem, Problem::NoLeader)));

    while client
        .health()
        .wait_timeout(SOON)
        .expect("it does not wait")
        .unwrap()
        .iter()
        .any(|it| it.is_alive != (it.member.id == last.member_id().get()))
    {
        client.after(Duration::from_millis(50)).wait().unwrap();
    }
    let add = MemberChange::Add(NewMember::at("d"));
    let refused = client.change_members([add]).wait_timeout(SOON).expect("it does not wait");
    assert_matches!(refused, Err(Error::NoLeader));
}

#[test]
fn member_is_ready_once_its_client_urls_are_recorded() {
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("test", names);
    let open = |name: &str| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        let config = config.cluster(cluster.clone()).client_urls([format!("http://{name}:2379")]);
        let config = config.heartbeat_interval(Duration::from_millis(30));
        Node::open(config.election_timeout(Duration::from_millis(300))).expect(OPENED)
    };
    let first = open("a");
    let mut ready = first.on_ready();
    assert!(ready.wait_timeout(Duration::from_millis(600)).is_none(), "it is alone");
    assert!(!first.operator().is_published());
    // The third bootstrap member is not started, and is not needed.
    let second = open("b");
    ready.wait_timeout(SOON).expect("two of three are enough").unwrap();
    second.on_ready().wait_timeout(SOON).expect("two of three are enough").unwrap();
    for (node, other) in [(&first, "http://b:2379"), (&second, "http://a:2379")] {
        let members = node.members().wait().unwrap().members;
        assert!(members.iter().any(|member| member.client_urls == [other]), "{members:?}");
    }
}
