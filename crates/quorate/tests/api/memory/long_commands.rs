//! Renewals of leases while a member is late with its log.

use std::time::Duration;

use quorate::hub::Hub;
use quorate::{ByteSize, Client, Cluster, Config, MemoryData, Node, put};
use quorate_types::SplitMix64;

use crate::memory::{OPENED, attempts, eventually};

const NAMES: [&str; 3] = ["a", "b", "c"];
const TIMEOUT: Duration = Duration::from_mins(2);
const SERVED: &str = "a quorum runs";

fn config(hub: &Hub, data: &MemoryData, name: &str) -> Config {
    let config = Config::in_memory(data).named(name).in_process(hub).request_timeout(TIMEOUT);
    config.cluster(Cluster::of_names("long", NAMES)).heartbeat_interval(Duration::from_millis(10))
}

fn fill(client: &Client, count: usize, value: &[u8]) {
    for first in (0..count).step_by(100) {
        let puts = (first..first + 100).map(|key| put(format!("many/{key}"), value.to_vec()));
        puts.fold(client.txn(), |txn, put| txn.then(put)).commit().wait().expect(SERVED);
    }
}

#[test]
fn renewals_pass_a_large_deletion_at_every_member() {
    let hub = Hub::new();
    let nodes = NAMES.map(|name| Node::open(config(&hub, &MemoryData::new(), name)).expect(OPENED));
    let lease = nodes[0].lease(Duration::from_mins(10)).wait().expect(SERVED).id();
    let positions = |node: &Node| {
        let consensus = node.status().wait().expect(SERVED).consensus.expect(SERVED);
        (consensus.applied.index, consensus.commit)
    };
    let mut waiting: Vec<&Node> = nodes.iter().collect();
    // Repeated with more keys where the deletion was faster.
    for (round, ()) in (1..).zip(attempts()) {
        fill(&nodes[0], 10_000 * round, b"");
        let before =
            nodes.each_ref().map(|node| node.get("absent").wait().map(|_| positions(node)));
        let before = before.map(|it| it.expect(SERVED).1).into_iter().max();
        let deletion = nodes[0].delete_prefix("many/");
        attempts().find(|()| Some(positions(&nodes[0]).1) > before).expect(SERVED);
        let renewals: Vec<_> = waiting.iter().map(|node| node.lease_keep_alive(lease)).collect();
        let deleted = deletion.wait().expect(SERVED).header.revision;
        let mut renewals = renewals.into_iter().map(|renewal| renewal.wait().expect(SERVED));
        waiting.retain(|_| {
            let renewed = renewals.next().expect("there is one for each member");
            assert_eq!(renewed.ttl, 600);
            renewed.header.revision >= deleted
        });
        if waiting.is_empty() {
            return;
        }
    }
    panic!("the renewals of {} members wait for the deletion", waiting.len());
}

#[test]
fn member_that_waits_for_a_snapshot_renews_leases() {
    let hub = Hub::new();
    let data = NAMES.map(|_| MemoryData::new());
    let open = |slot: usize| {
        let config = config(&hub, &data[slot], NAMES[slot]).log_keep_entries(0);
        // The snapshot takes two minutes.
        let config = config.snapshot_rate_max(ByteSize::kib(128));
        Node::open(config.flush_after_size(ByteSize::kib(64))).expect(OPENED)
    };
    let [first, second, behind] = [0, 1, 2].map(open);
    let lease = behind.lease(Duration::from_mins(10)).wait().expect(SERVED).id();
    let consensus = |node: &Node| node.status().wait().expect(SERVED).consensus.expect(SERVED);
    behind.kill();
    let mut random = SplitMix64::new(1);
    fill(&first, 1_000, &(0..8_000).map(|_| random.below(256) as u8).collect::<Vec<_>>());
    let filled = consensus(&first).commit;
    eventually(|| {
        fill(&first, 100, &[7; 1_000]);
        [&first, &second].iter().all(|it| consensus(it).log_start.index >= filled).then_some(())
    });
    let behind = open(2);
    assert_eq!(behind.lease_keep_alive(lease).wait().expect(SERVED).ttl, 600);
    assert!(consensus(&behind).applied.index < filled);
}
