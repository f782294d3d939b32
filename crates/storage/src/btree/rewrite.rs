//! A new table that shares the nodes of an old one wherever their rows are equal.

use bytes::Bytes;

use super::{BTree, LeafValue, RepeatedValues};
use crate::{ContentBound, KeyRange};

/// Its table has the new rows so far, and then the old rows with later keys.
pub(crate) struct TableRewrite {
    table: BTree,
    /// The number of new rows.
    count: u64,
    /// The rows that the old table lacks.
    pub(crate) added: ContentBound,
}

impl TableRewrite {
    pub(crate) fn of(old: &BTree) -> Self {
        Self { table: old.clone(), count: 0, added: ContentBound::default() }
    }

    /// Adds the next row, whose key must sort after the others. A table of copies gets the complete
    /// table of its `originals`.
    pub(crate) fn push(
        &mut self,
        key: &[u8],
        value: &[u8],
        originals: Option<(RepeatedValues, &mut Self)>,
    ) {
        self.drop_old(Some(key));
        let is_kept = self.next_old().is_some_and(|old| old.0 == key && old.1.equals(value));
        self.count += 1;
        if is_kept {
            return;
        }
        self.added.records += 1;
        self.added.bytes += (key.len() + value.len()) as u64;
        match originals.and_then(|(repeats, other)| repeats.join(&mut other.table, value)) {
            Some(joined) => self.table.put_joined(key, joined),
            None => self.table.put(key, value),
        }
    }

    pub(crate) fn finish(mut self) -> BTree {
        self.drop_old(None);
        self.table
    }

    fn next_old(&self) -> Option<(&[u8], &LeafValue)> {
        if self.count >= self.table.size().rows {
            return None;
        }
        self.table.rows(self.count..u64::MAX).next()
    }

    /// Removes the old rows before `end`.
    fn drop_old(&mut self, end: Option<&[u8]>) {
        if let Some((start, _)) = self.next_old().filter(|it| end.is_none_or(|end| it.0 < end)) {
            let start = Bytes::copy_from_slice(start);
            self.table.delete_range(&KeyRange { start, end: end.map(Bytes::copy_from_slice) });
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

        #[test]
        fn it_has_the_new_rows_and_shares_the_equal_values(
            old in btree_map(0..600_u16, 0..2_u8, 0..400),
            new in btree_map(0..600_u16, 0..2_u8, 0..400),
        ) {
            let mut before = BTree::default();
            old.iter().for_each(|(key, value)| before.put(&key.to_be_bytes(), &[*value; 40]));
            let mut rewrite = TableRewrite::of(&before);
            for (key, value) in &new {
                rewrite.push(&key.to_be_bytes(), &[*value; 40], None);
            }
            let after = rewrite.finish();
            prop_assert_eq!(before.size().rows, old.len() as u64);
            prop_assert_eq!(after.size().rows, new.len() as u64);
            for (key, value) in &new {
                let address = |it: &BTree| Some(it.find(&key.to_be_bytes())?.parts()[0].as_ptr());
                prop_assert!(after.get(&key.to_be_bytes()).is_some_and(|it| *it == [*value; 40]));
                prop_assert_eq!(address(&before) == address(&after), old.get(key) == Some(value));
            }
        }
    }
}
