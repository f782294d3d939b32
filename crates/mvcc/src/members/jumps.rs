//! How far the revision jumps when a cluster first leads after a loss.
//!
//! It jumps to the time of day in microseconds, which no earlier cluster has passed by writing. So
//! each recovery begins above all earlier ones, whatever data it has.

use quorate_kv_api::generation::LOST_REVISIONS_MAX;

/// Returns the distance of a jump from a revision, or from an index of the v2 store.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M529))]
pub(crate) fn jump_distance(from: u64, time_us: u64) -> u64 {
    let is_plausible = (from.max(SHORT_JUMP_END)..TIME_US_END).contains(&time_us);
    let distance =
        if is_plausible { time_us - from } else { LOST_REVISIONS_MAX + time_us % SHORT_JUMP_END };
    distance.min(EXACT_NUMBERS_END.saturating_sub(from) / 2)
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
        for from in [7, TODAY_US] {
            for time_us in [5, TODAY_US - 60_000_000, TODAY_US + 1, u64::MAX / 3] {
                let [first, second] = [0, 1_000].map(|later| jump_distance(from, time_us + later));
                assert_eq!(second - first, 1_000, "{from} at {time_us}");
            }
        }
    }

    #[test]
    fn all_data_arrive_at_the_time_of_day_unless_the_clock_is_wrong() {
        for from in [7, 1 << 32, TODAY_US - 1, TODAY_US] {
            assert_eq!(from + jump_distance(from, TODAY_US), TODAY_US);
        }
        for (from, time_us) in [(7, 9), (TODAY_US, TODAY_US - 1), (7, u64::MAX)] {
            assert!((LOST_REVISIONS_MAX..1 << 41).contains(&jump_distance(from, time_us)));
        }
    }

    #[test]
    fn a_thousand_recoveries_with_any_clocks_keep_revisions_exact() {
        let mut random = SplitMix64::new(1);
        let mut revision = 1;
        for _ in 0..1_000 {
            revision += jump_distance(revision, random.draw() >> (random.draw() % 20)) + (1 << 20);
        }
        assert!(revision < 1 << 53, "{revision}");
        assert_eq!(jump_distance(1 << 60, TODAY_US), 0);
    }
}
