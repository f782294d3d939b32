//! Members in one process, with their data in memory.

use std::time::{Duration, Instant};

use quorate::error::StopCause;
use quorate::hub::Hub;
use quorate::{Cluster, Config, Error, MemoryData, Node, Range, put, value};

struct Three {
    hub: Hub,
    cluster: Cluster,
    data: Vec<MemoryData>,
}

const NAMES: [&str; 3] = ["a", "b", "c"];
/// Longer than any step takes, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

impl Three {
    fn new() -> Self {
        let data = NAMES.map(|_| MemoryData::new()).to_vec();
        Self { hub: Hub::new(), cluster: Cluster::of_names("test", NAMES), data }
    }

    fn open(&self, index: usize) -> Node {
        let config = Config::in_memory(&self.data[index]).named(NAMES[index]);
        let config = config
            .cluster(self.cluster.clone())
            .in_process(&self.hub)
            .heartbeat_interval(Duration::from_millis(20))
            .election_timeout(Duration::from_millis(200));
        Node::open(config).expect("the member opens")
    }
}

fn leads(node: &Node) -> bool {
    node.status().wait().expect("there is no error").is_leader()
}

#[test]
fn single_member_keeps_its_data() {
    let data = MemoryData::new();
    let node = Node::open(Config::in_memory(&data)).expect("opens");
    for i in 0..100 {
        node.put(format!("key/{i:03}"), format!("{i}")).wait().expect("written");
    }
    let found = node.range(Range::prefix("key/").limit(10)).wait().expect("read");
    assert_eq!((found.kvs.len(), found.count, found.more), (10, 100, true));
    node.kill();
    let node = Node::open(Config::in_memory(&data)).expect("opens again");
    assert_eq!(node.range(Range::all().count_only()).wait().expect("read").count, 100);
}

#[test]
fn three_members_agree_and_survive_the_leader() {
    let three = Three::new();
    let mut nodes: Vec<Option<Node>> = (0..3).map(|i| Some(three.open(i))).collect();
    for i in 0..300 {
        let node = nodes[i % 3].as_ref().expect("open");
        node.put(format!("k{i}"), "v").wait().expect("written");
    }
    for node in nodes.iter().flatten() {
        assert_eq!(node.range(Range::all().count_only()).wait().expect("read").count, 300);
    }
    let begun = Instant::now();
    let mut slots = (0..3).cycle().take_while(|_| begun.elapsed() < TIMEOUT);
    let leader = slots.find(|i| leads(nodes[*i].as_ref().expect("open")));
    let leader = leader.expect("there is a leader");
    nodes[leader].take().expect("open").kill();
    let other = nodes[(leader + 1) % 3].as_ref().expect("open");
    let swapped = other.txn().when(value("k7").equals("v")).then(put("k7", "w")).commit();
    assert!(swapped.wait().expect("a new leader").succeeded);
    nodes[leader] = Some(three.open(leader));
    let back = nodes[leader].as_ref().expect("open");
    let found = back.get("k7").wait().expect("read").expect("present");
    assert_eq!(&found.value[..], b"w");
    let hashes: Vec<_> = nodes.iter().flatten().map(|n| n.hash(0).wait().expect("hash")).collect();
    assert!(hashes.windows(2).all(|pair| pair[0] == pair[1]), "{hashes:?}");
    for node in nodes.into_iter().flatten() {
        node.close().wait().expect("closes");
    }
}

#[test]
fn lease_reads_see_every_write_and_need_no_quorum() {
    let three = Three::new();
    let nodes: Vec<Node> = (0..3).map(|i| three.open(i)).collect();
    let by_clock = || {
        let count = |node: &Node| {
            let status = node.status().wait().expect("there is no error");
            status.consensus.expect("runs").counters.reads_by_clock
        };
        nodes.iter().map(count).sum::<u64>()
    };
    let mut written = 0;
    let begun = Instant::now();
    while written < 60 || (by_clock() == 0 && begun.elapsed() < TIMEOUT) {
        let writer = &nodes[written % 3];
        writer.put("k", format!("{written}")).wait().expect("written");
        for node in &nodes {
            let found = node.range(Range::key("k").lease_read()).wait().expect("read");
            assert_eq!(&found.kvs[0].value[..], written.to_string().as_bytes());
        }
        written += 1;
    }
    assert!(by_clock() > 0, "no read was ever answered by the clock");
}

#[test]
fn requests_time_out_without_a_quorum() {
    let three = Three::new();
    let nodes: Vec<Node> = (0..3).map(|i| three.open(i)).collect();
    nodes[0].put("k", "v").wait().expect("written");
    let alone = nodes[0].with_timeout(Duration::from_millis(300));
    three.hub.isolate(nodes[0].member_id());
    let write = alone.put("k", "w").wait().expect_err("no majority");
    assert!(matches!(write, Error::OutcomeUnknown | Error::TimedOut), "{write}");
    let read = alone.get("k").wait().expect_err("no majority");
    assert!(matches!(read, Error::TimedOut), "{read}");
    assert!(alone.range(Range::key("k").local()).wait().is_ok());
    three.hub.heal();
    nodes[0].put("k", "x").wait().expect("written");
}

#[test]
fn member_without_its_data_stops() {
    let mut three = Three::new();
    let rest: Vec<Node> = (0..2).map(|i| three.open(i)).collect();
    for incarnation in 0..3 {
        let node = three.open(2);
        node.put("k", format!("{incarnation}")).wait().expect("written");
        node.close().wait().expect("closes");
    }
    for node in rest {
        node.close().wait().expect("closes");
    }
    let rest: Vec<Node> = (0..2).map(|i| three.open(i)).collect();
    rest[0].put("k", "v").wait().expect("written");
    three.data[2] = MemoryData::new();
    let node = three.open(2);
    let started = Instant::now();
    let cause = loop {
        match node.get("k").wait() {
            Err(Error::Stopped(cause)) => break cause,
            _ => assert!(started.elapsed() < Duration::from_secs(30), "it goes on"),
        }
    };
    // It learns that from the snapshot or from the other members, whichever comes first.
    assert!(format!("{cause:?}").contains("DataLost"), "{cause}");
}

#[test]
fn clients_of_a_closed_member_get_an_error() {
    let node = Node::open(Config::in_memory(&MemoryData::new())).expect("opens");
    let client = node.client();
    node.close().wait().expect("closes");
    let error = client.put("k", "v").wait().expect_err("closed");
    assert!(matches!(error, Error::Stopped(StopCause::Closed)), "{error}");
    let error = client.range(Range::all().local()).wait().expect_err("closed");
    assert!(matches!(error, Error::Stopped(StopCause::Closed)), "{error}");
}
