//! The log in an archive: what the loss of all replicas leaves, and who goes on.

use std::future::pending;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use std::{assert_matches, fs, thread};

use futures_util::future::abortable;
use quorate::error::KvError;
use quorate::monitoring::Problem;
use quorate::recipes::Delivery;
use quorate::replicas::WaitCause;
use quorate::{Archive, ByteSize, Config, Error, Range, Replicas, add, put};
use tempfile::tempdir;

use super::archive::{NEW_KEY, OLD_KEY, fleet_at, problems};
use super::fleet::{Fleet, WAIT_MAX, eventually};
use crate::cluster::golden::folders::copy;
use crate::cluster::group::{files, remove_backups_after};

/// Puts a key, and returns its revision when the archive has it.
fn save(fleet: &Fleet, pod: usize, key: &str, value: &str) -> i64 {
    let put = fleet.client(pod).put(key.to_owned(), value.to_owned()).wait().expect("it serves");
    let archived = fleet.replica(pod).on_archived(put.header.revision);
    archived.expect("it has an archive").wait().expect("the archive works");
    put.header.revision
}

fn order_to_continue(fleet: &Fleet, pod: usize) {
    fleet.await_cause(pod, |cause| matches!(cause, WaitCause::NoFinalBackup { .. }));
    fs::write(fleet.path(pod).join("CONTINUE"), "").expect("the folder exists");
}

/// Starts a replica that is the only listed one, and has a lease.
fn start_leased(fleet: &mut Fleet, pod: usize, archive: &Path) {
    let replicas = Replicas::list([fleet.address(pod)]).voters(1).without_volumes();
    let archive = Archive::folder(archive).loss_max(Duration::from_secs(5));
    fleet.start_with(pod, |config, _| (config, replicas.archive(archive)));
}

/// Calls until a member with a short lease serves. On a busy machine the lease may end.
fn when_served<T: std::fmt::Debug>(call: impl Fn() -> Result<T, Error>) -> T {
    eventually(call, Result::is_ok).expect("it has served")
}

#[test]
fn the_loss_of_all_replicas_keeps_awaited_writes_with_their_history_results_and_deliveries() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 3);
    (0..3).for_each(|pod| fleet.start(pod));
    fleet.await_roles([3, 0, 0]);
    let pay = |fleet: &Fleet, pod| {
        fleet.client(pod).txn().then(add("paid", 5)).run_once("a").wait().unwrap()
    };
    Delivery::new(&fleet.client(0), "billing", "orders/").create().wait().unwrap();
    let ordered = save(&fleet, 0, "orders/1", "placed");
    pay(&fleet, 1);
    let paid = save(&fleet, 2, "orders/1", "paid");
    (0..3).for_each(|pod| fleet.kill(pod));

    fleet.start(5);
    order_to_continue(&fleet, 5);
    let db = fleet.client(5);
    pay(&fleet, 5);
    assert_eq!(db.get("paid").wait().unwrap().unwrap().value, "5");
    let earlier = db.range(Range::key("orders/1").revision(ordered)).wait().unwrap();
    assert_eq!(earlier.kvs[0].value, "placed");

    let lost = paid + 1_000;
    let read = db.range(Range::key("orders/1").revision(lost)).wait().err();
    let awaited = fleet.replica(5).on_archived(lost).unwrap().wait().err();
    let local = db.range(Range::key("orders/1").at_least(lost)).wait().err();
    let cached = db.cached("orders/").wait().unwrap().at_least(lost).wait().err();
    let changes = db.history("orders/").until(lost).into_iter().find_map(Result::err);
    for error in [read, awaited, local, cached, changes] {
        assert_matches!(error, Some(Error::Refused(KvError::Compacted { .. })));
    }

    let audit = Delivery::new(&db, "audit", "orders/");
    audit.create().wait().unwrap();
    audit.seek(paid).wait().unwrap();
    let sent = save(&fleet, 5, "orders/1", "sent");
    assert!(sent > lost);
    let delivery = Delivery::new(&db, "billing", "orders/");
    let (sender, values) = mpsc::channel();
    thread::scope(|scope| {
        let (signal, stop) = abortable(pending::<()>());
        let runner = delivery.runner().until(signal);
        scope.spawn(|| runner.run(async move |event| sender.send(event.kv.value.clone())).wait());
        let delivered = [(); 3].map(|()| values.recv_timeout(WAIT_MAX));
        stop.abort();
        assert_eq!(delivered, ["placed", "paid", "sent"].map(|value| Ok(value.into())));
    });
    [audit, delivery].iter().for_each(|it| it.remove().wait().unwrap());
    db.compact(sent).wait().unwrap();
    assert!(fleet.replica(5).on_archived(lost).unwrap().wait().is_err());
}

#[test]
fn with_a_lease_a_cluster_stops_without_its_archive_and_a_successor_needs_no_order() {
    let root = tempdir().unwrap();
    let [path, away] = ["archive", "away"].map(|name| root.path().join(name));
    fs::create_dir(&path).unwrap();
    let mut fleet = fleet_at(&path, 1);
    start_leased(&mut fleet, 0, &path);
    let saved = when_served(|| fleet.client(0).put("k", "v").wait()).header.revision;
    when_served(|| fleet.replica(0).on_archived(saved).unwrap().wait());

    let member = fleet.replica(0).operator().unwrap();
    fs::rename(&path, &away).unwrap();
    fleet.await_cause(0, |cause| cause.to_string().contains("loss_max"));
    assert!(member.put("k", "w").wait().is_err() && member.get("k").wait().is_err());
    fs::rename(&away, &path).unwrap();
    let last = when_served(|| member.put("other", "").wait()).header.revision;

    fleet.kill(0);
    start_leased(&mut fleet, 1, &path);
    let found = when_served(|| fleet.client(1).range(Range::key("k")).wait());
    assert!(found.kvs[0].value == "v" && found.header.revision > last, "{found:?}");
}

#[test]
fn a_last_stop_writes_no_backup() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    fleet.start(0);
    save(&fleet, 0, "k", "v");
    let before = files(archive.path(), ".backup").len();
    fleet.client(0).put("k", "w").wait().unwrap();
    fleet.stop(0);
    assert_eq!(files(archive.path(), ".backup").len(), before);
    fleet.start(1);
    assert_eq!(fleet.client(1).get("k").wait().unwrap().unwrap().value, "w");
}

/// The later generations lose their backups, as if those had never been complete.
#[test]
fn a_replay_through_several_generations_makes_the_same_state() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    let work = |fleet: &Fleet, pod, name: &'static str| {
        let db = fleet.client(pod);
        db.txn().then(add("paid", 5)).run_once(name).wait().unwrap();
        let lease = db.lease(Duration::from_mins(10)).wait().unwrap().id();
        db.put_with(put(name, "").lease(lease)).wait().unwrap();
        save(fleet, pod, "k", name)
    };
    fleet.start(0);
    work(&fleet, 0, "first");
    fleet.stop(0);
    fleet.start(1);
    let before_gap = work(&fleet, 1, "restored");
    fleet.kill(1);
    remove_backups_after(archive.path(), 1);
    fleet.start(2);
    order_to_continue(&fleet, 2);
    let continued = work(&fleet, 2, "continued");
    let hash = fleet.client(2).hash(continued).wait().unwrap();
    fleet.stop(2);
    remove_backups_after(archive.path(), 1);
    fleet.start(3);
    let db = fleet.client(3);
    assert_eq!(db.hash(continued).wait().unwrap(), hash);
    assert_eq!(work(&fleet, 3, "restored"), continued + 2);
    assert_eq!(db.get("paid").wait().unwrap().unwrap().value, "15");
    assert!(db.range(Range::key("k").revision(before_gap)).wait().is_ok());
    assert!(db.range(Range::key("k").revision(before_gap + 1)).wait().is_err());
}

#[test]
fn a_missing_base_of_an_inherited_way_is_named() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    for pod in 0..3 {
        fleet.start(pod);
        save(&fleet, pod, "k", "v");
        // With a base of its own, the next generation inherits only this one.
        let opened = Archive::folder(archive.path()).open().unwrap();
        let base_segment = || opened.catalog().unwrap().last_head().map(|head| head.base_segment);
        eventually(base_segment, |number| *number > Some(0));
        fleet.stop(pod);
    }
    remove_backups_after(archive.path(), 1);
    fleet.start(3);
    fleet.await_cause(3, |cause| cause.to_string().contains("backup for generation 3 is missing"));
}

#[test]
fn an_update_that_drops_the_archive_stalls_unless_it_says_so() {
    let archive = tempdir().unwrap();
    let mut fleet = Fleet::with(|it| it.voters(1).without_volumes());
    fleet.start_with(0, |config, it| (config, it.archive(Archive::folder(archive.path()))));
    save(&fleet, 0, "k", "v");
    fleet.start(1);
    fleet.await_cause(1, |cause| cause.to_string().contains("without_archive"));
    fleet.stop(1);
    fleet.start_with(2, |config: Config, it| (config, it.without_archive()));
    fleet.replica(2).on_ready().wait().unwrap();
    assert!(fleet.replica(2).on_archived(1).is_err());
    [0, 2].into_iter().for_each(|pod| fleet.kill(pod));
}

#[test]
fn an_outage_is_a_problem_and_delays_a_wait_but_no_request() {
    let root = tempdir().unwrap();
    let [path, away] = ["archive", "away"].map(|name| root.path().join(name));
    fs::create_dir(&path).unwrap();
    let mut fleet = fleet_at(&path, 1);
    fleet.start(0);
    save(&fleet, 0, "k", "v");
    fs::rename(&path, &away).unwrap();
    let revision = fleet.client(0).put("k", "w").wait().unwrap().header.revision;
    let (sender, archived) = mpsc::channel();
    let waiting = fleet.replica(0).on_archived(revision).unwrap();
    thread::spawn(move || sender.send(waiting.wait()));
    let is_behind = |all: &Vec<Problem>| matches!(all[..], [Problem::ArchiveBehind { .. }]);
    eventually(|| problems(fleet.replica(0)), is_behind);
    assert!(archived.try_recv().is_err());
    fs::rename(&away, &path).unwrap();
    archived.recv_timeout(WAIT_MAX).unwrap().unwrap();
    eventually(|| problems(fleet.replica(0)), Vec::is_empty);
}

#[test]
fn an_empty_mount_point_does_not_pass_for_the_archive() {
    let root = tempdir().unwrap();
    let [path, away] = ["archive", "away"].map(|name| root.path().join(name));
    fs::create_dir(&path).unwrap();
    let mut fleet = fleet_at(&path, 1);
    fleet.start(0);
    save(&fleet, 0, "k", "v");
    fs::rename(&path, &away).unwrap();
    fs::create_dir(&path).unwrap();
    let revision = fleet.client(0).put("k", "w").wait().unwrap().header.revision;
    let is_named = |problem: &Problem| problem.to_string().contains("mount its volume");
    eventually(|| problems(fleet.replica(0)), |all| all.iter().any(is_named));
    assert!(files(&path, ".claim").is_empty() && files(&path, ".backup").is_empty());

    fs::rename(&path, root.path().join("hidden")).unwrap();
    fs::rename(&away, &path).unwrap();
    fleet.replica(0).on_archived(revision).unwrap().wait().unwrap();
    fleet.kill(0);
    fleet.start(1);
    order_to_continue(&fleet, 1);
    assert_eq!(fleet.client(1).get("k").wait().unwrap().unwrap().value, "w");
}

#[test]
fn an_old_copy_of_a_volume_leaves_the_archive_to_its_original() {
    let archive = tempdir().unwrap();
    let start = |fleet: &mut Fleet| {
        let replicas = Replicas::list([fleet.address(0)]).voters(1);
        fleet
            .start_with(0, |config, _| (config, replicas.archive(Archive::folder(archive.path()))));
    };
    let [mut original, mut drill] = [(); 2].map(|()| Fleet::with(|it| it));
    start(&mut original);
    save(&original, 0, "k", "old");
    original.kill(0);
    copy(&original.path(0), &drill.path(0));
    start(&mut original);
    let last = save(&original, 0, "k", "new");

    start(&mut drill);
    drill.await_cause(0, |cause| cause.to_string().contains("another history"));
    drill.stop(0);
    assert_eq!(save(&original, 0, "k", "newer"), last + 1);
    original.stop(0);
    fs::remove_dir_all(original.path(0)).unwrap();
    start(&mut original);
    assert_eq!(original.client(0).get("k").wait().unwrap().unwrap().value, "newer");
}

#[test]
fn skipped_revisions_do_not_count_as_history_that_a_delivery_holds() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    fleet.start(0);
    Delivery::new(&fleet.client(0), "billing", "orders/").create().wait().unwrap();
    let first = fleet.client(0).put("other", "").wait().unwrap().header.revision;
    save(&fleet, 0, "orders/1", "placed");
    fleet.kill(0);
    fleet.start_with(1, |config, it| {
        (config.keep_history(Duration::from_secs(1), ByteSize::mib(128)), it)
    });
    order_to_continue(&fleet, 1);
    let db = fleet.client(1);
    let read_at = |revision| {
        db.put("other", "").wait().unwrap();
        db.range(Range::key("other").revision(revision)).wait()
    };
    // The compaction has come as far as the delivery lets it.
    eventually(|| read_at(1).is_err(), |is_compacted| *is_compacted);
    for _ in 0..3 {
        save(&fleet, 1, "other", "later");
        assert!(read_at(first).is_ok());
    }
}

#[test]
fn a_leader_replaces_a_chain_that_has_lost_a_segment() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    fleet.start(0);
    save(&fleet, 0, "a", "v");
    save(&fleet, 0, "b", "v");
    let segment = files(archive.path(), ".segment").into_iter().max().unwrap();
    save(&fleet, 0, "c", "v");
    fs::remove_file(segment).unwrap();
    fleet.stop(0);
    fleet.start(1);
    assert_eq!(fleet.client(1).range(Range::key("b")).wait().unwrap().count, 1);
}

#[test]
fn a_change_of_the_key_can_be_taken_back() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    let start = |fleet: &mut Fleet, pod, key: &str| {
        let archive = Archive::folder(archive.path()).key(key);
        fleet.start_with(pod, |config, it| (config, it.archive(archive)));
    };
    start(&mut fleet, 0, OLD_KEY);
    save(&fleet, 0, "k", "first");
    fleet.kill(0);
    start(&mut fleet, 0, &format!("{NEW_KEY}\n{OLD_KEY}"));
    save(&fleet, 0, "k", "second");
    fleet.kill(0);
    start(&mut fleet, 0, OLD_KEY);
    save(&fleet, 0, "other", "");
    fleet.stop(0);
    start(&mut fleet, 1, OLD_KEY);
    assert_eq!(fleet.client(1).get("k").wait().unwrap().unwrap().value, "second");
}
