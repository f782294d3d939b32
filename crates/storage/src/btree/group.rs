//! Puts that search a tree together.
//!
//! A search of a large tree mostly waits for memory, at one node after the other. A group descends
//! level by level, so that the waits of its keys overlap.

use std::hint::black_box;
use std::sync::Arc;

use super::{BTree, BTreeNode, Child, ENTRIES_MAX, LeafValue, NewValue, NodeSize};

/// A key and its value.
type NewRow<'a> = (&'a [u8], &'a [u8]);

/// The likely index of a key at each level, from the root down. A wrong one costs only a search.
#[derive(Clone, Copy)]
pub(super) struct PathHint([u8; 8]);

impl PathHint {
    /// Points behind all keys, where revisions are added.
    pub(super) const END: Self = Self([u8::MAX; 8]);

    pub(super) fn index(self) -> usize {
        self.0[0].into()
    }

    /// Returns the hint for the next level.
    pub(super) fn below(self) -> Self {
        Self((u64::from_le_bytes(self.0) >> 8).to_le_bytes())
    }
}

impl BTree {
    /// Puts up to [`GROUP_MAX`] rows in order.
    pub(super) fn put_all(&mut self, rows: &[NewRow<'_>]) {
        let [(first, _), _, ..] = rows else {
            return rows.iter().for_each(|(key, value)| self.put(key, value));
        };
        if rows.is_sorted_by(|one, next| one.0 < next.0) && self.ends_before(first) {
            return self.append_all(rows);
        }
        for ((key, value), hint) in rows.iter().zip(self.preload(rows)) {
            self.put_near(key, NewValue::Copied(value), hint);
        }
    }

    /// Adds ascending rows behind all others.
    fn append_all(&mut self, mut rows: &[NewRow<'_>]) {
        // A put splits the last leaf if it is full.
        while let [(key, value), rest @ ..] = rows {
            self.put(key, value);
            let added = self.root.fill_last_leaf(rest);
            rows = &rest[added.rows as usize..];
        }
    }

    /// Loads the paths of the rows into the processor's cache, and returns them.
    fn preload(&self, rows: &[NewRow<'_>]) -> [PathHint; GROUP_MAX] {
        let mut hints = [PathHint::END; GROUP_MAX];
        let mut values = [None; GROUP_MAX];
        let children = &mut [&self.root; GROUP_MAX][..rows.len()];
        #[expect(clippy::needless_range_loop, reason = "each level is an index in all hints")]
        for level in 0..PathHint::END.0.len() {
            let is_last = matches!(*children[0].node, BTreeNode::Leaf(_));
            for (number, (key, _)) in rows.iter().enumerate() {
                let index = match &*children[number].node {
                    BTreeNode::Branch(branch) => {
                        let index = branch.child_of(key);
                        children[number] = &branch.children[index];
                        index
                    }
                    BTreeNode::Leaf(leaf) => {
                        let index = leaf.keys.lower_bound(key);
                        values[number] = leaf.values.get(index).or(leaf.values.last());
                        index
                    }
                };
                hints[number].0[level] = index as u8;
            }
            if is_last {
                break;
            }
            for child in &*children {
                black_box((Arc::strong_count(&child.node), child.node.entries()));
            }
            for child in &*children {
                match &*child.node {
                    BTreeNode::Branch(branch) => branch.bounds.preload(),
                    BTreeNode::Leaf(leaf) => leaf.keys.preload(),
                }
            }
        }
        values.into_iter().flatten().for_each(LeafValue::preload);
        hints
    }
}

impl Child {
    /// Adds as many of the rows as fit into the last leaf, and returns their size.
    fn fill_last_leaf(&mut self, rows: &[NewRow<'_>]) -> NodeSize {
        let added = match Arc::make_mut(&mut self.node) {
            BTreeNode::Branch(branch) => {
                branch.children.last_mut().expect("no branch is empty").fill_last_leaf(rows)
            }
            BTreeNode::Leaf(leaf) => {
                let first = leaf.keys.len();
                for (index, (key, value)) in (first..ENTRIES_MAX).zip(rows) {
                    leaf.keys.insert(index, key);
                    leaf.values.push(LeafValue::new(NewValue::Copied(value)));
                }
                leaf.size_of(first, leaf.keys.len())
            }
        };
        self.size.add(added);
        added
    }
}

/// The nodes of so many rows stay in the processor's cache until they are changed.
pub(super) const GROUP_MAX: usize = 32;
