//! Reading of entries from raft-engine.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_types::{LogIndex, LogPosition, Term};
use raft::eraftpb::{Entry, EntryType};
use raft_engine::MessageExt;

use super::store::{OpenLog, panic_text};
use crate::job_thread::JobThread;
use crate::log::check_range;
use crate::{EntryKind, LogEntry, LogReader, Repair, ScrubStep, StorageError};

/// Tells raft-engine how to get the index of an entry.
pub(super) struct RaftEntry;

impl MessageExt for RaftEntry {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

/// The reader that [`RaftEngineLog`](super::RaftEngineLog) returns.
pub(super) struct RaftEngineLogReader {
    pub(super) shared: Arc<OpenLog>,
    /// Started by the first read. raft-engine caches the last block in a thread-local variable
    /// without recording which log it is from, so no other log may use this thread.
    pub(super) thread: Mutex<Option<JobThread>>,
}

impl LogReader for RaftEngineLogReader {
    fn entries(
        &self,
        first: LogIndex,
        end: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<LogEntry>, StorageError> {
        let shared = &self.shared;
        shared.latch.check()?;
        let mut thread = self.thread.lock();
        // Locked until the end, so that no entries are replaced and no files removed meanwhile.
        let _unchanged = shared.changes.read();
        let (state, region) = shared.state();
        if !check_range(&state, first, end)? {
            return Ok(Vec::new());
        }
        let thread = match &mut *thread {
            Some(thread) => thread,
            none => none.insert(
                JobThread::start("quorate-log-read")
                    .map_err(|error| StorageError::io("read", &shared.path, error))?,
            ),
        };
        let log = shared.clone();
        let read = move || fetch(&log, region, first.get(), end.get(), bytes_max);
        let entries = catch_unwind(AssertUnwindSafe(|| thread.run(read)))
            .unwrap_or_else(|panic| Err(shared.corrupt(panic_text(&*panic))));
        entries.inspect_err(|failure| _ = shared.note_damage(failure))
    }

    fn scrub(&self, from: &[u8]) -> Result<ScrubStep, StorageError> {
        self.shared.scrub(from)
    }

    fn take_repairs(&self) -> Vec<Repair> {
        std::mem::take(&mut self.shared.findings.lock().unreported)
    }
}

/// Fetches entries while their data fits into `bytes_max`, but at least one.
fn fetch(
    shared: &OpenLog,
    region: u64,
    first: u64,
    end: u64,
    bytes_max: u64,
) -> Result<Vec<LogEntry>, StorageError> {
    let mut entries: Vec<LogEntry> = Vec::new();
    let mut left = bytes_max;
    let mut next = first;
    while next < end {
        // raft-engine counts encoded bytes, which exceed those of the data, and adds them up in 32
        // bits: so it takes several rounds to use up the limit.
        let round_max = usize::try_from(left.min(ROUND_SIZE)).unwrap_or(usize::MAX);
        let mut round = Vec::new();
        shared
            .engine()
            .fetch_entries_to::<RaftEntry>(region, next, end, Some(round_max), &mut round)
            .map_err(|error| missing(shared, next, end, error))?;
        for entry in round {
            let size = entry.data.len() as u64;
            if size > left && !entries.is_empty() {
                return Ok(entries);
            }
            entries.push(decode(shared, entry, next)?);
            next += 1;
            let Some(rest) = left.checked_sub(size) else {
                // The first entry is always returned; if it exceeds the limit, not even an empty
                // one may follow.
                return Ok(entries);
            };
            left = rest;
        }
    }
    Ok(entries)
}

/// Returns why the entries from `next` on could not be fetched: a purge may have removed them
/// meanwhile.
fn missing(shared: &OpenLog, next: u64, end: u64, error: raft_engine::Error) -> StorageError {
    use raft_engine::Error::{EntryCompacted, EntryNotFound};
    if !matches!(error, EntryCompacted | EntryNotFound) {
        return shared.translate("read", error);
    }
    let (state, _) = shared.state();
    match check_range(&state, LogIndex::new(next), LogIndex::new(end)) {
        Err(error) => error,
        Ok(_) => shared.corrupt(format!("entry {next} is missing from {state:?}")),
    }
}

/// Converts an entry into the type that raft-engine stores.
pub(super) fn encode(entry: &LogEntry) -> Entry {
    let entry_type = match entry.kind {
        EntryKind::Normal => EntryType::EntryNormal,
        EntryKind::Membership => EntryType::EntryConfChangeV2,
    };
    let mut encoded = Entry::default();
    encoded.set_entry_type(entry_type);
    encoded.term = entry.position.term.get();
    encoded.index = entry.position.index.get();
    encoded.data = entry.data.clone();
    encoded
}

fn decode(shared: &OpenLog, entry: Entry, index: u64) -> Result<LogEntry, StorageError> {
    if entry.index != index {
        return Err(shared.corrupt(format!("found entry {}, expected {index}", entry.index)));
    }
    let kind = match entry.get_entry_type() {
        EntryType::EntryNormal => EntryKind::Normal,
        EntryType::EntryConfChangeV2 => EntryKind::Membership,
        other => return Err(shared.corrupt(format!("entry {index} has the type {other:?}"))),
    };
    let position = LogPosition::new(Term::new(entry.term), LogIndex::new(index));
    Ok(LogEntry { position, kind, data: entry.data })
}

/// The most encoded bytes that one round fetches.
const ROUND_SIZE: u64 = 16 << 20;
