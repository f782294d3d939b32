//! The size of the log, and the index at which to cut it to a given size.

use std::collections::VecDeque;

/// Cumulative sizes of log entries, recorded every few kilobytes, so that a log of a gigabyte needs
/// a megabyte here.
pub(crate) struct LogSizes {
    /// Ascending by index and by total. The first mark is the start of the log.
    marks: VecDeque<SizeMark>,
    /// For each power of two, the index of the last entry whose size is rounded up to it.
    last_of_size: [u64; 64],
    /// The size of all entries ever added, without those that were overwritten.
    total: u64,
}

#[derive(Clone, Copy)]
struct SizeMark {
    index: u64,
    /// The value of `total` including the entry at `index`.
    total: u64,
}

impl LogSizes {
    /// Creates the sizes of an empty log that starts after `start`.
    pub(crate) fn new(start: u64) -> Self {
        Self {
            marks: VecDeque::from([SizeMark { index: start, total: 0 }]),
            last_of_size: [0; 64],
            total: 0,
        }
    }

    /// Adds the entry at `index`.
    pub(crate) fn add(&mut self, index: u64, size: u64) {
        self.total += size;
        self.last_of_size[size.next_power_of_two().ilog2() as usize] = index;
        let last = self.marks.back().expect("the start is never dropped");
        assert!(index > last.index, "entry {index} after {}", last.index);
        if self.total - last.total >= MARK_EVERY {
            self.marks.push_back(SizeMark { index, total: self.total });
        }
    }

    /// Removes the last entry, which is at `index`.
    pub(crate) fn remove_last(&mut self, index: u64, size: u64) {
        self.total -= size;
        while self.marks.len() > 1 && self.marks.back().is_some_and(|mark| mark.index >= index) {
            self.marks.pop_back();
        }
    }

    /// Removes all entries up to and including `through`.
    pub(crate) fn purge(&mut self, through: u64) {
        let mut start = SizeMark { index: through, total: 0 };
        while self.marks.front().is_some_and(|mark| mark.index <= through) {
            start.total = self.marks.pop_front().expect("just seen").total;
        }
        self.marks.push_front(start);
    }

    /// Returns the size of all entries in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.total - self.marks.front().map_or(0, |start| start.total)
    }

    /// Returns the first index after which the log holds at most `size_max` bytes, or a few
    /// kilobytes more.
    pub(crate) fn cut(&self, size_max: u64) -> u64 {
        let slot = self.marks.partition_point(|mark| self.total - mark.total > size_max);
        self.marks[slot.min(self.marks.len() - 1)].index
    }

    /// Returns the size of the entries after `index`, or up to a few kilobytes more.
    pub(crate) fn after(&self, index: u64) -> u64 {
        let slot = self.marks.partition_point(|mark| mark.index <= index);
        self.total - self.marks[slot.saturating_sub(1)].total
    }

    /// Returns the size of the largest entry after `index`, rounded up to a power of two.
    pub(crate) fn largest_after(&self, index: u64) -> u64 {
        self.last_of_size.iter().rposition(|last| *last > index).map_or(0, |power| 1 << power)
    }
}

/// The distance between marks in bytes. Every result is off by at most this and the size of one
/// entry.
const MARK_EVERY: u64 = 16 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_the_log_to_the_given_size() {
        let mut sizes = LogSizes::new(10);
        (11..=20).for_each(|index| sizes.add(index, MARK_EVERY));
        assert_eq!(sizes.cut(10 * MARK_EVERY), 10);
        assert_eq!(sizes.cut(3 * MARK_EVERY), 17);
        assert_eq!(sizes.cut(0), 20);
        assert_eq!(sizes.after(17), 3 * MARK_EVERY);
        sizes.purge(15);
        assert_eq!((sizes.cut(u64::MAX), sizes.after(15)), (15, 5 * MARK_EVERY));
        (18..=20).rev().for_each(|index| sizes.remove_last(index, MARK_EVERY));
        assert_eq!((sizes.cut(MARK_EVERY), sizes.after(15)), (16, 2 * MARK_EVERY));
        sizes.add(18, 1);
        assert_eq!(sizes.after(17), 1);
    }

    #[test]
    fn sizes_are_exact_to_the_distance_between_marks() {
        let mut sizes = LogSizes::new(0);
        (1..=100).for_each(|index| sizes.add(index, 1_000));
        let left = 100_000 - 1_000 * sizes.cut(50_000);
        assert!((50_000 - MARK_EVERY..=50_000).contains(&left), "{left}");
        sizes.purge(100);
        assert_eq!(sizes.cut(u64::MAX), 100);
    }
}
