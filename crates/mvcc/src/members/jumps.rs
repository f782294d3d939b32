//! How far the revision jumps when a cluster first leads after a loss.
//!
//! It jumps to the time of day in microseconds, which no earlier cluster has passed by writing. If
//! its fixed gap has taken it beyond that, it jumps by half of the time since the last jump of its
//! data. Either way, a later recovery from the same data begins above an earlier one.

/// What the state knows of its jumps.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct JumpRecord {
    /// Whether the cluster takes no write before the next one.
    #[prost(bool, tag = "1")]
    pub(crate) is_due: bool,
    /// The latest plausible time of one, in microseconds since 1970.
    #[prost(uint64, tag = "2")]
    time_us: u64,
}

impl JumpRecord {
    /// Returns the distance of a jump from `revision` at a time of day, and the record after it.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M529))]
    pub(crate) fn jump(self, revision: i64, time_us: u64) -> (u64, Self) {
        let is_plausible = (self.time_us..TIME_US_END).contains(&time_us);
        let revision = revision.unsigned_abs();
        let distance = if is_plausible {
            time_us.saturating_sub(revision).max((time_us - self.time_us) / 2)
        } else {
            time_us % SHORT_JUMP_END
        };
        let room = EXACT_NUMBERS_END.saturating_sub(revision);
        let time_us = if is_plausible { time_us } else { self.time_us };
        (distance.min(room / 2), Self { is_due: false, time_us })
    }
}

/// JavaScript and many readers of JSON round larger numbers.
const EXACT_NUMBERS_END: u64 = 1 << 53;

/// In the year 2112.
const TIME_US_END: u64 = EXACT_NUMBERS_END / 2;

/// A clock that is far off still runs. Its jumps repeat only after twelve days.
const SHORT_JUMP_END: u64 = 1 << 40;

#[cfg(test)]
mod tests {
    use quorate_types::SplitMix64;

    use super::*;

    const TODAY_US: u64 = 1_800_000_000_000_000;

    #[test]
    fn a_later_jump_from_the_same_data_goes_further_with_any_clock() {
        let (_, earlier) = JumpRecord::default().jump(1, TODAY_US);
        for record in [JumpRecord::default(), earlier] {
            for time_us in [5, TODAY_US - 60_000_000, TODAY_US + 1, u64::MAX / 3] {
                let [first, second] = [0, 1_000_000].map(|later| record.jump(7, time_us + later).0);
                assert!(second >= first + 500_000, "{record:?} at {time_us}");
            }
        }
    }

    #[test]
    fn old_data_overtake_all_that_has_followed_them() {
        let recover = |(revision, record): (u64, JumpRecord), minutes: u64| {
            let after_gap = revision + (1 << 32);
            let (distance, record) = record.jump(after_gap as i64, TODAY_US + minutes * 60_000_000);
            (after_gap + distance + 1_000_000, record)
        };
        let old = (7, JumpRecord::default());
        let first = recover(old, 0);
        let again = Vec::from_iter((1..300).map(|minutes| recover(first, minutes).0));
        assert!(again.is_sorted_by(|one, next| one < next) && first.0 < again[0]);
        let third = recover(recover(first, 200), 400);
        assert!(recover(old, 401).0 > third.0);
    }

    #[test]
    fn a_thousand_recoveries_with_any_clocks_keep_revisions_exact() {
        let mut random = SplitMix64::new(1);
        let mut record = JumpRecord::default();
        let mut revision = 1;
        for _ in 0..1_000 {
            let distance;
            (distance, record) = record.jump(revision, random.draw() >> (random.draw() % 20));
            revision += (distance + (1 << 32)) as i64;
        }
        assert!(revision < 1 << 53, "{revision}");
        assert_eq!(record.jump(1 << 60, TODAY_US).0, 0);
    }
}
