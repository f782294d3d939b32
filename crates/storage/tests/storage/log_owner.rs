//! A lost or replaced log must be distinguished from the newest one.

use std::path::{Path, PathBuf};
use std::{assert_matches, fs};

use quorate_storage::raft_engine_log::{LogOwner, RaftEngineLog, RaftEngineLogOptions};
use quorate_storage::{EntryKind, LogBatch, LogEntry, LogState, LogStore, StorageError};
use quorate_types::{DataId, LogIndex, LogPosition, Term};
use tempfile::TempDir;

use crate::disk::{copy_folder, small_files};

/// A folder with a log and its watermark.
struct Member {
    base: TempDir,
    data_id: DataId,
}

impl Member {
    fn found(data_id: u64) -> Self {
        let member = Self { base: TempDir::new().unwrap(), data_id: DataId::new(data_id) };
        member.owner().found().unwrap();
        member
    }

    fn path(&self) -> PathBuf {
        self.base.path().join("log")
    }

    fn owner(&self) -> LogOwner {
        LogOwner { data_id: self.data_id, watermark: self.base.path().join("WATERMARK") }
    }

    fn open(&self) -> Result<RaftEngineLog, StorageError> {
        let options = RaftEngineLogOptions { owner: Some(self.owner()), ..small_files() };
        RaftEngineLog::open(self.path(), options)
    }

    /// Runs one incarnation that writes ten entries. Returns the final state of the log.
    fn live(&self) -> LogState {
        let mut log = self.open().unwrap();
        log.begin().unwrap();
        for _ in 0..10 {
            append(&mut log);
        }
        log.state()
    }

    /// Replaces the log with `other`.
    fn replace(&self, other: &Path) {
        fs::remove_dir_all(self.path()).unwrap();
        copy_folder(other, &self.path());
    }
}

fn append(log: &mut RaftEngineLog) {
    let position = LogPosition::new(Term::new(1), log.state().last.next());
    let entry = LogEntry { position, kind: EntryKind::Normal, data: vec![7; 90].into() };
    log.append(&LogBatch { entries: vec![entry], ..LogBatch::default() }, true).unwrap();
}

#[test]
fn a_missing_log_is_refused_after_its_first_incarnation() {
    let member = Member::found(1);
    drop(member.open().unwrap());
    member.open().unwrap().begin().unwrap();
    fs::rename(member.path(), member.base.path().join("away")).unwrap();
    match member.open().map(drop) {
        Err(StorageError::Outdated { path, found: 0, expected }) => {
            assert_eq!((path, expected > 0), (member.path(), true));
        }
        other => panic!("{other:?}"),
    }
    fs::remove_file(member.owner().watermark).unwrap();
    let both = member.open().map(drop);
    assert_matches!(both, Err(StorageError::Corrupt { .. }));
}

#[test]
fn an_older_copy_is_refused_and_the_newest_is_accepted() {
    let member = Member::found(1);
    let copy = |name: &str| {
        let copy = member.base.path().join(name);
        copy_folder(&member.path(), &copy);
        copy
    };
    member.live();
    let first = copy("first");
    let last = member.live();
    let second = copy("second");
    member.replace(&first);
    let outdated = member.open().map(drop);
    assert_matches!(outdated, Err(StorageError::Outdated { .. }));
    member.replace(&second);
    assert_eq!(member.open().unwrap().state(), last);

    // A copy that was made while the log was open lacks the records up to its closing. It ends with
    // preallocated space.
    let mut log = member.open().unwrap();
    log.begin().unwrap();
    let third = copy("third");
    append(&mut log);
    drop(log);
    member.replace(&third);
    let cut = member.open().map(drop);
    assert_matches!(cut, Err(StorageError::Corrupt { .. }));
}

#[test]
fn a_purge_updates_the_watermark() {
    let member = Member::found(1);
    let mut log = member.open().unwrap();
    log.begin().unwrap();
    append(&mut log);
    let copy = member.base.path().join("copy");
    copy_folder(&member.path(), &copy);
    append(&mut log);
    log.purge(LogPosition::new(Term::new(1), LogIndex::new(1))).unwrap();
    let crashed = Member::found(1);
    fs::copy(member.owner().watermark, crashed.owner().watermark).unwrap();
    copy_folder(&copy, &crashed.path());
    let cut = crashed.open().map(drop);
    assert_matches!(cut, Err(StorageError::Corrupt { .. }));
}

#[test]
fn the_log_of_another_data_folder_is_refused() {
    let member = Member::found(1);
    let other = Member::found(2);
    member.live();
    other.live();
    other.live();
    member.replace(&other.path());
    match member.open().map(drop) {
        Err(StorageError::Foreign { path, found, expected }) => {
            assert_eq!((path, found), (member.path(), Some(other.data_id)));
            assert_eq!(expected, member.data_id);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_complete_log_without_a_watermark_opens_and_gets_a_new_one() {
    let member = Member::found(1);
    let last = member.live();
    fs::remove_file(member.owner().watermark).unwrap();
    assert_eq!(member.open().unwrap().state(), last);
    fs::remove_dir_all(member.path()).unwrap();
    let outdated = member.open().map(drop);
    assert_matches!(outdated, Err(StorageError::Outdated { .. }));
}

#[test]
fn a_log_without_an_owner_gets_one() {
    let member = Member::found(1);
    let mut log = RaftEngineLog::open(member.path(), small_files()).unwrap();
    log.begin().unwrap();
    append(&mut log);
    let last = log.state();
    drop(log);
    let old = member.base.path().join("old");
    copy_folder(&member.path(), &old);
    assert_eq!(member.open().unwrap().state(), last);
    member.live();
    member.replace(&old);
    let foreign = member.open().map(drop);
    assert_matches!(foreign, Err(StorageError::Foreign { found: None, .. }));
}

#[test]
pub(crate) fn damage_to_the_last_record_of_a_closed_log_is_no_torn_tail() {
    let member = Member::found(1);
    member.live();
    let file = member.path().join("0000000000000001.raftlog");
    let whole = fs::read(&file).unwrap();
    for (offset, cut) in [(whole.len() - 9, false), (whole.len() - 9, true), (0, true)] {
        let mut damaged = whole.clone();
        damaged[offset] ^= 8;
        damaged.truncate(if cut { offset } else { whole.len() });
        fs::write(&file, &damaged).unwrap();
        let found = member.open().map(drop);
        assert!(matches!(found, Err(StorageError::Corrupt { .. })), "{offset} {cut}: {found:?}");
        assert_eq!(fs::read(&file).unwrap(), damaged, "a refused log is left alone");
    }
}

/// Opens the log for a state that contains the entries up to `applied`; returns it with the damaged
/// files.
fn repair(member: &Member, applied: u64) -> Result<(RaftEngineLog, Vec<PathBuf>), StorageError> {
    let options = RaftEngineLogOptions { owner: Some(member.owner()), ..small_files() };
    let applied = || LogPosition::new(Term::new(1), LogIndex::new(applied));
    let (log, repairs) = RaftEngineLog::open_repairing(&member.path(), &options, &applied)?;
    Ok((log, repairs.into_iter().map(|repair| repair.path).collect()))
}

#[test]
fn a_flipped_bit_in_a_header_or_the_watermark_is_corrected() {
    let member = Member::found(1);
    let state = member.live();
    for file in [member.path().join("0000000000000001.raftlog"), member.owner().watermark] {
        let whole = fs::read(&file).unwrap();
        // The headers of the file and of its first record.
        for offset in 0..whole.len().min(69 + 16) {
            let mut damaged = whole.clone();
            damaged[offset] ^= 1 << (offset % 8);
            fs::write(&file, damaged).unwrap();
            let (log, repaired) = repair(&member, 0).unwrap();
            assert_eq!((log.state(), repaired), (state, vec![file.clone()]), "byte {offset}");
            drop(log);
            assert_eq!(fs::read(&file).unwrap(), whole);
        }
    }
}

#[test]
fn damage_that_looks_like_a_flipped_bit_is_not_corrected() {
    let member = Member::found(1);
    member.live();
    let file = member.path().join("0000000000000001.raftlog");
    let mut damaged = fs::read(&file).unwrap();
    let entry = damaged.windows(3).rposition(|bytes| bytes == [90, 7, 7]).unwrap() + 1;
    // The polynomial of CRC-32 leaves the checksum alone, and the last byte flips one bit.
    for (byte, change) in damaged[entry..].iter_mut().zip([0x41, 0x06, 0x71, 0xdb, 0x01, 0x10]) {
        *byte ^= change;
    }
    fs::write(&file, &damaged).unwrap();
    assert_eq!(repair(&member, 0).map(drop).unwrap_err().corruption().unwrap().0, file);
    // After a crash, the record is a torn one.
    member.owner().found().unwrap();
    let (log, repaired) = repair(&member, 0).unwrap();
    assert_eq!((log.state().last.get(), repaired), (9, Vec::new()));
}

#[test]
fn lost_records_are_dropped_only_if_the_state_contains_their_entries() {
    let member = Member::found(1);
    let state = member.live();
    let file = member.path().join("0000000000000001.raftlog");
    let whole = fs::read(&file).unwrap();
    let spoil = |entry: usize| {
        let is_start = |bytes: &[u8]| bytes == [90, 7, 7];
        let mut starts = whole.windows(3).enumerate().filter(|(_, bytes)| is_start(bytes));
        let (offset, _) = starts.nth(entry - 1).unwrap();
        let mut damaged = whole.clone();
        damaged[offset..offset + 120].fill(0);
        fs::write(&file, damaged).unwrap();
    };
    // The last record is needed for the vote.
    for (entry, applied) in [(10, 10), (4, 3), (1, 0)] {
        spoil(entry);
        let refused = repair(&member, applied).map(drop).unwrap_err();
        assert_eq!(refused.corruption().unwrap().0, file, "entry {entry}");
    }
    spoil(4);
    let (mut log, repaired) = repair(&member, 4).unwrap();
    let start = LogPosition::new(Term::new(1), LogIndex::new(4));
    assert_eq!((log.state(), repaired), (LogState { start, ..state }, vec![file.clone()]));
    append(&mut log);
    drop(log);
    let log = member.open().unwrap();
    let left = log.reader().entries(LogIndex::new(5), LogIndex::new(12), u64::MAX).unwrap();
    assert_eq!(left.len(), 7);
    assert!(left.iter().all(|entry| entry.data == vec![7; 90]) && !file.exists());
}
