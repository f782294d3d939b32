//! A map for requests in flight.

use std::collections::VecDeque;

/// A map whose keys are added in ascending order, and are mostly removed in that order. Unlike a
/// B-tree, it then neither searches nor moves its values. Applications must not use it.
#[derive(Debug)]
pub struct SequenceMap<V> {
    /// In ascending order. The first one has a value.
    slots: VecDeque<(u64, Option<V>)>,
    count: usize,
}

impl<V> Default for SequenceMap<V> {
    fn default() -> Self {
        Self { slots: VecDeque::new(), count: 0 }
    }
}

impl<V> SequenceMap<V> {
    /// Adds a value.
    ///
    /// # Panics
    ///
    /// May panic unless `key` is above all earlier keys.
    pub fn push(&mut self, key: u64, value: V) {
        assert!(self.slots.back().is_none_or(|(last, _)| *last < key), "{key} is the highest key");
        self.slots.push_back((key, Some(value)));
        self.count += 1;
    }

    /// Returns the value of a key.
    pub fn get(&self, key: u64) -> Option<&V> {
        self.slots[self.position(key)?].1.as_ref()
    }

    /// Returns the value of a key for modification.
    pub fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        let position = self.position(key)?;
        self.slots[position].1.as_mut()
    }

    /// Removes a key, and returns its value.
    pub fn remove(&mut self, key: u64) -> Option<V> {
        let position = self.position(key)?;
        let value = self.slots[position].1.take()?;
        self.count -= 1;
        while self.slots.front().is_some_and(|(_, value)| value.is_none()) {
            self.slots.pop_front();
        }
        let slots_max = 2 * self.count + SPARE_SLOTS;
        if self.slots.len() > slots_max {
            self.slots.retain(|(_, value)| value.is_some());
        }
        if self.slots.capacity() > KEPT_SLOTS_MAX && self.count <= SPARE_SLOTS {
            self.slots.shrink_to(slots_max);
        }
        Some(value)
    }

    /// Returns the lowest key.
    pub fn first_key(&self) -> Option<u64> {
        self.slots.front().map(|(key, _)| *key)
    }

    /// Returns the keys and values in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &V)> {
        self.slots.iter().filter_map(|(key, value)| Some((*key, value.as_ref()?)))
    }

    /// Returns the same for modification.
    pub fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = (u64, &mut V)> {
        self.slots.iter_mut().filter_map(|(key, value)| Some((*key, value.as_mut()?)))
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn position(&self, key: u64) -> Option<usize> {
        if self.slots.front()?.0 == key {
            return Some(0);
        }
        // The newest keys seldom have gaps.
        let behind = self.slots.back()?.0.checked_sub(key)?;
        let expected = (self.slots.len() as u64 - 1).saturating_sub(behind) as usize;
        if self.slots[expected].0 == key {
            return Some(expected);
        }
        self.slots.binary_search_by_key(&key, |(key, _)| *key).ok()
    }
}

/// The memory of so many slots is kept for the next batch. More is freed when a burst is over.
const KEPT_SLOTS_MAX: usize = 1_024;
/// So many empty slots are not worth a move of the others.
const SPARE_SLOTS: usize = 64;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::SplitMix64;

    #[test]
    fn it_behaves_like_an_ordered_map() {
        let mut random = SplitMix64::new(1);
        let mut map = SequenceMap::default();
        let mut expected = BTreeMap::new();
        let mut last = 0;
        for step in 0..20_000 {
            if random.below(4) == 0 {
                last += 1 + random.below(8) / 7;
                map.push(last, step);
                expected.insert(last, step);
            }
            let key = (last + 1).saturating_sub(random.below(40));
            assert_eq!(map.get(key), expected.get(&key));
            assert_eq!(map.remove(key), expected.remove(&key));
            assert_eq!(map.first_key(), expected.keys().next().copied());
            assert_eq!(map.len(), expected.len());
        }
        assert!(map.iter().eq(expected.iter().map(|(key, value)| (*key, value))));
    }

    #[test]
    fn neither_an_old_key_nor_a_burst_holds_memory() {
        let mut map = SequenceMap::default();
        (0..100_000).for_each(|key| map.push(key, key));
        (1..100_000).for_each(|key| assert_eq!(map.remove(key), Some(key)));
        assert!(map.slots.capacity() < 5 * SPARE_SLOTS);
        assert_eq!(map.get(0), Some(&0));
    }
}
