//! Reduces the number of faults and operations, and the duration.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_types::Instant;

use super::ShrinkSearch;
use crate::plan::Plan;

impl ShrinkSearch<'_> {
    /// Removes all operations, all faults, or all watches: many failures need only one of these
    /// lists, and every later run is faster.
    pub(super) fn all_at_once(&mut self) {
        let candidate = Plan { operations: Vec::new(), ..self.plan.clone() };
        self.accepts_some(&candidate, RESEEDS_COARSE);
        let candidate = Plan { faults: Vec::new(), ..self.plan.clone() };
        self.accepts_some(&candidate, RESEEDS_COARSE);
        let candidate = Plan { watches: Vec::new(), ..self.plan.clone() };
        self.accepts_some(&candidate, RESEEDS_COARSE);
    }

    /// Ends the faults earlier: right after the violation, or after a part of the time if the
    /// violation was only noticed at the end.
    pub(super) fn cut_end(&mut self) {
        let noticed = self.failure.at - Instant::ZERO;
        self.ends_at(noticed);
        while PARTS.iter().any(|eighths| self.ends_at(self.plan.duration * *eighths / 8)) {}
    }

    /// Ends the faults soon after a point in time, at a round value.
    fn ends_at(&mut self, end: Duration) -> bool {
        let end = round_up(end);
        end < self.plan.duration && self.accepts_some(&ending(&self.plan, end), RESEEDS_COARSE)
    }

    /// Removes the first part of the time; everything later is moved forward.
    pub(super) fn cut_start(&mut self) {
        while PARTS.iter().rev().any(|eighths| {
            let start = self.plan.duration * *eighths / 8;
            self.accepts_some(&starting(&self.plan, start), RESEEDS_COARSE)
        }) {}
    }

    pub(super) fn fewer_faults(&mut self) {
        self.remove_parts(self.plan.faults.len(), |plan, kept| {
            let faults = plan.faults.iter().enumerate();
            let faults =
                faults.filter(|(position, _)| kept(*position)).map(|(_, fault)| fault.clone());
            Plan { faults: faults.collect(), ..plan.clone() }
        });
    }

    pub(super) fn fewer_watches(&mut self) {
        self.remove_parts(self.plan.watches.len(), |plan, kept| {
            let watches = plan.watches.iter().enumerate();
            let watches =
                watches.filter(|(position, _)| kept(*position)).map(|(_, watch)| watch.clone());
            Plan { watches: watches.collect(), ..plan.clone() }
        });
    }

    /// Removes clients, each with all its operations at one member, then single operations.
    pub(super) fn fewer_operations(&mut self) {
        let members: BTreeSet<usize> =
            self.plan.operations.iter().map(|operation| operation.member).collect();
        for member in members {
            let mut candidate = self.plan.clone();
            candidate.operations.retain(|operation| operation.member != member);
            self.accepts_some(&candidate, RESEEDS_FINE);
        }
        self.remove_parts(self.plan.operations.len(), |plan, kept| {
            let parts = plan.operations.iter().enumerate();
            let parts = parts.filter(|(position, _)| kept(*position)).map(|(_, part)| part.clone());
            Plan { operations: parts.collect(), ..plan.clone() }
        });
    }

    /// Removes parts of a list of `count` elements: all, then ever smaller runs of them, until no
    /// single one can be removed (delta debugging, Zeller and Hildebrandt 2002, by complements).
    pub(super) fn remove_parts(
        &mut self,
        count: usize,
        keeping: impl Fn(&Plan, &dyn Fn(usize) -> bool) -> Plan,
    ) {
        let mut left = count;
        let mut size = left;
        while size > 0 && left > 0 {
            let mut first = 0;
            let mut removed = false;
            while first < left {
                let end = (first + size).min(left);
                let candidate =
                    keeping(&self.plan, &|position| position < first || position >= end);
                let few = if left <= FEW { RESEEDS_FINE } else { 0 };
                let reseeds = if size * 4 >= left { RESEEDS_COARSE } else { few };
                if self.accepts_some(&candidate, reseeds) {
                    left -= end - first;
                    removed = true;
                } else {
                    first = end;
                }
                if self.is_over() {
                    return;
                }
            }
            // Single elements are tried again: one may have been needed only by another that was
            // removed later.
            if size > 1 || !removed {
                size /= 2;
            }
        }
    }
}

/// Returns the plan with faults only until `end`, and without anything later.
fn ending(plan: &Plan, end: Duration) -> Plan {
    let mut plan = plan.clone();
    let at = Instant::ZERO + end;
    plan.duration = end;
    plan.faults.retain(|fault| fault.at < at);
    plan.operations.retain(|operation| operation.at < at);
    plan.watches.retain(|watch| watch.at < at);
    plan
}

/// Returns the plan without anything before `start`, which becomes the beginning.
fn starting(plan: &Plan, start: Duration) -> Plan {
    let mut plan = plan.clone();
    let at = Instant::ZERO + start;
    plan.duration = round_up(plan.duration.saturating_sub(start));
    plan.faults.retain(|fault| fault.at >= at);
    plan.operations.retain(|operation| operation.at >= at);
    plan.faults.iter_mut().for_each(|fault| fault.at = fault.at - start);
    plan.operations.iter_mut().for_each(|operation| operation.at = operation.at - start);
    // A watcher continues to the end, so one that began earlier may still be needed.
    for watch in &mut plan.watches {
        watch.at = Instant::ZERO + watch.at.saturating_since(at);
    }
    plan
}

/// Returns the next higher time with two digits, at least a millisecond.
pub(super) fn round_up(time: Duration) -> Duration {
    let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX - 1) + 1;
    let mut unit = 1;
    while millis / unit >= 100 {
        unit *= 10;
    }
    Duration::from_millis(millis.div_ceil(unit).saturating_mul(unit))
}

/// Numbers of other seeds that are tried where many parts are removed at once, and where few are.
pub(super) const RESEEDS_COARSE: u64 = 8;
const RESEEDS_FINE: u64 = 3;

/// If no more parts than this are left, other seeds are tried for each.
const FEW: usize = 40;

/// Parts of the time that are tried, in eighths, the shortest first.
pub(super) const PARTS: [u32; 5] = [1, 2, 4, 6, 7];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_are_round_and_later() {
        let millis = |nanos| round_up(Duration::from_nanos(nanos)).as_millis();
        assert_eq!((millis(0), millis(999_999), millis(1_000_000)), (1, 1, 2));
        assert_eq!(
            (millis(98_999_999), millis(123_456_789), millis(3_100_000_000)),
            (99, 130, 3_200)
        );
    }
}
