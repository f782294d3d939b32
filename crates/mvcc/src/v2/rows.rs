//! The uncommitted changes to nodes, as an overlay over an engine that must not change meanwhile.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::V2Node;
use quorate_storage::{Direction, Engine, KeyRange, WriteBatch};

use crate::v2::paths::below;
use crate::{NODES, StoreError};

/// Changes to the table `nodes`.
#[derive(Debug, Default)]
pub(crate) struct NodeRows {
    /// Deleted ranges by start, with their ends. They neither overlap nor touch.
    erased: BTreeMap<Bytes, Bytes>,
    /// The record of each node that has changed since its range was deleted; `None` if the node was
    /// removed.
    changed: BTreeMap<Bytes, Option<Bytes>>,
}

impl NodeRows {
    /// Returns a node without its path.
    pub(crate) fn get(
        &self,
        engine: &dyn Engine,
        key: &[u8],
    ) -> Result<Option<V2Node>, StoreError> {
        let record = match self.changed.get(key) {
            Some(record) => record.clone(),
            None if self.end_of_erased(key).is_some() => None,
            None => engine.get(NODES, key)?,
        };
        record.map(|record| decode_node(key, record)).transpose()
    }

    pub(crate) fn set(&mut self, key: Bytes, node: &V2Node) {
        self.changed.insert(key, Some(node.encode_to_vec().into()));
    }

    /// Removes a node with its content. Only content takes a range deletion, which slows down later
    /// reads.
    pub(crate) fn remove(&mut self, key: &Bytes, has_content: bool) {
        if has_content {
            self.erase(&below(key));
        }
        self.changed.insert(key.clone(), None);
    }

    fn erase(&mut self, range: &KeyRange) {
        let within = self.changed.range(range.start.clone()..);
        let within = within.take_while(|(key, _)| range.contains(key));
        let within: Vec<Bytes> = within.map(|(key, _)| key.clone()).collect();
        for key in within {
            self.changed.remove(&key);
        }
        if self.end_of_erased(&range.start).is_some() {
            return;
        }
        // Directories are nested or disjoint, so ranges never overlap partially.
        let within = self.erased.range(range.start.clone()..);
        let within = within.take_while(|(start, _)| range.contains(start));
        let within: Vec<Bytes> = within.map(|(start, _)| start.clone()).collect();
        for start in within {
            self.erased.remove(&start);
        }
        self.erased.extend(range.end.clone().map(|end| (range.start.clone(), end)));
    }

    /// Returns the end of the deleted range that contains a key.
    fn end_of_erased(&self, key: &[u8]) -> Option<&Bytes> {
        let before = (Bound::Unbounded, Bound::Included(key));
        let (_, end) = self.erased.range::<[u8], _>(before).next_back()?;
        (key < &end[..]).then_some(end)
    }

    /// Returns whether a directory contains any node.
    pub(crate) fn has_content(&self, engine: &dyn Engine, key: &[u8]) -> Result<bool, StoreError> {
        let mut range = below(key);
        let changed = self.changed.range(range.start.clone()..);
        let mut changed = changed.take_while(|(key, _)| range.contains(key));
        if changed.any(|(_, record)| record.is_some()) {
            return Ok(true);
        }
        let view = engine.view()?;
        // Each iteration starts after a deleted range.
        loop {
            let mut rows = view.scan(NODES, &range, Direction::Forward);
            let left = rows.find(|row| match row {
                Ok((key, _)) => !self.changed.contains_key(key),
                Err(_) => true,
            });
            let Some((found, _)) = left.transpose()? else { return Ok(false) };
            match self.end_of_erased(&found) {
                Some(end) => range.start = end.clone(),
                None => return Ok(true),
            }
        }
    }

    /// Moves all changes to `batch`.
    pub(crate) fn drain(&mut self, batch: &mut WriteBatch) {
        for (start, end) in std::mem::take(&mut self.erased) {
            batch.delete_range(NODES, KeyRange { start, end: Some(end) });
        }
        for (key, record) in std::mem::take(&mut self.changed) {
            match record {
                Some(record) => batch.put(NODES, key, record),
                None => batch.delete(NODES, key),
            }
        }
    }
}

/// Decodes a record of `nodes`: a [`V2Node`] without its path.
pub(crate) fn decode_node(key: &[u8], record: Bytes) -> Result<V2Node, StoreError> {
    let corrupt = |detail| StoreError::corrupt(NODES, key, detail);
    let node = V2Node::decode(record).map_err(|_| corrupt("record is not a node"))?;
    if node.is_dir == node.value.is_some() || node.created_index == 0 {
        return Err(corrupt("node is neither a file nor a directory"));
    }
    Ok(node)
}

#[cfg(test)]
mod tests {
    use quorate_storage::memory::MemoryEngine;

    use super::*;
    use crate::TABLES;
    use crate::v2::paths::node_key;

    fn directory(index: u64) -> V2Node {
        V2Node { is_dir: true, created_index: index, ..V2Node::default() }
    }

    #[test]
    fn removed_directories_are_empty_when_created_again() {
        let engine = MemoryEngine::new(TABLES);
        let mut rows = NodeRows::default();
        let paths = ["/a", "/a/b", "/a/b/c", "/a/d", "/e"];
        for path in paths {
            rows.set(node_key(path), &directory(1));
        }
        let mut batch = WriteBatch::new();
        rows.drain(&mut batch);
        engine.write(&batch).unwrap();

        let present = |rows: &NodeRows| {
            let is_there = |path: &&str| rows.get(&engine, &node_key(path)).unwrap().is_some();
            paths.into_iter().filter(is_there).collect::<Vec<_>>()
        };
        let is_full = |rows: &NodeRows, path| rows.has_content(&engine, &node_key(path)).unwrap();
        rows.remove(&node_key("/a/b"), true);
        assert_eq!(present(&rows), ["/a", "/a/d", "/e"]);
        assert!(is_full(&rows, "/a") && !is_full(&rows, "/a/b") && is_full(&rows, "/"));
        rows.remove(&node_key("/a/d"), true);
        assert!(!is_full(&rows, "/a"));
        rows.set(node_key("/a/b/c"), &directory(2));
        assert!(is_full(&rows, "/a"));
        rows.remove(&node_key("/a"), true);
        assert_eq!((present(&rows), rows.erased.len(), is_full(&rows, "/")), (vec!["/e"], 1, true));
        rows.set(node_key("/a"), &directory(3));
        rows.remove(&node_key("/a/b"), true);
        assert_eq!((present(&rows), rows.erased.len()), (vec!["/a", "/e"], 1));
        let mut batch = WriteBatch::new();
        rows.drain(&mut batch);
        engine.write(&batch).unwrap();
        assert_eq!(present(&rows), ["/a", "/e"]);
    }
}
