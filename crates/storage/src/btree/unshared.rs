//! What an old copy of the tables keeps in memory beside a newer one.

use std::sync::Arc;

use super::{BTree, BTreeNode, Content};

impl Content {
    /// Returns the bytes that dropping this copy would free. It visits only changed nodes.
    pub(crate) fn size_beside(&self, newer: &Self) -> u64 {
        let pairs = self.tables().zip(newer.tables());
        pairs.map(|((_, old), (_, new))| size_beside(&old.root.node, new)).sum()
    }
}

fn size_beside(node: &Arc<BTreeNode>, newer: &BTree) -> u64 {
    if is_part_of(node, newer) {
        return 0;
    }
    let leaf = match &**node {
        BTreeNode::Leaf(leaf) => leaf,
        BTreeNode::Branch(branch) => {
            return branch.children.iter().map(|child| size_beside(&child.node, newer)).sum();
        }
    };
    let mut size = 0;
    for (index, value) in leaf.values.iter().enumerate() {
        let key = leaf.keys.get(index);
        let is_shared = newer.find(key).is_some_and(|it| it.is_same(value));
        let own_size = value.len() - value.lent_len() + SLOT_SIZE;
        size += key.len() + SLOT_SIZE + if is_shared { 0 } else { own_size };
    }
    size as u64
}

/// Returns whether `node` lies on the path to its first key in `table`.
fn is_part_of(node: &Arc<BTreeNode>, table: &BTree) -> bool {
    let mut first = node;
    let key = loop {
        match &**first {
            BTreeNode::Branch(branch) => first = &branch.children[0].node,
            BTreeNode::Leaf(leaf) if leaf.values.is_empty() => return false,
            BTreeNode::Leaf(leaf) => break leaf.keys.get(0),
        }
    };
    let mut other = &table.root.node;
    while !Arc::ptr_eq(node, other) {
        let BTreeNode::Branch(branch) = &**other else { return false };
        other = &branch.children[branch.child_of(key)].node;
    }
    true
}

/// About the bytes of a row in its leaf besides the key, and of an allocation besides the value.
const SLOT_SIZE: usize = 32;
