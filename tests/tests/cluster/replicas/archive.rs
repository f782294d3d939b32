//! Replicas without volumes, with an archive in a folder.

use std::future::pending;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use std::{assert_matches, fs, thread};

use futures_util::future::abortable;
use quorate::auth::{Access, Permission};
use quorate::error::{KvError, RemoteError, StopCause};
use quorate::limits::PrefixLimits;
use quorate::monitoring::Problem;
use quorate::recipes::{Delivery, Jobs};
use quorate::replicas::WaitCause;
use quorate::{
    Archive, ClientCredentials, Config, Connector, Error, Range, RemoteClients, Replica, add, put,
};
use tempfile::tempdir;

use super::fleet::{Fleet, WAIT_MAX, eventually};
use crate::cluster::group::files;

pub(super) const OLD_KEY: &str =
    "AGE-SECRET-KEY-1HET8CEEAYYX42ULNNKSPGUYFNAZ45LJCL03YR08RQHVJTDHFNW6QC0XWGN";
pub(super) const NEW_KEY: &str =
    "AGE-SECRET-KEY-1PWX274GHNYQA8R60YQN0PJ2UL0XN6MYZG5Q0X9HVGSUCL9PPC8GSZCDTML";

pub(super) fn fleet_at(archive: &Path, voters: usize) -> Fleet {
    let archive = Archive::folder(archive);
    Fleet::with(move |it| {
        it.name("shop")
            .voters(voters)
            .without_volumes()
            .grace_period(WAIT_MAX)
            .archive(archive.clone())
    })
}

/// Lets a single replica write a key and stop. Returns the revision.
fn write_and_stop(fleet: &mut Fleet) -> i64 {
    fleet.start(0);
    let revision = fleet.client(0).put("k", "v").wait().expect("it serves").header.revision;
    fleet.stop(0);
    revision
}

/// Returns whether the last generation has a final segment.
fn has_ended(archive: &Path) -> bool {
    let catalog = Archive::folder(archive).open().and_then(|it| it.catalog());
    catalog.is_ok_and(|it| it.last_head().is_some_and(|head| head.is_whole() && !head.is_open()))
}

pub(super) fn problems(replica: &Replica) -> Vec<Problem> {
    replica.operator().map(|it| it.problems()).unwrap_or_default()
}

#[test]
fn revisions_jobs_and_results_outlast_all_replicas() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 3);
    (0..3).for_each(|pod| fleet.start(pod));
    fleet.await_roles([3, 0, 0]);
    let pay = |fleet: &Fleet, pod| {
        fleet.client(pod).txn().then(add("paid", 5)).run_once("a").wait().unwrap()
    };
    pay(&fleet, 0);
    Jobs::json(&fleet.client(1), "jobs").enqueue(&7).wait().unwrap();
    let last = fleet.client(2).put("k", "v").wait().unwrap().header.revision;
    [0, 1, 2]
        .map(|pod| fleet.replica(pod).shutdown())
        .into_iter()
        .for_each(|it| it.wait().unwrap());

    fleet.start(5);
    let db = fleet.client(5);
    assert_eq!(db.put("k", "w").wait().unwrap().header.revision, last + 1);
    pay(&fleet, 5);
    assert_eq!(db.get("paid").wait().unwrap().unwrap().value, "5");
    assert!(Jobs::<u32>::json(&db, "jobs").claim_within(WAIT_MAX).wait().unwrap().is_some());

    // A quorum of the former cluster has no claim, and joins.
    (0..2).for_each(|pod| fleet.start(pod));
    fleet.await_roles([3, 0, 0]);
    assert_eq!(fleet.client(0).get("k").wait().unwrap().unwrap().value, "w");
    assert!(fleet.path(0).join("aside-1").exists());
}

#[test]
fn users_limits_leases_and_deliveries_outlast_all_replicas_and_a_worker_connects_again() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    let secret = "0d6b1f5e9a27c4380d6b1f5e9a27c438";
    let with_workers =
        |config: Config, it| (config.remote_clients(RemoteClients::secret(secret)), it);
    let connect = |fleet: &Fleet| {
        fleet.await_roles([1, 0, 0]);
        let connector = Connector::new([fleet.address(0)], ClientCredentials::secret(secret));
        connector.connect().wait().unwrap().with_timeout(WAIT_MAX)
    };
    fleet.start_with(0, with_workers);
    let former = connect(&fleet);
    let db = fleet.client(0);
    db.auth().add_role("reader").wait().unwrap();
    db.auth().grant("reader", Permission::prefix("orders/", Access::Read)).wait().unwrap();
    db.auth().add_user("reports", None).wait().unwrap();
    db.auth().grant_role("reports", "reader").wait().unwrap();
    db.set_limits("orders/", PrefixLimits::default().keys(1)).wait().unwrap();
    Delivery::new(&db, "billing", "orders/").create().wait().unwrap();
    let lease = db.lease(Duration::from_mins(10)).wait().unwrap().id();
    former.put("orders/1", "placed").wait().unwrap();
    former.put_with(put("orders/1", "paid").lease(lease)).wait().unwrap();
    fleet.stop(0);
    fs::remove_dir_all(fleet.path(0)).unwrap();

    fleet.start_with(0, with_workers);
    let worker = connect(&fleet);
    let ended = former.get("orders/1").wait();
    assert_matches!(ended, Err(Error::Remote(RemoteError::HistoryLost)));
    let reports = fleet.client(0).as_user("reports");
    assert_eq!(reports.get("orders/1").wait().unwrap().unwrap().lease, lease);
    assert!(reports.put("orders/1", "").wait().unwrap_err().is_permission_denied());
    let second = worker.put("orders/2", "").wait();
    assert_matches!(second, Err(Error::Refused(KvError::LimitExceeded { .. })));
    let delivery = Delivery::new(&worker, "billing", "orders/");
    let (sender, values) = mpsc::channel();
    thread::scope(|scope| {
        let (signal, stop) = abortable(pending::<()>());
        let runner = delivery.runner().until(signal);
        scope.spawn(|| runner.run(async move |event| sender.send(event.kv.value.clone())).wait());
        let delivered = [(); 2].map(|()| values.recv_timeout(WAIT_MAX));
        stop.abort();
        assert_eq!(delivered, [Ok("placed".into()), Ok("paid".into())]);
    });
}

#[test]
fn a_returning_folder_serves_nothing_without_the_claim() {
    let root = tempdir().unwrap();
    let [path, away] = ["archive", "away"].map(|name| root.path().join(name));
    fs::create_dir(&path).unwrap();
    let mut fleet = fleet_at(&path, 1);
    fleet.start(0);
    let lease = fleet.client(0).lease(Duration::from_mins(10)).wait().unwrap();
    fleet.stop(0);
    fs::rename(&path, &away).unwrap();
    fleet.start(0);
    fleet.await_cause(0, |cause| cause.to_string().contains("cannot list"));
    let member = fleet.replica(0).operator().unwrap();
    for refusal in [
        member.put("k", "v").wait().err(),
        member.get("k").wait().err(),
        member.range(Range::prefix("k")).wait().err(),
        member.lease_keep_alive(lease.id()).wait().err(),
    ] {
        assert_matches!(refusal, Some(Error::Refused(KvError::Frozen)));
    }
    fs::rename(&away, &path).unwrap();
    fleet.await_roles([1, 0, 0]);
    assert!(member.put("k", "v").wait().is_ok() && path.join("0000000002.claim").exists());
}

#[test]
fn a_crash_needs_the_order_and_repeats_no_token() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    let saved = write_and_stop(&mut fleet);
    fleet.start(1);
    fleet.replica(1).on_ready().wait().unwrap();
    let away = archive.path().with_extension("away");
    fs::rename(archive.path(), &away).unwrap();
    let lost = fleet.client(1).put("k", "lost").wait().unwrap().header.revision;
    fleet.kill(1);
    fs::rename(&away, archive.path()).unwrap();
    fleet.start(2);
    fleet.await_cause(2, |it| it.to_string().contains(&format!("writes after revision {saved},")));
    fs::write(fleet.path(2).join("CONTINUE"), "").unwrap();
    assert_eq!(fleet.client(2).get("k").wait().unwrap().unwrap().value, "v");
    assert!(fleet.client(2).put("k", "w").wait().unwrap().header.revision > lost);

    fleet.start(1);
    // The former folder is a quorum of its own.
    assert_eq!(fleet.client(1).get("k").wait().unwrap().unwrap().value, "w");
    assert!(fleet.path(1).join("kept-1").exists());
}

#[test]
fn a_replica_without_the_key_of_the_newest_backup_stalls_an_update() {
    let folder = tempdir().unwrap();
    let archive = || Archive::folder(folder.path());
    let mut fleet = fleet_at(folder.path(), 1);
    fleet.start_with(0, |config, it| (config, it.archive(archive().key(OLD_KEY))));
    eventually(|| files(folder.path(), ".backup.age"), |all| !all.is_empty());
    for (pod, wrong) in [(1, archive()), (2, archive().key(NEW_KEY))] {
        fleet.start_with(pod, |config, it| (config, it.archive(wrong)));
        fleet.await_cause(pod, |cause| cause.to_string().contains("key"));
        fleet.stop(pod);
    }
    fleet.start_with(3, |config, it| {
        (config, it.archive(archive().key(format!("{NEW_KEY}\n{OLD_KEY}"))))
    });
    fleet.replica(3).on_ready().wait().unwrap();
    fleet.start_with(4, |config, it| (config, it.archive(archive().key(OLD_KEY).unencrypted())));
    fleet.replica(4).on_ready().wait().unwrap();
}

#[test]
fn a_key_that_is_dropped_too_early_is_reported_with_a_remedy() {
    let folder = tempdir().unwrap();
    let backups = || files(folder.path(), ".backup.age");
    let start = |fleet: &mut Fleet, pod, keys: &str| {
        let archive = Archive::folder(folder.path()).key(keys);
        fleet.start_with(pod, |config, it| (config, it.archive(archive)));
    };
    let mut fleet = fleet_at(folder.path(), 1);
    start(&mut fleet, 0, OLD_KEY);
    fleet.client(0).put("k", "v").wait().unwrap();
    eventually(backups, |all| !all.is_empty());
    fleet.stop(0);
    let of_old_key = backups();
    start(&mut fleet, 1, &format!("{NEW_KEY}\n{OLD_KEY}"));
    eventually(backups, |all| all.len() > of_old_key.len());
    fleet.client(1).put("k", "w").wait().unwrap();
    fleet.stop(1);

    start(&mut fleet, 2, NEW_KEY);
    let named = |problem: &Problem| (problem.name(), problem.to_string());
    let reported = || Vec::from_iter(problems(fleet.replica(2)).iter().map(named));
    let old_name = of_old_key[0].file_name().unwrap().to_str().unwrap();
    eventually(reported, |all| {
        let [("archive_grows", text)] = &all[..] else { return false };
        text.contains(old_name) && text.contains("delete its backups") && !text.contains("lose")
    });
    of_old_key.iter().for_each(|backup| fs::remove_file(backup).unwrap());
    fleet.stop(2);
    start(&mut fleet, 3, NEW_KEY);
    assert_eq!(fleet.client(3).get("k").wait().unwrap().unwrap().value, "w");
}

#[test]
fn a_stalled_replica_without_the_key_saves_nothing_in_the_clear() {
    let folder = tempdir().unwrap();
    let mut fleet = fleet_at(folder.path(), 1);
    let with_key = |config, it: quorate::Replicas| {
        (config, it.archive(Archive::folder(folder.path()).key(OLD_KEY)))
    };
    fleet.start_with(0, with_key);
    fleet.client(0).put("a secret key", "v").wait().unwrap();
    fleet.start(1);
    fleet.await_cause(1, |cause| cause.to_string().contains("key"));
    fleet.stop(0);
    fleet.stop(1);
    for file in files(folder.path(), "") {
        let content = fs::read(&file).unwrap();
        assert!(!content.windows(12).any(|it| it == b"a secret key"), "{file:?}");
    }
    fleet.start_with(2, with_key);
    assert!(fleet.client(2).get("a secret key").wait().unwrap().is_some());
}

#[test]
fn a_damaged_object_is_named_and_stays() {
    for ending in [".backup", ".segment"] {
        let archive = tempdir().unwrap();
        let mut fleet = fleet_at(archive.path(), 1);
        fleet.start(0);
        let revision = fleet.client(0).put("k", "v").wait().unwrap().header.revision;
        fleet.replica(0).on_archived(revision).unwrap().wait().unwrap();
        fleet.stop(0);
        let file = files(archive.path(), ending).into_iter().max().unwrap();
        let content = fs::read(&file).unwrap();
        fs::write(&file, &content[..content.len() - 40]).unwrap();
        fleet.start(1);
        fleet.await_cause(1, |cause| cause.to_string().contains(&format!("{ending} is damaged")));
        fleet.stop(1);
        assert!(file.exists());
        fs::write(&file, content).unwrap();
        fleet.start(1);
        assert!(fleet.client(1).get("k").wait().unwrap().is_some());
    }
}

#[test]
fn a_running_cluster_adopts_only_an_empty_archive() {
    let [used, empty] = [(); 2].map(|()| tempdir().unwrap());
    let mut owner = fleet_at(used.path(), 1);
    write_and_stop(&mut owner);
    let before = files(used.path(), "").len();
    owner.start_with(1, |config, replicas| (config, replicas.name("staging")));
    owner.await_cause(1, |cause| cause.to_string().contains("belongs to the service \"shop\""));

    let mut fleet = Fleet::with(|replicas| replicas.voters(1));
    write_and_stop(&mut fleet);
    fleet.start_with(0, |config, it| (config, it.archive(Archive::folder(used.path()))));
    eventually(
        || problems(fleet.replica(0)),
        |all| matches!(all[..], [Problem::ArchiveBehind { .. }]),
    );
    fleet.client(0).put("k", "w").wait().unwrap();
    fleet.kill(0);
    assert_eq!(files(used.path(), "").len(), before);

    fleet.start_with(0, |config, it| (config, it.archive(Archive::folder(empty.path()))));
    let metrics = || fleet.replica(0).operator().map(|it| it.metrics().render_prometheus());
    eventually(
        || metrics().is_some_and(|it| it.contains("quorate_archive_age_seconds ")),
        |has_age| *has_age,
    );
    fleet.stop(0);
    assert!(has_ended(empty.path()));
}

#[test]
fn the_last_replica_reports_the_loss_and_the_next_one_waits_beside_its_backups() {
    let backups = tempdir().unwrap();
    let path = backups.path().to_owned();
    let second = Duration::from_secs(1);
    let mut fleet = Fleet::with(move |it| {
        it.voters(1).without_volumes().grace_period(second).backups(&path, second, 2)
    });
    fleet.start(0);
    let token = |fleet: &Fleet| fleet.client(0).put("k", "v").wait().unwrap().header.revision;
    let lost = token(&fleet);
    eventually(|| files(backups.path(), ".backup"), |all| !all.is_empty());
    let stopped = fleet.replica(0).shutdown().wait();
    assert_matches!(stopped, Err(Error::Stopped(StopCause::NotHandedOver { .. })));
    fs::remove_dir_all(fleet.path(0)).unwrap();
    fleet.start(0);
    fleet.await_cause(
        0,
        |cause| matches!(cause, WaitCause::Backups { found, .. } if found.contains(".backup")),
    );
    assert!(fleet.replica(0).problems().iter().any(|it| it.name() == "needs_order"));
    fs::write(fleet.path(0).join("CONTINUE"), "").unwrap();
    fleet.await_roles([1, 0, 0]);
    assert!(token(&fleet) > lost);
}

#[test]
fn the_cluster_version_follows_what_the_members_announce_and_never_falls() {
    const PRESENT: u32 = quorate::COMMANDS_VERSION;
    let mut fleet = Fleet::with(|replicas| replicas.voters(1));
    for (held, expected) in [(6, 6), (7, 7), (6, 7), (PRESENT, PRESENT), (7, PRESENT)] {
        fleet.start_with(0, |config, replicas| (config.pretend_version(held), replicas));
        eventually(
            || fleet.client(0).members().wait().unwrap(),
            |it| it.version == expected && it.members[0].version == expected,
        );
        fleet.stop(0);
    }
}

#[test]
fn a_dropped_replica_saves_its_data_and_an_order_thaws_a_folder_without_its_archive() {
    let [archive, other] = [(); 2].map(|()| tempdir().unwrap());
    let mut fleet = fleet_at(archive.path(), 1);
    let replicas = quorate::Replicas::list([fleet.address(0)]).without_volumes();
    let replica =
        Replica::start(fleet.config(0), replicas.archive(Archive::folder(archive.path()))).unwrap();
    replica.client().put("k", "v").wait().unwrap();
    drop(replica);
    eventually(|| has_ended(archive.path()), |has_ended| *has_ended);
    fleet.start_with(0, |config, it| (config, it.archive(Archive::folder(other.path()))));
    fleet.await_cause(0, |cause| cause.to_string().contains("CONTINUE"));
    fs::write(fleet.path(0).join("CONTINUE"), "").unwrap();
    assert!(fleet.client(0).get("k").wait().unwrap().is_some());
}

#[test]
fn an_interrupted_change_of_the_archive_leads_to_no_empty_start() {
    let [old, new] = [(); 2].map(|()| tempdir().unwrap());
    let mut fleet = fleet_at(old.path(), 1);
    let change = |config, it: quorate::Replicas| (config, it.archive(Archive::folder(new.path())));
    fleet.start(0);
    fleet.await_roles([1, 0, 0]);
    fleet.start_with(1, change);
    eventually(|| files(new.path(), ".claim"), |all| !all.is_empty());
    (0..2).for_each(|pod| fleet.kill(pod));
    fs::remove_dir_all(fleet.path(0)).unwrap();
    fleet.start_with(0, change);
    fleet.await_cause(0, |cause| matches!(cause, WaitCause::NoFinalBackup { .. }));
}

#[test]
fn a_renamed_service_keeps_its_archive_and_a_mistyped_one_stalls_the_update() {
    let archive = tempdir().unwrap();
    let mut fleet = fleet_at(archive.path(), 1);
    fleet.start(0);
    fleet.client(0).put("k", "v").wait().unwrap();
    let mistyped = Archive::folder(archive.path().join("missing"));
    fleet.start_with(1, |config, it| (config, it.archive(mistyped)));
    fleet.await_cause(1, |cause| cause.to_string().contains("unlike the leader"));
    fleet.stop(1);
    fleet.kill(0);
    fleet.start_with(0, |config, it| (config, it.name("store").former_name("shop")));
    eventually(|| files(archive.path(), ".service"), |all| !all.is_empty());
    fleet.stop(0);
    fleet.start_with(2, |config, it| (config, it.name("store")));
    assert!(fleet.client(2).get("k").wait().unwrap().is_some());
}

/// A single replica of commit `e9f039c7` wrote the folder: twice it started, put `k`, and stopped.
#[test]
fn the_golden_archive_is_continued() {
    let archive = tempdir().unwrap();
    for file in
        fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/golden/archive-1")).unwrap().flatten()
    {
        fs::copy(file.path(), archive.path().join(file.file_name())).unwrap();
    }
    let mut fleet = fleet_at(archive.path(), 1);
    fleet.start(0);
    let found = fleet.client(0).get("k").wait().unwrap().unwrap();
    assert_eq!((&found.value[..], found.version, found.mod_revision), (&b"second"[..], 2, 3));
    assert!(archive.path().join("0000000003.claim").exists());
}
