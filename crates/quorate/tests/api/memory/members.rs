//! Membership changes during writes.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::error::{KvError, StopCause};
use quorate::hub::Hub;
use quorate::members::{MemberChange, NewMember};
use quorate::recipes::Assignment;
use quorate::{Client, Cluster, Config, Error, MemberId, MemoryData, Node, OpenError, add};

use crate::memory::{OPENED, attempts, eventually};

/// The hub of one cluster.
struct TestHub {
    hub: Hub,
}

impl TestHub {
    fn new() -> Self {
        Self { hub: Hub::new() }
    }

    fn config(&self, name: &str, data: &MemoryData) -> Config {
        Config::in_memory(data)
            .named(name)
            .in_process(&self.hub)
            .heartbeat_interval(Duration::from_millis(20))
            .election_timeout(Duration::from_millis(400))
    }

    fn found(&self, names: &[&str]) -> Vec<Node> {
        let cluster = Cluster::of_names("members", names.iter().copied());
        let open = |name: &&str| {
            Node::open(self.config(name, &MemoryData::new()).cluster(cluster.clone()))
                .expect(OPENED)
        };
        let nodes: Vec<Node> = names.iter().map(open).collect();
        until(&nodes[0], |members| members.len() == names.len());
        nodes
    }

    fn join(&self, name: &str, via: &str) -> Node {
        Node::open(self.config(name, &MemoryData::new()).join(via)).expect(OPENED)
    }
}

/// Waits until the members satisfy `wanted`.
fn until(client: &Client, wanted: impl Fn(&[quorate::members::Member]) -> bool) {
    for () in attempts() {
        if client.members().wait().is_ok_and(|found| wanted(&found.members)) {
            return;
        }
        client.after(Duration::from_millis(20)).wait().expect("the member is open");
    }
    panic!("the members are {:?}", client.members().wait());
}

/// Removes a member. On a busy machine, other members may seem to be offline for a while.
fn remove(client: &Client, member: MemberId) {
    let removed = eventually(|| match client.remove_member(member).wait() {
        Err(Error::UnsafeChange { .. }) => None,
        other => Some(other),
    });
    removed.expect("the member is removed");
}

fn voters(members: &[quorate::members::Member]) -> usize {
    members.iter().filter(|member| !member.is_learner).count()
}

#[test]
fn cluster_grows_to_five_members_without_losing_writes() {
    let cluster = TestHub::new();
    let mut nodes = cluster.found(&["a"]);
    let client = nodes[0].client();
    let ends = AtomicBool::new(false);
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut written = 0;
            while !ends.load(Ordering::Relaxed) {
                client.put(format!("k/{written:06}"), "v").wait().unwrap();
                written += 1;
            }
            written
        });
        for name in ["b", "c", "d", "e"] {
            nodes.push(cluster.join(name, "a"));
            let expected = nodes.len();
            until(&nodes[0], |members| voters(members) == expected);
        }
        ends.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    });
    for node in &nodes {
        let all = node.range(quorate::Range::prefix("k/").count_only()).wait().unwrap();
        assert_eq!(all.count, written);
    }
    let names: Vec<String> =
        nodes[4].members().wait().unwrap().members.into_iter().map(|member| member.name).collect();
    assert_eq!(names.len(), 5);
    assert!(names.contains(&"e".to_owned()));
}

#[test]
fn removed_member_stops_with_a_cause() {
    let cluster = TestHub::new();
    let nodes = cluster.found(&["a", "b", "c"]);
    let leader = nodes[0].leader_changes().find_map(|leader| leader.member).unwrap();
    let slot_of = |id: MemberId| nodes.iter().position(|node| node.member_id() == id).unwrap();
    let gone = slot_of(leader);
    let staying = (slot_of(leader) + 1) % 3;
    remove(&nodes[staying], leader);
    let cause = nodes[gone].on_stop().wait().unwrap();
    assert!(cause.to_string().contains("consensus"), "{cause}");
    let StopCause::Core(cause) = cause else { panic!("{cause}") };
    assert!(cause.to_string().contains("was removed"), "{cause}");
    nodes[staying].put("after", "it").wait().unwrap();
    let left = nodes[staying].members().wait().unwrap().members;
    assert_eq!((left.len(), voters(&left)), (2, 2));
    let again = nodes[staying].remove_member(leader).wait();
    assert_matches!(again, Err(Error::Refused(KvError::MemberNotFound { .. })));
}

#[test]
fn calls_that_wait_for_a_task_of_a_removed_member_get_its_cause() {
    let cluster = TestHub::new();
    let nodes = cluster.found(&["a", "b", "c"]);
    let [staying, gone] = [&nodes[0], &nodes[2]];
    let cached = gone.cached("p/").wait().unwrap();
    let shards = Assignment::new(gone, "shards", 1).join("c").wait().unwrap();
    let count_until_stop = || {
        loop {
            let counted = gone.transact(async |tx| tx.read_and_add(add("count", 1)).await);
            if let Err(error @ Error::Stopped(_)) = counted.wait() {
                return error;
            }
        }
    };
    let mut errors = std::thread::scope(|scope| {
        let callers = [(); 8].map(|()| scope.spawn(count_until_stop));
        eventually(|| staying.get("count").wait().ok()?.filter(|count| count.version > 50));
        remove(staying, gone.member_id());
        Vec::from(callers.map(|caller| caller.join().unwrap()))
    });
    errors.push(eventually(|| cached.failure()));
    errors.push(shards.leave().wait().unwrap_err());
    assert!(errors.iter().all(|it| matches!(it, Error::Stopped(StopCause::Core(_)))), "{errors:?}");
}

/// As a script does that replaces machines and removes one at the moment when another one crashes.
#[test]
fn no_member_is_removed_right_after_another_one_crashed() {
    let cluster = TestHub::new();
    let mut nodes = cluster.found(&["a", "b", "c"]);
    let leader = nodes[0].leader_changes().find_map(|leader| leader.member).unwrap();
    let follower = nodes.iter().position(|node| node.member_id() != leader).unwrap();
    let gone = nodes.remove(follower);
    let dead = gone.member_id();
    gone.kill();
    // Both from the leader and from the other follower.
    for (asked, removed) in [(0, 1), (1, 0)] {
        let removed = nodes[removed].member_id();
        let refused = nodes[asked].remove_member(removed).wait();
        let Err(Error::UnsafeChange { missing }) = &refused else { panic!("{refused:?}") };
        assert_eq!(missing[..], [dead]);
        let refused = nodes[asked].change_members([MemberChange::Demote(removed)]).wait();
        assert_matches!(refused, Err(Error::UnsafeChange { .. }));
    }
    nodes[0].put("by", "two of three").wait().unwrap();
    nodes[0].remove_member(dead).wait().unwrap();
    nodes[0].put("by", "two").wait().unwrap();
}

/// Its first incarnation may have voted and acknowledged writes, although its data folder is not
/// recorded.
#[test]
fn empty_disk_never_gets_the_vote_of_a_bootstrap_member() {
    let site = TestHub::new();
    let cluster = Cluster::of_names("members", ["a", "b", "c"]);
    let open = |name: &str| {
        Node::open(site.config(name, &MemoryData::new()).cluster(cluster.clone())).expect(OPENED)
    };
    // A single member cannot register.
    let killed = open("c");
    let lost = killed.member_id();
    killed.kill();
    let nodes = ["a", "b"].map(open);
    let is_lost = |member: &quorate::members::Member| member.id == lost.get();
    until(&nodes[0], |members| members.iter().any(|it| is_lost(it) && it.data_id == 0));
    let refused = Node::open(site.config("c", &MemoryData::new()).join("a")).unwrap_err();
    assert!(refused.to_string().contains("rejoin"), "{refused}");
    let back = Node::open(site.config("c", &MemoryData::new()).rejoin("a")).unwrap();
    assert_ne!(back.member_id(), lost);
    until(&nodes[0], |members| voters(members) == 3 && !members.iter().any(is_lost));
}

#[test]
fn a_new_address_does_not_refuse_another_change() {
    let cluster = TestHub::new();
    let node = cluster.found(&["a"]).remove(0);
    let learner = |address: String| NewMember::at(address).learner();
    let moving = node.add_member(learner("moving".to_owned())).wait().unwrap().id;
    let moving = MemberId::from_u64(moving).unwrap();
    for round in 0..20 {
        let step = MemberChange::Move(moving, vec![format!("moved-{round}")]);
        let added = std::thread::scope(|scope| {
            // This one is rightly refused if the other one comes between its read and its write.
            scope.spawn(|| drop(node.change_members([step]).wait()));
            node.add_member(learner(format!("added-{round}"))).wait()
        });
        remove(&node, MemberId::from_u64(added.unwrap().id).unwrap());
    }
}

#[test]
fn concurrent_membership_changes_conflict() {
    let cluster = TestHub::new();
    let nodes = cluster.found(&["a", "b", "c", "d", "e"]);
    let removed = [nodes[3].member_id(), nodes[4].member_id()];
    let results = std::thread::scope(|scope| {
        let one = scope.spawn(|| nodes[0].remove_member(removed[0]).wait());
        let other = scope.spawn(|| nodes[1].remove_member(removed[1]).wait());
        [one.join().unwrap(), other.join().unwrap()]
    });
    let refused =
        |result: &Result<_, Error>| matches!(result, Err(Error::Refused(KvError::MembersChanged)));
    // Both may also succeed one after the other.
    let left = nodes[0].members().wait().unwrap().members.len();
    assert_eq!(left, 3 + results.iter().filter(|result| refused(result)).count(), "{results:?}");
}

#[test]
fn member_without_its_data_is_rejected_and_rejoins_with_a_new_id() {
    let site = TestHub::new();
    let mut nodes = site.found(&["a", "b", "c"]);
    until(&nodes[0], |members| members.iter().all(|member| member.data_id != 0));
    nodes[0].put("kept", "v").wait().unwrap();
    let lost = nodes.pop().unwrap();
    let id = lost.member_id();
    lost.kill();
    let cluster = Cluster::of_names("members", ["a", "b", "c"]);
    let config = site.config("c", &MemoryData::new()).cluster(cluster);
    let wiped = Node::open(config.clone()).unwrap();
    let cause = format!("{:?}", wiped.on_stop().wait().unwrap());
    assert!(["DataLost", "LogLost"].iter().any(|lost| cause.contains(lost)), "{cause}");
    drop(wiped);
    // Repeated restarts must not burden the other members.
    let again = Node::open(config).unwrap_err();
    assert!(matches!(again, OpenError::Refused { .. }), "{again}");
    let data = MemoryData::new();
    let back = Node::open(site.config("c", &data).rejoin("a")).unwrap();
    assert_ne!(back.member_id(), id);
    assert!(back.get("kept").wait().unwrap().is_some());
    until(&nodes[0], |members| members.len() == 3 && voters(members) == 3);
    let again = site.config("c", &data);
    let back_id = back.member_id();
    back.close().wait().unwrap();
    assert_eq!(Node::open(again).unwrap().member_id(), back_id, "it stays who it is");
}

#[test]
fn replacement_takes_over_when_it_has_caught_up() {
    let cluster = TestHub::new();
    let nodes = cluster.found(&["a", "b", "c"]);
    let old = nodes[2].member_id();
    let changed = nodes[0].change_members([MemberChange::Replace(old, NewMember::at("d"))]);
    assert_eq!(voters(&changed.wait().unwrap().members), 3);
    let new = cluster.join("d", "b");
    until(&nodes[0], |members| voters(members) == 3 && members.len() == 3);
    let members = nodes[1].members().wait().unwrap().members;
    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    assert!(ids.contains(&new.member_id().get()) && !ids.contains(&old.get()));
    new.put("by", "the new one").wait().unwrap();
}

/// One member was offline while the others changed, and the members that knew both sides are gone.
#[test]
fn members_that_never_met_elect_a_leader() {
    let site = TestHub::new();
    let data = MemoryData::new();
    let cluster = Cluster::of_names("members", ["a", "b", "c"]);
    let open = |name: &str, data: &MemoryData| {
        Node::open(site.config(name, data).cluster(cluster.clone())).expect(OPENED)
    };
    let a = open("a", &data);
    let b = open("b", &MemoryData::new());
    let c = open("c", &MemoryData::new());
    let is_reported = |member: &quorate::members::Member| member.data_id != 0;
    until(&a, |members| members.len() == 3 && members.iter().all(is_reported));
    a.close().wait().expect("it closes in order");
    let d = site.join("d", "b");
    let e = site.join("e", "b");
    until(&d, |members| voters(members) == 5);
    for gone in [b, c] {
        let id = gone.member_id();
        until(&d, |members| {
            let is_gone = members.iter().all(|member| member.id != id.get());
            // On a busy machine, other members may seem to be offline.
            is_gone || d.remove_member(id).wait().is_ok()
        });
        gone.on_stop().wait().expect("it is told");
    }
    drop(e);
    let a = open("a", &data);
    until(&a, |members| members.len() == 3 && voters(members) == 3);
    d.put("together", "yes").wait().expect("two of three");
}

#[test]
fn removed_member_cannot_return_with_its_id() {
    let cluster = TestHub::new();
    let mut nodes = cluster.found(&["a", "b"]);
    let data = MemoryData::new();
    let third = Node::open(cluster.config("c", &data).join("a")).unwrap();
    until(&nodes[0], |members| voters(members) == 3);
    let id = third.member_id();
    remove(&nodes[0], id);
    third.on_stop().wait().unwrap();
    drop(third);
    let again = Node::open(cluster.config("c", &data)).unwrap();
    assert_eq!(again.member_id(), id);
    let cause = format!("{:?}", again.on_stop().wait().unwrap());
    assert!(cause.contains("Removed"), "{cause}");
    nodes[0].put("the others", "go on").wait().unwrap();
    nodes.clear();
}

#[test]
fn address_is_unique_and_join_requests_are_idempotent() {
    let cluster = TestHub::new();
    let nodes = cluster.found(&["a"]);
    let added = nodes[0].add_member(NewMember::at("b").named("b")).wait().unwrap();
    let again = nodes[0].add_member(NewMember::at("b")).wait();
    let refused = matches!(again, Err(Error::Refused(KvError::PeerAddressExists { .. })));
    assert!(refused, "{again:?}");
    // A member that was added before gets its record.
    let second = cluster.join("b", "a");
    assert_eq!(second.member_id().get(), added.id);
    until(&nodes[0], |members| voters(members) == 2);
}

#[test]
fn client_urls_are_published_and_updated() {
    let site = TestHub::new();
    let data = MemoryData::new();
    let cluster = Cluster::of_names("members", ["a", "b"]);
    let _other = Node::open(site.config("b", &MemoryData::new()).cluster(cluster.clone()));
    for url in ["http://10.0.0.1:2379", "http://10.0.0.9:2379"] {
        let config =
            site.config("a", &data).cluster(cluster.clone()).client_urls(vec![url.to_owned()]);
        let node = Node::open(config).expect(OPENED);
        until(&node, |members| members.iter().any(|member| member.client_urls == [url]));
    }
}

#[test]
fn a_wait_for_the_cluster_is_notified_of_the_next_health_report() {
    let node = Node::open(quorate::Config::in_memory(&quorate::MemoryData::new())).unwrap();
    node.put("k", "v").wait().unwrap();
    let seen = node.status().wait().unwrap().consensus.unwrap();
    let minute = std::time::Duration::from_secs(60);
    let mut changed = node.backend().status(Some((&seen, minute * 60)));
    assert!(changed.wait_timeout(minute).is_some());
    assert_ne!(node.status().wait().unwrap().consensus.unwrap().health_report, seen.health_report);
}
