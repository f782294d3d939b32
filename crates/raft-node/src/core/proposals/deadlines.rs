//! The deadlines of commands.

use std::collections::BTreeSet;

use quorate_types::{Instant, SequenceMap};

/// Deadlines by sequence. Most commands have the same timeout, so theirs need no sorting.
#[derive(Default)]
pub(super) struct Deadlines {
    ascending: SequenceMap<Instant>,
    /// No deadline in `ascending` is later.
    last: Instant,
    others: BTreeSet<(Instant, u64)>,
}

impl Deadlines {
    /// Adds the deadline of a sequence that is above all earlier ones.
    pub(super) fn add(&mut self, deadline: Instant, sequence: u64) {
        if self.ascending.is_empty() || deadline >= self.last {
            self.last = deadline;
            self.ascending.push(sequence, deadline);
        } else {
            self.others.insert((deadline, sequence));
        }
    }

    pub(super) fn remove(&mut self, deadline: Instant, sequence: u64) {
        if self.ascending.remove(sequence).is_none() {
            self.others.remove(&(deadline, sequence));
        }
    }

    /// Returns the earliest deadline with its sequence.
    pub(super) fn first(&self) -> Option<(Instant, u64)> {
        let ascending = self.ascending.iter().next().map(|(sequence, at)| (*at, sequence));
        ascending.into_iter().chain(self.others.first().copied()).min()
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::SplitMix64;

    use super::*;

    #[test]
    fn the_first_deadline_is_that_of_a_sorted_set() {
        let mut random = SplitMix64::new(1);
        let mut deadlines = Deadlines::default();
        let mut model = BTreeSet::new();
        for sequence in 0..5_000 {
            let deadline = Instant::from_nanos(sequence + random.below(8));
            deadlines.add(deadline, sequence);
            model.insert((deadline, sequence));
            while let Some(&(at, ended)) = model.iter().nth(random.below(12) as usize) {
                model.remove(&(at, ended));
                deadlines.remove(at, ended);
            }
            assert_eq!(deadlines.first(), model.first().copied());
        }
    }
}
