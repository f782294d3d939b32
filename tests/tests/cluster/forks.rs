//! Three fixed members, two of which get old copies of their data.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::error::{RemoteError, StopCause};
use quorate::monitoring::Problem;
use quorate::{
    ByteSize, ClientCredentials, Cluster, Config, Connector, Dialer, Error, MemoryData, Node,
    Range, RemoteClients, Security,
};
use quorate_types::errors::CoreError;

use super::replicas::fleet::{WAIT_MAX, eventually};
use crate::ports::free_port;

struct Trio {
    addresses: [String; 3],
    data: [MemoryData; 3],
}

impl Trio {
    /// Returns a cluster in which the key `owner` is `old`, and its members.
    fn start() -> (Self, [Node; 3]) {
        let trio = Self {
            addresses: [(); 3].map(|()| format!("127.0.0.1:{}", free_port())),
            data: [(); 3].map(|()| MemoryData::new()),
        };
        let nodes = [0, 1, 2].map(|slot| trio.open(slot));
        for node in &nodes {
            eventually(|| node.status().wait().expect("it runs").version, |version| *version >= 7);
        }
        nodes.iter().for_each(|node| write(node, "old", 2));
        (trio, nodes)
    }

    fn open(&self, slot: usize) -> Node {
        let cluster =
            self.addresses.iter().fold(Cluster::new("forks"), |all, it| all.member(it, it));
        let config =
            Config::in_memory(&self.data[slot]).named(&self.addresses[slot]).cluster(cluster);
        let config = config.over_tcp(Security::Insecure).remote_clients(RemoteClients::insecure());
        let config = config.log_keep_entries(50).flush_after_size(ByteSize::kib(64));
        Node::open(config.request_timeout(WAIT_MAX)).expect("it opens")
    }

    /// Stops all members. The first two lose what `work` does.
    fn set_back(&mut self, nodes: [Node; 3], work: impl FnOnce(&Node)) {
        let copies = [0, 1].map(|slot| self.data[slot].after_crash());
        work(&nodes[2]);
        nodes.into_iter().for_each(Node::kill);
        self.data[..2].clone_from_slice(&copies);
    }
}

fn write(node: &Node, owner: &'static str, further_count: usize) {
    node.put("owner", owner).wait().expect("it serves");
    (0..further_count)
        .for_each(|_| drop(node.put("other", vec![7; 2_000]).wait().expect("it serves")));
}

#[test]
fn a_member_keeps_its_side_of_a_fork_although_the_other_side_has_purged_its_log() {
    let (mut trio, nodes) = Trio::start();
    trio.set_back(nodes, |node| write(node, "alice", 5));
    let old = [0, 1].map(|slot| trio.open(slot));
    write(&old[0], "bob", 200);
    for _ in 0..2 {
        let third = trio.open(2);
        let cause = eventually(|| third.status().wait().unwrap().consensus, Result::is_err);
        let Err(StopCause::Core(CoreError::HistoryForked { first, own_last, other_last, .. })) =
            cause
        else {
            panic!("{cause:?}")
        };
        assert!(own_last.get() >= first.get() + 4 && other_last.get() >= first.get() + 200);
        third.kill();
    }
    drop(old);
    let third = trio.open(2);
    let owner = || third.get(Range::key("owner").local()).wait().unwrap().map(|it| it.value);
    eventually(owner, |owner| owner.as_deref() == Some(b"alice"));
}

#[test]
fn both_sides_report_a_fork_while_neither_has_a_leader() {
    let (mut trio, nodes) = Trio::start();
    trio.set_back(nodes, |node| write(node, "alice", 5));
    let old = [0, 1].map(|slot| trio.open(slot));
    write(&old[0], "bob", 5);
    old.into_iter().for_each(Node::kill);
    for node in &[0, 2].map(|slot| trio.open(slot)) {
        let is_fork = |it: &Problem| matches!(it, Problem::HistoryForked { .. });
        eventually(|| node.problems(), |problems| problems.iter().any(is_fork));
    }
}

#[test]
fn only_a_worker_that_has_seen_lost_writes_ends_although_the_revision_has_grown() {
    let (mut trio, nodes) = Trio::start();
    let is_cut = Arc::new(AtomicBool::new(false));
    let [early, late] = [(); 2].map(|()| {
        let is_cut = is_cut.clone();
        let dialer = Dialer::new(move |to, timeout| match is_cut.load(Ordering::SeqCst) {
            true => Err(std::io::ErrorKind::TimedOut.into()),
            false => Dialer::default().dial(to, timeout),
        });
        Connector::new(&trio.addresses, ClientCredentials::insecure())
            .dialer(dialer)
            .timeout(WAIT_MAX)
            .connect()
            .wait()
            .unwrap()
    });
    early.put("early", "").wait().unwrap();
    nodes.iter().for_each(|node| write(node, "old", 0));
    trio.set_back(nodes, |_| {
        (0..2).for_each(|_| drop(late.put("late", "").wait().unwrap()));
        is_cut.store(true, Ordering::SeqCst);
    });
    let old = [0, 1].map(|slot| trio.open(slot));
    write(&old[0], "bob", 20);
    is_cut.store(false, Ordering::SeqCst);
    let lost = late.get("late").wait();
    assert_matches!(lost, Err(Error::Remote(RemoteError::HistoryLost)));
    assert!(early.get("early").wait().unwrap().is_some());
}
