//! Reads of nodes.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{
    KvError, ResponseHeader, V2Action, V2Error, V2ErrorKind, V2Event, V2Node, V2Read, V2Response,
};
use quorate_storage::{Direction, KeyRange};
use quorate_types::Instant;

use crate::budget::Budget;
use crate::keys::response::{ResponseRoom, response_size};
use crate::keys::source::ViewSource;
use crate::lease::Lessor;
use crate::v2::head::{V2_KEY, V2Head};
use crate::v2::paths::{after, ancestors, below, is_parent, name, node_key, path_of};
use crate::v2::rows::decode_node;
use crate::{META, NODES, Reader, RequestError, StoreError};

impl Reader {
    /// Reads a node of the v2 store with its content. `now` is the current time of this member's
    /// clock, from which the remaining time of nodes is calculated.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::V2`] or [`KvError::ResponseTooLarge`];
    /// [`RequestError::Failed`].
    ///
    /// [`KvError::V2`]: quorate_kv_api::KvError::V2
    /// [`KvError::ResponseTooLarge`]: quorate_kv_api::KvError::ResponseTooLarge
    pub fn v2(&self, read: &V2Read, now: Instant) -> Result<V2Response, RequestError> {
        let mut reading = self.v2_reading(read, now)?;
        loop {
            if let Some(response) = reading.step(usize::MAX)? {
                return Ok(response);
            }
        }
    }

    /// Returns an incremental [`Self::v2`], for callers that must not block for long.
    ///
    /// # Errors
    ///
    /// As [`Self::v2`].
    pub fn v2_reading(&self, read: &V2Read, now: Instant) -> Result<V2Reading, RequestError> {
        let begun = self.begin_v2_reading(read, now);
        self.shared().v2().count(V2Action::Get, begun.is_err());
        begun
    }

    fn begin_v2_reading(&self, read: &V2Read, now: Instant) -> Result<V2Reading, RequestError> {
        let (source, head) = self.consistent_view()?;
        let v2 = V2Head::load(source.view.get(META, V2_KEY)?)?;
        let refuse = |kind, cause: &str| {
            KvError::from(V2Error { kind, cause: cause.to_owned(), index: v2.index }).into()
        };
        let key = node_key(&read.path);
        let found = match key.is_empty() {
            true => Some(V2Node { is_dir: true, ..V2Node::default() }),
            false => node_at(&source, &key)?,
        };
        let Some(node) = found else {
            for part in ancestors(&read.path).chain([&read.path[..]]) {
                match node_at(&source, &node_key(part))? {
                    None => return Err(refuse(V2ErrorKind::NotFound, part)),
                    Some(node) if !node.is_dir => {
                        return Err(refuse(V2ErrorKind::NotDirectory, part));
                    }
                    Some(_) => {}
                }
            }
            return Err(refuse(V2ErrorKind::NotFound, &read.path));
        };
        let lessor = self.shared().v2().lessor.clone();
        let mut reading = V2Reading {
            source,
            clock: TtlClock { lessor, now },
            header: ResponseHeader::at(head.revision),
            index: v2.index,
            rest: node.is_dir.then(|| below(&key)),
            is_recursive: read.recursive,
            open: Vec::new(),
            room: ResponseRoom::new(true),
        };
        let node = V2Node { path: read.path.clone(), ..node };
        reading.open(key, node)?;
        Ok(reading)
    }
}

/// An incremental read of a node and its content from one consistent view.
pub struct V2Reading {
    source: ViewSource,
    clock: TtlClock,
    header: ResponseHeader,
    index: u64,
    /// The range of nodes to read next.
    rest: Option<KeyRange>,
    is_recursive: bool,
    /// The requested node, followed by the nested directories to which nodes may still be added.
    open: Vec<(Bytes, V2Node)>,
    room: ResponseRoom,
}

/// Calculates the remaining time of nodes.
struct TtlClock {
    lessor: Lessor,
    now: Instant,
}

impl V2Reading {
    /// Reads about `records_max` nodes, or fewer if they are large. Returns the response when
    /// finished; `step` must not be called after that.
    ///
    /// # Errors
    ///
    /// As [`Reader::v2`].
    pub fn step(&mut self, records_max: usize) -> Result<Option<V2Response>, RequestError> {
        let mut budget = Budget::new(records_max);
        while let Some(range) = self.rest.take() {
            self.rest = self.walk(range, &mut budget)?;
            if budget.is_spent() && self.rest.is_some() {
                return Ok(None);
            }
        }
        while self.open.len() > 1 {
            self.close();
        }
        let node = self.open.pop().map(|(_, node)| node).unwrap_or_default();
        let event = V2Event { action: V2Action::Get.into(), node, ..V2Event::default() };
        Ok(Some(V2Response { header: self.header, index: self.index, event }))
    }

    /// Reads nodes from a range. Returns the rest of it, excluding nodes that are not part of the
    /// response.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M140))]
    fn walk(
        &mut self,
        range: KeyRange,
        budget: &mut Budget,
    ) -> Result<Option<KeyRange>, RequestError> {
        let view = self.source.view.clone();
        // Keys before this are not part of the response.
        let mut wanted_from = Bytes::new();
        for row in view.scan(NODES, &range, Direction::Forward) {
            let (key, record) = row?;
            if key < wanted_from {
                return Ok(Some(KeyRange { start: wanted_from, end: range.end }));
            }
            if budget.is_spent() {
                return Ok(Some(KeyRange { start: key, end: range.end }));
            }
            budget.spend(record.len());
            let path = path_of(&key).map_err(|detail| StoreError::corrupt(NODES, &key, detail))?;
            let node = decode_node(&key, record)?;
            let is_hidden = name(&path).starts_with('_');
            let skips = is_hidden || !self.is_recursive;
            if node.is_dir && skips {
                wanted_from = after(&key);
            }
            if !is_hidden {
                self.open(key, V2Node { path, ..node })?;
            }
        }
        Ok(None)
    }

    /// Adds a node to its directory.
    fn open(&mut self, key: Bytes, mut node: V2Node) -> Result<(), RequestError> {
        while self.open.last().is_some_and(|(directory, _)| !is_parent(directory, &key)) {
            self.close();
        }
        let value_len = node.value.as_ref().map_or(0, Bytes::len);
        self.room.take(response_size(node.path.as_bytes(), value_len))?;
        if let Some(ttl) = &mut node.ttl {
            // After a change of leadership, the remaining time may slightly exceed the granted one.
            let left = self.clock.left(ttl.index).unwrap_or(ttl.granted);
            ttl.left = left.min(ttl.granted);
        }
        self.open.push((key, node));
        Ok(())
    }

    /// Closes the innermost node, to which no more nodes can be added.
    fn close(&mut self) {
        if let Some((_, node)) = self.open.pop()
            && let Some((_, directory)) = self.open.last_mut()
        {
            directory.nodes.push(node);
        }
    }
}

impl TtlClock {
    /// Returns the remaining time of a node in seconds, rounded up.
    fn left(&self, timer: u64) -> Option<u64> {
        let left: Duration = self.lessor.left(timer as i64, self.now)?;
        Some(left.as_secs() + u64::from(left.subsec_nanos() > 0))
    }
}

fn node_at(source: &ViewSource, key: &[u8]) -> Result<Option<V2Node>, StoreError> {
    source.view.get(NODES, key)?.map(|record| decode_node(key, record)).transpose()
}
