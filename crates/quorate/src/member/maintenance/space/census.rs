//! Counts how much of a store that is half full is history, and how fast the rest grows.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_mvcc::{Reader, UsageScan};
use quorate_types::Instant;

use super::{SpaceFacts, SpaceUse};
use crate::member::fullness::KeyHistoryShare;
use crate::member::maintenance::GC_RECORDS_MAX;
use crate::member::memory::capacity::scaled;

#[derive(Default)]
pub(super) struct HistoryCensus {
    /// Whether the member gives up history for room.
    gives_way: bool,
    /// The size of the history that is kept, if that is limited.
    kept_size: Option<u64>,
    running: Option<UsageScan>,
    /// The beginning of the running or the last count.
    begun: CountStart,
    /// How long the last count took.
    duration: Duration,
    history_size: u64,
    /// The sizes of the state without the history that gives way, at recent counts, oldest first.
    lasting_sizes: VecDeque<(Instant, u64)>,
}

#[derive(Clone, Copy, Default)]
struct CountStart {
    at: Instant,
    revision: i64,
    collected: i64,
    /// The size of all changes by then.
    changes: u64,
}

impl HistoryCensus {
    pub(super) fn new(gives_way: bool, kept_size: Option<u64>) -> Self {
        Self { gives_way, kept_size, ..Self::default() }
    }

    /// Returns the bytes of the history at the last count.
    pub(super) fn history_size(&self) -> u64 {
        self.history_size
    }

    pub(super) fn is_counting(&self) -> bool {
        self.running.is_some()
    }

    /// Begins or continues a count, and publishes its result.
    pub(super) fn step(
        &mut self,
        facts: &SpaceFacts<'_>,
        reader: &Reader,
        space: SpaceUse,
        now: Instant,
    ) {
        if space.size < space.limit / 2 {
            let mut share = facts.room.key_history_share.lock();
            *share = KeyHistoryShare { lasting: share.lasting, ..KeyHistoryShare::default() };
            self.history_size = 0;
            self.lasting_sizes.clear();
        } else if self.running.is_none() && self.is_due(reader, space, now) {
            self.begun = CountStart {
                at: now,
                revision: reader.revision(),
                collected: reader.collected(),
                changes: reader.changes_size(),
            };
            self.running = Some(UsageScan::default());
        }
        let Some(scan) = &mut self.running else { return };
        let step = scan.step(reader, GC_RECORDS_MAX).inspect_err(|it| reader.note(it));
        if matches!(step, Ok(None)) {
            return;
        }
        self.running = None;
        self.duration = now.saturating_since(self.begun.at);
        if let Ok(Some((current, all))) = step {
            self.history_size = match reader.deletion_size() {
                Some(_) => all.saturating_sub(current).min(space.size),
                // The files are compressed, and have removed data.
                None => scaled(space.size, all.saturating_sub(current), all),
            };
            self.publish(facts, space, current, now);
        }
    }

    fn is_due(&self, reader: &Reader, space: SpaceUse, now: Instant) -> bool {
        let has_changed_much = reader.changes_size() - self.begun.changes >= space.limit / 32;
        let has_changed =
            reader.revision() != self.begun.revision || reader.collected() != self.begun.collected;
        let factor = if space.is_full { FULL_PAUSE_FACTOR } else { PAUSE_FACTOR };
        has_changed_much
            || (has_changed && now >= self.begun.at + INTERVAL + self.duration * factor)
    }

    fn publish(&mut self, facts: &SpaceFacts<'_>, space: SpaceUse, current: u64, now: Instant) {
        let SpaceUse { size, limit, .. } = space;
        let history_size = self.history_size;
        let percent = history_size * 100 / size.max(1);
        let is_large = percent >= 10 && history_size >= limit.saturating_sub(size) / 2;
        let kept = if self.gives_way { Some(0) } else { self.kept_size };
        let is_bounded = self.gives_way || kept.is_some_and(|kept| kept < limit / 4);
        // The count is not exact, so a small rest may be none.
        let has_only_deletions = self.begun.collected == self.begun.revision && percent >= 10;
        let yielding_size = if self.gives_way { history_size } else { 0 };
        let share = KeyHistoryShare {
            percent: u8::try_from(percent).ok().filter(|_| is_large && !is_bounded),
            lasting: kept.map(|kept| (current.saturating_add(kept), self.begun.changes)),
            yielding_size,
            last_deletions: has_only_deletions.then_some((self.begun.revision, history_size)),
            growth_rate: self.growth_rate(size - yielding_size, now),
        };
        *facts.room.key_history_share.lock() = share;
    }

    /// Notes the size of the lasting data. Returns their growth in a second, if there is any.
    fn growth_rate(&mut self, size: u64, now: Instant) -> Option<f64> {
        if self.lasting_sizes.back().is_none_or(|(at, _)| now >= *at + SAMPLE_INTERVAL) {
            self.lasting_sizes.push_back((now, size));
        }
        if self.lasting_sizes.len() > SAMPLES_MAX {
            self.lasting_sizes.pop_front();
        }
        let (at, first) = *self.lasting_sizes.front()?;
        (size > first && now > at).then(|| (size - first) as f64 / (now - at).as_secs_f64())
    }
}

/// The pause between counts, unless much is written.
const INTERVAL: Duration = Duration::from_secs(1);
/// After a count, so many times its duration pass before the next.
const PAUSE_FACTOR: u32 = 20;
const FULL_PAUSE_FACTOR: u32 = 4;
/// The growth is that of the last hour.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
const SAMPLES_MAX: usize = 60;
