//! Reads of nodes.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{
    KvError, ResponseHeader, TreeAction, TreeError, TreeErrorKind, TreeEvent, TreeNode, TreeRead,
    TreeResponse,
};
use quorate_storage::{Direction, KeyRange};
use quorate_types::Instant;

use crate::budget::Budget;
use crate::keys::response::{Room, answer_size};
use crate::keys::source::ViewSource;
use crate::lease::Lessor;
use crate::v2::head::{TREE_KEY, TreeHead};
use crate::v2::paths::{after, ancestors, below, is_parent, name, node_key, path_of};
use crate::v2::rows::decode_node;
use crate::{META, NODES, Reader, RequestError, StoreError};

impl Reader {
    /// Reads a node of the v2 store with its content. `now` is the current time of this member's
    /// clock, from which the remaining time of nodes is calculated.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::Tree`] or [`KvError::ResponseTooLarge`];
    /// [`RequestError::Failed`].
    ///
    /// [`KvError::Tree`]: quorate_kv_api::KvError::Tree
    /// [`KvError::ResponseTooLarge`]: quorate_kv_api::KvError::ResponseTooLarge
    pub fn tree(&self, read: &TreeRead, now: Instant) -> Result<TreeResponse, RequestError> {
        let mut reading = self.tree_reading(read, now)?;
        loop {
            if let Some(response) = reading.step(usize::MAX)? {
                return Ok(response);
            }
        }
    }

    /// Returns an incremental [`Self::tree`], for callers that must not block for long.
    ///
    /// # Errors
    ///
    /// As [`Self::tree`].
    pub fn tree_reading(&self, read: &TreeRead, now: Instant) -> Result<TreeReading, RequestError> {
        let begun = self.begin_tree_reading(read, now);
        self.shared().tree().count(TreeAction::Get, begun.is_err());
        begun
    }

    fn begin_tree_reading(
        &self,
        read: &TreeRead,
        now: Instant,
    ) -> Result<TreeReading, RequestError> {
        let (source, head) = self.picture()?;
        let tree = TreeHead::load(source.view.get(META, TREE_KEY)?)?;
        let refuse = |kind, cause: &str| {
            KvError::from(TreeError { kind, cause: cause.to_owned(), index: tree.index }).into()
        };
        let key = node_key(&read.path);
        let found = match key.is_empty() {
            true => Some(TreeNode { is_dir: true, ..TreeNode::default() }),
            false => node_at(&source, &key)?,
        };
        let Some(node) = found else {
            for part in ancestors(&read.path).chain([&read.path[..]]) {
                match node_at(&source, &node_key(part))? {
                    None => return Err(refuse(TreeErrorKind::NotFound, part)),
                    Some(node) if !node.is_dir => {
                        return Err(refuse(TreeErrorKind::NotDirectory, part));
                    }
                    Some(_) => {}
                }
            }
            return Err(refuse(TreeErrorKind::NotFound, &read.path));
        };
        let lessor = self.shared().tree().lessor.clone();
        let mut reading = TreeReading {
            source,
            clock: Clock { lessor, now },
            header: ResponseHeader::at(head.revision),
            index: tree.index,
            rest: node.is_dir.then(|| below(&key)),
            is_recursive: read.recursive,
            open: Vec::new(),
            room: Room::new(true),
        };
        let node = TreeNode { path: read.path.clone(), ..node };
        reading.open(key, node)?;
        Ok(reading)
    }
}

/// An incremental read of a node and its content from one consistent view.
pub struct TreeReading {
    source: ViewSource,
    clock: Clock,
    header: ResponseHeader,
    index: u64,
    /// The range of nodes to read next.
    rest: Option<KeyRange>,
    is_recursive: bool,
    /// The requested node, followed by the nested directories to which nodes may still be added.
    open: Vec<(Bytes, TreeNode)>,
    room: Room,
}

/// Calculates the remaining time of nodes.
struct Clock {
    lessor: Lessor,
    now: Instant,
}

impl TreeReading {
    /// Reads about `records_max` nodes, or fewer if they are large. Returns the response when
    /// finished; `step` must not be called after that.
    ///
    /// # Errors
    ///
    /// As [`Reader::tree`].
    pub fn step(&mut self, records_max: usize) -> Result<Option<TreeResponse>, RequestError> {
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
        let event = TreeEvent { action: TreeAction::Get.into(), node, ..TreeEvent::default() };
        Ok(Some(TreeResponse { header: self.header, index: self.index, event }))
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
                self.open(key, TreeNode { path, ..node })?;
            }
        }
        Ok(None)
    }

    /// Adds a node to its directory.
    fn open(&mut self, key: Bytes, mut node: TreeNode) -> Result<(), RequestError> {
        while self.open.last().is_some_and(|(directory, _)| !is_parent(directory, &key)) {
            self.close();
        }
        let value_len = node.value.as_ref().map_or(0, Bytes::len);
        self.room.take(answer_size(node.path.as_bytes(), value_len))?;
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

impl Clock {
    /// Returns the remaining time of a node in seconds, rounded up.
    fn left(&self, timer: u64) -> Option<u64> {
        let left: Duration = self.lessor.left(timer as i64, self.now)?;
        Some(left.as_secs() + u64::from(left.subsec_nanos() > 0))
    }
}

fn node_at(source: &ViewSource, key: &[u8]) -> Result<Option<TreeNode>, StoreError> {
    source.view.get(NODES, key)?.map(|record| decode_node(key, record)).transpose()
}
