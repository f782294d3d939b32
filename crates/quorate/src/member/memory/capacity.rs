//! How large a state in memory may grow, by what its container really uses.
//!
//! ```text
//! 0                                        ceiling     brink          limit
//! |-- application, member and state ----------|-----------|--------------|
//!                                               buffers     peaks, program
//! ```
//!
//! The state may take what is free below the ceiling. It may also take what it has freed itself: an
//! allocator keeps such memory, so the container still counts it. An allocator also keeps the
//! buffers of large requests, which is what the memory up to the brink is for.
//!
//! Freed memory may be in pieces that are too small. That shows when writes raise the use well
//! above the ceiling, which is called a *spill*. Growth then ends within a few MiB. The freed
//! memory counts again as the state shrinks, because the pieces join.

use crate::config::budget::FormerHeap;
use crate::config::container::Container;
use crate::member::monitoring::resources::resident_memory;

/// The memory of a container, in bytes. Not for applications.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ContainerUse {
    /// Beyond this, its processes are killed or throttled.
    pub limit: u64,
    /// What they use, without the pages of files.
    pub used: u64,
}

/// The rows of a state at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RowSample {
    pub(crate) size: u64,
    /// The largest size since the last sample.
    pub(crate) peak: u64,
    /// The size without the deletions that only a further write can remove.
    pub(crate) lasting_size: u64,
    /// The memory of all rows that were written so far.
    pub(crate) written: u64,
    /// Whether a garbage collection is in progress.
    pub(crate) has_garbage: bool,
}

/// Estimates the memory that the allocator has for the rows of the state. It reads no clock.
#[derive(Debug, Default)]
pub(crate) struct RowHeap {
    /// The largest size of the state, less what the process has given back since.
    size: u64,
    /// The least use of the container since the state had that size.
    used_min: u64,
    /// The largest size of the state since it has had no garbage.
    unswept: u64,
    /// The rise of the use that writes have caused, although there was freed memory.
    spilled: u64,
    /// The last sample, with the use then.
    last: Option<(RowSample, u64)>,
}

impl ContainerUse {
    pub(crate) fn of(container: &Container) -> Option<Self> {
        // Some sandboxes show a limit and no statistics.
        let used = container.used().or_else(resident_memory)?;
        Some(Self { limit: container.limit.bytes(), used: used.bytes() })
    }

    /// Returns the memory above the ceiling.
    fn headroom(self) -> u64 {
        (self.limit / 4).min(HEADROOM_MAX)
    }

    fn brink(self) -> u64 {
        self.limit - self.headroom() / 2
    }

    /// Returns what is left below the ceiling.
    pub(crate) fn free(self) -> u64 {
        (self.limit - self.headroom()).saturating_sub(self.used)
    }

    /// Returns the use above which a rise is a spill: half-way from the ceiling to the brink.
    fn spill_start(self) -> u64 {
        self.brink() - self.headroom() / 4
    }

    /// Returns the largest spill: a quarter of what is left, and nothing in the last MiBs.
    fn spill_max(self) -> u64 {
        (self.limit - self.headroom() / 16).saturating_sub(self.used) / 4
    }

    /// Returns whether caches should be small. A state in memory gets their room before the ceiling
    /// is reached. They grow again only when that leaves a margin.
    pub(crate) fn is_tight(self, was_tight: bool, has_state: bool) -> bool {
        let steps = u64::from(was_tight) + u64::from(has_state);
        self.free() <= steps * self.headroom() / 2
    }
}

impl RowHeap {
    /// Continues the estimate of an earlier member in the same process.
    pub(crate) fn resume(&mut self, former: FormerHeap) {
        self.size = former.size;
        self.used_min = former.used_min;
    }

    /// Returns what a later member needs for that.
    pub(crate) fn as_former(&self) -> FormerHeap {
        FormerHeap { size: self.size, used_min: self.used_min }
    }

    /// Returns the bytes that a state may take in all. What a garbage collection frees lies between
    /// the rest of the garbage, so it counts only at the end.
    pub(crate) fn capacity(&mut self, rows: RowSample, container: ContainerUse) -> u64 {
        let size = rows.size;
        self.unswept = if rows.has_garbage { self.unswept.max(size) } else { size };
        self.note_size(size.max(self.kept_of_peak(rows.peak, container.used)), container.used);
        self.note_spill(rows, container);
        let freed = self.size.saturating_sub(self.unswept);
        let spill_max = container.spill_max();
        let reusable = scaled(freed, spill_max.saturating_sub(self.spilled), spill_max);
        let excess = container.used.saturating_sub(container.brink());
        (size + reusable + container.free()).saturating_sub(excess)
    }

    /// Returns what the allocator has kept of rows that came and went between two samples, as when
    /// a member catches up with a deletion. It has kept no more than the use has risen.
    fn kept_of_peak(&self, peak: u64, used: u64) -> u64 {
        let Some((_, used_before)) = self.last.filter(|(_, before)| used > *before) else {
            return 0;
        };
        peak.min(self.size + (used - used_before))
    }

    fn note_size(&mut self, size: u64, used: u64) {
        self.size = self.size.saturating_sub(self.used_min.saturating_sub(used));
        self.used_min = self.used_min.min(used);
        if size >= self.size {
            self.size = size;
            self.used_min = used;
        }
    }

    fn note_spill(&mut self, rows: RowSample, container: ContainerUse) {
        let used = container.used;
        let Some((before, used_before)) = self.last.replace((rows, used)) else { return };
        if rows.lasting_size < before.lasting_size {
            self.spilled = scaled(self.spilled, rows.lasting_size, before.lasting_size);
        }
        let rise = used.saturating_sub(used_before.max(container.spill_start()));
        self.spilled += rise.min(rows.written - before.written);
        self.spilled = self.spilled.saturating_sub(used_before.saturating_sub(used));
    }

    /// Returns what the allocator keeps of freed rows, beside a state of `size` bytes.
    pub(crate) fn kept(&self, size: u64) -> u64 {
        self.size.saturating_sub(size)
    }

    /// Returns what the container uses besides the rows.
    pub(crate) fn others(&self, container: ContainerUse) -> u64 {
        container.used.saturating_sub(self.size)
    }
}

/// Returns `size * part / whole`, or 0 without a whole.
pub(crate) fn scaled(size: u64, part: u64, whole: u64) -> u64 {
    (u128::from(size) * u128::from(part)).checked_div(whole.into()).unwrap_or(0) as u64
}

/// The buffers of a member do not grow beyond this with its container.
const HEADROOM_MAX: u64 = 384 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the capacity after samples of the state's size and the use, in MiB of 256.
    fn capacity_after(samples: &[(u64, u64)]) -> u64 {
        let mut heap = RowHeap::default();
        let mut capacity = 0;
        let mut rows = RowSample::default();
        for (size, used) in samples {
            rows.written += (size << 20).saturating_sub(rows.size);
            rows.size = size << 20;
            rows.lasting_size = rows.size;
            let container = ContainerUse { limit: 256 << 20, used: used << 20 };
            capacity = heap.capacity(rows, container);
        }
        capacity >> 20
    }

    #[test]
    fn the_state_gets_what_the_others_leave_below_the_ceiling() {
        assert_eq!(capacity_after(&[(0, 20)]), 172);
        assert_eq!(capacity_after(&[(0, 20), (50, 170)]), 72);
        assert_eq!(capacity_after(&[(50, 220)]), 50);
        assert_eq!(capacity_after(&[(50, 240)]), 34);
    }

    #[test]
    fn freed_rows_count_once_whether_the_allocator_keeps_them_or_not() {
        assert_eq!(capacity_after(&[(72, 192), (0, 192)]), 72);
        assert_eq!(capacity_after(&[(72, 192), (0, 120)]), 72);
        assert_eq!(capacity_after(&[(72, 192), (0, 120), (0, 182)]), 10);
    }

    #[test]
    fn rows_that_came_and_went_between_two_samples_count_as_far_as_the_use_has_risen() {
        for used in [120, 150, 192, 220] {
            let mut heap = RowHeap::default();
            heap.capacity(RowSample::default(), ContainerUse { limit: 256, used: 120 });
            let rows = RowSample { size: 0, peak: 72, ..RowSample::default() };
            assert_eq!(heap.capacity(rows, ContainerUse { limit: 256, used }), 72, "{used}");
        }
    }

    #[test]
    fn rows_count_as_freed_when_all_garbage_is_collected() {
        let mut heap = RowHeap::default();
        let container = ContainerUse { limit: 256, used: 192 };
        let steps = [(72, false), (40, true), (10, true), (10, false)];
        let samples = steps.map(|(size, has_garbage)| RowSample {
            size,
            lasting_size: size,
            has_garbage,
            ..RowSample::default()
        });
        assert_eq!(samples.map(|rows| heap.capacity(rows, container)), [72, 40, 10, 72]);
    }

    #[test]
    fn a_peak_of_the_application_leaves_no_trace() {
        assert_eq!(capacity_after(&[(72, 192), (10, 192), (10, 240)]), 56);
        assert_eq!(capacity_after(&[(72, 192), (10, 192), (10, 253)]), 0);
        assert_eq!(capacity_after(&[(72, 192), (10, 192), (11, 250), (11, 192)]), 72);
    }

    #[test]
    fn growth_ends_early_if_freed_rows_are_of_no_use_and_resumes_after_a_deletion() {
        let mut samples = vec![(172, 192), (5, 192)];
        let mut size = 5;
        let mut used = 192;
        while capacity_after(&samples) > size {
            size += 1;
            used += 1;
            samples.push((size, used));
        }
        assert_eq!(used, 217);
        samples.push((0, used));
        assert_eq!(capacity_after(&samples), 172);
    }
}
