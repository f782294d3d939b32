//! Users or roles by their names.

use std::collections::BTreeMap;
use std::sync::Arc;

/// A map that compares numbers instead of texts, because each request of a user searches two.
#[derive(Debug)]
pub(super) struct ByName<T> {
    /// The entries by the checksum of their names.
    buckets: BTreeMap<u32, Arc<[NameEntry<T>]>>,
    count: usize,
}

type NameEntry<T> = (Arc<str>, Arc<T>);

impl<T> ByName<T> {
    pub(super) fn get(&self, name: &str) -> Option<&T> {
        let bucket = self.buckets.get(&checksum(name))?;
        bucket.iter().find(|(own, _)| **own == *name).map(|(_, value)| &**value)
    }

    /// Adds, replaces or removes an entry.
    pub(super) fn set(&mut self, name: &str, value: Option<T>) {
        let old = self.buckets.remove(&checksum(name)).unwrap_or_default();
        let others = old.iter().filter(|(own, _)| **own != *name).cloned();
        let new: Arc<[_]> = others.chain(value.map(|it| (name.into(), Arc::new(it)))).collect();
        self.count = self.count + new.len() - old.len();
        if !new.is_empty() {
            self.buckets.insert(checksum(name), new);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Returns the entries in no useful order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.buckets.values().flat_map(|bucket| bucket.iter()).map(|(name, it)| (&**name, &**it))
    }

    /// Returns the names, sorted.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let mut names: Vec<&str> = self.iter().map(|(name, _)| name).collect();
        names.sort_unstable();
        names.into_iter()
    }
}

impl<T> Default for ByName<T> {
    fn default() -> Self {
        Self { buckets: BTreeMap::new(), count: 0 }
    }
}

impl<T> Clone for ByName<T> {
    fn clone(&self) -> Self {
        Self { buckets: self.buckets.clone(), count: self.count }
    }
}

fn checksum(name: &str) -> u32 {
    name.bytes().fold(0, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_the_same_checksum_stay_apart() {
        assert_eq!(checksum("Aa"), checksum("BB"));
        let mut map = ByName::default();
        map.set("BB", Some(1));
        assert_eq!(map.get("Aa"), None);
        map.set("Aa", Some(2));
        map.set("Aa", Some(3));
        assert_eq!(map.names().collect::<Vec<_>>(), ["Aa", "BB"]);
        map.set("BB", None);
        assert_eq!((map.get("Aa"), map.get("BB"), map.len()), (Some(&3), None, 1));
    }
}
