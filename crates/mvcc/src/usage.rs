//! Limits by prefix: which prefixes have any, and how much their keys use. And the reserve of a
//! full store.

pub(crate) mod accounts;
pub(crate) mod reserve;
pub(crate) mod turnover;

use bytes::Bytes;
use quorate_kv_api::PrefixLimits;

/// The prefixes with limits. They may be nested.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LimitedPrefixes {
    /// Sorted by prefix.
    entries: Vec<(Bytes, PrefixLimits)>,
    /// For each entry, the index of the longest other prefix that it starts with.
    parents: Vec<Option<usize>>,
    /// The number of first bytes that all prefixes except the empty one share.
    shared: usize,
    /// For each entry, its next eight bytes. A search compares these numbers first.
    heads: Vec<u64>,
}

impl LimitedPrefixes {
    /// Creates the index of entries that are sorted by prefix.
    fn new(entries: Vec<(Bytes, PrefixLimits)>) -> Self {
        let mut parents: Vec<Option<usize>> = Vec::with_capacity(entries.len());
        for (index, (prefix, _)) in entries.iter().enumerate() {
            let mut parent = index.checked_sub(1);
            while let Some(other) = parent.filter(|it| !prefix.starts_with(&entries[*it].0)) {
                parent = parents[other];
            }
            parents.push(parent);
        }
        let mut named = entries.iter().map(|(prefix, _)| prefix).filter(|it| !it.is_empty());
        let shared = named.next().map_or(0, |first| {
            let last = named.next_back().unwrap_or(first);
            first.iter().zip(last).take_while(|(one, other)| one == other).count()
        });
        let heads = entries.iter().map(|(prefix, _)| head(prefix, shared)).collect();
        Self { entries, parents, shared, heads }
    }

    /// Creates an index of sorted prefixes, only to find those of a key.
    pub(crate) fn without_limits(prefixes: impl Iterator<Item = Bytes>) -> Self {
        Self::new(prefixes.map(|prefix| (prefix, PrefixLimits::default())).collect())
    }

    /// Returns the number of prefixes.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the index of exactly this prefix, or the one at which it belongs.
    ///
    /// # Errors
    ///
    /// The prefix has no limits.
    pub fn index_of(&self, prefix: &[u8]) -> Result<usize, usize> {
        self.entries.binary_search_by(|(other, _)| other[..].cmp(prefix))
    }

    /// Returns the prefix at an index with its limits. Indexes count from 0, in the order of the
    /// prefixes.
    ///
    /// # Panics
    ///
    /// If there is no such index.
    pub fn at(&self, index: usize) -> &(Bytes, PrefixLimits) {
        &self.entries[index]
    }

    /// Returns the indexes of the prefixes of a key, the longest first.
    pub fn covering(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        // Every prefix of a key is also a prefix of the last entry up to the key. If the key lacks
        // the shared bytes, the search may end anywhere: only the empty prefix can cover it then,
        // and that is a prefix of every entry.
        let head = head(key, self.shared);
        let first = self.heads.partition_point(|other| *other < head);
        let equal = match self.heads.get(first) == Some(&head) {
            true => self.heads[first..].partition_point(|other| *other == head),
            false => 0,
        };
        let within = self.entries[first..first + equal].partition_point(|it| &it.0[..] <= key);
        let last = (first + within).checked_sub(1);
        let chain = std::iter::successors(last, |index| self.parents[*index]);
        chain.skip_while(move |index| !key.starts_with(&self.entries[*index].0))
    }
}

/// Returns the eight bytes after the first `skipped` ones, filled up with zeros.
fn head(key: &[u8], skipped: usize) -> u64 {
    let rest = key.get(skipped..).unwrap_or_default();
    match rest.first_chunk() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => (1..).zip(rest).map(|(at, byte)| u64::from(*byte) << (64 - 8 * at)).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_prefixes_of_a_key_cover_it() {
        let words =
            ["", "a", "aa", "aab", "ab", "ab\0", "abb", "abbbbbbbbbb", "abbbbbbbbbbc", "b", "ba"];
        for chosen in 0..1_u32 << words.len() {
            let prefixes = (0..words.len()).filter(|it| chosen & 1 << it != 0).map(|it| words[it]);
            let entries = prefixes.clone().map(|it| (it.into(), PrefixLimits::default()));
            let index = LimitedPrefixes::new(entries.collect());
            for key in [
                "a",
                "aa",
                "aaa",
                "aabz",
                "aac",
                "ab",
                "ab\0\0",
                "abb",
                "abbbbbbbbbbb",
                "abbbbbbbbbbcd",
                "ac",
                "\0",
                "zb",
                "b",
                "bb",
                "c",
            ] {
                let found: Vec<&Bytes> =
                    index.covering(key.as_bytes()).map(|it| &index.at(it).0).collect();
                let expected: Vec<&str> =
                    prefixes.clone().filter(|it| key.starts_with(it)).rev().collect();
                assert_eq!(found, expected, "{key} in {index:?}");
            }
        }
    }
}
