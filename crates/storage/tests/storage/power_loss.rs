//! The log on disk and its watermark after a loss of power at any moment.

use std::sync::atomic::Ordering;

use quorate_storage::conformance::LogUnderTest;
use quorate_storage::raft_engine_log::RaftEngineLog;
use quorate_storage::{EntryKind, LogBatch, LogEntry, LogStore, StorageError};
use quorate_types::{LogIndex, LogPosition, Term};

use crate::disk::{CrashEffect, RaftEngineHarness};
use crate::log_steps::{LogModel, LogStep};

/// The changes of one run of a log: each kind of change, in several files.
fn steps() -> Vec<LogStep> {
    let mut steps = vec![LogStep::Begin];
    for round in 0..ROUNDS {
        steps.extend([
            LogStep::Append(0, 5, false),
            LogStep::HardState(round),
            LogStep::Sync,
            LogStep::Append(0, 4, false),
            // Fewer entries replace more.
            LogStep::Append(4, 2, false),
            LogStep::Append(0, 3, true),
            LogStep::HardState(round + 1),
            LogStep::Purge(6),
        ]);
    }
    steps.extend([LogStep::Reset(250, 2), LogStep::Append(0, 2, false)]);
    steps
}

/// Makes all changes until one fails. Returns the states that a loss of power may leave now: the
/// last durable one and all later ones.
fn live(log: &mut RaftEngineLog) -> Vec<LogModel> {
    let mut allowed = vec![LogModel::default()];
    for (number, step) in steps().iter().enumerate() {
        let mut next = allowed.last().expect("it is never empty").clone();
        let result = step.run(log, &next, number);
        step.run_on_model(&mut next, number);
        if result.is_ok() && step.is_durable() {
            allowed.clear();
        }
        allowed.push(next);
        if let Err(error) = result {
            assert_stopped(log, &error);
            break;
        }
    }
    allowed
}

/// Checks that the log refuses all later work and says why.
fn assert_stopped(log: &mut RaftEngineLog, error: &StorageError) {
    let is_known = matches!(error, StorageError::Io { .. } | StorageError::Stopped { .. });
    assert!(is_known, "{error:?}");
    let next = log.append(&LogBatch::default(), true);
    assert!(matches!(next, Err(StorageError::Stopped { .. })), "{next:?} after {error:?}");
}

/// Lets the power fail at an operation of the disk, and opens what is left. Returns whether there
/// was such an operation.
fn lose_power_at(operation: u64, mode: CrashEffect) -> bool {
    let context = format!("power lost at operation {operation}, {mode:?}");
    let mut harness = RaftEngineHarness::new(mode);
    harness.disk.fail(operation);
    let log = harness.try_open().map(|mut log| (live(&mut log), log));
    let (allowed, log) = match log {
        Ok((allowed, log)) => (allowed, Some(log)),
        Err(error) => {
            assert!(matches!(error, StorageError::Io { .. }), "{context}: {error:?}");
            (vec![LogModel::default()], None)
        }
    };
    let was_reached = harness.disk.was_reached(operation);
    harness.lose_power();
    drop(log);
    let opened = harness.try_open().unwrap_or_else(|error| panic!("{context}: {error:?}"));
    let found = LogModel::of(&opened);
    assert!(allowed.contains(&found), "{context}: {:?} was left", found.state);
    let opened = harness.close_and_reopen(Box::new(opened));
    assert_eq!(LogModel::of(&*opened), found, "{context}, then closed");
    was_reached
}

#[test]
fn a_log_that_loses_power_at_any_moment_opens_with_all_that_was_durable() {
    for mode in CrashEffect::ALL {
        let reached = (1..).take_while(|operation| lose_power_at(*operation, mode)).count();
        assert!(reached > 50, "there were only {reached} operations");
    }
}

/// After a purge the newest record may be the first one in its file, and the only one that is
/// needed. A thread removes the older files while it is not synced.
#[test]
fn a_file_is_removed_only_when_newer_records_are_durable() {
    let mut harness = RaftEngineHarness::new(CrashEffect::Kept);
    let mut log = harness.open();
    let mut index = 0;
    let mut append = |log: &mut dyn LogStore, size: usize| {
        index += 1;
        let position = LogPosition::new(Term::new(1), LogIndex::new(index));
        let entry = LogEntry { position, kind: EntryKind::Normal, data: vec![0; size].into() };
        log.append(&LogBatch { entries: vec![entry], ..LogBatch::default() }, false).unwrap();
        position
    };
    for _ in 0..60 {
        // More files than are kept to be used again.
        let mut last = append(&mut *log, 1);
        (0..20).for_each(|_| last = append(&mut *log, 30_000));
        // The record of the purge fills the file.
        while !(FILE_SIZE - 150..FILE_SIZE).contains(&harness.disk.end()) {
            let size = FILE_SIZE.saturating_sub(harness.disk.end() + 500);
            last = append(&mut *log, usize::try_from(size).expect("small"));
        }
        log.purge(last).unwrap();
        append(&mut *log, 1);
    }
    drop(log);
    assert!(!harness.disk.removed_early.load(Ordering::SeqCst), "a power failure loses both");
}

/// The size at which a new file is begun.
const FILE_SIZE: u64 = 64 << 10;

/// Each bug that can be built into the log must be found by these tests, or they prove nothing.
#[cfg(feature = "mutants")]
#[test]
fn known_bugs_of_the_log_are_found() {
    use quorate_types::mutants::{Mutant, Selection, select};

    use crate::log_owner::damage_to_the_last_record_of_a_closed_log_is_no_torn_tail;

    let lost_power: fn() = a_log_that_loses_power_at_any_moment_opens_with_all_that_was_durable;
    let known = [
        (Mutant::M159, lost_power),
        (Mutant::M160, damage_to_the_last_record_of_a_closed_log_is_no_torn_tail),
        (Mutant::M164, lost_power),
        (Mutant::M165, lost_power),
        (Mutant::M166, lost_power),
        (Mutant::M169, lost_power),
    ];
    for (mutant, test) in known {
        let selected = select(Selection::of(mutant));
        let found = std::panic::catch_unwind(test);
        assert!(selected.hits() > 0, "{mutant:?} was never reached");
        assert!(found.is_err(), "{mutant:?} was not found: {}", mutant.title());
    }
}

/// Enough for three files.
const ROUNDS: u8 = 8;
