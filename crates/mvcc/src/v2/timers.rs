//! Nodes with a time to live.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_storage::{KeyRange, StorageError, WriteBatch};

use crate::lease::{Lease, lease_key};
use crate::tables::codec::Decoder;
use crate::{NODE_TTLS, StoreError};

/// The time to live of a node, and the node's key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NodeTimer {
    pub(crate) lease: Lease,
    /// The key of the node in the table `nodes`.
    pub(crate) node: Bytes,
}

/// All timers, and those changed since the last write. The id of a timer is the index of the change
/// that set the time to live.
#[derive(Debug, Default)]
pub(crate) struct NodeTimers {
    timers: BTreeMap<i64, NodeTimer>,
    /// The timer of each node with a time to live.
    ids: BTreeMap<Bytes, i64>,
    touched: BTreeSet<i64>,
}

impl NodeTimer {
    pub(crate) fn encode(&self) -> Bytes {
        [&self.lease.encode()[..], &self.node[..]].concat().into()
    }

    /// Decodes a row of `node_ttls`.
    pub(crate) fn decode_row(key: &[u8], record: &[u8]) -> Result<(i64, Self), StoreError> {
        let corrupt = |detail| StoreError::corrupt(NODE_TTLS, key, detail);
        let id = key.try_into().map(i64::from_be_bytes);
        let id = id.map_err(|_| corrupt("key is not an index"))?;
        let mut decoder = Decoder::new(record);
        let lease = Lease::read(&mut decoder).map_err(corrupt)?;
        let node = Bytes::copy_from_slice(decoder.rest());
        Ok((id, Self { lease, node }))
    }
}

impl NodeTimers {
    /// Loads the timers from a scan of the table `node_ttls`.
    pub(crate) fn load(
        rows: impl Iterator<Item = Result<(Bytes, Bytes), StorageError>>,
    ) -> Result<Self, StoreError> {
        let mut loaded = Self::default();
        for row in rows {
            let (key, record) = row?;
            let (id, timer) = NodeTimer::decode_row(&key, &record)?;
            loaded.ids.insert(timer.node.clone(), id);
            loaded.timers.insert(id, timer);
        }
        Ok(loaded)
    }

    pub(crate) fn get(&self, id: i64) -> Option<&NodeTimer> {
        self.timers.get(&id)
    }

    pub(crate) fn count(&self) -> usize {
        self.timers.len()
    }

    /// Returns the times to live of all nodes.
    pub(crate) fn leases(&self) -> impl Iterator<Item = (i64, Lease)> + '_ {
        self.timers.iter().map(|(id, timer)| (*id, timer.lease))
    }

    /// Replaces or removes the time to live of a node.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M137))]
    pub(crate) fn set(&mut self, node: &Bytes, time: Option<(i64, Lease)>) {
        if let Some(before) = self.ids.remove(node) {
            self.timers.remove(&before);
            self.touched.insert(before);
        }
        if let Some((id, lease)) = time {
            self.ids.insert(node.clone(), id);
            self.timers.insert(id, NodeTimer { lease, node: node.clone() });
            self.touched.insert(id);
        }
    }

    /// Records the remaining time of a node.
    pub(crate) fn note(&mut self, id: i64, lease: Lease) {
        if let Some(timer) = self.timers.get_mut(&id) {
            timer.lease = lease;
            self.touched.insert(id);
        }
    }

    /// Removes the timers of all nodes in a range.
    pub(crate) fn remove_all(&mut self, range: &KeyRange) {
        let rest = self.ids.range(range.start.clone()..);
        let gone = rest.take_while(|(node, _)| range.contains(node));
        let gone: Vec<Bytes> = gone.map(|(node, _)| node.clone()).collect();
        for node in gone {
            self.set(&node, None);
        }
    }

    /// Appends the timers changed since the last call to `batch`, and returns their current state;
    /// `None` for removed ones.
    pub(crate) fn write_touched(&mut self, batch: &mut WriteBatch) -> Vec<(i64, Option<Lease>)> {
        let mut changes = Vec::with_capacity(self.touched.len());
        while let Some(id) = self.touched.pop_first() {
            let key = lease_key(id);
            let timer = self.get(id);
            match timer {
                Some(timer) => batch.put(NODE_TTLS, key, timer.encode()),
                None => batch.delete(NODE_TTLS, key),
            }
            changes.push((id, timer.map(|timer| timer.lease)));
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::LogIndex;

    use super::*;
    use crate::v2::paths::{below, node_key};

    fn lease(renewed_at: u64) -> Lease {
        Lease { granted_ttl: 9, renewed_at: LogIndex::new(renewed_at), remaining_ttl: None }
    }

    #[test]
    fn golden() {
        let timer = NodeTimer { lease: lease(3), node: node_key("/a/b") };
        let record = timer.encode();
        assert_eq!(record, &b"\x01\x09\x03\x00a\0b"[..]);
        assert_eq!(NodeTimer::decode_row(&lease_key(7), &record).unwrap(), (7, timer));
        assert!(NodeTimer::decode_row(&lease_key(7), &record[..3]).is_err());
        assert!(NodeTimer::decode_row(b"?", &record).is_err());
    }

    #[test]
    fn a_node_has_one_timer() {
        let mut timers = NodeTimers::default();
        let [a, b, c] = ["/a", "/a/b", "/c"].map(node_key);
        timers.set(&a, Some((1, lease(1))));
        timers.set(&a, Some((2, lease(2))));
        timers.set(&b, Some((3, lease(3))));
        timers.set(&c, Some((4, lease(4))));
        timers.note(4, lease(5));
        timers.note(1, lease(5));
        let mut batch = WriteBatch::new();
        let touched = timers.write_touched(&mut batch);
        let expected = [(1, None), (2, Some(lease(2))), (3, Some(lease(3))), (4, Some(lease(5)))];
        assert_eq!(touched, expected);
        timers.remove_all(&below(&a));
        assert_eq!((timers.count(), timers.get(3)), (2, None));
        assert_eq!(timers.write_touched(&mut batch), [(3, None)]);
        let rows = timers
            .timers
            .iter()
            .map(|(id, timer)| Ok((Bytes::copy_from_slice(&lease_key(*id)), timer.encode())));
        let loaded = NodeTimers::load(rows).unwrap();
        assert_eq!((loaded.timers, loaded.ids), (timers.timers, timers.ids));
    }
}
