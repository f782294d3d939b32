//! Replacement of dead voters by learners.

use std::time::Duration;

use quorate::hub::Hub;
use quorate::members::NewMember;
use quorate::monitoring::Problem;
use quorate::{Cluster, Config, MemoryData, Node};

use crate::memory::{OPENED, eventually};

#[test]
fn a_dead_voter_is_replaced_once_there_is_a_learner() {
    let hub = Hub::new();
    let config = |name: &str| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        config.replace_dead_members(Duration::from_secs(2))
    };
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("dead", names);
    let [a, _b, c] = names.map(|it| Node::open(config(it).cluster(cluster.clone())).expect(OPENED));
    eventually(|| a.put("k", "v").wait().ok());
    let dead = c.member_id();
    c.kill();
    let is_overdue = |problem: &Problem| {
        matches!(problem, Problem::MemberDown { member, successor: None, replaced_in }
            if *member == dead && replaced_in.is_zero())
    };
    let problem = eventually(|| a.problems().into_iter().find(is_overdue));
    let text = "no learner can replace it; start it again or add a replica";
    assert!(problem.to_string().contains(text), "{problem}");
    assert_eq!(eventually(|| a.members().wait().ok()).members.len(), 3);

    eventually(|| a.add_member(NewMember::at("d").named("d").learner()).wait().ok());
    let d = Node::open(config("d").join("a")).expect(OPENED);
    let members = eventually(|| {
        let members = d.members().wait().ok()?.members;
        members.iter().all(|member| member.id != dead.get()).then_some(members)
    });
    assert_eq!(members.iter().map(|it| it.is_learner).collect::<Vec<_>>(), [false; 3]);
    eventually(|| a.problems().is_empty().then_some(()));
}
