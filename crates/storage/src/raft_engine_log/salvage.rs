//! Finds out whether a damaged log still has everything that the state lacks.
//!
//! Every append contains the hard state and the incarnation, so only the last one is needed for
//! them. Entries are harder: a lost record may have replaced some that an earlier record contains.
//! So the records are divided into *runs* without a loss, and an entry of an earlier run counts
//! only if it is certain that it was not replaced.

use std::io::Read;
use std::path::Path;

use quorate_types::{DataId, LogPosition};

use super::items::{EntryRun, StoredEntry, entries_in};
use super::meta::LogMeta;
use super::record::{FILE_HEADER_SIZE, Record};
use super::tail_check::{APPEND_SUFFIX, NumberedFile, REWRITE_SUFFIX, all_files};
use crate::StorageError;

/// All that a member needs of its log.
pub(super) struct SalvagedLog {
    /// The meta of the last record, with the new start.
    pub(super) meta: LogMeta,
    /// The entries after that start.
    pub(super) entries: Vec<StoredEntry>,
}

/// A valid record.
struct FoundRecord {
    file_number: u64,
    /// `None` in the files of copies.
    meta: Option<LogMeta>,
    written: Vec<EntryRun>,
}

/// An entry as it was at the end of a run.
struct EntryCandidate {
    entry: StoredEntry,
    run: usize,
}

/// Reads the log of the data folder `data_id`, in which record `noted` was durable. Returns `None`
/// if its last record, or an entry after `applied`, is lost or in doubt.
pub(super) fn salvage(
    folder: &Path,
    data_id: DataId,
    noted: u64,
    applied: LogPosition,
) -> Result<Option<SalvagedLog>, StorageError> {
    let kept_first = applied.index.get();
    let mut runs: Vec<Vec<FoundRecord>> = Vec::new();
    for file in all_files(folder, REWRITE_SUFFIX)? {
        runs.push(read(&file, None, kept_first)?);
    }
    let files = all_files(folder, APPEND_SUFFIX)?;
    let mut appended = Vec::new();
    for file in &files {
        appended.extend(read(file, Some(data_id), kept_first)?);
    }
    let Some(newest) = files.last() else { return Ok(None) };
    cut_torn_tail(&mut appended, newest.number, noted);
    let Some(&FoundRecord { meta: Some(last), file_number, .. }) = appended.last() else {
        return Ok(None);
    };
    // A file is synced before the next one begins, so anything lost at its end was acknowledged.
    if last.number < noted || file_number != newest.number {
        return Ok(None);
    }
    let mut before = None;
    for found in appended {
        let number = found.number();
        match runs.last_mut() {
            Some(run) if before == Some(number - 1) => run.push(found),
            _ => runs.push(vec![found]),
        }
        before = Some(number);
    }
    Ok(entries_after(runs, last, applied))
}

impl FoundRecord {
    fn number(&self) -> u64 {
        self.meta.map_or(0, |meta| meta.number)
    }
}

/// Returns the valid records of a file. In a file of appends, which contain `data_id`, it goes on
/// after damage. In a file of copies, the value of a key could pass for a record.
fn read(
    file: &NumberedFile,
    data_id: Option<DataId>,
    kept_first: u64,
) -> Result<Vec<FoundRecord>, StorageError> {
    let mut bytes = Vec::new();
    let read = file.open()?.read_to_end(&mut bytes);
    read.map_err(|error| StorageError::io("read", &file.path, error))?;
    let decode = |bytes: &[u8]| {
        let meta = match data_id {
            Some(_) => Some(Record::find_append(bytes, file.number)?),
            None if Record::is_at(bytes, file.number) => None,
            None => return None,
        };
        let (size, items) = Record::layout(bytes)?;
        let written = entries_in(&bytes[..size], items, kept_first)?;
        let is_own = meta.is_none_or(|meta| meta.data_id == data_id);
        is_own.then_some((size, FoundRecord { file_number: file.number, meta, written }))
    };
    let mut all = Vec::new();
    let mut offset = FILE_HEADER_SIZE;
    while offset < bytes.len() {
        match decode(&bytes[offset..]) {
            Some((size, found)) => {
                all.push(found);
                offset += size;
            }
            None if data_id.is_some() => offset += 1,
            None => break,
        }
    }
    Ok(all)
}

/// Removes the records after the first missing one that is not known to have been synced.
fn cut_torn_tail(appended: &mut Vec<FoundRecord>, newest_file: u64, noted: u64) {
    let synced = appended.iter().filter_map(|found| found.meta).map(|meta| meta.synced);
    let synced = synced.fold(noted, u64::max);
    let is_torn = |pair: &[FoundRecord]| {
        let before = pair[0].number();
        let after = pair[1].number();
        pair[1].file_number == newest_file && after != before + 1 && after - 1 > synced
    };
    if let Some(index) = appended.windows(2).position(is_torn) {
        appended.truncate(index + 1);
    }
}

/// Returns the log after `applied`, if it is certain. `last` is the meta of the last record.
fn entries_after(
    runs: Vec<Vec<FoundRecord>>,
    last: LogMeta,
    applied: LogPosition,
) -> Option<SalvagedLog> {
    if applied.index >= last.last && applied.index > last.start.index {
        let meta = LogMeta { start: applied, last: applied.index, ..last };
        return Some(SalvagedLog { meta, entries: Vec::new() });
    }
    let start = if applied.index > last.start.index { applied } else { last.start };
    let mut certain = certain_entries(runs, &last);
    let before = certain.partition_point(|entry| entry.index <= start.index.get());
    let entries = certain.split_off(before);
    if entries.len() as u64 != last.last.get() - start.index.get() {
        return None;
    }
    // After a crash during the installation of a snapshot, the log may contradict the state.
    let has_term = |entry: &StoredEntry| entry.term == start.term.get();
    let continues_state = start == last.start
        || last.hard_state.commit >= start.index
        || certain.last().is_some_and(has_term)
        || entries.first().is_some_and(has_term);
    continues_state.then_some(SalvagedLog { meta: LogMeta { start, ..last }, entries })
}

/// Returns the entries at the end of the log, as far back as they are certain.
fn certain_entries(runs: Vec<Vec<FoundRecord>>, last: &LogMeta) -> Vec<StoredEntry> {
    let commit_of = |run: &Vec<FoundRecord>| Some(run.last()?.meta?.hard_state.commit.get());
    let commits: Vec<u64> = runs.iter().map(|run| commit_of(run).unwrap_or(0)).collect();
    let mut candidates: Vec<EntryCandidate> = Vec::new();
    for (run, records) in runs.into_iter().enumerate() {
        let all = records.into_iter().flat_map(|found| found.written);
        for EntryRun { first, entries, .. } in all.filter(|it| it.region == last.region) {
            candidates.truncate(candidates.partition_point(|it| it.entry.index < first));
            candidates.extend(entries.into_iter().map(|entry| EntryCandidate { entry, run }));
        }
    }
    let mut certain = Vec::new();
    let mut index = last.last.get();
    let mut next = (commits.len() - 1, last.hard_state.term.get());
    for EntryCandidate { entry, run } in candidates.into_iter().rev() {
        // Only the leader of a later term replaces an entry, and none that is committed. An entry
        // also determines all before it (Raft thesis, Log Matching).
        let is_current = (run == next.0 || entry.term == next.1) || entry.index <= commits[run];
        if entry.index != index || !is_current {
            break;
        }
        next = (run, entry.term);
        index -= 1;
        certain.push(entry);
    }
    certain.reverse();
    certain
}
