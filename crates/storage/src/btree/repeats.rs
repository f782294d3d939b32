//! Values that two tables have, and that are in memory once.
//!
//! The row of the original keeps its value in one piece, so reading it costs nothing more. The row
//! of the copy has its own beginning, and points to the original's memory for its end. That memory
//! lasts as long as either row.

use std::sync::Arc;

use super::group::PathHint;
use super::value::{JoinedValue, NewValue};
use super::{BTree, BTreeNode, Child};
use crate::Table;

/// Says which rows repeat the end of another row's value. It is only a hint: the bytes are
/// compared. Not for applications.
#[derive(Clone, Copy, Debug)]
pub struct RepeatedValues {
    /// The table of the originals. A restore fills it before that of the copies.
    pub originals: Table,
    /// The table of the copies.
    pub copies: Table,
    /// Finds the original in the value of a copy.
    pub find: fn(&[u8]) -> Option<Repetition<'_>>,
}

/// What a row repeats. Not for applications.
#[derive(Clone, Copy, Debug)]
pub struct Repetition<'a> {
    /// The key of the original.
    pub key: &'a [u8],
    /// The number of last bytes that both values have.
    pub size: usize,
}

impl RepeatedValues {
    /// Returns the value of a copy in the memory of its original, if that saves memory.
    pub(super) fn join(&self, originals: &mut BTree, value: &[u8]) -> Option<JoinedValue> {
        if value.len() < REPEATED_SIZE_MIN {
            return None;
        }
        let Repetition { key, size } = (self.find)(value)?;
        if size < REPEATED_SIZE_MIN {
            return None;
        }
        let (head, end) = value.split_at(value.len() - size);
        let original = originals.root.lend(key, end)?;
        Some(JoinedValue::new(head, original, size))
    }
}

impl BTree {
    pub(super) fn put_joined(&mut self, key: &[u8], value: JoinedValue) {
        self.put_near(key, NewValue::Joined(value), PathHint::END);
    }
}

impl Child {
    /// Returns the memory of a row's value, if that ends with `end`.
    fn lend(&mut self, key: &[u8], end: &[u8]) -> Option<Arc<[u8]>> {
        match Arc::make_mut(&mut self.node) {
            BTreeNode::Leaf(leaf) => {
                let index = leaf.index_of(key)?;
                self.size.take(leaf.row_size(index));
                let lent = leaf.values[index].lend(end);
                self.size.add(leaf.row_size(index));
                lent
            }
            BTreeNode::Branch(branch) => {
                let index = branch.child_of(key);
                let child = &mut branch.children[index];
                self.size.take(child.size);
                let lent = child.lend(key, end);
                self.size.add(child.size);
                lent
            }
        }
    }
}

/// A joined value takes a search, two allocations and about 110 bytes. A shorter one would save
/// little more than that.
pub(super) const REPEATED_SIZE_MIN: usize = 320;
