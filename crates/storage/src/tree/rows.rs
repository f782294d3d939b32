//! Walks over rows of a table.

use std::ops::Range;

use super::{Branch, Leaf, Node, Tree, Value, shared};
use bytes::Bytes;

/// Some rows of a table that follow each other, in one of both directions.
pub(crate) struct Rows<'a> {
    /// The branches above `leaf`, each with the place of the child that was taken.
    path: Vec<(&'a Branch, usize)>,
    /// The present leaf, and the place of the next row in it.
    leaf: &'a Leaf,
    place: usize,
    /// How many rows are still to come.
    left: u64,
    is_backward: bool,
}

impl Tree {
    /// Returns rows by their number, counted from the first of the table, in ascending order.
    pub(crate) fn rows(&self, range: Range<u64>) -> Rows<'_> {
        let end = range.end.min(self.size().rows);
        Rows::new(self, range.start, end.saturating_sub(range.start), false)
    }

    /// Returns the same rows in descending order.
    pub(crate) fn rows_backward(&self, range: Range<u64>) -> Rows<'_> {
        let end = range.end.min(self.size().rows);
        let count = end.saturating_sub(range.start);
        Rows::new(self, end.saturating_sub(1), count, true)
    }
}

impl<'a> Rows<'a> {
    /// Begins at row `first`, which must be there unless `left` is zero.
    fn new(tree: &'a Tree, first: u64, left: u64, is_backward: bool) -> Self {
        let mut node = &*tree.root.node;
        let mut rank = first;
        let mut path = Vec::new();
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let place = usize::try_from(rank).unwrap_or(usize::MAX);
                    return Self { path, leaf, place, left, is_backward };
                }
                Node::Branch(branch) => {
                    let mut place = 0;
                    while place + 1 < branch.children.len()
                        && rank >= branch.children[place].size.rows
                    {
                        rank -= branch.children[place].size.rows;
                        place += 1;
                    }
                    path.push((branch, place));
                    node = &branch.children[place].node;
                }
            }
        }
    }

    /// Turns to the leaf after or before the present one, which must be there.
    fn turn(&mut self) {
        let step = if self.is_backward { usize::wrapping_sub } else { usize::wrapping_add };
        let mut node = loop {
            let (branch, place) = self.path.pop().expect("there are rows left");
            let place = step(place, 1);
            if let Some(child) = branch.children.get(place) {
                self.path.push((branch, place));
                break &*child.node;
            }
        };
        while let Node::Branch(branch) = node {
            let place = if self.is_backward { branch.children.len() - 1 } else { 0 };
            self.path.push((branch, place));
            node = &branch.children[place].node;
        }
        if let Node::Leaf(leaf) = node {
            self.leaf = leaf;
            self.place = if self.is_backward { leaf.keys.len() - 1 } else { 0 };
        }
    }

    /// Returns the next row for a reader that keeps it.
    pub(crate) fn next_shared(&mut self) -> Option<(Bytes, Bytes)> {
        self.next().map(|(key, value)| (Bytes::copy_from_slice(key), shared(value)))
    }
}

impl<'a> Iterator for Rows<'a> {
    type Item = (&'a [u8], &'a Value);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let leaf = self.leaf;
        if self.place >= leaf.keys.len() {
            self.turn();
        }
        let row = (self.leaf.keys.get(self.place), &self.leaf.values[self.place]);
        // Going backward, the place before the first one is above every length.
        self.place = match self.is_backward {
            true => self.place.wrapping_sub(1),
            false => self.place + 1,
        };
        Some(row)
    }
}
