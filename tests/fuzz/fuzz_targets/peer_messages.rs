//! Fuzzes messages between members, received by a follower and by a leader. A member must only stop
//! because of one thing: a message which claims that it once acknowledged more than it has.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::pieces;
use quorate_raft_node::core::{CoreError, Role};
use quorate_types::MemberId;

#[path = "../../../crates/raft-node/tests/core/cluster.rs"]
mod cluster;
#[path = "../../../crates/raft-node/tests/core/peer_message.rs"]
mod peer_message;

use cluster::Cluster;
use peer_message::{Entry, PeerBody, RaftMessage};

fuzz_target!(|input: &[u8]| {
    let Some((&role, input)) = input.split_first() else { return };
    let mut cluster = Cluster::new(3);
    follow(&mut cluster);
    if role % 2 == 1 {
        lead(&mut cluster);
    }
    let members = cluster.probe(0).members;
    for piece in pieces(input) {
        let Some((&from, message)) = piece.split_first() else { continue };
        let from = MemberId::new(2 + u64::from(from) % 3);
        let before = cluster.probe(0);
        let sent = cluster.sent().len();
        match cluster.receive(from, 0, message.to_vec().into()) {
            Ok(()) => {}
            Err(
                CoreError::LogLost { .. }
                | CoreError::HistoryContradicted { .. }
                | CoreError::HistoryForked { .. }
                | CoreError::HistoryUnproven { .. }
                | CoreError::HistoryLost { .. },
            ) if members.contains(&from) => return,
            Err(error) => panic!("stopped: {error}"),
        }
        let after = cluster.probe(0);
        assert!(after.term >= before.term && after.term.get() < 1 << 32, "{after:?}");
        assert!(after.commit >= before.commit && after.commit <= after.log_last, "{after:?}");
        let responses = &cluster.sent()[sent..];
        if !members.contains(&from) {
            assert!(responses.is_empty() && after.log_last == before.log_last, "{after:?}");
        }
        for sent in responses {
            if let PeerBody::Raft(response) = PeerBody::from_member(&sent.message)
                && response.kind == APPEND_RESPONSE
                && response.reject == 0
            {
                assert!(response.index <= sent.log_last.get(), "{response:?}");
            }
        }
    }
});

/// Makes member 1 a follower of member 2 that has applied three of four entries.
fn follow(cluster: &mut Cluster) {
    let entry = |index| Entry { term: 1, index, ..Entry::default() };
    let append = RaftMessage {
        kind: APPEND,
        term: 1,
        entries: (1..=4).map(entry).collect(),
        commit: 3,
        ..RaftMessage::default()
    };
    say(cluster, 2, append);
    assert_eq!(cluster.probe(0).applied.index.get(), 3);
}

/// Makes member 1 the leader after member 2, with the vote of member 3.
fn lead(cluster: &mut Cluster) {
    say(cluster, 2, RaftMessage { kind: TIMEOUT_NOW, term: 1, ..RaftMessage::default() });
    say(cluster, 3, RaftMessage { kind: VOTE_RESPONSE, term: 2, ..RaftMessage::default() });
    assert_eq!(cluster.role(0), Role::Leader);
}

fn say(cluster: &mut Cluster, from: u64, message: RaftMessage) {
    let message = PeerBody::Raft(RaftMessage { from, to: 1, ..message }).into_bytes();
    cluster.receive(MemberId::new(from), 0, message).expect("an ordinary message");
}

const APPEND: u64 = 3;
const APPEND_RESPONSE: u64 = 4;
const VOTE_RESPONSE: u64 = 6;
const TIMEOUT_NOW: u64 = 14;
