//! One ordered table in memory that is cheap to copy.
//!
//! It is a B+ tree whose nodes are shared between copies. A copy takes the root only. What is
//! changed afterwards copies the nodes on its path, unless no other copy has them: without views a
//! change is made in place.

mod content;
mod group;
mod keys;
mod repeats;
#[cfg(feature = "durable")]
pub(crate) mod rewrite;
mod rows;
#[cfg(feature = "durable")]
mod unshared;
mod value;

use std::sync::Arc;

use bytes::Bytes;

pub(crate) use self::content::Content;
use self::group::PathHint;
use self::keys::PackedKeys;
pub use self::repeats::{RepeatedValues, Repetition};
use self::value::{LeafValue, NewValue};
use crate::KeyRange;
use crate::copier::Copier;

/// A table: keys in order, with their values.
#[derive(Clone, Debug)]
pub(crate) struct BTree {
    root: Child,
}

/// How much a table or a part of it holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct NodeSize {
    pub(crate) rows: u64,
    /// Bytes of keys and values.
    pub(crate) bytes: u64,
    /// The part of `bytes` that the keys have.
    pub(crate) key_bytes: u64,
    /// The part of `bytes` that also counts for a row of another table.
    pub(crate) lent_bytes: u64,
}

#[derive(Clone, Debug)]
enum BTreeNode {
    Leaf(Leaf),
    Branch(Branch),
}

#[derive(Clone, Debug, Default)]
struct Leaf {
    keys: PackedKeys,
    values: Vec<LeafValue>,
}

#[derive(Clone, Debug)]
struct Branch {
    /// For each child but the first a bound: its keys are not smaller, and those of the children
    /// before it are. The first bound has no meaning.
    bounds: PackedKeys,
    children: Vec<Child>,
}

/// A node with what is below it, so that rows are counted without a walk over them.
#[derive(Clone, Debug)]
struct Child {
    node: Arc<BTreeNode>,
    size: NodeSize,
}

/// A node that was split off, and the bound between both.
struct Split {
    bound: Box<[u8]>,
    child: Child,
}

impl BTree {
    pub(crate) fn size(&self) -> NodeSize {
        self.root.size
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.find(key).map(|value| value.to_bytes(&mut Copier::default()))
    }

    fn find(&self, key: &[u8]) -> Option<&LeafValue> {
        let mut node = &self.root.node;
        loop {
            match &**node {
                BTreeNode::Branch(branch) => node = &branch.children[branch.child_of(key)].node,
                BTreeNode::Leaf(leaf) => return Some(&leaf.values[leaf.index_of(key)?]),
            }
        }
    }

    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) {
        self.put_near(key, NewValue::Copied(value), PathHint::END);
    }

    fn put_near(&mut self, key: &[u8], value: NewValue<'_>, hint: PathHint) {
        let Some(split) = self.root.put(key, value, hint) else { return };
        // The tree grows by a root above both halves.
        let left = std::mem::replace(&mut self.root, Child::empty());
        let mut bounds = PackedKeys::default();
        bounds.insert(0, b"");
        bounds.insert(1, &split.bound);
        let branch = Branch { bounds, children: vec![left, split.child] };
        self.root = Child::of(BTreeNode::Branch(branch));
    }

    /// Returns whether all keys sort before `key`.
    fn ends_before(&self, key: &[u8]) -> bool {
        let mut node = &self.root.node;
        loop {
            match &**node {
                BTreeNode::Branch(Branch { children, .. }) => {
                    node = &children[children.len() - 1].node;
                }
                BTreeNode::Leaf(leaf) => return leaf.keys.lower_bound(key) == leaf.keys.len(),
            }
        }
    }

    pub(crate) fn delete(&mut self, key: &[u8]) {
        // Without a look first, deleting an absent key would copy nodes that views share.
        if self.find(key).is_some() {
            self.root.delete(key);
            self.lower_root();
        }
    }

    /// Removes all keys of `range`.
    pub(crate) fn delete_range(&mut self, range: &KeyRange) {
        if self.rank_range(range).is_empty() {
            return;
        }
        self.root.delete_range(&range.start, range.end.as_deref());
        self.lower_root();
    }

    /// Returns how many keys sort before `key`.
    fn rank(&self, key: &[u8]) -> u64 {
        let mut node = &self.root.node;
        let mut rank = 0;
        loop {
            match &**node {
                BTreeNode::Leaf(leaf) => return rank + leaf.keys.lower_bound(key) as u64,
                BTreeNode::Branch(branch) => {
                    let index = branch.child_of(key);
                    rank +=
                        branch.children[..index].iter().map(|child| child.size.rows).sum::<u64>();
                    node = &branch.children[index].node;
                }
            }
        }
    }

    /// Returns which rows belong to `range`, counted from the first of the table.
    pub(crate) fn rank_range(&self, range: &KeyRange) -> std::ops::Range<u64> {
        let start = if range.start.is_empty() { 0 } else { self.rank(&range.start) };
        let end = range.end.as_ref().map_or(self.size().rows, |end| self.rank(end));
        start..end.max(start)
    }

    /// Removes roots with a single child.
    fn lower_root(&mut self) {
        if self.root.size.rows == 0 {
            self.root = Child::empty();
        }
        while let BTreeNode::Branch(branch) = &*self.root.node
            && let [only] = &branch.children[..]
        {
            self.root = only.clone();
        }
    }
}

impl Default for BTree {
    fn default() -> Self {
        Self { root: Child::empty() }
    }
}

impl Child {
    fn empty() -> Self {
        Self { node: Arc::new(BTreeNode::Leaf(Leaf::default())), size: NodeSize::default() }
    }

    fn of(node: BTreeNode) -> Self {
        let size = node.size();
        Self { node: Arc::new(node), size }
    }

    /// Sets a value. Returns what was split off if the node became too large.
    fn put(&mut self, key: &[u8], value: NewValue<'_>, hint: PathHint) -> Option<Split> {
        let split = match Arc::make_mut(&mut self.node) {
            BTreeNode::Leaf(leaf) => {
                let index = leaf.keys.lower_bound_near(key, hint.index());
                if index < leaf.keys.len() && leaf.keys.get(index) == key {
                    self.size.take(leaf.row_size(index));
                    leaf.values[index].set(value);
                } else {
                    leaf.keys.insert(index, key);
                    leaf.values.insert(index, LeafValue::new(value));
                }
                self.size.add(leaf.row_size(index));
                if leaf.keys.len() <= ENTRIES_MAX {
                    return None;
                }
                leaf.split(index)
            }
            BTreeNode::Branch(branch) => {
                let index = branch.child_near(key, hint.index());
                let child = &mut branch.children[index];
                self.size.take(child.size);
                let split = child.put(key, value, hint.below());
                self.size.add(child.size);
                let split = split?;
                self.size.add(split.child.size);
                branch.bounds.insert(index + 1, &split.bound);
                branch.children.insert(index + 1, split.child);
                if branch.children.len() <= ENTRIES_MAX {
                    return None;
                }
                branch.split(index + 1)
            }
        };
        self.size.take(split.child.size);
        Some(split)
    }

    /// Removes a key that is there.
    fn delete(&mut self, key: &[u8]) {
        match Arc::make_mut(&mut self.node) {
            BTreeNode::Leaf(leaf) => {
                let index = leaf.index_of(key).expect("the caller has seen the key");
                self.size.take(leaf.drain(index, index + 1));
            }
            BTreeNode::Branch(branch) => {
                let index = branch.child_of(key);
                let child = &mut branch.children[index];
                self.size.take(child.size);
                child.delete(key);
                self.size.add(child.size);
                branch.tidy(index);
            }
        }
    }

    /// Removes all keys from `start` up to, but not including, `end`.
    fn delete_range(&mut self, start: &[u8], end: Option<&[u8]>) {
        match Arc::make_mut(&mut self.node) {
            BTreeNode::Leaf(leaf) => {
                let first = leaf.keys.lower_bound(start);
                let end = end.map_or(leaf.keys.len(), |end| leaf.keys.lower_bound(end));
                if first < end {
                    self.size.take(leaf.drain(first, end));
                }
            }
            BTreeNode::Branch(branch) => {
                let first = branch.child_of(start);
                let last = end.map_or(branch.children.len() - 1, |end| branch.child_of(end));
                // What lies between is removed without a look into it.
                for index in [last, first].into_iter().take(1 + usize::from(first < last)) {
                    branch.children[index].delete_range(start, end);
                }
                if last > first + 1 {
                    branch.remove(first + 1, last);
                }
                if last > first {
                    branch.tidy(first + 1);
                }
                if first < branch.children.len() {
                    branch.tidy(first);
                }
                self.size = branch.size();
            }
        }
    }
}

impl BTreeNode {
    fn size(&self) -> NodeSize {
        match self {
            Self::Leaf(leaf) => leaf.size_of(0, leaf.keys.len()),
            Self::Branch(branch) => branch.size(),
        }
    }

    /// Returns how many keys or children the node has.
    fn entries(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.keys.len(),
            Self::Branch(branch) => branch.children.len(),
        }
    }
}

impl Leaf {
    fn index_of(&self, key: &[u8]) -> Option<usize> {
        let index = self.keys.lower_bound(key);
        (index < self.keys.len() && self.keys.get(index) == key).then_some(index)
    }

    fn row_size(&self, index: usize) -> NodeSize {
        let key_bytes = self.keys.get(index).len() as u64;
        let value = &self.values[index];
        let bytes = key_bytes + value.len() as u64;
        NodeSize { rows: 1, bytes, key_bytes, lent_bytes: value.lent_len() as u64 }
    }

    fn size_of(&self, first: usize, end: usize) -> NodeSize {
        let mut size = NodeSize::default();
        (first..end).for_each(|index| size.add(self.row_size(index)));
        size
    }

    /// Removes rows and returns how much that was.
    fn drain(&mut self, first: usize, end: usize) -> NodeSize {
        let size = self.size_of(first, end);
        self.keys.remove(first, end);
        self.values.drain(first..end);
        size
    }

    fn split(&mut self, inserted: usize) -> Split {
        let index = split_index(self.keys.len(), inserted);
        let keys = self.keys.split_off(index);
        let bound = keys.get(0).into();
        let mut values = Vec::with_capacity(ENTRIES_MAX + 1);
        values.extend(self.values.drain(index..));
        let right = Self { keys, values };
        Split { bound, child: Child::of(BTreeNode::Leaf(right)) }
    }
}

impl Branch {
    /// Returns the index of the child that has `key`, if any has it.
    fn child_of(&self, key: &[u8]) -> usize {
        self.child_near(key, ENTRIES_MAX)
    }

    /// Does the same, and tries the index `likely` first.
    fn child_near(&self, key: &[u8], likely: usize) -> usize {
        // The hint is never 0, because the first bound may be out of order.
        self.bounds.upper_bound_near(key, likely + 1).saturating_sub(1)
    }

    fn size(&self) -> NodeSize {
        let mut size = NodeSize::default();
        self.children.iter().for_each(|child| size.add(child.size));
        size
    }

    fn split(&mut self, inserted: usize) -> Split {
        let index = split_index(self.children.len(), inserted);
        let bounds = self.bounds.split_off(index);
        let bound = bounds.get(0).into();
        let right = Self { bounds, children: self.children.split_off(index) };
        Split { bound, child: Child::of(BTreeNode::Branch(right)) }
    }

    fn remove(&mut self, first: usize, end: usize) {
        self.bounds.remove(first, end);
        self.children.drain(first..end);
    }

    /// Removes the child at `index` if it is empty; joins it with a neighbour if both are small.
    fn tidy(&mut self, index: usize) {
        if self.children[index].size.rows == 0 {
            self.remove(index, index + 1);
            return;
        }
        if self.children[index].node.entries() >= ENTRIES_MIN {
            return;
        }
        let entries = |child: &Child| child.node.entries();
        for left in [index, index.wrapping_sub(1)] {
            let Some([first, second]) = self.children.get(left..left.saturating_add(2)) else {
                continue;
            };
            if entries(first) + entries(second) <= ENTRIES_JOINED_MAX {
                self.join(left);
                return;
            }
        }
    }

    /// Moves everything of the child after `left` into that child.
    fn join(&mut self, left: usize) {
        let right = self.children.remove(left + 1);
        let target = &mut self.children[left];
        target.size.add(right.size);
        match (Arc::make_mut(&mut target.node), Arc::unwrap_or_clone(right.node)) {
            (BTreeNode::Leaf(target), BTreeNode::Leaf(right)) => {
                target.keys.append(&right.keys);
                target.values.extend(right.values);
            }
            (BTreeNode::Branch(target), BTreeNode::Branch(mut right)) => {
                right.bounds.replace_first(self.bounds.get(left + 1));
                target.bounds.append(&right.bounds);
                target.children.extend(right.children);
            }
            _ => unreachable!("all leaves are equally deep"),
        }
        self.bounds.remove(left + 1, left + 2);
    }
}

impl NodeSize {
    fn add(&mut self, other: Self) {
        self.rows += other.rows;
        self.bytes += other.bytes;
        self.key_bytes += other.key_bytes;
        self.lent_bytes += other.lent_bytes;
    }

    fn take(&mut self, other: Self) {
        self.rows -= other.rows;
        self.bytes -= other.bytes;
        self.key_bytes -= other.key_bytes;
        self.lent_bytes -= other.lent_bytes;
    }
}

/// Returns where a full node is split after an entry was inserted at `inserted`. Entries that come
/// in ascending order, as revisions do, leave full nodes behind them.
fn split_index(entries: usize, inserted: usize) -> usize {
    if inserted + 1 == entries { entries - 1 } else { entries / 2 }
}

/// How many keys or children a node has at most. More make a search cheaper and a copy of the node
/// dearer, which each first change after a view costs.
const ENTRIES_MAX: usize = 32;
/// A node with fewer is joined with a neighbour that has room.
const ENTRIES_MIN: usize = 8;
/// So many may be joined: a node that is full at once would be split again soon.
const ENTRIES_JOINED_MAX: usize = 24;

#[cfg(test)]
mod tests;
