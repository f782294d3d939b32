//! Identical replicas on real disks and sockets.

mod archive;
#[cfg(feature = "rocksdb")]
mod engines;
pub(super) mod fleet;
mod old_copies;
mod peers;
mod problems;
mod shipping;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{assert_matches, fs, thread};

use quorate::auth::Access;
use quorate::error::{RemoteError, StopCause};
use quorate::hub::Hub;
use quorate::monitoring::Problem;
use quorate::recipes::{Mutex, Session};
use quorate::replicas::{Listing, Readiness, ReplicaRole, WaitCause};
use quorate::{
    Cluster, Config, Error, MemoryData, Node, OpenError, Replica, Replicas, Security, Watch, backup,
};

use self::fleet::{Fleet, eventually};
use super::group::{files, quicken};

#[test]
fn replicas_scale_out_and_in_without_a_failed_write() {
    let mut fleet = Fleet::running(3);
    let db = fleet.client(0);
    let is_over = AtomicBool::new(false);
    let count = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let write = |_: &i64| db.put("counter", "").wait().is_ok();
            let writes = (1..).take_while(|_| !is_over.load(Ordering::Relaxed));
            writes.inspect(|number| assert!(write(number))).last()
        });
        (3..6).for_each(|pod| fleet.start(pod));
        fleet.await_roles([3, 1, 2]);
        fleet.replica(5).set_voters(5).unwrap().wait().unwrap();
        fleet.await_roles([5, 1, 0]);
        fleet.replica(4).set_voters(1).unwrap().wait().unwrap();
        fleet.await_roles([1, 1, 4]);
        (1..6).rev().for_each(|pod| fleet.stop(pod));
        fleet.await_roles([1, 0, 0]);
        is_over.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    });
    assert_eq!(db.get("counter").wait().unwrap().map(|it| it.version), count);
}

#[test]
fn locks_watches_and_restrictions_outlast_changes_of_role() {
    let mut fleet = Fleet::with(|replicas| replicas.standbys(0));
    (0..3).for_each(|pod| fleet.start(pod));
    fleet.await_roles([3, 0, 0]);
    fleet.start(3);
    fleet.await_roles([3, 0, 1]);
    let db = fleet.client(3);
    let reader = db.restricted_to("", Access::Read);
    let session = Session::start(&db, Duration::from_secs(60)).wait().unwrap();
    let guard = Mutex::new(&session, "lock").lock().wait().unwrap();
    let mut watcher = db.watch(Watch::key("k")).wait().unwrap();
    for (version, (voters, roles)) in (1..).zip([(4, [4, 0, 0]), (3, [3, 0, 1]), (4, [4, 0, 0])]) {
        fleet.replica(0).set_voters(voters).unwrap().wait().unwrap();
        fleet.await_roles(roles);
        db.txn().fenced(&guard).then(quorate::put("k", "v")).commit().wait().unwrap();
        assert_eq!(watcher.next().unwrap().unwrap().events[0].kv.version, version);
        assert!(reader.put("k", "v").wait().unwrap_err().is_permission_denied());
    }
}

#[test]
fn wiped_damaged_and_outdated_folders_rejoin() {
    let mut fleet = Fleet::running(3);
    fleet.client(0).put("k", "v").wait().unwrap();
    let damages: [fn(&Fleet); 3] = [
        |fleet| fs::remove_dir_all(fleet.path(1)).unwrap(),
        |fleet| fs::write(fleet.path(1).join("IDENTITY"), "no identity").unwrap(),
        |fleet| fs::remove_dir_all(fleet.path(1).join("log")).unwrap(),
    ];
    for damage in damages {
        let before = fleet.replica(1).operator().unwrap().member_id();
        fleet.kill(1);
        damage(&fleet);
        fleet.start(1);
        fleet.await_roles([3, 0, 0]);
        let operator = fleet.replica(1).operator().unwrap();
        assert_ne!(operator.member_id(), before);
        assert!(operator.get("k").wait().unwrap().is_some());
    }
    assert!(fleet.path(1).join("kept-1/log").exists() && fleet.path(1).join("aside-1").exists());
}

#[test]
fn data_that_were_put_aside_are_a_problem_while_they_fill_the_disk() {
    let mut fleet = Fleet::with(|replicas| replicas.voters(1).standbys(0));
    let kept = [0, 1].map(|pod| fleet.path(pod).join("kept-1"));
    for (pod, kept) in kept.iter().enumerate() {
        fs::create_dir_all(kept.join("log")).unwrap();
        // The file has no blocks.
        let (free, _) = quorate_storage::space::free_space(kept).unwrap();
        fs::File::create(kept.join("log/file")).unwrap().set_len(2 * free).unwrap();
        fleet.start(pod);
        fleet.await_roles([1, 0, pod]);
    }
    let problem = |pod| {
        let is_it = |it: &Problem| matches!(it, Problem::DataAsideFillsDisk { .. });
        fleet.replica(pod).problems().into_iter().find(is_it).map(|it| it.to_string())
    };
    for (pod, kept) in kept.iter().enumerate() {
        let text = eventually(|| problem(pod), Option::is_some).unwrap();
        assert!(text.contains(kept.to_str().unwrap()), "{text}");
        fs::remove_dir_all(kept).unwrap();
    }
    eventually(|| [0, 1].map(problem), |problems| *problems == [None, None]);
}

#[test]
fn a_lost_quorum_waits_for_the_order_to_continue() {
    let mut fleet = Fleet::running(3);
    fleet.client(2).put("k", "v").wait().unwrap();
    fleet.kill(2);
    let token =
        |db: quorate::Client| db.put("token", "").wait().map(|put| put.header.revision).ok();
    let lost = eventually(|| token(fleet.client(0)), Option::is_some);
    (0..2).for_each(|pod| fleet.kill(pod));
    for pod in 0..2 {
        fs::remove_dir_all(fleet.path(pod)).unwrap();
        fleet.start(pod);
    }
    let awaited = fleet.address(2).to_owned();
    fleet.await_cause(0, |cause| {
        matches!(cause, WaitCause::Bootstrap { missing } if missing.concat().contains(&awaited))
    });
    fleet.start(2);
    for pod in 0..3 {
        fleet.await_cause(pod, |cause| {
            matches!(cause, WaitCause::NoQuorum { is_lost: true, survivor, .. }
                if survivor.as_deref() == Some("shop-2"))
        });
    }
    // A handle that has seen the former cluster must not go on in the new one.
    let seen = fleet.client(2);
    assert!(seen.range(quorate::Range::prefix("").local()).wait().is_ok());
    fs::write(fleet.path(2).join("CONTINUE"), "").unwrap();
    let stopped = fleet.replica(2).on_stop().wait();
    assert_matches!(stopped, Err(Error::Remote(RemoteError::HistoryLost)));
    assert!(matches!(seen.get("k").wait(), Err(Error::Remote(RemoteError::HistoryLost))));
    let problems = fleet.replica(2).problems();
    assert_matches!(problems[..], [Problem::Stopped(StopCause::Client { .. }), ..]);
    fleet.kill(2);
    fleet.start(2);
    fleet.await_roles([3, 0, 0]);
    assert!(token(fleet.client(0)) > lost);
    assert!(fleet.client(0).get("k").wait().unwrap().is_some());
}

#[test]
fn voters_that_return_after_a_continuation_report_the_writes_that_only_they_have() {
    let mut fleet = Fleet::running(3);
    fleet.client(0).put("k", "v").wait().unwrap();
    fleet.kill(0);
    // It makes no revision, and the crash keeps it from being known as committed.
    eventually(|| fleet.client(1).v2().set("/lost", "v").wait(), Result::is_ok).unwrap();
    (1..3).for_each(|pod| fleet.kill(pod));
    fleet.start(0);
    fleet.await_cause(0, |cause| matches!(cause, WaitCause::NoQuorum { .. }));
    fs::write(fleet.path(0).join("CONTINUE"), "").unwrap();
    fleet.await_roles([1, 0, 0]);
    fleet.start(1);
    let names = || Vec::from_iter(fleet.replica(1).problems().iter().map(Problem::name));
    eventually(names, |names| names.contains(&"writes_aside"));
}

#[test]
fn all_replicas_come_back_at_new_addresses() {
    let mut fleet = Fleet::running(3);
    fleet.client(0).put("k", "v").wait().unwrap();
    (0..3).for_each(|pod| fleet.kill(pod));
    fleet.renumber();
    (0..3).for_each(|pod| fleet.start(pod));
    fleet.await_roles([3, 0, 0]);
    assert!(fleet.client(1).get("k").wait().unwrap().is_some());
}

#[test]
fn a_fixed_cluster_becomes_replicas_one_by_one() {
    let mut fleet = Fleet::with(|replicas| replicas.may_create(false));
    let member = |all: Cluster, pod| all.member(format!("shop-{pod}"), fleet.address(pod));
    let cluster = (0..3).fold(Cluster::new("fixed"), member);
    let open = |pod| Node::open(fleet.config(pod).cluster(cluster.clone())).unwrap();
    let nodes: Vec<Node> = (0..3).map(open).collect();
    nodes[0].put("k", "v").wait().unwrap();
    for (pod, node) in nodes.into_iter().enumerate() {
        node.close().wait().unwrap();
        fleet.start(pod);
        fleet.replica(pod).on_ready().wait().unwrap();
    }
    fleet.start(3);
    fleet.await_roles([3, 1, 0]);
    assert!(fleet.client(3).get("k").wait().unwrap().is_some());
}

#[test]
fn replicas_that_may_not_create_a_cluster_say_so() {
    let mut fleet = Fleet::with(|replicas| replicas.voters(1).may_create(false));
    fleet.start(0);
    fleet.await_cause(0, |cause| *cause == WaitCause::CreationForbidden);
    let db = fleet.client(0).with_timeout(Duration::from_millis(10));
    assert!(matches!(db.put("k", "v").wait(), Err(Error::TimedOut)));
    let ready = fleet.replica(0).on_ready();
    fleet.stop(0);
    assert!(matches!(ready.wait(), Err(Error::Stopped(_))));
    assert!(matches!(db.get("k").wait(), Err(Error::Stopped(_))));
}

#[test]
fn two_clusters_of_one_service_take_no_writes_until_one_has_gone() {
    let hub = Hub::new();
    let is_joined = std::sync::Arc::new(AtomicBool::new(false));
    let replicas = ["a", "b"].map(|name| {
        let is_joined = is_joined.clone();
        let list = move || match is_joined.load(Ordering::Relaxed) {
            true => Ok(Listing::unordered(["a", "b"])),
            false => Ok(Listing::unordered([name])),
        };
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        Replica::start(config, Replicas::source(list).voters(1)).unwrap()
    });
    replicas.iter().for_each(|replica| replica.on_ready().wait().unwrap());
    is_joined.store(true, Ordering::Relaxed);
    let expected = Readiness::Waiting(WaitCause::TwoClusters { rival: "b".to_owned() });
    eventually(|| replicas[0].readiness(), |readiness| *readiness == expected);
    let db = replicas[0].client();
    let put = db.with_timeout(Duration::from_millis(300)).put("k", "v").wait();
    assert_matches!(put, Err(Error::TimedOut));
    replicas[1].kill();
    assert!(db.with_timeout(Duration::from_mins(2)).get("k").wait().unwrap().is_none());
}

#[test]
fn without_remote_access_further_replicas_stand_by() {
    let hub = Hub::new();
    let names = ["a", "b", "c", "d"];
    let replicas = names.map(|name| {
        let config = quicken(Config::in_memory(&MemoryData::new())).named(name).in_process(&hub);
        Replica::start(config, Replicas::list(names).voters(1)).unwrap()
    });
    // It waits for the cluster.
    replicas[3].client().put("k", "v").wait().unwrap();
    let is_standby = |it: &&Replica| it.readiness() == Readiness::Ready(ReplicaRole::Standby);
    eventually(|| replicas.iter().filter(is_standby).count(), |count| *count == 3);
}

#[test]
fn the_leader_writes_and_rotates_backups() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_owned();
    let mut fleet = Fleet::with(move |it| it.voters(1).backups(&path, Duration::from_secs(1), 2));
    fleet.start(0);
    let list = || {
        let names = fs::read_dir(folder.path()).into_iter().flatten().flatten();
        names.map(|entry| entry.path()).filter(|it| it.extension().is_some()).collect::<Vec<_>>()
    };
    let first = eventually(list, |paths| !paths.is_empty()).remove(0);
    let revision = fleet.client(0).put("k", "v").wait().unwrap().header.revision;
    eventually(|| first.exists(), |exists| !exists);
    fleet.stop(0);
    let verified = |path| Some(backup::verify(fs::File::open(path).ok()?).unwrap().revision);
    let newest = files(folder.path(), ".backup").into_iter().filter_map(verified).max();
    assert!(newest.is_some_and(|newest| newest <= revision));
}

#[test]
fn unsuitable_settings_are_refused() {
    let check = |config: Config, replicas: Replicas, field: &str| {
        let error = Replica::start(config, replicas).unwrap_err();
        assert!(matches!(&error, OpenError::Config(it) if it.field == field), "{error}");
    };
    let memory = || Config::in_memory(&MemoryData::new());
    let tcp = || memory().over_tcp(Security::Insecure);
    let dns = || Replicas::dns("localhost:1");
    check(memory(), dns(), "network");
    check(tcp().join("localhost:1"), dns(), "join");
    check(tcp(), dns().voters(8), "voters");
    check(tcp(), dns().grace_period(Duration::ZERO), "grace_period");
    let archive = || quorate::Archive::folder("archive");
    check(tcp(), dns().archive(archive().keep(0)), "archive (keep)");
    check(tcp(), dns().archive(archive().key("no key")), "archive");
    check(tcp().hold_cluster_version(7), dns(), "hold_cluster_version");
    check(tcp(), dns().forget_after(Duration::from_secs(1)), "forget_after");
    check(tcp(), Replicas::dns("localhost"), "replicas");
    check(tcp(), Replicas::list(["localhost:1", "localhost:1", "localhost:2"]), "replicas");
}

#[test]
fn a_folder_has_one_replica_at_a_time() {
    let mut fleet = Fleet::with(|replicas| replicas);
    fleet.start(0);
    let error = Replica::start(fleet.config(0), Replicas::dns("localhost:1")).unwrap_err();
    assert!(matches!(error, OpenError::Storage(_)) && error.is_retryable(), "{error}");
}
