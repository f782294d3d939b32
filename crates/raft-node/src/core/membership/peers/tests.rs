use quorate_types::LogIndex;

use super::*;
use crate::membership::target::{RemovedPeer, TargetMember};

#[test]
fn a_member_detects_lost_data_from_its_state() {
    let own = MemberId::new(1);
    for (data, incarnation, is_lost) in [(7, 3, false), (7, 4, false), (7, 2, true), (8, 4, true)] {
        let sender =
            Sender { data, incarnation, boot_id: 33, version: 1, changed: 0, ..Sender::default() };
        let origin = Some(Origin { data: DataId::new(7), incarnation: 3, boot_id: 33 });
        let listed = TargetMember { id: own, address: String::new(), votes: true, origin };
        let members = vec![listed];
        let target = TargetMembership { changed: LogIndex::new(5), members, removed: Vec::new() };
        let mut peers = Peers::new(own, Some(sender), None, Vec::new(), true);
        assert!(!peers.has_lost_data());
        peers.update(Some(Arc::new(target)));
        assert_eq!(peers.has_lost_data(), is_lost, "life {incarnation} on folder {data}");
    }
}

/// A rejected peer keeps sending, and must not make a membership change look safe.
#[test]
fn a_rejected_peer_does_not_count_as_heard() {
    let own = MemberId::new(1);
    let other = MemberId::new(2);
    let origin = Some(Origin { data: DataId::new(7), incarnation: 3, boot_id: 33 });
    let listed = TargetMember { id: other, address: String::new(), votes: true, origin };
    let target =
        TargetMembership { changed: LogIndex::new(5), members: vec![listed], removed: Vec::new() };
    let mut peers = Peers::new(own, None, Some(Arc::new(target)), Vec::new(), false);
    let sender = |data| Sender {
        data,
        incarnation: 4,
        boot_id: 44,
        version: 1,
        changed: 5,
        ..Sender::default()
    };
    let now = Instant::ZERO;
    assert!(matches!(peers.hear(other, Some(sender(7)), true, now), PeerVerdict::Yes));
    assert!(peers.silence(other, now).is_some());
    let refused = peers.hear(other, Some(sender(8)), true, now);
    assert!(matches!(refused, PeerVerdict::No(RemovalReason::DataLost)));
    assert!(peers.silence(other, now).is_none());
}

/// Its vote counts until the others have left the membership that contains it.
#[test]
fn a_member_without_its_data_is_rejected_even_after_its_removal() {
    let own = MemberId::new(1);
    let gone = MemberId::new(2);
    let origin = Some(Origin { data: DataId::new(7), incarnation: 3, boot_id: 33 });
    let removed = vec![RemovedPeer { id: gone, address: None, origin }];
    let target = TargetMembership { changed: LogIndex::new(5), members: Vec::new(), removed };
    let peers = Peers::new(own, None, Some(Arc::new(target)), Vec::new(), false);
    let sender = |incarnation, boot_id| Sender {
        data: 7,
        incarnation,
        boot_id,
        version: 1,
        changed: 5,
        ..Sender::default()
    };
    assert_eq!(peers.refusal(gone, sender(3, 33), true), None);
    assert_eq!(peers.refusal(gone, sender(3, 34), true), Some(RemovalReason::DataLost));
    assert_eq!(peers.refusal(gone, sender(3, 33), false), Some(RemovalReason::Removed));
}

/// A new member that replaces the leader must accept its messages until it leads itself.
#[test]
fn a_removed_member_stays_in_the_contacts_while_it_takes_part() {
    let [own, other, removed] = [1, 2, 3].map(MemberId::new);
    let address = "node-3".to_owned();
    let target = TargetMembership {
        changed: LogIndex::new(5),
        members: Vec::new(),
        removed: vec![RemovedPeer { id: removed, address: Some(address.clone()), origin: None }],
    };
    let mut peers = Peers::new(own, None, Some(Arc::new(target)), Vec::new(), false);
    let mut reported = |needed: &[MemberId]| {
        peers.contacts_for(other, needed, Instant::ZERO).map(|contacts| contacts.members)
    };
    assert_eq!(reported(&[own, removed]), Some(vec![Contact { member: 3, address }]));
    assert_eq!(reported(&[own]), Some(Vec::new()));
}

fn contacts_of(changed: u64, address: &str) -> Contacts {
    let contact = Contact { member: 2, address: address.to_owned() };
    Contacts { changed, members: vec![contact] }
}

/// It was away while the others moved, and must respond to their new addresses.
#[test]
fn a_member_without_state_uses_the_contacts_it_receives() {
    let mut peers = Peers::new(MemberId::new(1), None, None, Vec::new(), false);
    assert_eq!(peers.take_addresses(), None);
    peers.take_contacts(MemberId::new(2), contacts_of(9, "new"));
    peers.take_contacts(MemberId::new(3), contacts_of(7, "old"));
    let newest = PeerAddress { member: MemberId::new(2), address: "new".to_owned() };
    assert_eq!(peers.take_addresses(), Some(vec![newest]));
    assert_eq!(peers.take_addresses(), None);
}
