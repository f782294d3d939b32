//! Changes to the v2 store, by the rules of etcd 3.4.

use bytes::Bytes;
use quorate_kv_api::{KvError, V2Action, V2Error, V2ErrorKind, V2Event, V2Node, V2Request, V2Ttl};
use quorate_types::LogIndex;

use crate::lease::Lease;
use crate::tables::shared::SharedTables;
use crate::v2::V2Writer;
use crate::v2::paths::{ancestors, below, node_key, path_of};
use crate::{NODE_TTLS, RequestError, StoreError};

/// The result of looking up a path.
enum PathLookup {
    Node(V2Node),
    /// There is no node; contains the first missing part of the path.
    Missing(String),
}

/// A validated change, to be made at the next index.
struct NodeChange {
    action: V2Action,
    path: String,
    /// The node before the change.
    before: Option<V2Node>,
    is_refresh: bool,
}

impl V2Writer {
    /// Executes a request, or refuses it without any change.
    pub(crate) fn change(
        &mut self,
        tables: &SharedTables,
        request: &V2Request,
        log_index: LogIndex,
    ) -> Result<V2Event, RequestError> {
        let action = request.action();
        if matches!(action, V2Action::Get | V2Action::Expire) {
            return Err(KvError::MalformedCommand.into());
        }
        let path = match request.in_order {
            true if action == V2Action::Create => {
                let directory = request.path.trim_end_matches('/');
                format!("{directory}/{:020}", self.next_index())
            }
            _ => request.path.clone(),
        };
        if path == "/" && action != V2Action::CompareAndDelete {
            return Err(self.refuse(V2ErrorKind::RootReadOnly, "/"));
        }
        let lookup = self.find(tables, &path)?;
        let mut change = NodeChange { action, path, before: None, is_refresh: request.refresh };
        let before = match (action, lookup) {
            (V2Action::Set, PathLookup::Node(node)) if node.is_dir => {
                return Err(self.refuse(V2ErrorKind::NotFile, &change.path));
            }
            (V2Action::Set, PathLookup::Missing(_)) if !request.refresh => None,
            (V2Action::Create, PathLookup::Node(_)) => {
                return Err(self.refuse(V2ErrorKind::Exists, &change.path));
            }
            (V2Action::Create, PathLookup::Missing(_)) => None,
            (_, PathLookup::Missing(first)) => {
                return Err(self.refuse(V2ErrorKind::NotFound, &first));
            }
            (_, PathLookup::Node(node)) => Some(node),
        };
        if let Some(before) = &before {
            self.check(tables, request, &change.path, before)?;
        }
        change.before = before;
        Ok(match action.removes() {
            true => self.remove(tables, change, request.time)?,
            false => self.write(tables, change, request, log_index)?,
        })
    }

    /// Removes an expired node, unless its time to live was changed after the leader found it
    /// expired.
    pub(crate) fn expire(
        &mut self,
        tables: &SharedTables,
        id: i64,
        renewed_at: LogIndex,
    ) -> Result<(), StoreError> {
        let Some(timer) = self.timers.get(id) else { return Ok(()) };
        if timer.lease.renewed_at != renewed_at {
            return Ok(());
        }
        let key = timer.node.clone();
        let corrupt = |detail| StoreError::corrupt(NODE_TTLS, &id.to_be_bytes(), detail);
        let path = path_of(&key).map_err(corrupt)?;
        let before = self.rows.get(tables.engine().as_ref(), &key)?;
        let mut before = before.ok_or_else(|| corrupt("node is missing"))?;
        before.path.clone_from(&path);
        if let Some(ttl) = &mut before.ttl {
            ttl.left = 0;
        }
        let before = Some(before);
        let change = NodeChange { action: V2Action::Expire, path, before, is_refresh: false };
        self.remove(tables, change, 0)?;
        Ok(())
    }

    /// Looks up a node.
    fn find(&self, tables: &SharedTables, path: &str) -> Result<PathLookup, RequestError> {
        let engine = tables.engine().as_ref();
        if path == "/" {
            let root = V2Node { path: path.into(), is_dir: true, ..V2Node::default() };
            return Ok(PathLookup::Node(root));
        }
        if let Some(node) = self.rows.get(engine, &node_key(path))? {
            return Ok(PathLookup::Node(V2Node { path: path.into(), ..node }));
        }
        for part in ancestors(path) {
            match self.rows.get(engine, &node_key(part))? {
                None => return Ok(PathLookup::Missing(part.into())),
                Some(node) if !node.is_dir => {
                    return Err(self.refuse(V2ErrorKind::NotDirectory, part));
                }
                Some(_) => {}
            }
        }
        Ok(PathLookup::Missing(path.into()))
    }

    /// Checks the conditions of a request against an existing node.
    fn check(
        &self,
        tables: &SharedTables,
        request: &V2Request,
        path: &str,
        node: &V2Node,
    ) -> Result<(), RequestError> {
        let refuse = |kind| Err(self.refuse(kind, path));
        match request.action() {
            V2Action::Update if node.is_dir && !request.value.is_empty() => {
                refuse(V2ErrorKind::NotFile)
            }
            V2Action::CompareAndSwap | V2Action::CompareAndDelete => {
                if node.is_dir {
                    return refuse(V2ErrorKind::NotFile);
                }
                match difference(request, node) {
                    Some(found) => Err(self.refuse(V2ErrorKind::CompareFailed, &found)),
                    None => Ok(()),
                }
            }
            V2Action::Delete if node.is_dir && !request.recursive => {
                if !request.is_dir {
                    return refuse(V2ErrorKind::NotFile);
                }
                match self.rows.has_content(tables.engine().as_ref(), &node_key(path))? {
                    true => refuse(V2ErrorKind::NotEmpty),
                    false => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    fn refuse(&self, kind: V2ErrorKind, cause: &str) -> RequestError {
        KvError::from(V2Error { kind, cause: cause.into(), index: self.head.index }).into()
    }

    /// Creates or changes a node.
    fn write(
        &mut self,
        tables: &SharedTables,
        change: NodeChange,
        request: &V2Request,
        log_index: LogIndex,
    ) -> Result<V2Event, StoreError> {
        let NodeChange { action, path, before, is_refresh } = change;
        let index = self.next_index();
        let key = node_key(&path);
        let keeps_kind = matches!(action, V2Action::Update | V2Action::CompareAndSwap);
        let is_dir = match &before {
            Some(before) if keeps_kind => before.is_dir,
            _ => request.is_dir,
        };
        let kept = before.as_ref().filter(|_| is_refresh).and_then(|before| before.value.clone());
        let value = kept.unwrap_or_else(|| Bytes::copy_from_slice(&request.value));
        let created = before.as_ref().filter(|_| keeps_kind).map(|before| before.created_index);
        let ttl =
            request.ttl.map(|granted| V2Ttl { granted, left: granted, since: request.time, index });
        let node = V2Node {
            path,
            value: (!is_dir).then_some(value),
            is_dir,
            created_index: created.unwrap_or(index),
            modified_index: index,
            ttl,
            nodes: Vec::new(),
        };
        if before.is_none() {
            self.make_directories(tables, &node.path, index)?;
        }
        // As in etcd, changing the time to live of a directory does not change its modified index.
        let unchanged = before.as_ref().filter(|before| keeps_kind && before.is_dir);
        let modified_index = unchanged.map_or(index, |before| before.modified_index);
        self.rows.set(key.clone(), &V2Node { path: String::new(), modified_index, ..node.clone() });
        let lease = |ttl: V2Ttl| Lease {
            granted_ttl: ttl.granted as i64,
            renewed_at: log_index,
            remaining_ttl: None,
        };
        self.timers.set(&key, ttl.map(|ttl| (index as i64, lease(ttl))));
        let prev_node = before.map(|before| aged(before, request.time));
        let event = V2Event { action: action.into(), node, prev_node, is_refresh };
        self.record(tables, &event)?;
        Ok(event)
    }

    /// Creates the missing parent directories of a new node.
    fn make_directories(
        &mut self,
        tables: &SharedTables,
        path: &str,
        index: u64,
    ) -> Result<(), StoreError> {
        let made = V2Node {
            is_dir: true,
            created_index: index,
            modified_index: index,
            ..V2Node::default()
        };
        for directory in ancestors(path) {
            let key = node_key(directory);
            if self.rows.get(tables.engine().as_ref(), &key)?.is_none() {
                self.rows.set(key, &made);
            }
        }
        Ok(())
    }

    /// Removes a node with its content.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M138))]
    fn remove(
        &mut self,
        tables: &SharedTables,
        change: NodeChange,
        time: i64,
    ) -> Result<V2Event, StoreError> {
        let NodeChange { action, path, before, .. } = change;
        let before = before.map(|before| aged(before, time)).unwrap_or_default();
        let key = node_key(&path);
        if before.is_dir {
            self.timers.remove_all(&below(&key));
        }
        self.timers.set(&key, None);
        let has_content = before.is_dir && self.rows.has_content(&**tables.engine(), &key)?;
        self.rows.remove(&key, has_content);
        let node = V2Node {
            path,
            is_dir: before.is_dir,
            created_index: before.created_index,
            modified_index: self.next_index(),
            ..V2Node::default()
        };
        let prev_node = Some(before);
        let event = V2Event { action: action.into(), node, prev_node, is_refresh: false };
        self.record(tables, &event)?;
        Ok(event)
    }
}

/// Returns a node with its remaining time by the caller's clock. The time measured by the cluster
/// cannot be used, because it differs between members and the event must not.
fn aged(mut node: V2Node, now: i64) -> V2Node {
    if let Some(ttl) = &mut node.ttl
        && ttl.since > 0
        && now > ttl.since
    {
        let passed = now.abs_diff(ttl.since) / NANOS_PER_SECOND;
        ttl.left = ttl.left.saturating_sub(passed);
    }
    node
}

/// Returns the differences between a file and the conditions of a request, in etcd's format.
fn difference(request: &V2Request, node: &V2Node) -> Option<String> {
    let value = node.value.as_ref().map_or(&[][..], |value| &value[..]);
    let mut found = Vec::new();
    if !request.prev_value.is_empty() && request.prev_value != value {
        found.push(format!("[{} != {}]", shown(&request.prev_value), shown(value)));
    }
    if request.prev_index != 0 && request.prev_index != node.modified_index {
        found.push(format!("[{} != {}]", request.prev_index, node.modified_index));
    }
    (!found.is_empty()).then(|| found.join(" "))
}

/// Formats a value for an error. Long values are truncated, because many requests may be refused at
/// once.
fn shown(value: &[u8]) -> String {
    let shown = String::from_utf8_lossy(&value[..value.len().min(SHOWN_MAX)]).into_owned();
    if value.len() > SHOWN_MAX { shown + "…" } else { shown }
}

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The largest part of a value shown in an error, in bytes.
const SHOWN_MAX: usize = 1_000;
