//! The v2 store, by etcd's rules: every node with its whole history, and all events.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use quorate_kv_api::{
    KvError, LeaseExpireRequest, V2Action, V2Error, V2ErrorKind, V2Event, V2Node, V2Read,
    V2Request, V2Response, V2Ttl, V2Wait,
};

use super::times::TtlTable;
use super::{Model, Moment, Moments, ValueHistory, header};

/// The parts of a path. A directory comes before its children, which are ordered by name.
type NodePath = Vec<String>;

/// The v2 store in its present and all past states.
#[derive(Debug)]
pub(super) struct ModelV2 {
    /// The node at each path by index; `None` from the index of its removal.
    nodes: BTreeMap<NodePath, Vec<(u64, Option<Node>)>>,
    /// All events, from index 1.
    events: Vec<V2Event>,
    /// The index at each moment.
    indexes: ValueHistory<u64>,
    /// Times to live of nodes. Their ids are the indexes that set them.
    pub(super) times: TtlTable,
    /// Paths of these nodes.
    timed: BTreeMap<i64, NodePath>,
}

#[derive(Clone, PartialEq, Debug)]
struct Node {
    /// `None` for a directory.
    value: Option<Bytes>,
    created: u64,
    modified: u64,
    ttl: Option<V2Ttl>,
}

impl ModelV2 {
    pub(super) fn new() -> Self {
        Self {
            nodes: BTreeMap::new(),
            events: Vec::new(),
            indexes: ValueHistory::new(0),
            times: TtlTable::default(),
            timed: BTreeMap::new(),
        }
    }

    fn index(&self) -> u64 {
        self.events.len() as u64
    }

    /// Returns a node at an index. The root always exists.
    fn get(&self, path: &[String], at: u64) -> Option<Node> {
        if path.is_empty() {
            return Some(Node { value: None, created: 0, modified: 0, ttl: None });
        }
        node_at(self.nodes.get(path)?, at).cloned()
    }

    /// Returns everything in a directory, at an index.
    fn below<'a>(
        &'a self,
        path: &'a [String],
        at: u64,
    ) -> impl Iterator<Item = (&'a NodePath, &'a Node)> {
        let rest = self.nodes.range::<[String], _>((Bound::Excluded(path), Bound::Unbounded));
        let within = rest.take_while(move |(other, _)| other.starts_with(path));
        within.filter_map(move |(other, versions)| Some((other, node_at(versions, at)?)))
    }

    /// Replaces or removes a node at the next index.
    fn put(&mut self, path: &[String], node: Option<Node>, log_index: u64) {
        let index = self.index() + 1;
        if let Some(ttl) = self.get(path, index).and_then(|before| before.ttl) {
            self.times.remove(ttl.index as i64);
            self.timed.remove(&(ttl.index as i64));
        }
        if let Some(ttl) = node.as_ref().and_then(|node| node.ttl) {
            self.times.set(ttl.index as i64, ttl.granted as i64, log_index);
            self.timed.insert(ttl.index as i64, path.to_vec());
        }
        self.nodes.entry(path.to_vec()).or_default().push((index, node));
    }

    /// Returns the first missing part of a path, or the reason why nothing can be created there.
    fn walk(&self, path: &[String]) -> Result<Option<String>, V2Error> {
        let index = self.index();
        for depth in 1..=path.len() {
            match self.get(&path[..depth], index) {
                None => return Ok(Some(text(&path[..depth]))),
                Some(node) if node.value.is_some() && depth < path.len() => {
                    return Err(self.refuse(V2ErrorKind::NotDirectory, text(&path[..depth])));
                }
                Some(_) => {}
            }
        }
        Ok(None)
    }

    fn refuse(&self, kind: V2ErrorKind, cause: String) -> V2Error {
        V2Error { kind, cause, index: self.index() }
    }

    // Changes.

    fn change(&mut self, request: &V2Request, log_index: u64) -> Result<V2Event, V2Error> {
        use V2Action::{CompareAndDelete, CompareAndSwap, Create, Delete, Set, Update};
        use V2ErrorKind::{CompareFailed, Exists, NotEmpty, NotFile, NotFound, RootReadOnly};
        let action = request.action();
        let index = self.index();
        let mut path = parts(&request.path);
        if action == Create && request.in_order {
            path.push(format!("{:020}", index + 1));
        }
        let shown = text(&path);
        if path.is_empty() && action != CompareAndDelete {
            return Err(self.refuse(RootReadOnly, shown));
        }
        let missing = self.walk(&path)?;
        let before = self.get(&path, index);
        let is_dir = before.as_ref().is_some_and(|node| node.value.is_none());
        let makes = action == Create || (action == Set && !request.refresh);
        if let (Some(first), false) = (missing, makes) {
            return Err(self.refuse(NotFound, first));
        }
        let is_full = || self.below(&path, index).next().is_some();
        let refused = match action {
            Create => before.is_some().then_some(Exists),
            Set | CompareAndSwap | CompareAndDelete => is_dir.then_some(NotFile),
            Update => (is_dir && !request.value.is_empty()).then_some(NotFile),
            Delete if !is_dir || request.recursive => None,
            Delete if !request.is_dir => Some(NotFile),
            _ => is_full().then_some(NotEmpty),
        };
        if let Some(kind) = refused {
            return Err(self.refuse(kind, shown));
        }
        if let (CompareAndSwap | CompareAndDelete, Some(before)) = (action, &before)
            && let Some(difference) = difference(request, before)
        {
            return Err(self.refuse(CompareFailed, difference));
        }
        Ok(match before {
            Some(before) if matches!(action, Delete | CompareAndDelete) => {
                self.remove(action, &path, before, request.time, log_index)
            }
            before => self.write(request, &path, before, log_index),
        })
    }

    fn write(
        &mut self,
        request: &V2Request,
        path: &[String],
        before: Option<Node>,
        log_index: u64,
    ) -> V2Event {
        let index = self.index() + 1;
        let keeps = matches!(request.action(), V2Action::Update | V2Action::CompareAndSwap);
        let old = before.as_ref().filter(|_| keeps);
        let is_dir = old.map_or(request.is_dir, |old| old.value.is_none());
        let value = match &before {
            Some(Node { value: Some(value), .. }) if request.refresh => value.clone(),
            _ => request.value.clone(),
        };
        let node = Node {
            value: (!is_dir).then_some(value),
            created: old.map_or(index, |old| old.created),
            modified: index,
            ttl: request.ttl.map(|granted| V2Ttl {
                granted,
                left: granted,
                since: request.time,
                index,
            }),
        };
        for depth in 1..path.len() {
            if self.get(&path[..depth], index).is_none() {
                let made = Node { value: None, created: index, modified: index, ttl: None };
                self.put(&path[..depth], Some(made), log_index);
            }
        }
        // A directory keeps its modified index when its time to live changes.
        let modified = old.filter(|_| is_dir).map_or(index, |old| old.modified);
        self.put(path, Some(Node { modified, ..node.clone() }), log_index);
        let event = V2Event {
            action: request.action,
            node: shown(path, &node),
            prev_node: before.map(|before| shown(path, &aged(before, request.time))),
            is_refresh: request.refresh,
        };
        self.events.push(event.clone());
        event
    }

    fn remove(
        &mut self,
        action: V2Action,
        path: &[String],
        before: Node,
        time: i64,
        log_index: u64,
    ) -> V2Event {
        let index = self.index() + 1;
        let gone: Vec<NodePath> = self.below(path, index).map(|(path, _)| path.clone()).collect();
        for path in gone.iter().map(Vec::as_slice).chain([path]) {
            self.put(path, None, log_index);
        }
        let node = V2Node { value: None, ttl: None, modified_index: index, ..shown(path, &before) };
        let prev_node = Some(shown(path, &aged(before, time)));
        let event = V2Event { action: action.into(), node, prev_node, is_refresh: false };
        self.events.push(event.clone());
        event
    }

    // Reads.

    /// Returns what a read finds at an index, without the remaining times of nodes.
    fn read(&self, read: &V2Read, at: u64) -> Result<V2Node, V2Error> {
        let path = parts(&read.path);
        let refuse = |kind, cause| Err(V2Error { kind, cause, index: at });
        for depth in 1..=path.len() {
            match self.get(&path[..depth], at) {
                None => return refuse(V2ErrorKind::NotFound, text(&path[..depth])),
                Some(node) if node.value.is_some() && depth < path.len() => {
                    return refuse(V2ErrorKind::NotDirectory, text(&path[..depth]));
                }
                Some(_) => {}
            }
        }
        let node = self.get(&path, at).expect("it was found");
        Ok(self.listed(&path, &node, at, true, read.recursive))
    }

    fn listed(&self, path: &[String], node: &Node, at: u64, opens: bool, deep: bool) -> V2Node {
        let mut listed = without_left(shown(path, node));
        if opens {
            for (child, node) in self.below(path, at) {
                if child.len() == path.len() + 1 && !child[path.len()].starts_with('_') {
                    listed.nodes.push(self.listed(child, node, at, deep, deep));
                }
            }
        }
        listed
    }

    /// Returns the first event that matches a wait, among those up to an index.
    fn awaited(&self, wait: &V2Wait, at: u64) -> Option<&V2Event> {
        let path = parts(&wait.path);
        let is_awaited = |event: &&V2Event| {
            let changed = parts(&event.node.path);
            let hidden = |part: &String| part.starts_with('_');
            let is_end = event.action().removes() && event.node.is_dir;
            match changed.strip_prefix(&path[..]) {
                Some([]) => true,
                Some(below) => wait.recursive && !below.iter().any(hidden),
                None => is_end && path.starts_with(&changed),
            }
        };
        let events = &self.events[..at as usize];
        let from = usize::try_from(wait.index.max(1) - 1).unwrap_or(usize::MAX);
        let mut reported = events.get(from..)?.iter().filter(|event| !event.is_refresh);
        reported.find(is_awaited)
    }
}

impl Model {
    pub(super) fn v2_change(&mut self, request: &V2Request) -> Result<V2Response, KvError> {
        if matches!(request.action(), V2Action::Get | V2Action::Expire) {
            return Err(KvError::MalformedCommand);
        }
        let event = self.v2.change(request, self.index)?;
        self.v2.indexes.set(self.next_moment(), self.v2.index());
        Ok(V2Response { header: header(self.revision), index: self.v2.index(), event })
    }

    /// Expires a node, unless its time to live was set again since.
    pub(super) fn v2_expire(&mut self, request: &LeaseExpireRequest) {
        let LeaseExpireRequest { id, renewed_at, .. } = *request;
        let log_index = self.index;
        let v2 = &mut self.v2;
        if !v2.times.is_of(id, renewed_at) {
            return;
        }
        let Some(path) = v2.timed.get(&id).cloned() else { return };
        let Some(mut before) = v2.get(&path, v2.index()) else { return };
        if let Some(ttl) = &mut before.ttl {
            ttl.left = 0;
        }
        v2.remove(V2Action::Expire, &path, before, 0, log_index);
        self.v2.indexes.set(self.next_moment(), self.v2.index());
    }

    /// Returns the index of the v2 store at these moments.
    fn v2_indexes_during(&self, moments: Moments) -> impl Iterator<Item = (Moment, u64)> {
        self.v2.indexes.during(moments).map(|(since, index)| (since, *index))
    }

    /// Returns the first of these moments at which a read of the v2 store has this result.
    pub(crate) fn v2_read_at(
        &self,
        read: &V2Read,
        found: Result<&V2Response, &KvError>,
        moments: Moments,
    ) -> Option<Moment> {
        let (index, reported) = match found {
            Ok(response) => (response.index, Ok(without_left(response.event.node.clone()))),
            Err(KvError::V2(refused)) => (refused.index, Err(refused.clone())),
            Err(_) => return None,
        };
        let mut indexes = self.v2_indexes_during(moments);
        let (moment, _) = indexes.find(|(_, at)| *at == index)?;
        (self.v2.read(read, index) == reported).then_some(moment)
    }

    /// Returns the first of these moments at which a wait has this result: the first matching
    /// event, or none so far, and the index to continue from.
    pub(crate) fn v2_reported_at(
        &self,
        wait: &V2Wait,
        (index, event, next): (u64, Option<&V2Event>, u64),
        moments: Moments,
    ) -> Option<Moment> {
        let mut indexes = self.v2_indexes_during(moments);
        let (moment, _) = indexes.find(|(_, at)| *at == index)?;
        let is_true = match (self.v2.awaited(wait, index), event) {
            (Some(due), Some(reported)) => {
                due == reported && next == reported.node.modified_index + 1
            }
            (None, Some(_)) => false,
            (Some(due), None) => next <= due.node.modified_index,
            (None, None) => next <= wait.index.max(index + 1),
        };
        is_true.then_some(moment)
    }

    /// Returns the first of these moments at which the history of the v2 store no longer reached
    /// back to the index up to which a wait had found nothing.
    pub(crate) fn v2_forgotten_at(
        &self,
        wait: &V2Wait,
        reported: &V2Error,
        moments: Moments,
    ) -> Option<Moment> {
        let (moment, index) =
            self.v2_indexes_during(moments).find(|(_, at)| *at == reported.index)?;
        let oldest = (index + 1).saturating_sub(V2_EVENTS_MAX).max(1);
        let reached = reported.cause.rsplit_once('/')?.1.trim_end_matches(']').parse().ok()?;
        let cause = format!("the requested history has been cleared [{oldest}/{reached}]");
        let expected = V2Error { kind: V2ErrorKind::HistoryCleared, cause, index };
        let is_forgotten = (wait.index..oldest).contains(&reached);
        let has_more = reached > 0 && self.v2.awaited(wait, reached - 1).is_some();
        (is_forgotten && !has_more && *reported == expected).then_some(moment)
    }
}

fn node_at(versions: &[(u64, Option<Node>)], at: u64) -> Option<&Node> {
    let end = versions.partition_point(|(since, _)| *since <= at);
    versions[..end].last()?.1.as_ref()
}

fn parts(path: &str) -> NodePath {
    path.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect()
}

fn text(path: &[String]) -> String {
    format!("/{}", path.join("/"))
}

/// Returns a node as in a response, without its children.
fn shown(path: &[String], node: &Node) -> V2Node {
    let Node { value, created, modified, ttl } = node.clone();
    V2Node {
        path: text(path),
        is_dir: value.is_none(),
        value,
        created_index: created,
        modified_index: modified,
        ttl,
        nodes: Vec::new(),
    }
}

/// Removes the remaining time of a node, which depends on the clock of the member.
fn without_left(mut node: V2Node) -> V2Node {
    if let Some(ttl) = &mut node.ttl {
        ttl.left = ttl.granted;
    }
    node.nodes = node.nodes.into_iter().map(without_left).collect();
    node
}

/// Sets the remaining time of a node, by the clocks of the member that set it and of the one that
/// reads it.
fn aged(mut node: Node, now: i64) -> Node {
    if let Some(ttl) = node.ttl.as_mut().filter(|ttl| ttl.since > 0 && now > ttl.since) {
        ttl.left = ttl.left.saturating_sub((now - ttl.since) as u64 / 1_000_000_000);
    }
    node
}

/// Returns the difference between a file and the condition of a request.
fn difference(request: &V2Request, node: &Node) -> Option<String> {
    let text = |value: &Bytes| match value.len() {
        ..=SHOWN_MAX => String::from_utf8_lossy(value).into_owned(),
        _ => String::from_utf8_lossy(&value[..SHOWN_MAX]).into_owned() + "…",
    };
    let value = node.value.clone().unwrap_or_default();
    let mut differences = Vec::new();
    if !request.prev_value.is_empty() && value != request.prev_value {
        differences.push(format!("[{} != {}]", text(&request.prev_value), text(&value)));
    }
    if request.prev_index > 0 && request.prev_index != node.modified {
        differences.push(format!("[{} != {}]", request.prev_index, node.modified));
    }
    (!differences.is_empty()).then(|| differences.join(" "))
}

/// Largest number of bytes of a value in an error.
const SHOWN_MAX: usize = 1_000;

/// Number of events that the members of a run keep.
pub(crate) const V2_EVENTS_MAX: u64 = 50;
