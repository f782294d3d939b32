//! Compares the events that watchers got with all changes.
//!
//! The model knows every change in the order of the writes. So each response is checked by itself:
//! it covers the changes between two positions, and must contain exactly those that the watch
//! requested. The responses of one watcher are then a chain: each begins where the previous one
//! ended.

mod batch;

use quorate_kv_api::{Command, CommandResponse, KvError, WatchPosition, WatchQuery};

use super::applied::AppliedLog;
use super::history::{Call, CallEnd, Record};
use super::model::ModelChange;
use crate::response::ReadData;
use crate::timeline::describe_record;
use crate::violation::Violation;

/// One watcher.
#[derive(Clone, Debug, Default)]
pub(crate) struct Chain {
    /// The revision that it begins with; `None` if it begins after the current revision.
    pub(crate) from: Option<i64>,
    /// Its calls, by their positions in the history: first those that request the current revision,
    /// until one succeeds, then watches, of which only the last may be open.
    pub(crate) calls: Vec<usize>,
}

/// What the log contains.
struct LogFacts<'a> {
    changes: &'a [ModelChange],
    /// The newest revision.
    revision: i64,
    compactions: Vec<Compaction>,
}

/// A compaction that was applied.
#[derive(Clone, Copy, Debug)]
struct Compaction {
    /// The compact revision.
    revision: i64,
    /// The revision of the store at that time.
    head: i64,
}

/// Checks all watches of a history, and that the chains of the watchers have no gaps.
pub(crate) fn check(
    history: &[Record],
    chains: &[Chain],
    applied: &AppliedLog,
) -> Result<(), Violation> {
    let truth = LogFacts::of(applied);
    for (position, record) in history.iter().enumerate() {
        if let Call::Watch(query) | Call::WatchNow(query) = &record.call {
            let checked = check_response(record, query, &truth);
            checked.map_err(|violation| violation.about(position))?;
        }
    }
    chains.iter().try_for_each(|chain| check_chain(history, chain, applied))
}

/// Checks the responses to watches that are no calls at a member.
pub(super) fn check_batches<'a>(
    mut watches: impl Iterator<Item = (&'a WatchQuery, &'a quorate_kv_api::WatchBatch)>,
    applied: &AppliedLog,
) -> Result<(), Violation> {
    let truth = LogFacts::of(applied);
    watches.try_for_each(|(query, found)| batch::check(query, found, &truth))
}

impl<'a> LogFacts<'a> {
    fn of(applied: &'a AppliedLog) -> Self {
        let model = applied.model();
        let mut compactions = Vec::new();
        for command in applied.commands() {
            let Some(outcome) = &command.outcome else { continue };
            let Ok(CommandResponse::Compaction(compacted)) = &outcome.result else { continue };
            if let Some(Command::Compaction(request)) = Command::decode(&command.payload) {
                let head = compacted.header.revision;
                compactions.push(Compaction { revision: request.revision, head });
            }
        }
        Self { changes: model.history(), revision: model.revision(), compactions }
    }

    /// Returns the changes from one position up to another.
    fn between(&self, from: WatchPosition, next: WatchPosition) -> &'a [ModelChange] {
        let index = |position: WatchPosition| {
            let before = |change: &ModelChange| change.at < (position.revision, position.event);
            self.changes.partition_point(before)
        };
        let first = index(from);
        let end = index(next);
        &self.changes[first..end.max(first)]
    }

    /// Returns whether a store at `head` may have been compacted at exactly this revision.
    fn was_compacted_at(&self, revision: i64, head: i64) -> bool {
        self.compactions.iter().any(|one| one.revision == revision && one.head <= head)
    }

    /// Returns whether a store at `head` may omit a change. A compaction keeps deletions and
    /// current values at its own revision: a put that was superseded within the same transaction is
    /// neither.
    fn may_be_gone(&self, change: &ModelChange, head: i64) -> bool {
        let (revision, event) = change.at;
        let after = WatchPosition { revision, event: event + 1 };
        let rest = self.between(after, WatchPosition::at(revision + 1));
        change.now.is_some()
            && rest.iter().any(|later| later.key == change.key)
            && self.was_compacted_at(revision, head)
    }
}

/// Checks one response to a watch.
fn check_response(
    record: &Record,
    query: &WatchQuery,
    truth: &LogFacts<'_>,
) -> Result<(), Violation> {
    let delivered = match record.ending() {
        Some(CallEnd::Read(delivered)) => delivered,
        Some(CallEnd::Failed) | None => return Ok(()),
        Some(CallEnd::Reply(_) | CallEnd::Refused(_) | CallEnd::Unknown | CallEnd::Lost) => {
            let detail = format!("not a valid end of a watch: {}", describe_record(record));
            return Err(Violation::new("watch-end", detail));
        }
    };
    let empty = query.span.is_empty();
    match delivered {
        Ok(ReadData::Watch(batch)) if !empty => {
            batch::check(query, batch, truth).map_err(|mut violation| {
                violation.detail += &format!(": {batch:?} of {query:?}: ");
                violation.detail += &describe_record(record);
                violation
            })
        }
        Err(KvError::EmptyWatchRange) if empty => Ok(()),
        Err(KvError::Compacted { requested, compact_revision }) if !empty => {
            // While it waited it may have advanced with the store.
            let fits = requested >= &query.from.revision && requested < &(*compact_revision).max(0);
            let known = truth.compactions.iter().any(|one| one.revision == *compact_revision);
            Violation::unless(fits && (known || *requested < 0), "watch-compacted", || {
                format!("no such compaction: {}, requested with {query:?}", describe_record(record))
            })
        }
        _ => {
            let detail = format!("not a response to a watch: {}", describe_record(record));
            Err(Violation::new("watch-end", detail))
        }
    }
}

/// Checks that the calls of a watcher skip no event and repeat none, and that a watch from the
/// current revision skips no write that was called later.
fn check_chain(history: &[Record], chain: &Chain, applied: &AppliedLog) -> Result<(), Violation> {
    let mut position = chain.from.map(WatchPosition::at);
    for number in &chain.calls {
        let record = &history[*number];
        let query = match &record.call {
            Call::Watch(query) | Call::WatchNow(query) => query,
            _ => {
                if let Some(CallEnd::Read(Ok(ReadData::Range(range)))) = record.ending() {
                    let now = range.header.revision;
                    let checked = check_now(history, record, now, applied);
                    checked.map_err(|violation| violation.about(*number))?;
                    position = Some(WatchPosition::at(now + 1));
                }
                continue;
            }
        };
        let Some(expected) = position.filter(|position| *position == query.from) else {
            let due = format!("it must continue at {position:?}: {query:?}");
            let detail = format!("{due}, {}", describe_record(record));
            return Err(Violation::new("watch-resume", detail).about(*number));
        };
        position = Some(match record.ending() {
            Some(CallEnd::Read(Ok(ReadData::Watch(batch)))) => batch.next,
            Some(CallEnd::Read(Err(KvError::Compacted { compact_revision, .. }))) => {
                WatchPosition::at(*compact_revision).max(expected)
            }
            _ => expected,
        });
    }
    Ok(())
}

/// Checks that writes called after the response with the current revision come after that revision.
fn check_now(
    history: &[Record],
    asked: &Record,
    now: i64,
    applied: &AppliedLog,
) -> Result<(), Violation> {
    let Some((established, _)) = asked.ended else { return Ok(()) };
    for record in history.iter().filter(|record| record.called > established) {
        let Some(CallEnd::Reply(reply)) = record.ending() else { continue };
        let outcome = applied.command(reply.id).and_then(|(_, command)| command.outcome.as_ref());
        let changed = outcome.is_some_and(|outcome| outcome.changed);
        let revision = crate::response::revision_of(&reply.result);
        let missed = changed && revision.is_some_and(|revision| revision <= now);
        Violation::unless(!missed, "watch-from-now", || {
            format!("a watch after {now} misses a later write: {}", describe_record(record))
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
