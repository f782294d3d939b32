//! Tests of membership changes with durable members over TCP, and of replaced data folders.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate::members::Member;
use quorate::{Cluster, Config, Node, OpenError, Range, Security};
use tempfile::TempDir;

use super::group::{Group, NAMES, quicken, wait_for};
use super::networks::free_addresses;

fn voters(members: &[Member]) -> usize {
    members.iter().filter(|member| !member.is_learner).count()
}

fn until(node: &Node, wanted: impl Fn(&Vec<Member>) -> bool) -> Vec<Member> {
    node.member_changes().find(wanted).expect("the member runs")
}

#[test]
fn a_cluster_over_tcp_grows_and_outlives_its_first_member() {
    let folder = TempDir::new().expect("a temporary folder");
    let open = |name: &str, address: &str, via: Option<&str>| {
        let mut config =
            Config::new(folder.path().join(name)).named(name).over_tcp(Security::Insecure);
        match via {
            Some(via) => config = config.at(address).join(via),
            None => config = config.cluster(Cluster::new("grow").member(name, address)),
        }
        config = quicken(config);
        Node::open(config)
    };
    // Another program may take a free port first; then others are tried.
    let (addresses, first) = wait_for("a free port", || {
        let addresses: [String; 3] = free_addresses();
        let first = open(&format!("a{}", &addresses[0][17..]), &addresses[0], None);
        match first {
            Ok(first) => Some((addresses, first)),
            Err(OpenError::Transport(_)) => None,
            Err(error) => panic!("{error}"),
        }
    });
    first.put("from", "the founder").wait().expect("written");
    until(&first, |members| members.len() == 1);
    let second = open("b", &addresses[1], Some(&addresses[0])).expect("it joins");
    until(&first, |members| voters(members) == 2);
    let third = open("c", &addresses[2], Some(&addresses[1])).expect("it joins through the second");
    until(&first, |members| voters(members) == 3);
    second.remove_member(first.member_id()).wait().expect("the founder may go");
    drop(first);
    third.put("after", "the founder").wait().expect("written");
    // They find each other again, though both were opened with the address of the first member.
    second.close().wait().expect("closed");
    third.close().wait().expect("closed");
    let reopen = |name: &str, address: &str| open(name, address, Some(&addresses[0]));
    let second = reopen("b", &addresses[1]).expect("it opens without the founder");
    let _third = reopen("c", &addresses[2]).expect("it opens without the founder");
    let found = second.range(Range::all().count_only()).wait().expect("read");
    assert_eq!(found.count, 2);
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status().expect("cp runs");
    assert!(copied.success());
}

/// An administrator restores yesterday's copy of one member's folder.
#[test]
fn an_older_copy_of_a_folder_is_refused() {
    let mut group = Group::new();
    let known = until(group.node(0), |all| all.iter().filter(|it| it.data_id != 0).count() == 3);
    let id = group.node(2).member_id().get();
    let incarnation = |members: &[Member]| {
        members.iter().find(|member| member.id == id).map(|member| member.incarnation)
    };
    let first_incarnation = incarnation(&known);
    let path = group.path(2);
    let kept = group.path(2).with_extension("copy");
    group.take(2).close().wait().expect("closed");
    copy(&path, &kept);
    group.open(2);
    until(group.node(0), |members| incarnation(members) > first_incarnation);
    group.node(0).put("later", "than the copy").wait().expect("written");
    drop(group.take(2));
    std::fs::remove_dir_all(&path).expect("removed");
    copy(&kept, &path);
    group.open(2);
    let cause = group.node(2).on_stop().wait().expect("it stops");
    assert!(format!("{cause:?}").contains("Lost"), "{cause:?}");
    drop(group.take(2));
    // The solution: the member joins again as a new one.
    std::fs::remove_dir_all(&path).expect("removed");
    let mut config = Config::new(&path).named(NAMES[2]).in_process(&group.hub).rejoin(NAMES[0]);
    config = quicken(config);
    let back = Node::open(config).expect("it is taken in");
    until(group.node(0), |members| members.len() == 3 && voters(members) == 3);
    assert!(back.get("later").wait().expect("read").is_some());
    back.after(Duration::from_millis(1)).wait().expect("it runs");
}
