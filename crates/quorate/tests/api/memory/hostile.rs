//! Two of three members, with a peer that sends arbitrary messages in place of the third or as an
//! unknown member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::hub::Hub;
use quorate::{Cluster, Config, MemberId, MemoryData, Node};
use quorate_transport::{BulkSource, Inbox, Transport, TransportError};
use quorate_types::SplitMix64;

use crate::peer_message::{Command, CommandBatch, PeerBody, ReadIndexRequest, ReadIndexResponse};

const NAMES: [&str; 3] = ["a", "b", "hostile"];

/// Two members, and a hostile transport for the third.
struct Scene {
    hub: Hub,
    cluster: Cluster,
    nodes: [Node; 2],
    hostile: Arc<dyn Transport>,
    heard: Arc<MessageLog>,
}

/// The messages that the hostile member has received.
#[derive(Default)]
struct MessageLog(Mutex<Vec<Bytes>>);

impl Inbox for MessageLog {
    fn message(&self, _from: MemberId, message: Bytes) {
        let mut heard = self.0.lock();
        if heard.len() < HEARD_MAX {
            heard.push(message);
        }
    }

    fn bulk(
        &self,
        _from: MemberId,
        _header: Bytes,
        _source: &mut dyn BulkSource,
    ) -> Result<(), TransportError> {
        Ok(())
    }

    fn unreachable(&self, _peer: MemberId) {}
}

impl Scene {
    fn new() -> Self {
        let hub = Hub::new();
        let cluster = Cluster::of_names("test", NAMES);
        let nodes = [0, 1].map(|index| {
            let config = Config::in_memory(&MemoryData::new()).named(NAMES[index]);
            let config = config
                .cluster(cluster.clone())
                .in_process(&hub)
                .heartbeat_interval(Duration::from_millis(20))
                .election_timeout(Duration::from_millis(200))
                .request_timeout(Duration::from_secs(30));
            Node::open(config).expect("a member can be opened in memory")
        });
        let scene_id = cluster.id().expect("it has members");
        let member = cluster.member_id(NAMES[2]).expect("it is a member");
        let hostile = hub.join(scene_id, member, nodes.each_ref().map(|node| node.member_id()));
        let heard = Arc::new(MessageLog::default());
        hostile.start(heard.clone()).expect("the address is free");
        let scene = Self { hub, cluster, nodes, hostile, heard };
        // Everything that two members send to a silent third one.
        for number in 0..50 {
            scene.nodes[number % 2].put(format!("k{number}"), "v").wait().expect("a majority");
        }
        scene
    }

    /// Sends messages like those received, in the name of `from`. Raft messages get one of the
    /// given kinds, and up to three numbers are changed in each.
    fn attack(
        &self,
        transport: &dyn Transport,
        from: MemberId,
        kinds: &[u64],
        random: &mut SplitMix64,
    ) {
        let heard = self.heard.0.lock().clone();
        let mut below = |bound: usize| random.below(bound as u64) as usize;
        for _ in 0..MESSAGES_AT_ONCE {
            let to = self.nodes[below(2)].member_id();
            let mut message = match below(10) {
                0 => {
                    PeerBody::Commands(CommandBatch { commands: vec![Command::default()], term: 0 })
                }
                1 => PeerBody::ReadIndexRequest(ReadIndexRequest::default()),
                2 => PeerBody::ReadIndexResponse(ReadIndexResponse::default()),
                _ => PeerBody::from_member(&heard[below(heard.len())]),
            };
            message.readdress(from.get(), to.get());
            let mut numbers = message.numbers();
            for _ in 0..below(4) {
                let which = below(numbers.len());
                let value = below(VALUES.len() + 2);
                let old = *numbers[which];
                let next = [old.wrapping_add(1), old.wrapping_sub(1)];
                *numbers[which] = VALUES.iter().chain(&next).copied().nth(value).unwrap_or(old);
            }
            if let PeerBody::Raft(raft) = &mut message {
                raft.kind = kinds[below(kinds.len())];
            }
            transport.send(to, message.into_bytes());
        }
    }

    fn elections(&self) -> u64 {
        let won = |node: &Node| {
            let status = node.status().wait().expect("there is no error");
            status.consensus.expect("it runs").counters.elections_won
        };
        self.nodes.iter().map(won).sum()
    }

    fn serves(&self, round: usize) {
        for (index, node) in self.nodes.iter().enumerate() {
            node.put("round", format!("{round} {index}")).wait().expect("it goes on serving");
        }
        let found = self.nodes[0].get("round").wait().expect("it goes on serving");
        assert_eq!(found.expect("just put").value, format!("{round} 1"));
    }
}

#[test]
fn unknown_peer_has_no_effect() {
    let scene = Scene::new();
    let stranger = MemberId::new(77);
    let members = scene.nodes.each_ref().map(|node| node.member_id());
    let id = scene.cluster.id().expect("it has members");
    let transport = scene.hub.join(id, stranger, members);
    transport.start(Arc::new(MessageLog::default())).expect("the address is free");
    let mut random = SplitMix64::new(1);
    let elections = scene.elections();
    for round in 0..20 {
        scene.attack(&*transport, stranger, &ALL_KINDS, &mut random);
        scene.serves(round);
    }
    assert_eq!(scene.elections(), elections, "the leader remains");
}

/// It may send any votes, responses and requests. There is no protection from a leader that lies
/// about what is committed.
#[test]
fn hostile_follower_does_not_stop_the_others() {
    let scene = Scene::new();
    let member = scene.cluster.member_id(NAMES[2]).expect("it is a member");
    let mut random = SplitMix64::new(2);
    for _ in 0..20 {
        scene.attack(&*scene.hostile, member, &KINDS_OF_FOLLOWERS, &mut random);
    }
    scene.hostile.stop();
    scene.serves(0);
}

const HEARD_MAX: usize = 1_000;
const MESSAGES_AT_ONCE: usize = 500;
/// The kinds of Raft messages, see `docs/wire_format.md`.
const ALL_KINDS: [u64; 10] = [3, 4, 5, 6, 7, 8, 9, 14, 17, 18];
const KINDS_OF_FOLLOWERS: [u64; 6] = [4, 5, 6, 9, 17, 18];
const VALUES: [u64; 6] = [0, 1, 2, 1 << 32, 1 << 63, u64::MAX];
