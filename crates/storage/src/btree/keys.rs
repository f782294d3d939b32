//! Sorted keys packed into one piece of memory.

/// Keys in ascending order, one behind the other. A node of the tree keeps its keys like this: a
/// search touches little memory, and a copy of the node is two allocations.
#[derive(Clone, Debug, Default)]
pub(super) struct PackedKeys {
    bytes: Vec<u8>,
    /// Where each key ends in `bytes`.
    ends: Vec<u32>,
}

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
        self.partition_point(|other| other < key)
    }

    /// Returns how many keys sort before `key` or equal it.
    pub(super) fn upper_bound(&self, key: &[u8]) -> usize {
        self.partition_point(|other| other <= key)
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

    /// Moves the keys from `index` on into a new list.
    pub(super) fn split_off(&mut self, index: usize) -> Self {
        let start = self.start(index);
        let bytes = self.bytes[start..].to_vec();
        let ends = self.ends[index..].iter().map(|end| end - size_of_keys(start)).collect();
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

    fn partition_point(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let mut first = 0;
        let mut end = self.len();
        while first < end {
            let middle = usize::midpoint(first, end);
            if is_before(self.get(middle)) { first = middle + 1 } else { end = middle }
        }
        first
    }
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
        assert_eq!((all.lower_bound(b"cc"), all.upper_bound(b"cc")), (2, 3));
        assert_eq!((all.lower_bound(b"z"), all.upper_bound(b"")), (5, 1));
        all.remove(1, 3);
        assert_eq!(text(&all), " ddd f");
        all.replace_first(b"aa");
        let mut end = all.split_off(1);
        assert_eq!((&text(&all)[..], &text(&end)[..]), ("aa", "ddd f"));
        end.append(&keys("g hh"));
        assert_eq!(text(&end), "ddd f g hh");
    }
}
