//! Faults of the in-process network.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{MemberId, SplitMix64};

use crate::TransportError;

/// One million parts per million: a probability of 100 %.
pub const PPM: u32 = 1_000_000;

/// The longest delay that a rule may set. Limits how long delayed messages keep a stopped network
/// in memory.
pub const DELAY_MAX: Duration = Duration::from_secs(60);

/// The longest additional delay of a reordered message. Long enough that later messages overtake
/// it.
pub const REORDER_DELAY_MAX: Duration = Duration::from_millis(10);

/// Faults for messages in one direction between two members. The default has none.
///
/// Probabilities are in parts per million, from 0 (never) to [`PPM`] (always), and independent of
/// each other. Of these rules, only `cut` affects bulk streams.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LinkRules {
    /// The probability that a message is lost.
    pub drop_ppm: u32,
    /// The probability that a message arrives twice.
    pub duplicate_ppm: u32,
    /// The probability that a message is delayed, up to [`REORDER_DELAY_MAX`], so that later ones
    /// overtake it.
    pub reorder_ppm: u32,
    /// The shortest delay of every message; at most `delay_max`. Default zero.
    pub delay_min: Duration,
    /// The longest delay of every message; at most [`DELAY_MAX`]. Default zero. Delays vary from
    /// message to message, so they reorder messages, too.
    pub delay_max: Duration,
    /// Blocks the link: messages are lost without notice, and bulk streams break.
    pub cut: bool,
}

impl LinkRules {
    /// Checks every field.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidConfig`] with the first field that is outside its range.
    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), TransportError> {
        for (field, value) in [
            ("drop_ppm", self.drop_ppm),
            ("duplicate_ppm", self.duplicate_ppm),
            ("reorder_ppm", self.reorder_ppm),
        ] {
            if value > PPM {
                return Err(invalid(field, value.to_string(), "at most 1000000"));
            }
        }
        if self.delay_max > DELAY_MAX {
            return Err(invalid("delay_max", format!("{:?}", self.delay_max), "at most 60 s"));
        }
        if self.delay_min > self.delay_max {
            return Err(invalid("delay_min", format!("{:?}", self.delay_min), "at most delay_max"));
        }
        Ok(())
    }
}

/// The faults in force.
pub(crate) struct HubFaults {
    links: BTreeMap<(MemberId, MemberId), LinkRules>,
    isolated: BTreeSet<MemberId>,
    random: SplitMix64,
}

/// When the copies of one message arrive, if at all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DeliveryTimes {
    Lost,
    Once(Duration),
    Twice(Duration, Duration),
}

impl HubFaults {
    pub(crate) fn new(seed: u64) -> Self {
        Self { links: BTreeMap::new(), isolated: BTreeSet::new(), random: SplitMix64::new(seed) }
    }

    pub(crate) fn set(&mut self, from: MemberId, to: MemberId, rules: LinkRules) {
        if rules == LinkRules::default() {
            self.links.remove(&(from, to));
        } else {
            self.links.insert((from, to), rules);
        }
    }

    pub(crate) fn cut(&mut self, from: MemberId, to: MemberId) {
        self.links.entry((from, to)).or_default().cut = true;
    }

    pub(crate) fn isolate(&mut self, member: MemberId) {
        self.isolated.insert(member);
    }

    pub(crate) fn is_isolated(&self, member: MemberId) -> bool {
        self.isolated.contains(&member)
    }

    pub(crate) fn heal(&mut self) {
        self.links.clear();
        self.isolated.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.links.is_empty() && self.isolated.is_empty()
    }

    pub(crate) fn is_cut(&self, from: MemberId, to: MemberId) -> bool {
        (from != to && (self.is_isolated(from) || self.is_isolated(to)))
            || self.links.get(&(from, to)).is_some_and(|rules| rules.cut)
    }

    /// Decides the fate of one message. Draws the same number of random numbers for every message
    /// of a link with rules.
    pub(crate) fn fate(&mut self, from: MemberId, to: MemberId) -> DeliveryTimes {
        if self.is_cut(from, to) {
            return DeliveryTimes::Lost;
        }
        let Some(rules) = self.links.get(&(from, to)).copied() else {
            return DeliveryTimes::Once(Duration::ZERO);
        };
        let lost = self.happens(rules.drop_ppm);
        let twice = self.happens(rules.duplicate_ppm);
        let first = self.delay(&rules);
        let second = self.delay(&rules);
        match (lost, twice) {
            (true, _) => DeliveryTimes::Lost,
            (false, false) => DeliveryTimes::Once(first),
            (false, true) => DeliveryTimes::Twice(first, second),
        }
    }

    fn happens(&mut self, ppm: u32) -> bool {
        self.random.below(u64::from(PPM)) < u64::from(ppm)
    }

    fn delay(&mut self, rules: &LinkRules) -> Duration {
        let held = self.happens(rules.reorder_ppm);
        let late = self.random.below(nanos(REORDER_DELAY_MAX));
        let spread = nanos(rules.delay_max - rules.delay_min);
        let delay = rules.delay_min + Duration::from_nanos(self.random.below(spread + 1));
        if held { delay + Duration::from_nanos(late) } else { delay }
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).expect("delays are at most DELAY_MAX")
}

fn invalid(field: &'static str, found: String, expected: &'static str) -> TransportError {
    TransportError::InvalidConfig { field, found, expected }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberId = MemberId::new(1);
    const B: MemberId = MemberId::new(2);

    fn fates(rules: LinkRules) -> Vec<DeliveryTimes> {
        let mut faults = HubFaults::new(7);
        faults.set(A, B, rules);
        (0..1_000).map(|_| faults.fate(A, B)).collect()
    }

    fn check_invalid(rules: LinkRules, expected: &str) {
        let error = rules.validate().expect_err("the rules are invalid");
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn refuses_values_outside_their_range() {
        let rules = LinkRules::default();
        assert!(rules.validate().is_ok());
        check_invalid(
            LinkRules { drop_ppm: PPM + 1, ..rules },
            "invalid drop_ppm: found 1000001, expected at most 1000000",
        );
        check_invalid(
            LinkRules { delay_max: Duration::from_secs(61), ..rules },
            "invalid delay_max: found 61s, expected at most 60 s",
        );
        check_invalid(
            LinkRules { delay_min: Duration::from_secs(1), ..rules },
            "invalid delay_min: found 1s, expected at most delay_max",
        );
    }

    #[test]
    fn certain_and_impossible_faults_are_exact() {
        let rules = LinkRules::default();
        assert!(fates(rules).iter().all(|fate| *fate == DeliveryTimes::Once(Duration::ZERO)));
        let lost = LinkRules { drop_ppm: PPM, ..rules };
        assert!(fates(lost).iter().all(|fate| *fate == DeliveryTimes::Lost));
        let twice = LinkRules { duplicate_ppm: PPM, ..rules };
        let both = DeliveryTimes::Twice(Duration::ZERO, Duration::ZERO);
        assert!(fates(twice).iter().all(|fate| *fate == both));
    }

    #[test]
    fn faults_match_their_probability_and_repeat_with_the_seed() {
        let rules = LinkRules { drop_ppm: PPM / 4, ..LinkRules::default() };
        let lost = fates(rules).iter().filter(|fate| **fate == DeliveryTimes::Lost).count();
        assert!((200..300).contains(&lost), "lost {lost} of 1000");
        assert_eq!(fates(rules), fates(rules));
    }

    #[test]
    fn delays_stay_in_their_range() {
        let min = Duration::from_millis(2);
        let max = Duration::from_millis(3);
        let rules = LinkRules { delay_min: min, delay_max: max, ..LinkRules::default() };
        for fate in fates(rules) {
            let DeliveryTimes::Once(delay) = fate else {
                panic!("only delays were asked for: {fate:?}")
            };
            assert!(delay >= min && delay <= max, "delay {delay:?}");
        }
    }

    #[test]
    fn isolation_cuts_both_ways_until_healed() {
        let mut faults = HubFaults::new(7);
        faults.isolate(A);
        assert!(faults.is_cut(A, B) && faults.is_cut(B, A) && !faults.is_cut(A, A));
        faults.cut(B, B);
        faults.heal();
        assert!(faults.is_empty() && !faults.is_cut(A, B) && !faults.is_cut(B, B));
    }
}
