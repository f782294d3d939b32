//! How large a state in memory may grow, by what its container really uses.
//!
//! ```text
//! 0                                   ceiling         brink    limit
//! |-- application, member, state --|-----|-- for peaks --|--------|
//!                                 used
//! ```
//!
//! The state may take what is free below the ceiling. It may also take what it has freed itself:
//! an allocator keeps such memory, so the container still counts it. But that memory may be in
//! pieces that are too small. So it counts less the nearer the use comes to the brink.

/// The memory of a container, in bytes. Not for applications.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ContainerUse {
    /// Beyond this, its processes are killed or throttled.
    pub limit: u64,
    /// What they use, without the pages of files.
    pub used: u64,
}

/// Estimates the memory that the allocator has for the rows of the state. It reads no clock.
#[derive(Debug, Default)]
pub(crate) struct RowHeap {
    /// The largest size of the state, less what the process has given back since.
    size: u64,
    /// The least use of the container since the state had that size.
    used_min: u64,
}

impl ContainerUse {
    /// Returns the memory above the ceiling. It is for requests in flight, for the reserve, for
    /// peaks of the application, and for the pages of the program.
    fn headroom(self) -> u64 {
        (self.limit / 16 * 3).min(HEADROOM_MAX)
    }

    fn ceiling(self) -> u64 {
        self.limit - self.headroom()
    }

    fn brink(self) -> u64 {
        self.limit - self.headroom() / 3
    }

    /// Returns whether caches should be small. They grow again only when that leaves a margin.
    pub(crate) fn is_tight(self, was_tight: bool) -> bool {
        let margin = if was_tight { 2 * self.headroom() } else { self.headroom() };
        self.used + margin > self.ceiling()
    }
}

impl RowHeap {
    /// Returns the bytes that a state may take in all, which has `size` bytes now.
    pub(crate) fn capacity(&mut self, size: u64, container: ContainerUse) -> u64 {
        let used = container.used;
        if used < self.used_min {
            self.size = self.size.saturating_sub(self.used_min - used);
            self.used_min = used;
        }
        if size >= self.size {
            *self = Self { size, used_min: used };
        }
        let freed = u128::from(self.size - size);
        let span = (container.brink() - container.ceiling()).max(1);
        let left = container.brink().saturating_sub(used).min(span);
        let reusable = (freed * u128::from(left) / u128::from(span)) as u64;
        (size + reusable + container.ceiling()).saturating_sub(used)
    }

    /// Returns what the container uses besides the rows.
    pub(crate) fn others(&self, container: ContainerUse) -> u64 {
        container.used.saturating_sub(self.size)
    }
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
        for (size, used) in samples {
            capacity =
                heap.capacity(size << 20, ContainerUse { limit: 256 << 20, used: used << 20 });
        }
        capacity >> 20
    }

    #[test]
    fn the_state_gets_what_the_others_leave_below_the_ceiling() {
        assert_eq!(capacity_after(&[(0, 20)]), 188);
        assert_eq!(capacity_after(&[(0, 20), (50, 170)]), 88);
        assert_eq!(capacity_after(&[(50, 230)]), 28);
    }

    #[test]
    fn freed_rows_count_once_whether_the_allocator_keeps_them_or_not() {
        assert_eq!(capacity_after(&[(88, 208), (0, 208)]), 88);
        assert_eq!(capacity_after(&[(88, 208), (0, 120)]), 88);
        assert_eq!(capacity_after(&[(88, 208), (0, 120), (0, 200)]), 8);
    }

    #[test]
    fn a_peak_of_the_application_leaves_no_trace() {
        assert_eq!(capacity_after(&[(88, 208), (10, 208), (10, 240)]), 0);
        assert_eq!(capacity_after(&[(88, 208), (10, 208), (10, 240), (10, 208)]), 88);
    }

    #[test]
    fn growth_ends_before_the_brink_if_freed_rows_are_of_no_use() {
        let size = (0..).find(|size| capacity_after(&[(150, 208), (*size, 208 + size)]) <= *size);
        assert!(size < Some(32), "{size:?}");
    }
}
