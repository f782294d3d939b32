//! States that stay bad are problems, and the metrics have their margins.

use std::fs;
use std::time::Duration;

use quorate::members::NewMember;
use quorate::monitoring::Problem;
use quorate::{Config, MemberId, MemoryData, Node, Replica, Security};

use super::fleet::{Fleet, eventually};
use crate::ports::free_port;

fn gauge(replica: &Replica, start: &str) -> Option<f64> {
    let page = replica.metrics().render_prometheus();
    page.lines().find(|line| line.starts_with(start))?.rsplit(' ').next()?.parse().ok()
}

fn await_problem(replica: &Replica, name: &str) -> Problem {
    let find = || replica.problems().into_iter().find(|problem| problem.name() == name);
    let problem = eventually(find, Option::is_some).expect("it was found");
    let sample = format!("quorate_problem{{problem=\"{name}\"");
    eventually(|| gauge(replica, &sample), |value| *value == Some(1.0));
    problem
}

#[test]
fn a_dead_voter_is_a_problem_at_each_survivor_until_it_returns() {
    let mut fleet = Fleet::with(|replicas| replicas.replace_after(Duration::from_secs(5)));
    (0..3).for_each(|pod| fleet.start(pod));
    fleet.await_roles([3, 0, 0]);
    let margin = |fleet: &Fleet| gauge(fleet.replica(0), "quorate_voters_can_fail");
    eventually(|| margin(&fleet), |count| *count == Some(1.0));
    fleet.kill(2);
    for pod in 0..2 {
        let text = await_problem(fleet.replica(pod), "voter_missing").to_string();
        assert!(text.contains("shop-2") && text.contains("next failure of a voter"), "{text}");
    }
    eventually(|| margin(&fleet), |count| *count == Some(0.0));
    fleet.start(2);
    eventually(|| fleet.replica(0).problems(), Vec::is_empty);

    fleet.kill(1);
    fleet.kill(2);
    await_problem(fleet.replica(0), "no_leader");
    assert_eq!(gauge(fleet.replica(0), "quorate_writes_refused"), Some(1.0));
}

#[test]
fn backups_that_fail_are_a_problem_until_one_succeeds() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backups");
    let backups = path.clone();
    let mut fleet = Fleet::with(move |replicas| {
        replicas.voters(1).backups(&backups, Duration::from_secs(1), 2)
    });
    fleet.start(0);
    let replica = fleet.replica(0);
    eventually(|| gauge(replica, "quorate_backup_age_seconds"), Option::is_some);
    // A backup may create the folder again between the two steps.
    let block = || fs::remove_dir_all(&path).and_then(|()| fs::write(&path, "a file"));
    eventually(block, Result::is_ok).unwrap();
    let text = await_problem(replica, "backup_overdue").to_string();
    assert!(text.contains(path.to_str().unwrap()), "{text}");
    fs::remove_file(&path).unwrap();
    eventually(|| replica.problems(), Vec::is_empty);
}

#[test]
fn the_metrics_forget_removed_members() {
    let config = Config::in_memory(&MemoryData::new()).over_tcp(Security::Insecure);
    let node = Node::open(config.at(format!("127.0.0.1:{}", free_port()))).unwrap();
    let names = |id: u64| node.metrics().render_prometheus().contains(&format!("{id:x}\""));
    let absent = format!("127.0.0.1:{}", free_port());
    let mut ids = Vec::new();
    // The last eight still get notice of their removal.
    for number in 0..10 {
        let learner = NewMember::at(&absent).named(format!("shop-{number}")).learner();
        let id = node.add_member(learner).wait().unwrap().id;
        eventually(|| names(id), |is_named| *is_named);
        node.remove_member(MemberId::from_u64(id).unwrap()).wait().unwrap();
        ids.push(id);
    }
    eventually(|| names(ids[0]) || names(ids[1]), |is_named| !is_named);
}
