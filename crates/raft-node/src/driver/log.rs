//! The thread that writes the log, and the one that reads it for slow followers.

use quorate_storage::{LogReader, LogStore, StorageError};
use quorate_transport::Transport;
use quorate_types::LogPosition;

use super::apply::ApplyActor;
use super::mailbox::{CoreEvent, Mailbox};
use super::monitor::Monitor;
use super::stop::StopCause;
use super::sync::channel::Receiver;
use crate::core::{Append, Fetch, Input};
use crate::log_group::LogGroup;

/// A job for the log thread.
pub(super) enum LogJob {
    Append {
        append: Append,
        /// Whether this member alone is a quorum, so that the entries are committed once they are
        /// durable.
        decides_alone: bool,
    },
    Purge(LogPosition),
}

/// Writes and syncs until the consensus thread has ended. All queued appends share one sync.
pub(super) fn run<R: Send + 'static>(
    mut log: Box<dyn LogStore>,
    jobs: &Receiver<LogJob>,
    transport: &dyn Transport,
    reports: &Mailbox<R>,
    applying: &ApplyActor,
    monitor: &Monitor,
) -> Result<(), StopCause> {
    while let Ok(first) = jobs.recv() {
        let mut purge = None;
        let mut appends = Vec::new();
        let mut applies_here = false;
        for job in std::iter::once(first).chain(jobs.try_iter()) {
            match job {
                LogJob::Append { append, decides_alone } => {
                    applies_here = decides_alone && appends.is_empty();
                    appends.push(append);
                }
                LogJob::Purge(through) => {
                    purge = Some(through);
                    break;
                }
            }
        }
        let number = write(log.as_mut(), appends, transport, monitor).map_err(StopCause::Log)?;
        if let Some(number) = number {
            let appended = CoreEvent::Input(Input::Appended { number });
            if !jobs.is_empty() {
                // The next write comes first.
                reports.send(appended);
            } else if applies_here {
                applying.attend(|| reports.hand_over(appended));
            } else {
                reports.hand_over(appended);
            }
        }
        if let Some(through) = purge {
            log.purge(through).map_err(StopCause::Log)?;
        }
    }
    Ok(())
}

/// Writes appends and returns the number of the last one.
fn write(
    log: &mut dyn LogStore,
    appends: Vec<Append>,
    transport: &dyn Transport,
    monitor: &Monitor,
) -> Result<Option<u64>, StorageError> {
    let Some(LogGroup { writes, sync, messages, number }) = LogGroup::of(appends) else {
        return Ok(None);
    };
    let last = writes.len().saturating_sub(1);
    let begun = monitor.clock.now();
    for (slot, batch) in writes.iter().enumerate() {
        log.append(batch, sync && slot == last)?;
    }
    let ends = writes.last().and_then(|batch| batch.entries.last());
    let last = log.state().last;
    let written = ends.map(|entry| entry.position.index);
    assert!(written.is_none_or(|it| it == last), "{written:?} was written, the log ends at {last}");
    if sync {
        let entries = writes.iter().flat_map(|batch| &batch.entries);
        monitor.synced(begun, entries.map(|entry| entry.data.len() as u64).sum());
    }
    for outbound in messages {
        transport.send(outbound.to, outbound.message);
    }
    Ok(Some(number))
}

/// Reads entries until the consensus thread has ended.
pub(super) fn run_fetch<R>(
    reader: &dyn LogReader,
    jobs: &Receiver<Fetch>,
    reports: &Mailbox<R>,
) -> Result<(), StopCause> {
    while let Ok(Fetch { id, first, end, bytes_max }) = jobs.recv() {
        let entries = match reader.entries(first, end, bytes_max) {
            Ok(entries) => entries,
            // The entries were purged meanwhile; the follower gets a snapshot.
            Err(StorageError::NoSuchEntry { .. }) => Vec::new(),
            Err(error) if error.corruption().is_some() => {
                reports.send(CoreEvent::LogDamaged);
                continue;
            }
            Err(error) => return Err(StopCause::Log(error)),
        };
        reports.report(Input::Fetched { id, entries });
    }
    Ok(())
}
