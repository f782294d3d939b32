//! Detects that callers grow a state which already exceeds its memory.

/// The growth of a state since it has been beyond its room.
#[derive(Default)]
pub(crate) struct ExcessGrowth {
    size_min: Option<u64>,
}

impl ExcessGrowth {
    /// Records the present size. Returns whether it is so far above the least one that the members'
    /// own records cannot explain it.
    pub(crate) fn is_alarming_at(&mut self, size: u64) -> bool {
        let size_min = self.size_min.map_or(size, |least| least.min(size));
        self.size_min = Some(size_min);
        size - size_min > OWN_RECORDS_MAX
    }
}

/// Members write a few rows when they start or are elected. Those must not raise an alarm, which
/// would outlast a restart with more memory.
const OWN_RECORDS_MAX: u64 = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = 20 << 20;

    #[test]
    fn a_few_rows_raise_no_alarm_but_slow_growth_adds_up() {
        let mut growth = ExcessGrowth::default();
        assert_eq!((0..100).find(|kib| growth.is_alarming_at(SIZE + (kib << 10))), Some(65));
    }

    #[test]
    fn growth_counts_from_the_least_size() {
        let mut growth = ExcessGrowth::default();
        let alarms = [3 * SIZE, SIZE, 2 * SIZE].map(|size| growth.is_alarming_at(size));
        assert_eq!(alarms, [false, false, true]);
    }
}
