use std::time::Duration;

use quorate::api::AlarmMember;
use quorate::monitoring::{MemberProfile, ReportedProblem};
use quorate::{Config, MemberId, MemoryData, Node};

use super::*;

const ROOMY: Space = Space { size: 1, quota: 100 };

/// Returns voters a, b, … with the ids 1, 2, …. Each is `+` if it runs, or `-`.
fn view(states: &str, leader: Option<u64>) -> ClusterView {
    let node = Node::open(Config::in_memory(&MemoryData::new())).unwrap();
    let template = loop {
        if let Some(health) = node.health().wait().unwrap().pop() {
            break health;
        }
    };
    let members = states.chars().zip('a'..).zip(1..).map(|((state, name), id)| {
        let mut health = template.clone();
        health.member.id = id;
        health.member.data_id = id;
        health.member.name = name.into();
        health.is_alive = state == '+';
        health.silent = health.is_alive.then_some(Duration::ZERO);
        let profile = InquiryResult::Profile(MemberProfile::default());
        MemberView {
            inquiry: if health.is_alive { profile } else { InquiryResult::Silent },
            health,
            zone: None,
        }
    });
    ClusterView { own: 1, leader, members: members.collect() }
}

fn texts(view: &ClusterView, problems: &[Problem], space: Space) -> Vec<String> {
    view.findings(problems, space, true).into_iter().map(|finding| finding.text).collect()
}

fn alarm(member_id: u64, alarm: AlarmType) -> Problem {
    Problem::Alarm(AlarmMember { member_id, alarm: alarm.into() })
}

#[test]
fn the_verdict_counts_the_voters_that_work() {
    for (states, leader, expected) in [
        ("+++++", Some(1), "2 more voters can fail"),
        ("++++-", Some(1), "1 more voter can fail"),
        ("+++-", Some(1), "no further voter can fail"),
        ("++---", Some(1), "there is no quorum: c, d and e do not respond"),
        ("+-", None, "there is no quorum: b does not respond"),
        ("++-", None, "no leader is known, although a quorum responds"),
    ] {
        assert_eq!(view(states, leader).verdict().text, expected);
    }
}

#[test]
fn no_new_cluster_is_advised_while_another_member_hears_a_leader() {
    let mut view = view("++---", None);
    let led = MemberProfile { leader: 3, ..MemberProfile::default() };
    view.members[1].inquiry = InquiryResult::Profile(led);
    assert_eq!(view.verdict().text, "this member does not hear the leader, c");
}

#[test]
fn one_cause_gives_one_finding() {
    let healthy = view("+++", Some(1));
    let history = Problem::HistoryGrows { percent: 90 };
    let full = [alarm(1, AlarmType::NoSpace), alarm(2, AlarmType::NoSpace), history];
    let tight = Space { size: 99, ..ROOMY };
    assert_eq!(
        texts(&healthy, &full, tight),
        ["the quota was reached at a and b, so writes are refused"]
    );
    let corrupt = [alarm(2, AlarmType::Corrupt), alarm(3, AlarmType::Corrupt)];
    let expected = "the data of b and c are damaged or differ, so writes are refused";
    assert_eq!(texts(&healthy, &corrupt, ROOMY), [expected]);
    assert!(texts(&view("+--", None), &[Problem::NoLeader], ROOMY).is_empty());

    let down = Problem::MemberDown {
        member: MemberId::new(3),
        successor: Some(MemberId::new(4)),
        replaced_in: Duration::from_secs(9),
    };
    let expected = "member c does not respond; learner d replaces it in 9 s";
    assert_eq!(texts(&view("++-+", Some(1)), &[down], ROOMY), [expected]);
}

#[test]
fn a_voter_that_cannot_store_writes_is_not_counted_on() {
    let well = MemberProfile::default;
    for (profile, behind, expected) in [
        (MemberProfile { is_disk_full: true, ..well() }, 5000, "the disk is full at b"),
        (MemberProfile { is_disk_stuck: true, ..well() }, 1, "the disk of b is stuck"),
        (MemberProfile { is_damaged: true, ..well() }, 0, "the data of b are damaged"),
        (well(), 5000, "member b is catching up"),
    ] {
        let [whole, reduced] = ["+++", "++-"].map(|states| {
            let mut view = view(states, Some(1));
            view.members[1].inquiry = InquiryResult::Profile(profile.clone());
            view.members[1].health.behind = Some(behind);
            view
        });
        assert_eq!(whole.verdict().text, "no further voter can fail");
        assert_eq!(texts(&whole, &[], ROOMY), [expected]);
        assert!(reduced.verdict().is_severe, "{expected}");
    }
}

#[test]
fn what_several_members_report_is_one_finding_and_keys_are_for_root() {
    let report = |name: &str, subject: &str| ReportedProblem {
        name: name.to_owned(),
        cause: format!("{subject} is ill"),
        remedy: "heal it".to_owned(),
        subject: subject.to_owned(),
    };
    let mut view = view("+++", Some(1));
    let reports = [
        vec![report("jobs_dead", "mails"), report("voter_missing", "")],
        vec![report("jobs_dead", "mails"), report("jobs_dead", "parcels")],
        vec![report("store_full", "it"), report("of_a_later_release", "x")],
    ];
    for (member, problems) in view.members.iter_mut().zip(reports) {
        member.inquiry = InquiryResult::Profile(MemberProfile { problems, ..Default::default() });
    }
    let expected = [
        "it is ill (store_full at c)",
        "mails is ill (jobs_dead at a and b)",
        "parcels is ill (jobs_dead at b)",
        "x is ill (of_a_later_release at c)",
    ];
    assert_eq!(texts(&view, &[], ROOMY), expected);
    let [finding] = &view.findings(&[], ROOMY, false)[..] else { panic!("one names no key") };
    assert_eq!((finding.is_severe, finding.advice.as_str()), (true, "Heal it."));
    let with_alarm = texts(&view, &[alarm(3, AlarmType::NoSpace)], ROOMY);
    assert_eq!(with_alarm[0], "the quota was reached at c, so writes are refused");
    assert_eq!(with_alarm[1..], expected[1..]);
}
