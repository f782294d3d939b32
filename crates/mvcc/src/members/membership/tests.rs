//! Changes of the recorded membership.

use std::assert_matches;

use super::*;

fn member(id: u64) -> Member {
    Member { id, peer_urls: vec![format!("h{id}:1")], version: 1, ..Member::default() }
}

fn bootstrapped(ids: &[u64]) -> Members {
    let mut members = Members::default();
    let all = ids.iter().copied().map(member).collect();
    members.found(&MembersFoundRequest { members: all, version: 1 }, 3).unwrap();
    members
}

fn change(members: &mut Members, changes: Vec<MemberChangeKind>) -> Result<(), KvError> {
    let changes = changes.into_iter().map(Into::into).collect();
    let request = MembersChangeRequest { after: members.changed, changes };
    members.change(&request, members.changed + 1)
}

/// Formats the voters, then the learners after a bar.
fn shown(members: &Members) -> String {
    let ids = |learners| {
        let chosen = members.list().filter(|member| member.is_learner == learners);
        chosen.map(|member| member.id.to_string()).collect::<Vec<_>>().join(" ")
    };
    format!("{} | {}", ids(false), ids(true)).trim_end_matches(" | ").to_owned()
}

#[test]
fn members_join_as_learners_and_removed_ids_stay_reserved() {
    use MemberChangeKind::{Add, Demote, Promote, Remove};
    let mut members = bootstrapped(&[1, 2, 3]);
    change(&mut members, vec![Add(Member { is_joining: true, ..member(4) })]).unwrap();
    assert_eq!(shown(&members), "1 2 3 | 4");
    change(&mut members, vec![Promote(4)]).unwrap();
    change(&mut members, vec![Demote(2), Remove(1)]).unwrap();
    assert_eq!(shown(&members), "3 4 | 2");
    assert_eq!(
        change(&mut members, vec![Add(member(1))]),
        Err(KvError::MemberExists { member: 1 })
    );
    assert_eq!(members.removed()[0].peer_urls, ["h1:1"]);
    let read = Members::load(Some(members.encode().into())).unwrap();
    assert_eq!(read, members);
}

#[test]
fn demotion_cancels_a_pending_promotion() {
    use MemberChangeKind::{Add, Demote};
    let mut members = bootstrapped(&[1]);
    change(&mut members, vec![Add(Member { is_joining: true, ..member(2) })]).unwrap();
    change(&mut members, vec![Demote(2)]).unwrap();
    assert!(!members.get(2).unwrap().is_joining);
}

#[test]
fn replaced_member_is_removed_when_its_successor_is_promoted() {
    use MemberChangeKind::{Add, Promote, Remove};
    let mut members = bootstrapped(&[1, 2, 3]);
    change(&mut members, vec![Add(Member { replaces: 3, ..member(4) })]).unwrap();
    change(&mut members, vec![Add(Member { replaces: 2, ..member(5) })]).unwrap();
    change(&mut members, vec![Remove(2)]).unwrap();
    change(&mut members, vec![Promote(4), Promote(5)]).unwrap();
    assert_eq!(shown(&members), "1 4 5");
}

#[test]
fn invalid_changes_are_refused_and_have_no_effect() {
    use MemberChangeKind::{Add, Demote, Promote, Remove};
    let mut members = bootstrapped(&[1, 2]);
    let before = members.clone();
    let same_address = Member { peer_urls: vec!["h1:1".into()], ..member(3) };
    let many = (3..=Limits::MEMBERS_MAX as u64 + 1).map(|id| Add(member(id))).collect();
    for (changes, refused) in [
        (vec![Add(member(2))], KvError::MemberExists { member: 2 }),
        (vec![Add(same_address)], KvError::PeerAddressExists { address: "h1:1".into() }),
        (vec![Remove(9)], KvError::MemberNotFound { member: 9 }),
        (vec![Promote(1)], KvError::NotLearner { member: 1 }),
        (vec![Remove(1), Demote(2)], KvError::NoVoterLeft),
        (many, KvError::TooManyMembers { limit: Limits::MEMBERS_MAX }),
    ] {
        assert_eq!(change(&mut members, changes), Err(refused));
        assert_eq!(members, before);
    }
    let late = MembersChangeRequest { after: 2, changes: vec![Remove(1).into()] };
    assert_eq!(members.change(&late, 9), Err(KvError::MembersChanged));
    let unrecorded = Members::default().change(&late, 9);
    assert_eq!(unrecorded, Err(KvError::MembersNotKept));
}

#[test]
fn only_the_latest_incarnation_can_publish() {
    let mut members = bootstrapped(&[1, 2]);
    let published = Member { name: "a".into(), data_id: 7, incarnation: 3, ..member(1) };
    members.publish(&published).unwrap();
    assert_eq!(members.get(1).unwrap().data_id, 7);
    let lost = Err(KvError::MemberDataLost { member: 1 });
    assert_eq!(members.publish(&Member { data_id: 8, incarnation: 4, ..published.clone() }), lost);
    assert_eq!(members.publish(&Member { incarnation: 2, ..published.clone() }), lost);
    assert_eq!(members.publish(&Member { incarnation: 4, ..published }), Ok(()));
}

#[test]
fn version_is_raised_once_all_members_support_it() {
    let newer = COMMANDS_VERSION + 1;
    let mut members = bootstrapped(&[1, 2]);
    members.raise_version(newer).unwrap();
    assert_eq!(members.version(), 1);
    for id in [1, 2] {
        members.publish(&Member { version: newer, ..member(id) }).unwrap();
    }
    let raised = members.raise_version(newer);
    assert_matches!(raised, Err(StoreError::NewerVersion { .. }));
}
