//! Atomic changes of an engine.

use crate::{KeyRange, Table, reserve_in_own_heap};

/// One change of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteOp<'a> {
    /// Sets the value of a key, whether it exists or not.
    Put {
        /// The table to change.
        table: Table,
        /// The key; may be empty.
        key: &'a [u8],
        /// The value; may be empty.
        value: &'a [u8],
    },
    /// Removes a key; does nothing if it is absent.
    Delete {
        /// The table to change.
        table: Table,
        /// The key.
        key: &'a [u8],
    },
    /// Removes all keys of a range.
    DeleteRange {
        /// The table to change.
        table: Table,
        /// The keys.
        range: &'a KeyRange,
    },
}

impl WriteOp<'_> {
    /// Returns the table that the change applies to.
    pub fn table(&self) -> Table {
        match self {
            Self::Put { table, .. }
            | Self::Delete { table, .. }
            | Self::DeleteRange { table, .. } => *table,
        }
    }

    /// Returns the size of its key and value in bytes; 0 for a range.
    pub fn size(&self) -> usize {
        match self {
            Self::Put { key, value, .. } => key.len() + value.len(),
            Self::Delete { key, .. } => key.len(),
            Self::DeleteRange { .. } => 0,
        }
    }
}

/// Changes that become visible together, applied in order.
///
/// Copies keys and values into one buffer, so that a change costs no allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    changes: Vec<(Table, BatchEntry)>,
    /// Keys and values in the order of the changes.
    bytes: Vec<u8>,
}

/// A change without its bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
enum BatchEntry {
    Put { key_len: usize, value_len: usize },
    Delete { key_len: usize },
    DeleteRange(Box<KeyRange>),
}

/// Enough for a thousand short puts of a store.
const KEPT_SIZE_MAX: usize = 2 << 20;

impl WriteBatch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Reserves memory for this many further changes, with this many bytes of keys and values.
    #[inline]
    pub fn reserve(&mut self, changes: usize, bytes: usize) {
        reserve_in_own_heap(&mut self.changes, changes);
        reserve_in_own_heap(&mut self.bytes, bytes);
    }

    /// Sets `key` to `value`.
    pub fn put(&mut self, table: Table, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        let key = key.as_ref();
        let value = value.as_ref();
        self.reserve(1, key.len() + value.len());
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.changes.push((table, BatchEntry::Put { key_len: key.len(), value_len: value.len() }));
    }

    /// Sets `key` to the bytes that `append` adds to its argument. Not for applications.
    pub fn put_with(&mut self, table: Table, key: &[u8], append: impl FnOnce(&mut Vec<u8>)) {
        self.reserve(1, key.len());
        self.bytes.extend_from_slice(key);
        let start = self.bytes.len();
        append(&mut self.bytes);
        let value_len = self.bytes[start..].len();
        self.changes.push((table, BatchEntry::Put { key_len: key.len(), value_len }));
    }

    /// Removes all changes, and keeps the memory of a small batch. Not for applications.
    pub fn clear(&mut self) {
        let memory = self.changes.capacity() * size_of::<(Table, BatchEntry)>();
        if memory + self.bytes.capacity() > KEPT_SIZE_MAX {
            *self = Self::new();
        }
        self.changes.clear();
        self.bytes.clear();
    }

    /// Removes `key`.
    pub fn delete(&mut self, table: Table, key: impl AsRef<[u8]>) {
        let key = key.as_ref();
        self.reserve(1, key.len());
        self.bytes.extend_from_slice(key);
        self.changes.push((table, BatchEntry::Delete { key_len: key.len() }));
    }

    /// Removes all keys of `range`.
    pub fn delete_range(&mut self, table: Table, range: KeyRange) {
        self.changes.push((table, BatchEntry::DeleteRange(Box::new(range))));
    }

    /// Returns the changes in order.
    pub fn ops(&self) -> impl ExactSizeIterator<Item = WriteOp<'_>> + Clone {
        let mut rest = &self.bytes[..];
        let mut take = move |len| {
            let (taken, left) = rest.split_at(len);
            rest = left;
            taken
        };
        self.changes.iter().map(move |(table, change)| {
            let table = *table;
            match change {
                BatchEntry::Put { key_len, value_len } => {
                    WriteOp::Put { table, key: take(*key_len), value: take(*value_len) }
                }
                BatchEntry::Delete { key_len } => WriteOp::Delete { table, key: take(*key_len) },
                BatchEntry::DeleteRange(range) => WriteOp::DeleteRange { table, range },
            }
        })
    }

    /// Returns the size of all keys and values in bytes, without those of ranges.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether the batch changes nothing.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Appends changes.
    pub(crate) fn append<'a>(&mut self, ops: impl Iterator<Item = WriteOp<'a>>) {
        for op in ops {
            match op {
                WriteOp::Put { table, key, value } => self.put(table, key, value),
                WriteOp::Delete { table, key } => self.delete(table, key),
                WriteOp::DeleteRange { table, range } => self.delete_range(table, range.clone()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_returned_in_order() {
        let table = Table("live");
        let mut batch = WriteBatch::new();
        assert!(batch.is_empty());
        batch.put(table, "a", "1");
        batch.delete_range(table, KeyRange::all());
        batch.delete(table, "bc");
        batch.put(table, "", "");
        batch.put(table, "d", "234");
        let expected = [
            WriteOp::Put { table, key: b"a", value: b"1" },
            WriteOp::DeleteRange { table, range: &KeyRange::all() },
            WriteOp::Delete { table, key: b"bc" },
            WriteOp::Put { table, key: b"", value: b"" },
            WriteOp::Put { table, key: b"d", value: b"234" },
        ];
        assert_eq!(batch.ops().collect::<Vec<_>>(), expected);
        assert_eq!((batch.ops().len(), batch.size(), batch.is_empty()), (5, 8, false));
    }
}
