//! What stores record when they are opened must be on disk from then on. Closing a store records
//! much of it again, so these tests look at copies of stores that are still open, as a crash would
//! leave them.

use std::path::Path;
use std::{assert_matches, fs};

use quorate_storage::checkpoint::{CheckpointEngine, CheckpointOptions};
use quorate_storage::conformance::TABLES;
use quorate_storage::raft_engine_log::{LogOwner, RaftEngineLog, RaftEngineLogOptions};
use quorate_storage::{LogStore, StorageError};
use quorate_types::DataId;

use crate::disk::{copy_folder, small_files};

fn owner(folder: &Path) -> LogOwner {
    LogOwner { data_id: DataId::new(1), watermark: folder.join("WATERMARK") }
}

fn open_log(folder: &Path) -> Result<RaftEngineLog, StorageError> {
    let options = RaftEngineLogOptions { owner: Some(owner(folder)), ..small_files() };
    RaftEngineLog::open(folder.join("log"), options)
}

#[test]
fn a_log_from_before_the_last_start_is_refused_after_a_crash() {
    let base = tempfile::tempdir().unwrap();
    let [folder, older, crashed] = ["data", "older", "crashed"].map(|it| base.path().join(it));
    fs::create_dir(&folder).unwrap();
    owner(&folder).found().unwrap();
    for incarnation in 1..=3 {
        let mut log = open_log(&folder).unwrap();
        copy_folder(&folder.join("log"), &older);
        assert_eq!(log.begin().unwrap(), incarnation);

        copy_folder(&folder, &crashed);
        assert_eq!(open_log(&crashed).unwrap().state().incarnation, incarnation);

        copy_folder(&folder, &crashed);
        copy_folder(&older, &crashed.join("log"));
        let refused = open_log(&crashed).map(drop);
        let is_lost =
            matches!(refused, Err(StorageError::Outdated { .. } | StorageError::Corrupt { .. }));
        assert!(is_lost, "an older log in incarnation {incarnation}: {refused:?}");

        fs::remove_dir_all(crashed.join("log")).unwrap();
        let refused = open_log(&crashed).map(drop);
        assert!(matches!(refused, Err(StorageError::Outdated { .. })), "no log: {refused:?}");
    }
}

/// Checks that a state belongs to the data folder that opens it, even if it crashes at once.
fn check_owner<E>(folder: &Path, open: impl Fn(&Path, DataId) -> Result<E, StorageError>) {
    let crashed = folder.join("crashed");
    let _running = open(&folder.join("state"), DataId::new(1)).unwrap();
    copy_folder(&folder.join("state"), &crashed);
    let refused = open(&crashed, DataId::new(2)).map(drop);
    assert_matches!(refused, Err(StorageError::Foreign { .. }));
    open(&crashed, DataId::new(1)).unwrap();
}

#[test]
fn a_state_in_checkpoints_has_its_owner_after_a_crash() {
    check_owner(tempfile::tempdir().unwrap().path(), |path, data_id| {
        CheckpointEngine::open(path, &TABLES, CheckpointOptions { data_id: Some(data_id) })
    });
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_state_on_rocksdb_has_its_owner_after_a_crash() {
    use quorate_storage::rocks::{RocksEngine, RocksOptions};

    let open = |path: &Path, data_id| {
        RocksEngine::open(path, &TABLES, RocksOptions { data_id, ..RocksOptions::default() })
    };
    for exists_without_owner in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        if exists_without_owner {
            open(&folder.path().join("state"), None).unwrap();
        }
        check_owner(folder.path(), |path, data_id| open(path, Some(data_id)));
    }
}

#[cfg(feature = "mutants")]
#[test]
fn known_bugs_of_openings_are_found() {
    use quorate_types::mutants::{Mutant, Selection, select};

    let known: &[(Mutant, fn())] = &[
        (Mutant::M314, a_log_from_before_the_last_start_is_refused_after_a_crash),
        #[cfg(feature = "rocksdb")]
        (Mutant::M315, a_state_on_rocksdb_has_its_owner_after_a_crash),
    ];
    for (mutant, test) in known {
        let selected = select(Selection::of(*mutant));
        let found = std::panic::catch_unwind(test);
        assert!(selected.hits() > 0, "{mutant:?} was never reached");
        assert!(found.is_err(), "{mutant:?} was not found: {}", mutant.title());
    }
}
