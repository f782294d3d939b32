//! The comparison of the members' times of day.

use std::time::{Duration, SystemTime};

use quorate_kv_api::TimeMark;
use quorate_types::MemberId;

use crate::member::monitoring::problems::Problem;

/// Bounds of the time of day, in milliseconds since 1970. The right time lies between them as long
/// as a majority of the voters has it.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct MajorityTime {
    /// The clocks of a majority of the voters have reached this time.
    pub(crate) earliest_ms: u64,
    /// Those of a majority have not passed this one.
    pub(crate) latest_ms: u64,
    /// Whether the clocks of further voters could not narrow the bounds much.
    pub(crate) is_settled: bool,
}

impl MajorityTime {
    /// Derives the bounds from the known clocks of the voters; `None` unless those are a majority.
    pub(crate) fn of(
        own: SystemTime,
        mut known: Vec<SystemTime>,
        voter_count: usize,
    ) -> Option<Self> {
        known.sort_unstable();
        let majority = voter_count / 2 + 1;
        let earliest = known[known.len().checked_sub(majority)?];
        let mut latest = known[majority - 1];
        let is_settled = known.len() == voter_count || distance(earliest, latest) <= SETTLED_MAX;
        // The other clocks seem to be behind by the delay of their messages.
        if distance(own, latest) <= DIFFERENCE_MAX {
            latest = latest.max(own);
        }
        let millis = |time| TimeMark::micros(time) / 1_000;
        Some(Self { earliest_ms: millis(earliest), latest_ms: millis(latest) + 1, is_settled })
    }
}

/// Returns the earlier and the later of the two middle times, which are equal for an odd number.
/// Half of the clocks have reached the later one, and more than half the earlier one.
pub(crate) fn middle(own: SystemTime, others: &[SystemTime]) -> (SystemTime, SystemTime) {
    let mut all = [others, &[own]].concat();
    all.sort_unstable();
    (all[(all.len() - 1) / 2], all[all.len() / 2])
}

/// Returns the time to record: this member's own, unless the others contradict it. Of two clocks
/// that disagree the later counts, because changes that seem older are compacted sooner.
pub(crate) fn agreed(own: SystemTime, others: &[SystemTime]) -> SystemTime {
    let (_, later) = middle(own, others);
    if distance(own, later) <= DIFFERENCE_MAX { own } else { later }
}

/// Returns a problem for each clock that differs from those of most members. If no time has a
/// majority, the one of this member decides.
pub(crate) fn disagreements(
    own: (MemberId, SystemTime),
    others: &[(MemberId, SystemTime)],
) -> Vec<Problem> {
    let times: Vec<SystemTime> = others.iter().map(|(_, time)| *time).collect();
    let (earlier, later) = middle(own.1, &times);
    let common = own.1.clamp(earlier, later);
    let differing = others.iter().chain([&own]).filter_map(|&(member, time)| {
        let by = distance(time, common);
        (by > DIFFERENCE_MAX).then_some(Problem::ClockDiffers {
            member,
            by,
            is_ahead: time > common,
        })
    });
    differing.collect()
}

fn distance(one: SystemTime, other: SystemTime) -> Duration {
    one.duration_since(other).unwrap_or_else(|negative| negative.duration())
}

/// More than a reading is delayed on a busy machine.
const DIFFERENCE_MAX: Duration = Duration::from_secs(10);
/// Times to live need no more precision.
const SETTLED_MAX: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// The first clock is that of member 1, which compares.
    fn check(clocks: &[u64], recorded: u64, expected: &[&str]) {
        let all: Vec<_> = (1..).map(MemberId::new).zip(clocks.iter().copied().map(at)).collect();
        let found = disagreements(all[0], &all[1..]);
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (problem, expected) in found.iter().zip(expected) {
            assert!(problem.to_string().contains(expected), "{problem}");
        }
        let others: Vec<_> = all[1..].iter().map(|(_, time)| *time).collect();
        assert_eq!(agreed(all[0].1, &others), at(recorded));
    }

    #[test]
    fn most_clocks_decide() {
        check(&[100], 100, &[]);
        check(&[100, 103, 105], 100, &[]);
        check(&[900, 100, 100], 100, &["01 is 800 s ahead of"]);
        check(&[100, 900, 900], 900, &["01 is 800 s behind"]);
        check(&[100, 100, 900], 100, &["03 is 800 s ahead of"]);
        check(&[100, 900], 900, &["02 is 800 s ahead of"]);
        check(&[900, 100], 900, &["02 is 800 s behind"]);
    }

    #[test]
    fn minority_of_wrong_clocks_stays_outside_of_the_bounds() {
        let bounds = |seconds: &[u64], voter_count| {
            let time = |seconds: &u64| SystemTime::UNIX_EPOCH + Duration::from_secs(*seconds);
            let known = seconds.iter().map(time).collect();
            let found = MajorityTime::of(time(&seconds[0]), known, voter_count)?;
            Some((found.earliest_ms / 1_000, found.latest_ms / 1_000, found.is_settled))
        };
        assert_eq!(bounds(&[500], 1), Some((500, 500, true)));
        assert_eq!(bounds(&[500], 3), None);
        assert_eq!(bounds(&[500, 500], 3), Some((500, 500, true)));
        assert_eq!(bounds(&[9_000, 500], 3), Some((500, 9_000, false)));
        assert_eq!(bounds(&[9_000, 500, 500], 3), Some((500, 500, true)));
        assert_eq!(bounds(&[1, 500, 500, 9_000, 500], 5), Some((500, 500, true)));
    }
}
