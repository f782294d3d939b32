//! Tests of the golden archives.

use std::fs;
use std::path::Path;

use quorate::replicas::{Readiness, WaitCause};
use quorate::{Archive, Replica, STATE_FORMAT};
use tempfile::TempDir;

use super::archives::{self, KINDS};
use super::copy_of;
use super::of_recipes::{check_groups, check_indexes};
use crate::cluster::group::{files, remove_backups_after};
use crate::cluster::replicas::fleet::eventually;
use crate::ports::free_port;

#[test]
fn an_archive_is_continued_from_its_end() {
    with_each_archive(|path, key| {
        let archive = archives::archive(path, key);
        let before = archive.open().unwrap().catalog().unwrap();
        let plan = before.plan(|_| true).unwrap();
        assert_eq!((plan.backup.generation, plan.backup.is_encrypted), (2, key.is_some()));
        // Either the backup is final, or segments lead from it to the last write.
        assert_eq!(plan.backup.is_final, plan.backup.revision == plan.revision);
        let claim = before.claim.unwrap();
        assert_eq!((claim.generation, &*claim.service, claim.given_up), (2, "shop", 0));
        assert_eq!(claim.cluster, plan.backup.cluster);

        let (replica, _folder) = start(&archive);
        let db = replica.client();
        let found = db.get("backup").wait().unwrap().unwrap();
        assert_eq!(found.value, "final");
        assert_eq!(found.mod_revision, plan.revision);
        check_indexes(&db).unwrap();
        check_groups(&db).unwrap();
        replica.shutdown().wait().unwrap();

        let after = archive.open().unwrap().catalog().unwrap();
        assert!(after.last_head().is_some_and(|it| it.is_whole() && !it.is_open()), "{after:?}");
        let next = after.claim.unwrap();
        assert_eq!((next.generation, next.origin, next.given_up), (3, claim.origin, 0));
    });
}

#[test]
fn an_archive_is_continued_from_its_regular_backup_by_order() {
    with_each_archive(|path, key| {
        let archive = archives::archive(path, key);
        let last = archive.open().unwrap().catalog().unwrap().plan(|_| true).unwrap();
        for ending in [".final.backup", ".final.backup.age", ".segment"] {
            files(path, ending).into_iter().for_each(|file| fs::remove_file(file).unwrap());
        }
        let (replica, folder) = start(&archive);
        await_cause(&replica, |cause| matches!(cause, WaitCause::NoFinalBackup { .. }));
        fs::write(folder.path().join("CONTINUE"), "").unwrap();
        let db = replica.client();
        assert_eq!(db.get("backup").wait().unwrap().unwrap().value, "regular");
        assert!(db.put("backup", "later").wait().unwrap().header.revision > last.revision);
        check_indexes(&db).unwrap();
        let claim = archive.open().unwrap().catalog().unwrap().claim.unwrap();
        assert_eq!((claim.generation, claim.given_up), (3, 2));
        replica.kill();
    });
}

#[test]
fn a_replay_repeats_the_restore_between_two_generations() {
    for format in 11..=STATE_FORMAT {
        let folder = copy_of(&format!("format-{format}-archive"));
        let archive = Archive::folder(folder.path());
        let last = archive.open().unwrap().catalog().unwrap().plan(|_| true).unwrap();
        remove_backups_after(folder.path(), 1);
        let (replica, _folder) = start(&archive);
        let db = replica.client();
        assert_eq!(db.get("backup").wait().unwrap().unwrap().mod_revision, last.revision);
        check_indexes(&db).unwrap();
        check_groups(&db).unwrap();
        replica.kill();
    }
}

#[test]
fn an_encrypted_archive_needs_its_key() {
    for format in 10..=STATE_FORMAT {
        let folder = copy_of(&format!("format-{format}-archive-age"));
        let (replica, _folder) = start(&Archive::folder(folder.path()));
        await_cause(&replica, |cause| cause.to_string().contains("key"));
        replica.kill();
    }
}

/// Calls `check` with a copy of each archive and its key. The calls mostly wait, so they overlap.
fn with_each_archive(check: fn(&Path, Option<&str>)) {
    std::thread::scope(|scope| {
        for format in 10..=STATE_FORMAT {
            for (ending, key) in KINDS {
                scope.spawn(move || {
                    check(copy_of(&format!("format-{format}-{ending}")).path(), key)
                });
            }
        }
    });
}

fn start(archive: &Archive) -> (Replica, TempDir) {
    let folder = TempDir::new().expect("a temporary folder");
    let address = format!("127.0.0.1:{}", free_port());
    (archives::start(folder.path(), &address, archive.clone()).expect("it starts"), folder)
}

fn await_cause(replica: &Replica, is_wanted: impl Fn(&WaitCause) -> bool) {
    let is_it = |found: &Readiness| matches!(found, Readiness::Waiting(cause) if is_wanted(cause));
    eventually(|| replica.readiness(), is_it);
}
