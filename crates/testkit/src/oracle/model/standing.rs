//! State that does not depend on the revision, such as the compact revision and the leases: several
//! values may have been in force while the store was at one revision.

/// Number of commands of the log that had been applied, whatever their effect.
pub(crate) type Moment = usize;

/// A range of successive moments, both ends included.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Moments {
    pub(crate) first: Moment,
    pub(crate) last: Moment,
}

/// A value with all its earlier values, each with the first moment at which it was in force.
#[derive(Debug)]
pub(super) struct ValueHistory<T>(Vec<(Moment, T)>);

impl Moments {
    /// Returns the moments that are in both ranges; `None` if there are none.
    pub(crate) fn within(self, other: Self) -> Option<Self> {
        let first = self.first.max(other.first);
        let last = self.last.min(other.last);
        (first <= last).then_some(Self { first, last })
    }
}

impl<T: PartialEq> ValueHistory<T> {
    /// Creates the value of a fresh store.
    pub(super) fn new(value: T) -> Self {
        Self(vec![(0, value)])
    }

    /// Sets the value from a moment on.
    pub(super) fn set(&mut self, since: Moment, value: T) {
        if *self.last() != value {
            self.0.push((since, value));
        }
    }

    /// Returns the present value.
    pub(super) fn last(&self) -> &T {
        &self.0.last().expect("it begins with one value").1
    }

    /// Returns all values that were in force at any of these moments, each with the first such
    /// moment.
    pub(super) fn during(&self, moments: Moments) -> impl Iterator<Item = (Moment, &T)> {
        let begun = |moment| self.0.partition_point(|(since, _)| *since <= moment);
        let values = &self.0[begun(moments.first) - 1..begun(moments.last)];
        values.iter().map(move |(since, value)| (moments.first.max(*since), value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_returned_with_their_first_moments() {
        let mut standing = ValueHistory::new('a');
        standing.set(3, 'b');
        standing.set(4, 'b');
        standing.set(5, 'c');
        let during = |first, last| {
            let values = standing.during(Moments { first, last });
            values.map(|(since, value)| (since, *value)).collect::<Vec<_>>()
        };
        assert_eq!(during(0, 2), [(0, 'a')]);
        assert_eq!(during(2, 4), [(2, 'a'), (3, 'b')]);
        assert_eq!(during(4, 9), [(4, 'b'), (5, 'c')]);
        assert_eq!(during(5, 5), [(5, 'c')]);
        assert_eq!(*standing.last(), 'c');
    }

    #[test]
    fn ranges_of_moments_may_be_disjoint() {
        let moments = |first, last| Moments { first, last };
        assert_eq!(moments(1, 5).within(moments(3, 9)), Some(moments(3, 5)));
        assert_eq!(moments(1, 5).within(moments(6, 9)), None);
    }
}
