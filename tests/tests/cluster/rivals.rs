//! Copies of data folders, and second clusters at the addresses of a first one.

use std::path::Path;

use quorate::error::{CoreError, StopCause};
use quorate::members::MemberChange;
use quorate::monitoring::Problem;
use quorate::{Cluster, Config, Error, Node, OpenError, Security, repair};
use tempfile::TempDir;

use super::group::{NAMES, files, quicken, wait_for};
use super::networks::free_addresses;

/// The folders and addresses of three members over TCP.
struct Site {
    folder: TempDir,
    addresses: [String; 3],
}

impl Site {
    fn new() -> Self {
        Self { folder: TempDir::new().expect("a temporary folder"), addresses: free_addresses() }
    }

    fn config(&self, slot: usize) -> Config {
        let config = Config::new(self.folder.path().join(NAMES[slot])).named(NAMES[slot]);
        quicken(config.at(&self.addresses[slot]).over_tcp(Security::Insecure))
    }

    /// Returns the configuration of a member with a list of the first `count` members.
    fn listing(&self, slot: usize, count: usize) -> Config {
        let members = NAMES.iter().zip(&self.addresses).take(count);
        let list = members.fold(Cluster::new("site"), |all, (name, at)| all.member(*name, at));
        self.config(slot).cluster(list)
    }

    fn open(&self, slot: usize, count: usize) -> Node {
        open(&self.listing(slot, count))
    }

    /// Bootstraps three members, and returns their site and a copy of it at other addresses.
    fn with_copy() -> (Self, Self) {
        let site = Self::new();
        let nodes = [0, 1, 2].map(|slot| site.open(slot, 3));
        nodes.iter().for_each(write);
        drop(nodes);
        let copy = Self::new();
        NAMES.into_iter().for_each(|name| copy.copy_from(&site, name));
        (site, copy)
    }

    /// Copies the folder of a closed member.
    fn copy_from(&self, site: &Self, name: &str) {
        for file in files(&site.folder.path().join(name), "") {
            let inner = file.strip_prefix(site.folder.path()).expect("it is inside");
            let target = self.folder.path().join(inner);
            std::fs::create_dir_all(target.parent().unwrap_or(Path::new(""))).expect("writable");
            std::fs::copy(&file, target).expect("copied");
        }
    }
}

fn open(config: &Config) -> Node {
    wait_for("the port to be free", || match Node::open(config.clone()) {
        Ok(node) => Some(node),
        Err(OpenError::Transport(_)) => None,
        Err(error) => panic!("{error}"),
    })
}

fn write(node: &Node) {
    wait_for("a write", || match node.put("kept", "v").wait() {
        Err(Error::Stopped(cause)) => panic!("{cause}"),
        result => result.ok(),
    });
}

fn stop_cause(node: &Node) -> CoreError {
    wait_for("the member to stop", || match node.problems().first() {
        Some(Problem::Stopped(StopCause::Core(cause))) => Some(cause.clone()),
        _ => None,
    })
}

fn until_reported(node: &Node, is_meant: impl Fn(&Problem) -> bool) {
    wait_for("the problem", || node.problems().into_iter().find(&is_meant));
}

fn check_refused(config: Config) {
    let refused = Node::open(config).expect_err("the folder is marked");
    assert!(matches!(refused, OpenError::Refused { .. }), "{refused}");
}

#[test]
fn bootstrap_member_without_its_folder_is_stopped_by_those_that_joined_it() {
    // One that has joined has no quorum without it; two have.
    for count in [2, 3] {
        let site = Site::new();
        let first = site.open(0, 1);
        let join = |slot| open(&site.config(slot).join(&site.addresses[0]));
        let joined: Vec<Node> = (1..count).map(join).collect();
        for node in &joined {
            node.member_changes()
                .find(|all| all.iter().filter(|it| !it.is_learner).count() == count);
            write(node);
        }
        let lost = first.member_id();
        drop(first);
        std::fs::remove_dir_all(site.folder.path().join(NAMES[0])).expect("removed");
        let again = site.open(0, 1);
        assert!(matches!(stop_cause(&again), CoreError::DataLost));
        for node in &joined {
            until_reported(
                node,
                |it| matches!(it, Problem::MemberLostData { member } if *member == lost),
            );
        }
        drop(again);
        check_refused(site.listing(0, 1));
        if count == 3 {
            joined[0].remove_member(lost).wait().expect("two of three agree");
            wait_for("no problem", || joined[1].problems().is_empty().then_some(()));
            check_second_loss(&site, &joined[0]);
        }
    }
}

/// The first member joins under a new id, loses its folder again, and bootstraps with the old id.
fn check_second_loss(site: &Site, other: &Node) {
    let lose = || std::fs::remove_dir_all(site.folder.path().join(NAMES[0])).expect("removed");
    lose();
    let successor = open(&site.config(0).join(&site.addresses[1]));
    write(&successor);
    let lost = successor.member_id();
    drop(successor);
    lose();
    assert!(matches!(stop_cause(&site.open(0, 1)), CoreError::DataLost));
    until_reported(other, |it| matches!(it, Problem::MemberLostData { member } if *member == lost));
}

#[test]
fn new_cluster_outlasts_the_last_member_of_an_abandoned_one() {
    let site = Site::new();
    [0, 1, 2].map(|slot| site.open(slot, 3)).iter().for_each(write);
    for name in &NAMES[..2] {
        std::fs::remove_dir_all(site.folder.path().join(name)).expect("removed");
    }
    let nodes = [0, 1].map(|slot| site.open(slot, 2));
    nodes.iter().for_each(write);
    let stale = site.open(2, 3);
    for node in nodes.iter().chain([&stale]) {
        until_reported(node, |it| matches!(it, Problem::OtherCluster { .. }));
    }
    nodes.iter().for_each(write);
}

#[test]
fn new_cluster_from_a_longer_list_stops() {
    let site = Site::new();
    let first = site.open(0, 1);
    write(&first);
    for slot in [1, 2] {
        let second = site.open(slot, 3);
        let cause = stop_cause(&second);
        assert!(
            matches!(cause, CoreError::SecondCluster { first: it } if it == first.cluster_id())
        );
        until_reported(&first, |it| matches!(it, Problem::OtherCluster { .. }));
        drop(second);
        check_refused(site.listing(slot, 3));
    }
    write(&first);
}

#[test]
fn new_cluster_from_a_shorter_list_stops() {
    let site = Site::new();
    let nodes = [1, 2].map(|slot| site.open(slot, 3));
    nodes.iter().for_each(write);
    let second = site.open(0, 1);
    assert!(matches!(stop_cause(&second), CoreError::SecondCluster { .. }));
    nodes.iter().for_each(write);
}

#[test]
fn two_clusters_with_a_history_report_each_other_and_go_on() {
    let site = Site::new();
    write(&site.open(0, 1));
    [1, 2].map(|slot| site.open(slot, 3)).iter().for_each(write);
    let nodes = [site.open(0, 1), site.open(1, 3), site.open(2, 3)];
    let reports = |node: &Node| {
        node.problems().iter().any(|problem| matches!(problem, Problem::OtherCluster { .. }))
    };
    wait_for("both sides", || (reports(&nodes[0]) && nodes[1..].iter().any(reports)).then_some(()));
    nodes.iter().for_each(write);
}

#[test]
fn copy_of_a_running_member_stops_and_can_be_detached() {
    let (site, copy) = Site::with_copy();
    let originals = [0, 1, 2].map(|slot| site.open(slot, 3));
    originals.iter().for_each(write);
    let copied = copy.open(0, 3);
    assert!(matches!(stop_cause(&copied), CoreError::Copy { .. }));
    until_reported(&originals[0], |it| matches!(it, Problem::MemberCopied { .. }));
    drop(copied);
    check_refused(copy.listing(0, 3));

    let cluster = repair::detach_copy(&copy.config(0)).and_then(|plan| plan.carry_out());
    let detached = copy.open(0, 3);
    assert_eq!(detached.cluster_id(), cluster.expect("detached"));
    std::fs::remove_dir_all(copy.folder.path().join(NAMES[1])).expect("removed");
    let joined = open(&copy.config(1).join(&copy.addresses[0]));
    assert!(wait_for("a read", || joined.get("kept").wait().ok()).is_some());
    wait_for("a write", || joined.put("test", "v").wait().ok());
    for original in &originals {
        write(original);
        assert_eq!(wait_for("a read", || original.get("test").wait().ok()), None);
    }
}

#[test]
fn copy_with_the_address_of_its_original_stops() {
    let (site, copy) = Site::with_copy();
    let original = site.open(0, 3);
    let listen = copy.addresses[0].trim_start_matches("http://");
    let copied = open(&copy.config(0).at(&site.addresses[0]).listen(listen));
    assert!(matches!(stop_cause(&copied), CoreError::Copy { .. }));
    let _other = site.open(1, 3);
    write(&original);
}

/// Platforms reuse addresses, so the outdated state of a copy may have the copy's own.
#[test]
fn copy_at_a_former_address_of_its_original_stops() {
    let (site, copy) = (Site::new(), Site::new());
    let [first, others @ ..] = [0, 1, 2].map(|slot| site.open(slot, 3));
    write(&first);
    let id = first.member_id();
    drop(first);
    let move_to = |address: &str| {
        let change = || MemberChange::Move(id, vec![address.to_owned()]);
        wait_for("the move", || others[0].change_members([change()]).wait().ok());
    };

    move_to(&copy.addresses[0]);
    let moved = open(&site.listing(0, 3).listen(copy.addresses[0].trim_start_matches("http://")));
    write(&moved);
    moved.close().wait().expect("closed");
    copy.copy_from(&site, NAMES[0]);
    move_to(&site.addresses[0]);
    let original = site.open(0, 3);
    write(&original);

    assert!(matches!(stop_cause(&open(&copy.config(0))), CoreError::Copy { .. }));
    write(&original);
}

#[test]
fn copies_do_not_replace_a_member_that_is_down() {
    let (site, copy) = Site::with_copy();
    let others = [1, 2].map(|slot| site.open(slot, 3));
    others.iter().for_each(write);
    // The first folder is as new as its original. Only the other copies give it away.
    for slot in [1, 0] {
        assert!(matches!(stop_cause(&copy.open(slot, 3)), CoreError::Copy { .. }));
    }
    write(&site.open(0, 3));
}

#[test]
fn outdated_copy_does_not_replace_a_member_that_is_down() {
    let (site, copy) = Site::with_copy();
    let [first, others @ ..] = [0, 1, 2].map(|slot| site.open(slot, 3));
    (0..20).for_each(|_| write(&first));
    let id = first.member_id().get();
    for other in &others {
        write(other);
        wait_for("a health report", || {
            let health = other.health().wait().ok()?;
            let report = other.status().wait().ok()?.consensus.ok()?.health_report?;
            let is_new = report.last >= first.status().wait().ok()?.consensus.ok()?.commit;
            health
                .iter()
                .any(|it| is_new && it.member.id == id && it.behind == Some(0))
                .then_some(())
        });
    }
    drop(first);
    // Enough openings make any copy look like a later incarnation.
    let offline = Config::new(copy.folder.path().join(NAMES[0])).named(NAMES[0]);
    let hub = quorate::hub::Hub::new();
    (0..3).for_each(|_| drop(Node::open(offline.clone().in_process(&hub)).expect("it opens")));
    assert!(matches!(stop_cause(&open(&copy.config(0))), CoreError::Copy { .. }));
    write(&site.open(0, 3));
}
