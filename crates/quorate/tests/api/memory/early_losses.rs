//! Members that lose their data shortly after the bootstrap of their cluster.

use std::time::{Duration, Instant};

use quorate::error::StopCause;
use quorate::hub::Hub;
use quorate::{Cluster, Config, Error, MemoryData, Node};

use crate::memory::OPENED;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Members that can be reopened with or without their data.
struct TestCluster {
    hub: Hub,
    cluster: Cluster,
    data: [MemoryData; 3],
}

impl TestCluster {
    fn new() -> Self {
        let data = [(); 3].map(|()| MemoryData::new());
        Self { hub: Hub::new(), cluster: Cluster::of_names("early", NAMES), data }
    }

    fn open(&self, slot: usize) -> Node {
        let config = Config::in_memory(&self.data[slot]).named(NAMES[slot]);
        let config = config
            .cluster(self.cluster.clone())
            .in_process(&self.hub)
            .heartbeat_interval(Duration::from_millis(20))
            .election_timeout(Duration::from_millis(200));
        Node::open(config).expect(OPENED)
    }

    /// Opens all members and kills them as soon as each one has written something.
    fn begin(&self) {
        let nodes = [0, 1, 2].map(|slot| self.open(slot));
        for (name, node) in NAMES.iter().zip(&nodes) {
            node.put(format!("before/{name}"), "v").wait().expect("all members are there");
        }
        nodes.into_iter().for_each(Node::kill);
    }
}

#[test]
fn new_write_of_a_member_without_data_is_not_a_duplicate() {
    for _ in 0..5 {
        let mut cluster = TestCluster::new();
        cluster.begin();
        cluster.data[2] = MemoryData::new();
        let nodes = [2, 0, 1].map(|index| cluster.open(index));
        if nodes[0].put("after", "v").wait().is_ok() {
            let found = nodes[1].get("after").wait().expect("two members are there");
            assert!(found.is_some(), "the write was acknowledged");
        }
    }
}

#[test]
fn data_folders_are_recorded_before_the_first_write() {
    let cluster = TestCluster::new();
    // The third member never starts.
    let nodes = [0, 1].map(|index| cluster.open(index));
    nodes[0].put("first", "v").wait().expect("two of three members are there");
    let members = nodes[0].members().wait().expect("they are there").members;
    for node in &nodes {
        let is_registered = |member: &quorate::members::Member| {
            member.id == node.member_id().get() && member.data_id != 0
        };
        assert!(members.iter().any(is_registered), "{members:?}");
    }
}

#[test]
fn last_member_with_data_stops_with_a_cause() {
    let mut cluster = TestCluster::new();
    cluster.begin();
    for lost in [1, 2] {
        cluster.data[lost] = MemoryData::new();
    }
    let others = [1, 2].map(|index| cluster.open(index));
    others[0].put("new", "v").wait().expect("a majority is there");
    let kept = cluster.open(0);
    let begun = Instant::now();
    let cause = loop {
        match kept.with_timeout(Duration::from_millis(100)).get("before/a").wait() {
            Err(Error::Stopped(cause)) => break cause,
            Err(_) => assert!(begun.elapsed() < Duration::from_secs(60), "it goes on"),
            Ok(found) => panic!("it answers with {found:?}, which the others do not have"),
        }
    };
    assert!(matches!(cause, StopCause::Core(_)), "{cause}");
    assert!(cause.to_string().contains("a majority of the members lost its data"), "{cause}");
    // Its data can still be opened, because they may be the only copy.
    drop(kept);
    cluster.open(0);
    others[1].put("and", "on").wait().expect("a majority is there");
}
