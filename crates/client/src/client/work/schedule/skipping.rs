//! Which ticks are skipped, and how that is reported.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tracing::{info, warn};

use super::record::ScheduleState;
use super::{MissedTicks, Schedule};
use crate::client::base::work_report::{WorkEntry, WorkFault};
use crate::client::keys::computed::whole_millis;

/// Finds a tick that was too late to run, until another one runs.
#[derive(Default)]
pub(super) struct SkipWatch {
    /// The tick after the latest such one, and the time of day at which that was first seen.
    seen: Option<(u64, u64)>,
}

impl Schedule {
    /// Returns whether the latest tick must not run.
    pub(super) fn is_too_late(&self, tick_ms: u64, state: &ScheduleState) -> bool {
        let MissedTicks::SkipAfter(late) = self.missed else { return false };
        let has_had_attempt = state.record.tick_ms == tick_ms && state.record.attempts > 0;
        let is_awaited = self.awaited_ms.load(Ordering::Relaxed) == tick_ms && !has_had_attempt;
        let late = if is_awaited { late.saturating_add(WAKING_TIME_MAX) } else { late };
        state.now_ms - tick_ms > whole_millis(late)
    }

    /// Returns how many ticks before `end_ms` no runner has claimed, since one was.
    pub(super) fn count_skipped(&self, state: &ScheduleState, end_ms: u64) -> u64 {
        let mut tick_ms = self.handled_until(state);
        let mut count = 0;
        while count < COUNTED_MAX
            && let Ok(next_ms) = self.cadence.after(tick_ms)
            && next_ms < end_ms
        {
            tick_ms = next_ms;
            count += 1;
        }
        count
    }

    /// Reports the ticks before the one that this runner has claimed. So each is counted once.
    pub(super) fn report_skipped(&self, count: u64, entry: &WorkEntry) {
        if count == 0 {
            return;
        }
        entry.count_skipped(count);
        let name = &entry.name;
        match self.missed {
            MissedTicks::SkipAfter(_) => {
                warn!(name, count, "ticks were too late, and have not run")
            }
            _ => info!(name, count, "ticks were missed, and the latest one runs for them"),
        }
    }

    /// Returns the time up to which all ticks were claimed, or came before this expression.
    fn handled_until(&self, ScheduleState { last, record, now_ms, .. }: &ScheduleState) -> u64 {
        let own = record.cadences.iter().find(|start| start.text == self.cadence.text());
        let Some((own, (last_ms, _))) = own.zip(last.as_ref()) else { return *now_ms };
        own.since_ms.max(*last_ms).max(record.tick_ms)
    }
}

impl SkipWatch {
    pub(super) fn fault(
        &mut self,
        schedule: &Schedule,
        state: &ScheduleState,
    ) -> Option<WorkFault> {
        let MissedTicks::SkipAfter(late) = schedule.missed else { return None };
        // No runner takes a tick before this time any more.
        let late_ms = whole_millis(late.saturating_add(WAKING_TIME_MAX));
        let end_ms = state.now_ms.saturating_sub(late_ms);
        let count = schedule.count_skipped(state, end_ms);
        let tick_ms = schedule.cadence.after(end_ms).unwrap_or(0);
        self.seen.take_if(|(known_ms, _)| count == 0 || *known_ms != tick_ms);
        if count == 0 {
            return None;
        }
        let (_, since_ms) = *self.seen.get_or_insert((tick_ms, state.now_ms));
        let is_recent = state.now_ms < since_ms + whole_millis(REPORTED_FOR);
        is_recent.then_some(WorkFault::SkippedTicks(count))
    }
}

/// A runner needs a moment to read the state and to claim, and more during an election. One that
/// takes longer was not really waiting.
const WAKING_TIME_MAX: Duration = Duration::from_secs(10);

/// The next tick may be a month away, and the alert must not last so long.
const REPORTED_FOR: Duration = Duration::from_mins(10);

/// Finding a tick of an expression takes microseconds.
const COUNTED_MAX: u64 = 10_000;
