//! The comparison of the members' times of day.

use std::time::{Duration, SystemTime};

use quorate_types::MemberId;

use crate::member::monitoring::problems::Problem;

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
}
