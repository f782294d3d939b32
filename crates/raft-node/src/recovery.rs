//! Reconciles log and state when a member is opened.

#[cfg(feature = "mutants")]
mod mutations;

use bytes::Bytes;
use quorate_storage::{EntryKind, HardState, LogBatch, LogEntry, LogStore, StorageError};
use quorate_types::{CommandId, CommittedEntry, DataId, LogIndex, LogPosition, SplitMix64, Term};
use thiserror::Error;

use crate::core::{Recovered, Tail, Tuning};
use crate::machine::StateMachine;
use crate::membership::{Membership, MembershipChange};
use crate::wire::{decode_commands, from_log_entry};

/// Why a member cannot be opened from the data on its disk.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// The log store failed.
    #[error("cannot read the log: {0}")]
    Log(StorageError),
    /// The log was purged beyond the end of the state: one of the two is from an earlier time.
    #[error(
        "the state ends at {applied}, but the log starts after {start}: a part of the data folder \
         is missing or is an older copy"
    )]
    StateBehindLog {
        /// The last entry that the state contains.
        applied: LogPosition,
        /// The position before the first entry of the log.
        start: LogPosition,
    },
    /// There is a state but the log was never written. The log was lost, and with it this member's
    /// votes and acknowledgements.
    #[error(
        "the state ends at {applied}, but the log is missing: restore it, or let the member rejoin"
    )]
    LogMissing {
        /// The last entry that the state contains.
        applied: LogPosition,
    },
    /// The membership stored by the state machine is damaged.
    #[error("damaged membership: {detail}")]
    CorruptMembership {
        /// What is wrong.
        detail: String,
    },
}

impl RecoveryError {
    /// Returns `false`: the same data fail again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: starting a member writes nothing on behalf of a caller.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

/// Reads the log and reconciles it with the state at `applied`. Of the entries that the state
/// already contains, only the newest `log_cache_size` bytes stay in memory.
///
/// A crash while a snapshot is being installed leaves the new state beside the old log. The state
/// is committed data, so the log is durably reset to start after it before anything else happens.
///
/// A store that keeps only a part of its last write may hold entries of a term without the term
/// itself. No message of that term was sent, because its write did not complete. So the member
/// adopts the term without a vote.
///
/// # Errors
///
/// [`RecoveryError`] if log and state do not match or cannot be read.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M27a))]
pub fn recover(
    log: &mut dyn LogStore,
    applied: LogPosition,
    membership: &Bytes,
    tuning: &Tuning,
) -> Result<Recovered, RecoveryError> {
    let start = log.state().start;
    if applied.index < start.index {
        return Err(RecoveryError::StateBehindLog { applied, start });
    }
    if applied != LogPosition::default() && log.state().incarnation == 0 {
        return Err(RecoveryError::LogMissing { applied });
    }
    let mut tail = read_tail(log, applied.index, tuning)?;
    let contained = tail.position(applied.index) == Some(applied);
    if !contained {
        let mut hard_state = not_before(log.state().hard_state, applied.term);
        hard_state.commit = applied.index;
        let reset =
            LogBatch { hard_state: Some(hard_state), reset: Some(applied), entries: Vec::new() };
        log.append(&reset, true).map_err(RecoveryError::Log)?;
        tail = Tail::new(applied, applied.index);
    }
    let written = log.state().hard_state;
    let newest = tail.position(LogIndex::new(tail.last())).map_or(written.term, |last| last.term);
    let hard_state = not_before(written, newest);
    if hard_state != written {
        let batch = LogBatch { hard_state: Some(hard_state), ..LogBatch::default() };
        log.append(&batch, true).map_err(RecoveryError::Log)?;
    }
    let start = log.state().start;
    let last = log.state().last;
    assert!(tail.last() == last.get(), "read up to {} of {last}", tail.last());
    assert!(applied.index <= last, "the state stands at {applied}, the log after {start}");
    let membership = match membership.is_empty() {
        true => None,
        false => Some(
            Membership::decode(membership)
                .map_err(|detail| RecoveryError::CorruptMembership { detail })?,
        ),
    };
    Ok(Recovered { log: log.state(), tail, applied, membership, has_state: true })
}

/// Does the same for a state machine. If its state is behind the log and waits for its repair, the
/// member will ask its peers for a snapshot.
///
/// # Errors
///
/// As [`recover`].
pub fn recover_machine(
    log: &mut dyn LogStore,
    machine: &impl StateMachine,
    tuning: &Tuning,
) -> Result<Recovered, RecoveryError> {
    let start = log.state().start;
    let awaits_repair = machine.damage_handler().is_some_and(|handler| handler.awaits_repair());
    if awaits_repair && machine.applied().index < start.index {
        return Ok(Recovered { has_state: false, ..recover(log, start, &Bytes::new(), tuning)? });
    }
    recover(log, machine.applied(), &machine.membership(), tuning)
}

/// Begins the next incarnation of a member on the data folder `data` and returns its number. The
/// number of the first incarnation derives from the folder's random id. So a member that lost its
/// folder does not reuse its command ids, while two copies of one folder count the same numbers, by
/// which they are detected.
///
/// # Errors
///
/// [`StorageError::Io`].
#[cfg_attr(feature = "mutants", quorate_types::seeded(M161, M312))]
pub fn begin(log: &mut dyn LogStore, data: DataId) -> Result<u64, StorageError> {
    if log.state().incarnation > 0 {
        return log.begin();
    }
    let first = 1 + SplitMix64::new(data.get()).below(CommandId::FIRST_INCARNATION_MAX);
    log.begin_at(first)
}

/// Returns `hard_state` with its term raised to at least `term`. The vote is cleared, because this
/// member cannot have voted in a term that was not written.
fn not_before(hard_state: HardState, term: Term) -> HardState {
    match hard_state.term < term {
        true => HardState { term, vote: 0, ..hard_state },
        false => hard_state,
    }
}

/// Reads the log in chunks, so that entries applied long ago are never all in memory.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M32))]
fn read_tail(
    log: &dyn LogStore,
    applied: LogIndex,
    tuning: &Tuning,
) -> Result<Tail, RecoveryError> {
    let state = log.state();
    let mut tail = Tail::new(state.start, applied);
    let reader = log.reader();
    let mut next = state.start.index.next();
    let end = state.last.next();
    while next < end {
        let chunk = match reader.entries(next, end, tuning.log_read_size.bytes()) {
            Ok(chunk) => chunk,
            Err(error) => return Err(RecoveryError::Log(error)),
        };
        assert!(!chunk.is_empty(), "the log store returned no entry from {next}");
        next = chunk.last().map_or(end, |entry| entry.position.index.next());
        tail.append(&chunk.iter().map(from_log_entry).collect::<Vec<_>>());
        tail.shrink(tuning.log_cache_size.bytes());
    }
    Ok(tail)
}

/// Decodes the commands of a log entry.
///
/// # Errors
///
/// A description of what is wrong with the entry. Entries are checked before they are proposed, so
/// an error means that the log or the proposer is damaged.
pub fn committed_entry(entry: LogEntry) -> Result<CommittedEntry, String> {
    let LogEntry { position, kind, data } = entry;
    match kind {
        EntryKind::Normal => {
            let commands = decode_commands(&data).map_err(|e| format!("{position}: {e}"))?;
            Ok(CommittedEntry { position, commands, membership: None })
        }
        EntryKind::Membership => {
            let (_, result) =
                MembershipChange::decode(&data).map_err(|e| format!("{position}: {e}"))?;
            Ok(CommittedEntry { position, commands: Vec::new(), membership: Some(result.encode()) })
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_storage::memory::MemoryLog;
    use quorate_types::ByteSize;

    use super::*;

    #[test]
    fn a_log_is_read_completely_in_chunks_of_any_size() {
        let entry = |index| LogEntry {
            position: LogPosition::new(Term::new(1), LogIndex::new(index)),
            kind: EntryKind::Normal,
            data: vec![0; 10].into(),
        };
        let mut log = MemoryLog::new();
        let batch = LogBatch { entries: (1..=10).map(entry).collect(), ..LogBatch::default() };
        log.append(&batch, true).expect("memory does not fail");
        for size in [0, 10, 25, 99, 100] {
            let tuning = Tuning { log_read_size: ByteSize::new(size), ..Tuning::default() };
            let found = recover(&mut log, LogPosition::default(), &Bytes::new(), &tuning);
            assert_eq!(found.expect("a sound log").tail.last(), 10, "{size} bytes at once");
        }
    }
    #[test]
    fn a_term_known_only_from_entries_is_adopted_without_a_vote() {
        let entry = LogEntry {
            position: LogPosition::new(Term::new(3), LogIndex::new(1)),
            kind: EntryKind::Normal,
            data: Bytes::new(),
        };
        let old = HardState { term: Term::new(2), vote: 7, commit: LogIndex::default() };
        let batch = LogBatch { hard_state: Some(old), reset: None, entries: vec![entry] };
        let mut log = MemoryLog::new();
        log.append(&batch, true).expect("memory does not fail");
        let tuning = Tuning::default();
        let found = recover(&mut log, LogPosition::default(), &Bytes::new(), &tuning);
        let raised = HardState { term: Term::new(3), vote: 0, ..old };
        assert_eq!(found.expect("a sound log").log.hard_state, raised);
        assert_eq!(log.state().hard_state, raised, "and is durable before anything is said");
    }
}
