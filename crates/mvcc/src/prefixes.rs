//! Limits by prefix: which prefixes have any, and how much their keys use.

pub(crate) mod accounts;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_kv_api::PrefixLimits;

use crate::Reader;

/// The prefixes with limits. They may be nested.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LimitedPrefixes {
    /// Sorted by prefix.
    entries: Vec<(Bytes, PrefixLimits)>,
    /// For each entry, the place of the longest other prefix that it starts with.
    parents: Vec<Option<usize>>,
}

impl LimitedPrefixes {
    /// Creates the index of entries that are sorted by prefix.
    fn new(entries: Vec<(Bytes, PrefixLimits)>) -> Self {
        let mut parents: Vec<Option<usize>> = Vec::with_capacity(entries.len());
        for (place, (prefix, _)) in entries.iter().enumerate() {
            let mut parent = place.checked_sub(1);
            while let Some(other) = parent.filter(|it| !prefix.starts_with(&entries[*it].0)) {
                parent = parents[other];
            }
            parents.push(parent);
        }
        Self { entries, parents }
    }

    /// Returns the number of prefixes.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether exactly this prefix has limits.
    pub fn contains(&self, prefix: &[u8]) -> bool {
        self.place(prefix).is_ok()
    }

    /// Returns the prefixes of a key with their limits, the longest first.
    pub fn covering<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a (Bytes, PrefixLimits)> {
        self.places_covering(key).map(|place| &self.entries[place])
    }

    fn place(&self, prefix: &[u8]) -> Result<usize, usize> {
        self.entries.binary_search_by(|(other, _)| other[..].cmp(prefix))
    }

    /// Every prefix of a key is also a prefix of the last entry that is not greater than the key.
    fn places_covering(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let last = self.entries.partition_point(|(prefix, _)| &prefix[..] <= key).checked_sub(1);
        let chain = std::iter::successors(last, |place| self.parents[*place]);
        chain.skip_while(move |place| !key.starts_with(&self.entries[*place].0))
    }
}

impl Reader {
    /// Returns the prefixes with limits as of the last applied log entry; `None` if there are none.
    pub fn limited_prefixes(&self) -> Option<Arc<LimitedPrefixes>> {
        let has_limits = self.shared.has_limits.load(Ordering::Acquire);
        has_limits.then(|| self.shared.limited_prefixes.read().clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_prefixes_of_a_key_cover_it() {
        let words = ["", "a", "aa", "aab", "ab", "abb", "b", "ba"];
        for chosen in 0..1_u32 << words.len() {
            let prefixes = (0..words.len()).filter(|it| chosen & 1 << it != 0).map(|it| words[it]);
            let entries = prefixes.clone().map(|it| (it.into(), PrefixLimits::default()));
            let index = LimitedPrefixes::new(entries.collect());
            for key in ["a", "aa", "aaa", "aabz", "aac", "abb", "ac", "b", "bb", "c"] {
                let found: Vec<&Bytes> = index.covering(key.as_bytes()).map(|it| &it.0).collect();
                let expected: Vec<&str> =
                    prefixes.clone().filter(|it| key.starts_with(it)).rev().collect();
                assert_eq!(found, expected, "{key} in {index:?}");
            }
        }
    }
}
