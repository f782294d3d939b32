//! Repair of a cluster that has lost its quorum.

use std::time::Duration;

use quorate::hub::Hub;
use quorate::members::Member;
use quorate::repair::{self, Forcing, RepairError, force_new_cluster_once};
use quorate::{Cluster, ClusterId, Config, MemoryData, Node, OpenError};

use crate::memory::{OPENED, RESPONDS, eventually};

const NAMES: [&str; 3] = ["a", "b", "c"];

struct RepairCluster {
    hub: Hub,
    data: [MemoryData; 3],
}

impl RepairCluster {
    fn new() -> Self {
        Self { hub: Hub::new(), data: NAMES.map(|_| MemoryData::new()) }
    }

    fn config(&self, index: usize) -> Config {
        let config = Config::in_memory(&self.data[index]).named(NAMES[index]);
        let cluster = Cluster::of_names("lost", NAMES);
        config
            .cluster(cluster)
            .in_process(&self.hub)
            .heartbeat_interval(Duration::from_millis(20))
            .election_timeout(Duration::from_millis(200))
    }

    fn open(&self, index: usize) -> Node {
        Node::open(self.config(index)).expect(OPENED)
    }
}

/// Uncommitted writes in the log of the remaining member are preserved.
#[test]
fn forced_cluster_keeps_the_whole_log() {
    let cluster = RepairCluster::new();
    let nodes = [0, 1, 2].map(|index| cluster.open(index));
    nodes[0].put("committed", "v").wait().expect(RESPONDS);
    let leader = nodes[0].leader_changes().find_map(|leader| leader.member).unwrap();
    let left = nodes.iter().position(|node| node.member_id() == leader).unwrap();
    let old = nodes[0].cluster_id();
    let mut survivor = None;
    for (index, node) in nodes.into_iter().enumerate() {
        if index == left { survivor = Some(node) } else { node.kill() }
    }
    let survivor = survivor.unwrap();
    let pending = survivor.with_timeout(Duration::from_millis(50)).put("unanswered", "v");
    assert!(pending.wait().unwrap_err().is_outcome_unknown());
    eventually(|| {
        let seen = survivor.status().wait().unwrap().consensus.unwrap();
        (seen.log_last > seen.commit && seen.writing_for.is_none()).then_some(())
    });
    survivor.kill();

    let found = repair::compare(&cluster.data);
    assert_eq!(found.newest(), Some(left), "{found}");
    let plan = repair::force_new_cluster(&cluster.config(left)).unwrap();
    assert!(plan.unconfirmed() > 0 && plan.others().count() == 2, "{plan}");
    let text = plan.to_string();
    assert!(text.contains("WARNING") && text.contains("Kept") && text.contains("Lost"), "{text}");
    drop(plan);
    let new = repair::force_new_cluster(&cluster.config(left)).unwrap().carry_out().unwrap();
    assert_ne!(new, old);

    let alone = cluster.open(left);
    assert_eq!(alone.cluster_id(), new);
    assert!(alone.get("committed").wait().expect(RESPONDS).is_some());
    assert!(alone.get("unanswered").wait().expect(RESPONDS).is_some());
    alone.put("alone", "v").wait().expect(RESPONDS);
    let late = Config::in_memory(&MemoryData::new()).named("d").join(NAMES[left]);
    let late = Node::open(late.in_process(&cluster.hub)).unwrap();
    assert!(late.get("alone").wait().expect(RESPONDS).is_some());
    let late_id = late.member_id().get();
    let votes = |member: &Member| member.id == late_id && !member.is_learner;
    assert!(alone.member_changes().any(|members| members.iter().any(votes)));
}

/// A flag that stays in place must not expel the members that join the new cluster.
#[test]
fn new_cluster_is_forced_once() {
    let site = RepairCluster::new();
    let nodes = [0, 1, 2].map(|index| site.open(index));
    nodes[0].put("k", "v").wait().expect(RESPONDS);
    let old = nodes[0].cluster_id();
    let [left, second, third] = nodes;
    left.close().wait().unwrap();
    let refused = force_new_cluster_once(&site.config(0), None).unwrap_err();
    let RepairError::OthersRun { running } = &refused else { panic!("{refused}") };
    let mut names: Vec<&str> = running.iter().map(|member| member.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["b", "c"]);
    assert!(refused.to_string().contains("\"b\""), "{refused}");
    drop((second, third));

    let other = site.config(0).named("z").cluster(Cluster::of_names("lost", ["z"]));
    let foreign = force_new_cluster_once(&other, None).unwrap_err();
    assert!(matches!(foreign, RepairError::Open(OpenError::ForeignData { .. })), "{foreign}");
    let force = |cluster| match force_new_cluster_once(&site.config(0), cluster).unwrap() {
        Forcing::Planned(plan) => Ok(plan.carry_out().unwrap()),
        Forcing::Done { cluster } => Err(cluster),
    };
    assert_eq!(force(Some(ClusterId::new(1))), Err(old), "another one was to be given up");
    let new = force(None).expect("it is the first time");
    let alone = site.open(0);
    let late = Config::in_memory(&MemoryData::new()).named("d").join("a").in_process(&site.hub);
    let member = Node::open(late.clone()).unwrap();
    assert!(member.get("k").wait().expect(RESPONDS).is_some());
    drop((alone, member));
    assert_eq!(force(None), Err(new));
    assert_eq!(force(Some(old)), Err(new));
    // Both are still members of one cluster.
    let members = [site.open(0), Node::open(late).unwrap()];
    members[0].put("k", "both").wait().expect(RESPONDS);
    assert_eq!(members[1].get("k").wait().expect(RESPONDS).unwrap().value, "both");
    assert_eq!(members[1].cluster_id(), new);
    drop(members);
    // Another one is forced only if the id of this one is given.
    let newer = force(Some(new)).expect("it is asked for");
    assert_ne!(newer, new);
    assert!(site.open(0).get("k").wait().expect(RESPONDS).is_some());
}

#[test]
fn newest_data_and_missing_entries_are_found() {
    let cluster = RepairCluster::new();
    let nodes = [0, 1, 2].map(|index| cluster.open(index));
    nodes[0].put("k", "v").wait().expect(RESPONDS);
    let [a, b, c] = nodes;
    assert!(c.get("k").wait().expect(RESPONDS).is_some());
    c.kill();
    for i in 0..10 {
        a.put("k", format!("{i}")).wait().expect(RESPONDS);
    }
    assert!(b.get("k").wait().expect(RESPONDS).is_some());
    a.close().wait().unwrap();
    b.kill();
    let found = repair::compare(&cluster.data);
    let newest = found.newest().expect("all are of one cluster");
    assert!(newest < 2, "{found}");
    let holdings = [0, 1, 2].map(|index| found.found[index].holding.as_ref().unwrap());
    assert!(holdings[newest].entries_missing_in(holdings[2]) >= 10, "{found}");
    assert_eq!(holdings[newest].entries_missing_in(holdings[newest]), 0);
    assert!(found.to_string().contains("NEWEST"), "{found}");
    assert!(found.to_string().contains("loses"), "{found}");
}

#[test]
fn failed_repairs_report_their_cause() {
    let data = MemoryData::new();
    let nothing = repair::force_new_cluster(&Config::in_memory(&data)).unwrap_err();
    assert!(matches!(nothing, RepairError::Open(OpenError::NoData { .. })), "{nothing}");
    let node = Node::open(Config::in_memory(&data)).unwrap();
    let running = repair::force_new_cluster(&Config::in_memory(&data)).unwrap_err();
    assert!(running.is_retryable(), "{running}");
    drop(node);
    let other = MemoryData::new();
    drop(Node::open(Config::in_memory(&other).named("other")).unwrap());
    let found = repair::compare([&data, &other]);
    assert_eq!(found.newest(), None, "{found}");
    assert!(found.to_string().contains("different clusters"), "{found}");
}
