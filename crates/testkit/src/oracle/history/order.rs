//! Checks that what clients observe moves forward in time.
//!
//! Every response belongs to a moment of the log: that of a command to the one right after it was
//! applied, that of a read to one at which the store was in the reported state. So changes that
//! make no revision, such as the end of a lease, have their position in time, too.

use std::collections::BTreeMap;

use quorate_types::Instant;

use super::reads;
use super::writes::CommandCalls;
use crate::oracle::applied::AppliedLog;
use crate::oracle::history::{Call, CallEnd, Record};
use crate::oracle::model::{Model, Moment, Moments};
use crate::response::{ReadData, revision_of, revision_of_refusal};
use crate::timeline::describe_record;
use crate::violation::Violation;

/// The newest moment that any client has observed, and the call that returned it.
#[derive(Clone, Copy, Debug, Default)]
struct NewestMoment {
    moment: Moment,
    call: Option<usize>,
}

/// What the clients of one incarnation of a member have observed.
#[derive(Clone, Copy, Debug, Default)]
struct ObservedState {
    /// Time of the last response.
    at: Instant,
    /// What was known before that time.
    before: NewestMoment,
    /// What is known since that time.
    now: NewestMoment,
}

/// Returns the store revision at which a read was served, if the response contains it. A read at an
/// older revision returns it, too, so its position in time is known.
pub(super) fn head(record: &Record) -> Option<i64> {
    match (&record.call, record.ending()?) {
        (Call::Hash(0), CallEnd::Read(Ok(ReadData::Hash(hash)))) => Some(hash.revision),
        (_, CallEnd::Read(Ok(found))) => found.head(),
        (_, CallEnd::Read(Err(cause))) => revision_of_refusal(cause),
        _ => None,
    }
}

/// Checks the content and the order of all responses. A call that begins after a response must not
/// observe an earlier moment than that response, and a command must make a later one. Reads that
/// may be stale are only compared with earlier responses of the same member. No response may depend
/// on a call that was made later.
pub(super) fn check(
    history: &[Record],
    applied: &AppliedLog,
    callers: &CommandCalls,
) -> Result<(), Violation> {
    let mut events: Vec<(Instant, bool, usize)> = Vec::with_capacity(history.len() * 2);
    for (call, record) in history.iter().enumerate() {
        events.push((record.called, false, call));
        if let Some((at, _)) = &record.ended {
            events.push((*at, true, call));
        }
    }
    // Calls at the same time as responses come first: they may have overlapped.
    events.sort_unstable();
    let mut known = NewestMoment::default();
    let mut known_at_call = vec![known; history.len()];
    let mut shown: BTreeMap<(usize, u64), ObservedState> = BTreeMap::new();
    for (at, is_end, call) in events {
        if !is_end {
            known_at_call[call] = known;
            continue;
        }
        let record = &history[call];
        let shown = shown.entry((record.member, record.incarnation)).or_default();
        let search = MomentSearch {
            record,
            applied,
            callers,
            known: known_at_call[call],
            shown: shown.before(at),
            last: callers.last_moment(at),
        };
        let reported = search.moment().map_err(|violation| violation.about(call))?;
        if let Some(moment) = reported {
            let reported = NewestMoment { moment, call: Some(call) };
            known = known.later(reported);
            // An early response does not come from the state of its member.
            if !matches!(record.ending(), Some(CallEnd::Reply(reply)) if reply.is_early) {
                shown.now = shown.now.later(reported);
            }
        }
    }
    Ok(())
}

impl NewestMoment {
    fn later(self, other: Self) -> Self {
        if other.moment > self.moment { other } else { self }
    }
}

impl ObservedState {
    /// Returns what was known before `at`, the time of the next response. The order of responses at
    /// the same time is unknown.
    fn before(&mut self, at: Instant) -> NewestMoment {
        if at > self.at {
            (self.at, self.before) = (at, self.now);
        }
        self.before
    }
}

/// The search for the moment that a response belongs to.
struct MomentSearch<'a> {
    record: &'a Record,
    applied: &'a AppliedLog,
    callers: &'a CommandCalls,
    /// What any client had observed before the call.
    known: NewestMoment,
    /// What the member had returned before the response.
    shown: NewestMoment,
    /// The last moment that can have been reached by the time of the response.
    last: Moment,
}

impl MomentSearch<'_> {
    /// Returns the first moment that the response can belong to; `None` if it says nothing about
    /// the state.
    fn moment(&self) -> Result<Option<Moment>, Violation> {
        match self.record.ending() {
            Some(CallEnd::Reply(reply)) => {
                let Some((position, _)) = self.applied.command(reply.id) else { return Ok(None) };
                let moment = position + 1;
                if moment <= self.known.moment {
                    return Err(self.too_early("real-time-order", self.known));
                }
                if moment > self.last {
                    return Err(self.too_late("real-time-order"));
                }
                Ok(Some(moment))
            }
            Some(CallEnd::Read(_)) => self.moment_of_read().map(Some),
            Some(CallEnd::Refused(_) | CallEnd::Failed | CallEnd::Unknown | CallEnd::Lost)
            | None => Ok(None),
        }
    }

    fn moment_of_read(&self) -> Result<Moment, Violation> {
        let Self { record, known, shown, last, .. } = *self;
        let model = self.applied.model();
        // The progress of a watch may end within a group. No other read sees a part of one.
        let moments_of = if may_lag(record) { Model::moments_after } else { Model::moments_at };
        let all = match head(record) {
            None => reads::without_head(record, model),
            Some(revision) => moments_of(model, revision).ok_or_else(|| {
                let detail =
                    format!("revision {revision} does not exist: {}", describe_record(record));
                Violation::new("read-revision", detail)
            })?,
        };
        if let (Call::Range(read), Some(revision)) = (&record.call, head(record))
            && let Some(least) = read.at_least.filter(|least| revision < *least)
        {
            let detail =
                format!("it had to wait for revision {least}: {}", describe_record(record));
            return Err(Violation::new("read-revision", detail));
        }
        let asked = if record.call.is_local() { 0 } else { known.moment };
        let shown_before = if may_lag(record) { 0 } else { shown.moment };
        let possible = Moments { first: asked.max(shown_before), last };
        let found = all.within(possible).and_then(|moments| reads::find(record, moments, model));
        if let Some(moment) = found {
            return Ok(moment);
        }
        match reads::find(record, all, model) {
            None => Err(reads::explain(record, model)),
            Some(moment) if moment > last => Err(self.too_late("effect-after-call")),
            Some(moment) if moment < asked => Err(self.too_early("real-time-order", known)),
            Some(_) => Err(self.too_early("member-order", shown)),
        }
    }

    fn too_early(&self, checker: &'static str, known: NewestMoment) -> Violation {
        let revision = self.applied.model().head_at(known.moment);
        let detail = format!(
            "{}, expected revision {revision} as of command {} of the log, or later, which \
             another call had returned before this one: {}",
            self.found(),
            known.moment,
            describe_record(self.record)
        );
        known.call.into_iter().fold(Violation::new(checker, detail), Violation::about)
    }

    /// Returns a short description of what the client observed.
    fn found(&self) -> String {
        let revision = match self.record.ending() {
            Some(CallEnd::Reply(reply)) => revision_of(&reply.result),
            _ => head(self.record),
        };
        revision
            .map_or("found a different state".to_owned(), |found| format!("found revision {found}"))
    }

    fn too_late(&self, checker: &'static str) -> Violation {
        let found = self.found();
        let record = describe_record(self.record);
        let detail = format!("{found}, expected no effect of later calls: {record}");
        let later = self.callers.missing_after(self.last);
        later.into_iter().fold(Violation::new(checker, detail), Violation::about)
    }
}

/// Returns whether a response may be behind the store: that of a watch which reached its deadline
/// without an event says how far the watch came, not where the store was.
fn may_lag(record: &Record) -> bool {
    let is_empty =
        |found: &ReadData| matches!(found, ReadData::Watch(batch) if batch.events.is_empty());
    let found = matches!(record.ending(), Some(CallEnd::Read(Ok(found))) if is_empty(found));
    found && matches!(record.call, Call::Watch(_))
}
