//! Sorted keys packed into one piece of memory.

use std::cmp::Ordering;
use std::hint::black_box;

/// Keys in ascending order, one behind the other. A node of the tree keeps its keys like this: a
/// search touches little memory, and a copy of the node is two allocations.
#[derive(Clone, Debug, Default)]
pub(super) struct PackedKeys {
    bytes: Vec<u8>,
    /// Where each key ends in `bytes`.
    ends: Vec<u32>,
}

/// Room for longer keys is allocated when they arrive, which may double it.
const RESERVED_SIZE_MAX: usize = 8 << 10;

pub(super) const CACHE_LINE_SIZE: usize = 64;

impl PackedKeys {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns the key at `index`.
    ///
    /// # Panics
    ///
    /// If there are not as many keys.
    pub(super) fn get(&self, index: usize) -> &[u8] {
        &self.bytes[self.start(index)..self.ends[index] as usize]
    }

    /// Returns how many keys sort before `key`.
    pub(super) fn lower_bound(&self, key: &[u8]) -> usize {
        self.lower_bound_near(key, self.len())
    }

    /// Does the same, and tries the result `likely` first.
    pub(super) fn lower_bound_near(&self, key: &[u8], likely: usize) -> usize {
        self.partition_point(likely, |other| compare(other, key).is_lt())
    }

    /// Returns how many keys sort before `key` or equal it. Tries the result `likely` first.
    pub(super) fn upper_bound_near(&self, key: &[u8], likely: usize) -> usize {
        self.partition_point(likely, |other| compare(other, key).is_le())
    }

    /// Loads short keys into the processor's cache at once. A search would wait for one part after
    /// the other.
    pub(super) fn preload(&self) {
        let lines = self.bytes.iter().step_by(CACHE_LINE_SIZE).take(self.len());
        let ends = [self.ends.first(), self.ends.last()].map(Option::<&u32>::copied);
        black_box((ends, lines.fold(0, |all, byte| all | byte)));
    }

    pub(super) fn insert(&mut self, index: usize, key: &[u8]) {
        let start = self.start(index);
        let old_size = self.bytes.len();
        self.bytes.resize(old_size + key.len(), 0);
        self.bytes.copy_within(start..old_size, start + key.len());
        self.bytes[start..start + key.len()].copy_from_slice(key);
        self.ends.insert(index, size_of_keys(start));
        for end in &mut self.ends[index..] {
            *end = size_of_keys(*end as usize + key.len());
        }
    }

    /// Removes the keys from `first` up to, but not including, `end`.
    pub(super) fn remove(&mut self, first: usize, end: usize) {
        let from = self.start(first);
        let to = self.start(end);
        self.bytes.drain(from..to);
        self.ends.drain(first..end);
        for end in &mut self.ends[first..] {
            *end -= size_of_keys(to - from);
        }
    }

    /// Replaces the first key.
    pub(super) fn replace_first(&mut self, key: &[u8]) {
        self.remove(0, 1);
        self.insert(0, key);
    }

    /// Moves the keys from `index` on into a new list, which has room for as many short keys as
    /// this one had.
    pub(super) fn split_off(&mut self, index: usize) -> Self {
        let start = self.start(index);
        let mut bytes = Vec::with_capacity(self.bytes.len().min(RESERVED_SIZE_MAX));
        bytes.extend_from_slice(&self.bytes[start..]);
        let mut ends = Vec::with_capacity(self.ends.len());
        ends.extend(self.ends[index..].iter().map(|end| end - size_of_keys(start)));
        self.bytes.truncate(start);
        self.ends.truncate(index);
        Self { bytes, ends }
    }

    /// Appends keys that all sort after these.
    pub(super) fn append(&mut self, other: &Self) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&other.bytes);
        self.ends.extend(other.ends.iter().map(|end| size_of_keys(start + *end as usize)));
    }

    fn start(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    fn partition_point(&self, likely: usize, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let mut first = 0;
        let mut end = self.len();
        let likely = likely.min(end);
        if (likely == 0 || is_before(self.get(likely - 1)))
            && (likely == end || !is_before(self.get(likely)))
        {
            return likely;
        }
        while first < end {
            let middle = usize::midpoint(first, end);
            if is_before(self.get(middle)) { first = middle + 1 } else { end = middle }
        }
        first
    }
}

/// Compares like slices do. Most keys differ early, and a call of `memcmp` would take longer.
#[inline]
fn compare(mut one: &[u8], mut other: &[u8]) -> Ordering {
    while let (Some(a), Some(b)) = (one.split_first_chunk(), other.split_first_chunk()) {
        if a.0 != b.0 {
            return u64::from_be_bytes(*a.0).cmp(&u64::from_be_bytes(*b.0));
        }
        (one, other) = (a.1, b.1);
    }
    one.cmp(other)
}

/// # Panics
///
/// If the keys of one node have 4 GiB. A node has few of them, and none is longer than a request.
fn size_of_keys(size: usize) -> u32 {
    u32::try_from(size).expect("a node has a few keys, each shorter than a request")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(text: &str) -> PackedKeys {
        let mut keys = PackedKeys::default();
        text.split(' ').enumerate().for_each(|(index, key)| keys.insert(index, key.as_bytes()));
        keys
    }

    fn text(keys: &PackedKeys) -> String {
        let all: Vec<_> = (0..keys.len()).map(|it| String::from_utf8_lossy(keys.get(it))).collect();
        all.join(" ")
    }

    #[test]
    fn keys_are_inserted_found_and_removed() {
        let mut all = keys("b ddd f");
        all.insert(0, b"");
        all.insert(2, b"cc");
        assert_eq!(text(&all), " b cc ddd f");
        for likely in 0..7 {
            let bounds =
                |key| (all.lower_bound_near(key, likely), all.upper_bound_near(key, likely));
            assert_eq!([&b""[..], b"cc", b"z"].map(bounds), [(0, 1), (2, 3), (5, 5)]);
        }
        all.remove(1, 3);
        assert_eq!(text(&all), " ddd f");
        all.replace_first(b"aa");
        let mut end = all.split_off(1);
        assert_eq!((&text(&all)[..], &text(&end)[..]), ("aa", "ddd f"));
        end.append(&keys("g hh"));
        assert_eq!(text(&end), "ddd f g hh");
    }
}
