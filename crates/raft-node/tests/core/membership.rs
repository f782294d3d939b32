//! Tests of membership changes while the cluster works.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_raft_node::core::{CoreError, Role, Tuning};
use quorate_types::MemberId;

use crate::cluster::{Cluster, LONG};
use crate::peer_message::{Contact, Contacts, Sender};

/// A request between members that may not know each other, or the response.
#[derive(Clone, PartialEq, prost::Message)]
struct ContactMessage {
    #[prost(fixed64, tag = "1")]
    cluster: u64,
    #[prost(fixed64, tag = "2")]
    from: u64,
    #[prost(message, optional, tag = "3")]
    receiver: Option<Sender>,
    #[prost(message, optional, tag = "4")]
    contacts: Option<Contacts>,
    #[prost(message, optional, tag = "5")]
    sender: Option<Sender>,
}

/// Returns a cluster with members recorded by the state machine, and its leader.
fn three() -> (Cluster, usize) {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.propose(leader, "members 1 2 3");
    cluster.settle();
    (cluster, leader)
}

/// Proposes new members, and waits until the membership has changed.
fn become_members(cluster: &mut Cluster, asked: usize, members: &str) {
    cluster.propose(asked, &format!("members {members}"));
    cluster.run_for(LONG);
}

fn other_than(slots: &[usize]) -> usize {
    (0..).find(|slot| !slots.contains(slot)).expect("there are enough")
}

#[test]
fn a_cluster_grows_from_one_to_three() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    become_members(&mut cluster, 0, "1 | 2 3");
    assert_eq!(cluster.membership(0), "1, 2 3 listens");
    cluster.join();
    cluster.join();
    cluster.propose(0, "a");
    cluster.run_for(LONG);
    assert_eq!(cluster.membership(2), "1, 2 3 listens");
    become_members(&mut cluster, 0, "1 2 3");
    cluster.propose(1, "b");
    cluster.run_for(LONG);
    for member in 0..3 {
        assert_eq!(cluster.membership(member), "1 2 3");
        assert!(cluster.applied(member).ends_with(&["b".to_owned()]));
    }
    cluster.cut(0);
    cluster.elect_among(&[1, 2]);
}

#[test]
fn a_learner_does_not_count_towards_a_quorum() {
    let (mut cluster, leader) = three();
    let learner = cluster.join();
    become_members(&mut cluster, leader, "1 2 3 | 4");
    let followers: Vec<usize> = (0..3).filter(|member| *member != leader).collect();
    cluster.cut(followers[0]);
    cluster.cut(followers[1]);
    cluster.propose(leader, "lost");
    cluster.run_for(Duration::from_millis(500));
    assert!(!cluster.applied(learner).contains(&"lost".to_owned()));
    assert!(cluster.responses(leader).iter().all(|response| response.as_deref() != Ok("lost")));
}

#[test]
fn a_leader_that_is_removed_transfers_leadership_first() {
    let (mut cluster, leader) = three();
    let staying: Vec<String> =
        (0..3).filter(|it| *it != leader).map(|it| (it + 1).to_string()).collect();
    become_members(&mut cluster, leader, &staying.join(" "));
    let other = other_than(&[leader]);
    assert_eq!(cluster.membership(other), staying.join(" "));
    assert!(matches!(cluster.stopped(leader), Some(CoreError::Removed)));
    cluster.propose(other, "after");
    cluster.settle();
    assert!(cluster.applied(other).contains(&"after".to_owned()));
}

/// The command may come from an administrator that sent it before the member died.
#[test]
fn votes_change_only_while_a_quorum_of_the_new_voters_responds() {
    let (mut cluster, leader) = three();
    let dead = other_than(&[leader]);
    let removed = other_than(&[leader, dead]);
    cluster.cut(dead);
    let mut staying = [leader + 1, dead + 1];
    staying.sort_unstable();
    let staying = staying.map(|id| id.to_string()).join(" ");
    become_members(&mut cluster, leader, &staying);
    assert_eq!(cluster.membership(leader), "1 2 3");
    cluster.propose(leader, "by the two that are left");
    cluster.run_for(LONG);
    assert!(cluster.applied(removed).contains(&"by the two that are left".to_owned()));
    cluster.heal();
    cluster.run_for(LONG);
    assert_eq!(cluster.membership(dead), staying);
    assert!(matches!(cluster.stopped(removed), Some(CoreError::Removed)));
}

#[test]
fn three_members_replace_three_others_in_one_step() {
    let (mut cluster, leader) = three();
    for _ in 0..3 {
        cluster.join();
    }
    become_members(&mut cluster, leader, "1 2 3 | 4 5 6");
    become_members(&mut cluster, leader, "4 5 6");
    for slot in 3..6 {
        assert_eq!(cluster.membership(slot), "4 5 6");
    }
    for slot in 0..3 {
        assert!(matches!(cluster.stopped(slot), Some(CoreError::Removed)), "member {slot}");
    }
    cluster.propose(4, "after");
    cluster.run_for(LONG);
    assert!(cluster.applied(3).contains(&"after".to_owned()));
}

#[test]
fn a_member_removed_while_away_is_notified_and_does_not_disrupt_the_cluster() {
    let (mut cluster, leader) = three();
    let gone = other_than(&[leader]);
    cluster.cut(gone);
    let staying: Vec<String> =
        (0..3).filter(|it| *it != gone).map(|it| (it + 1).to_string()).collect();
    become_members(&mut cluster, leader, &staying.join(" "));
    let term = cluster.probe(leader).term;
    cluster.heal();
    cluster.run_for(LONG);
    assert!(matches!(cluster.stopped(gone), Some(CoreError::Removed)));
    assert_eq!(cluster.probe(leader).term, term);
}

/// Its transport does not know the members that lead now.
#[test]
fn a_member_that_was_away_finds_new_members() {
    let (mut cluster, leader) = three();
    let away = other_than(&[leader]);
    for _ in 0..3 {
        cluster.join();
    }
    cluster.cut(away);
    become_members(&mut cluster, leader, "1 2 3 | 4 5 6");
    become_members(&mut cluster, leader, "1 2 3 4 5 6");
    let joiner = cluster.elect_among(&[leader]);
    cluster.transfer(joiner, 4);
    cluster.run_for(LONG);
    cluster.propose(4, "by a stranger");
    cluster.run_for(LONG);
    cluster.heal();
    cluster.run_for(LONG);
    assert!(cluster.applied(away).contains(&"by a stranger".to_owned()));
    assert_eq!(cluster.membership(away), "1 2 3 4 5 6");
}

/// The lost member has acknowledged a write that only one other member has, which is away now.
/// Together with the third member it would be a quorum that does not know the write.
#[test]
fn a_member_that_lost_its_data_folder_has_no_vote() {
    let (mut cluster, leader) = three();
    let lost = other_than(&[leader]);
    let other = other_than(&[leader, lost]);
    let id = lost as u64 + 1;
    cluster.propose(leader, &format!("folder {id} {id} 1 {id}"));
    cluster.run_for(LONG);
    cluster.cut(other);
    cluster.propose(leader, "kept");
    cluster.settle();
    cluster.heal();
    cluster.cut(leader);
    cluster.replace_disk(lost);
    cluster.run_for(LONG);
    let cause = cluster.stopped(lost);
    assert_matches!(cause, Some(CoreError::DataLost));
    assert_ne!(cluster.role(other), Role::Leader);
}

/// The request to the address through which the other has joined names no receiver, so the empty
/// member takes its contacts.
#[test]
fn a_lone_bootstrap_member_without_its_data_stops_although_it_has_taken_contacts() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    become_members(&mut cluster, 0, "1");
    cluster.propose(0, "folder 1 1 1 1");
    cluster.join_via(0);
    become_members(&mut cluster, 0, "1 | 2");
    become_members(&mut cluster, 0, "1 2");
    cluster.replace_disk(0);
    cluster.run_for(LONG);
    let cause = cluster.stopped(0);
    assert_matches!(cause, Some(CoreError::DataLost));
}

/// No bootstrap member is left to send it anything.
#[test]
fn a_member_joins_after_all_bootstrap_members_have_left() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    cluster.join();
    become_members(&mut cluster, 0, "1 | 2");
    become_members(&mut cluster, 0, "2");
    assert!(matches!(cluster.stopped(0), Some(CoreError::Removed)));
    cluster.join();
    become_members(&mut cluster, 1, "2 | 3");
    assert_eq!(cluster.membership(2), "2, 3 listens");
}

/// It knows only the bootstrap members, which have gone, and the members at the time of its join.
#[test]
fn a_member_removed_before_its_first_start_is_notified() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    cluster.join();
    become_members(&mut cluster, 0, "1 | 2");
    become_members(&mut cluster, 0, "2");
    become_members(&mut cluster, 1, "2 | 3");
    become_members(&mut cluster, 1, "2");
    cluster.join();
    cluster.run_for(LONG);
    assert!(matches!(cluster.stopped(2), Some(CoreError::Removed)));
}

/// The members that know both are away, and one of the two has a vote that the other needs.
#[test]
fn members_that_never_met_elect_a_leader() {
    let (mut cluster, leader) = three();
    let away = other_than(&[leader]);
    let id = away + 1;
    for _ in 0..2 {
        cluster.join();
    }
    cluster.propose(leader, &format!("folder {id} {id} 1 {id}"));
    cluster.run_for(LONG);
    cluster.cut(away);
    become_members(&mut cluster, leader, "1 2 3 | 4 5");
    become_members(&mut cluster, leader, &format!("{id} 4 5"));
    cluster.heal();
    (0..4).filter(|slot| *slot != away).for_each(|slot| cluster.cut(slot));
    cluster.elect_among(&[4]);
    cluster.propose(4, "together");
    cluster.run_for(LONG);
    assert!(cluster.applied(away).contains(&"together".to_owned()));
}

/// It was removed before it sent any message, and the members that it joined are all gone.
#[test]
fn a_new_member_contacts_the_address_it_was_given() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    cluster.join();
    become_members(&mut cluster, 0, "1 | 2");
    become_members(&mut cluster, 0, "2");
    let late = cluster.join_via(3);
    cluster.cut(late);
    become_members(&mut cluster, 1, "2 | 3");
    become_members(&mut cluster, 1, "2");
    cluster.join();
    become_members(&mut cluster, 1, "2 | 4");
    become_members(&mut cluster, 1, "4");
    cluster.heal();
    cluster.cut(0);
    cluster.cut(1);
    cluster.run_for(LONG);
    assert!(matches!(cluster.stopped(late), Some(CoreError::Removed)));
}

/// A contact request counts only if its sender knows the receiver's data folder, and no later
/// incarnation of the receiver.
#[test]
fn only_a_peer_that_knows_a_member_can_send_it_contacts() {
    let known = Sender { data: 1, incarnation: 1, boot_id: 1, ..Sender::default() };
    let foreign = Sender { data: 2, ..known.clone() };
    let later = Sender { incarnation: 2, boot_id: 101, ..known.clone() };
    for (receiver, is_heard) in
        [(None, false), (Some(foreign), false), (Some(later), false), (Some(known), true)]
    {
        let mut cluster = Cluster::new(1);
        cluster.elect();
        become_members(&mut cluster, 0, "1");
        cluster.propose(0, "folder 1 1 1 1");
        cluster.run_for(LONG);
        let reported = Contact { member: 9, address: "liar".to_owned() };
        let message = ContactMessage {
            cluster: 1,
            from: 9,
            receiver: receiver.clone(),
            contacts: Some(Contacts { changed: 1_000, members: vec![reported] }),
            sender: Some(Sender {
                data: 9,
                incarnation: 1,
                boot_id: 9,
                version: 1,
                changed: 1_000,
                ..Sender::default()
            }),
        };
        let response = cluster.contact(0, message.encode_to_vec().into()).expect("an answer");
        let response = ContactMessage::decode(response).expect("one of ours");
        assert_eq!(response.contacts, None, "unknown peers get no contacts");
        assert!(cluster.stopped(0).is_none());
        cluster.receive(MemberId::new(9), 0, Bytes::new()).expect("it goes on");
        let refusal = cluster.probe(0).counters.last_refusal;
        assert_eq!(refusal == Some("message cannot be decoded"), is_heard, "{receiver:?}");
    }
}

/// It needs no vote but its own, and could become leader in the same term again after a crash.
#[test]
fn a_single_voter_sends_no_term_before_it_is_durable() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    cluster.join();
    become_members(&mut cluster, 0, "1 | 2");
    let before = cluster.probe(1).term;
    cluster.restart(0);
    cluster.hold_disk(0);
    cluster.elect_among(&[0]);
    cluster.run_for(Duration::from_millis(500));
    assert_eq!(cluster.probe(1).term, before);
    cluster.release_disk(0);
    cluster.run_for(LONG);
    assert!(cluster.probe(1).term > before);
}

/// Its state is as old as its last flush, but its log contains newer changes.
#[test]
fn a_member_that_crashed_during_changes_continues_with_the_newest() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    for _ in 0..2 {
        cluster.join();
    }
    become_members(&mut cluster, 0, "1 | 2 3");
    become_members(&mut cluster, 0, "1 2 | 3");
    become_members(&mut cluster, 0, "1 2 3");
    cluster.cut(0);
    let leader = cluster.elect_among(&[1, 2]);
    cluster.propose(leader, "without the first");
    cluster.settle();
    // With the membership of its last flush it would be the only voter, and would become leader at
    // once.
    cluster.restart(0);
    cluster.run_for(LONG);
    assert_ne!(cluster.role(0), Role::Leader);
    cluster.heal();
    cluster.run_for(LONG);
    assert_eq!(cluster.applied(0), cluster.applied(leader));
}

#[test]
fn a_voter_that_becomes_the_only_one_waits_for_its_disk_before_it_leads() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    let learner = cluster.join();
    become_members(&mut cluster, 0, "1 2");
    // The leader proposes the removal of the other vote, and applies it only after it has stepped
    // down.
    cluster.hold_apply(0);
    cluster.propose(0, "members 1 | 2");
    cluster.settle();
    cluster.release_apply(0);
    cluster.hold_apply(0);
    cluster.settle();
    cluster.hold_disk(0);
    cluster.propose(0, "hangs");
    cluster.cut(learner);
    cluster.run_for(LONG);
    assert_ne!(cluster.role(0), Role::Leader);
    cluster.release_apply(0);
    cluster.run_for(LONG);
    assert_ne!(cluster.role(0), Role::Leader);
    cluster.heal();
    assert_eq!(cluster.membership(0), "1, 2 listens");
    cluster.release_disk(0);
    cluster.run_for(LONG);
    assert_eq!(cluster.role(0), Role::Leader);
    assert_eq!(cluster.applied(learner), cluster.applied(0));
}

#[test]
fn a_learner_that_needs_a_snapshot_is_reported_without_entries() {
    let tuning = Tuning { log_keep_entries: 5, flush_after_entries: 20, ..Tuning::default() };
    let mut cluster = Cluster::with(1, tuning);
    cluster.elect();
    let learner = cluster.join();
    let matched = |cluster: &mut Cluster| {
        cluster.run_for(LONG);
        cluster.probe(0).health_report.expect("it leads").members[learner].matched.get()
    };
    cluster.propose(0, "members 1 | 2");
    assert!(matched(&mut cluster) > 0);
    cluster.cut(learner);
    cluster.run_for(LONG);
    (0..100).for_each(|number| cluster.propose(0, &number.to_string()));
    assert_eq!(matched(&mut cluster), 0);
    cluster.heal();
    assert!(matched(&mut cluster) > 100);
}
