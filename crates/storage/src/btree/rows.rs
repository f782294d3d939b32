//! Walks over rows of a table.

use std::ops::Range;

use super::{BTree, BTreeNode, Branch, Leaf, LeafValue};
use crate::copier::RowCopier;
use bytes::Bytes;

/// Some rows of a table that follow each other, in one of both directions.
pub(crate) struct RowIter<'a> {
    /// The branches above `leaf`, each with the index of the child that was taken.
    path: Vec<(&'a Branch, usize)>,
    /// The present leaf, and the index of the next row in it.
    leaf: &'a Leaf,
    index: usize,
    /// How many rows are still to come.
    left: u64,
    is_backward: bool,
}

impl BTree {
    /// Returns rows by their number, counted from the first of the table, in ascending order.
    pub(crate) fn rows(&self, range: Range<u64>) -> RowIter<'_> {
        let end = range.end.min(self.size().rows);
        RowIter::new(self, range.start, end.saturating_sub(range.start), false)
    }

    /// Returns the same rows in descending order.
    pub(crate) fn rows_backward(&self, range: Range<u64>) -> RowIter<'_> {
        let end = range.end.min(self.size().rows);
        let count = end.saturating_sub(range.start);
        RowIter::new(self, end.saturating_sub(1), count, true)
    }
}

impl<'a> RowIter<'a> {
    /// Begins at row `first`, which must be there unless `left` is zero.
    fn new(btree: &'a BTree, first: u64, left: u64, is_backward: bool) -> Self {
        let mut node = &*btree.root.node;
        let mut rank = first;
        let mut path = Vec::new();
        loop {
            match node {
                BTreeNode::Leaf(leaf) => {
                    let index = usize::try_from(rank).unwrap_or(usize::MAX);
                    return Self { path, leaf, index, left, is_backward };
                }
                BTreeNode::Branch(branch) => {
                    let mut index = 0;
                    while index + 1 < branch.children.len()
                        && rank >= branch.children[index].size.rows
                    {
                        rank -= branch.children[index].size.rows;
                        index += 1;
                    }
                    path.push((branch, index));
                    node = &branch.children[index].node;
                }
            }
        }
    }

    /// Turns to the leaf after or before the present one, which must be there.
    fn turn(&mut self) {
        let step = if self.is_backward { usize::wrapping_sub } else { usize::wrapping_add };
        let mut node = loop {
            let (branch, index) = self.path.pop().expect("there are rows left");
            let index = step(index, 1);
            if let Some(child) = branch.children.get(index) {
                self.path.push((branch, index));
                break &*child.node;
            }
        };
        while let BTreeNode::Branch(branch) = node {
            let index = if self.is_backward { branch.children.len() - 1 } else { 0 };
            self.path.push((branch, index));
            node = &branch.children[index].node;
        }
        if let BTreeNode::Leaf(leaf) = node {
            self.leaf = leaf;
            self.index = if self.is_backward { leaf.keys.len() - 1 } else { 0 };
        }
    }

    /// Returns the next row for a reader that keeps it.
    pub(crate) fn next_shared(&mut self, copier: &mut RowCopier) -> Option<(Bytes, Bytes)> {
        self.next().map(|(key, value)| (copier.keys.copy(key), value.to_bytes(&mut copier.values)))
    }
}

impl<'a> Iterator for RowIter<'a> {
    type Item = (&'a [u8], &'a LeafValue);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let leaf = self.leaf;
        if self.index >= leaf.keys.len() {
            self.turn();
        }
        let row = (self.leaf.keys.get(self.index), &self.leaf.values[self.index]);
        // Going backward, the index before the first one is above every length.
        self.index = match self.is_backward {
            true => self.index.wrapping_sub(1),
            false => self.index + 1,
        };
        Some(row)
    }
}
