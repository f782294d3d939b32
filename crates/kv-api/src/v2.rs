//! The v2 store: a tree of directories and files, as in etcd's v2 API.
//!
//! It is separate from the keys of the v3 API: it has its own index instead of revisions, and its
//! nodes have a time to live instead of leases. The rules are those of etcd 3.4. The messages are
//! Quorate's own.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quorate_types::since;

use crate::{CommandRequest, KvError, Limits, ResponseHeader, V2Error, V2ErrorKind};

/// An action on a node of the v2 store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum V2Action {
    /// Reads a node.
    Get = 0,
    /// Creates a node or replaces a file.
    Set = 1,
    /// Creates a node that must not exist yet.
    Create = 2,
    /// Updates a node that must exist.
    Update = 3,
    /// Updates a file if its value or index is as expected.
    CompareAndSwap = 4,
    /// Removes a node.
    Delete = 5,
    /// Removes a file if its value or index is as expected.
    CompareAndDelete = 6,
    /// Removes a node after its time to live. Members propose it as a
    /// `LeaseExpireRequest`.
    Expire = 7,
}

impl V2Action {
    /// Returns the name in etcd's responses: `compareAndSwap`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Create => "create",
            Self::Update => "update",
            Self::CompareAndSwap => "compareAndSwap",
            Self::Delete => "delete",
            Self::CompareAndDelete => "compareAndDelete",
            Self::Expire => "expire",
        }
    }

    /// Returns whether the action removes nodes.
    #[doc(hidden)]
    pub fn removes(self) -> bool {
        matches!(self, Self::Delete | Self::CompareAndDelete | Self::Expire)
    }
}

/// Changes the v2 store.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct V2Request {
    /// The action; neither `Get` nor `Expire`.
    #[prost(enumeration = "V2Action", tag = "1")]
    pub action: i32,
    /// The node, normalized by [`v2_path`].
    #[prost(string, tag = "2")]
    pub path: String,
    /// The new value of a file.
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
    /// Whether to create a directory, or to allow the removal of one.
    #[prost(bool, tag = "4")]
    pub is_dir: bool,
    /// Whether to create the node inside the path with a generated name that sorts after all
    /// previous ones: the index of the change in twenty digits. Only for creation.
    #[prost(bool, tag = "5")]
    pub in_order: bool,
    /// The time to live in seconds; `None` for no expiry. With 0 the node expires almost at once.
    #[prost(uint64, optional, tag = "6")]
    pub ttl: Option<u64>,
    /// Whether to change only the time to live. The file keeps its value and watchers are not
    /// notified.
    #[prost(bool, tag = "7")]
    pub refresh: bool,
    /// The value that the file must have; empty for any.
    #[prost(bytes = "bytes", tag = "8")]
    pub prev_value: Bytes,
    /// The modified index that the file must have; 0 for any.
    #[prost(uint64, tag = "9")]
    pub prev_index: u64,
    /// Whether to remove a directory with its content.
    #[prost(bool, tag = "10")]
    pub recursive: bool,
    /// The caller's clock in nanoseconds since 1970; 0 if not given. It is only reported with the
    /// node.
    #[prost(int64, tag = "11")]
    pub time: i64,
}

impl V2Request {
    /// Creates a request without value or conditions.
    pub fn new(action: V2Action, path: &str) -> Self {
        Self { action: action.into(), path: v2_path(path), ..Self::default() }
    }
}

impl CommandRequest for V2Request {
    fn check(&self, limits: &Limits) -> Result<(), KvError> {
        check_v2_path(&self.path)?;
        if let Some(ttl) = self.ttl {
            let ttl = i64::try_from(ttl).unwrap_or(i64::MAX);
            let limit = Limits::LEASE_TTL_MAX;
            if ttl > limit {
                return Err(KvError::LeaseTtlTooLarge { ttl, limit });
            }
        }
        let size = self.value.len() as u64;
        let limit = limits.value_bytes_max;
        if size > u64::from(limit) {
            return Err(KvError::ValueTooLarge { size, limit });
        }
        match self.action() {
            V2Action::Get | V2Action::Expire => Err(KvError::MalformedCommand),
            _ => Ok(()),
        }
    }

    fn space_cost(&self) -> u64 {
        if self.action().removes() {
            0
        } else {
            NODE_COST + (self.path.len() + self.value.len()) as u64
        }
    }

    fn since(&self) -> u32 {
        since::V2_STORE
    }
}

/// The state of a node at one index.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct V2Node {
    /// The path; `/` for the root.
    #[prost(string, tag = "1")]
    pub path: String,
    /// The value of a file; `None` for directories and removed nodes.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
    /// Whether it is a directory.
    #[prost(bool, tag = "3")]
    pub is_dir: bool,
    /// The index of the change that created the node; 0 for the root.
    #[prost(uint64, tag = "4")]
    pub created_index: u64,
    /// The index of the last change; 0 for the root. Changes inside a directory do not count.
    #[prost(uint64, tag = "5")]
    pub modified_index: u64,
    /// The time to live; `None` for no expiry.
    #[prost(message, optional, tag = "6")]
    pub ttl: Option<V2Ttl>,
    /// The content of a directory sorted by name, if requested.
    #[prost(message, repeated, tag = "7")]
    pub nodes: Vec<V2Node>,
}

/// The time to live of a node.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct V2Ttl {
    /// The granted time to live in seconds.
    #[prost(uint64, tag = "1")]
    pub granted: u64,
    /// The remaining seconds, rounded up, as measured by the responding member.
    #[prost(uint64, tag = "2")]
    pub left: u64,
    /// When the time to live was set, in nanoseconds since 1970 by the clock of the caller that set
    /// it; 0 if it gave no time.
    #[prost(int64, tag = "3")]
    pub since: i64,
    /// The index of the change that set the time to live.
    #[prost(uint64, tag = "4")]
    pub index: u64,
}

impl V2Ttl {
    /// Returns when the node expires by the clock of the caller that set its time to live. The
    /// cluster measures the time itself, so the node may live slightly longer.
    pub fn expiration(&self) -> Option<SystemTime> {
        let since = u64::try_from(self.since).ok().filter(|since| *since > 0)?;
        let since = SystemTime::UNIX_EPOCH + Duration::from_nanos(since);
        since.checked_add(Duration::from_secs(self.granted))
    }
}

/// An event about a node. Its index is the `modified_index` of the node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct V2Event {
    /// The action that caused the event.
    #[prost(enumeration = "V2Action", tag = "1")]
    pub action: i32,
    /// The node after the event.
    #[prost(message, required, tag = "2")]
    pub node: V2Node,
    /// The node before the event, if it existed.
    #[prost(message, optional, tag = "3")]
    pub prev_node: Option<V2Node>,
    /// Whether only the time to live changed.
    #[prost(bool, tag = "4")]
    pub is_refresh: bool,
}

/// The response to a [`V2Request`] or a [`V2Read`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct V2Response {
    /// The response header.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// The index of the v2 store after the change or at the time of the read.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// The event of the change, or the node that was read.
    #[prost(message, required, tag = "3")]
    pub event: V2Event,
}

/// Reads a node. The content of a directory is included except for hidden nodes, which have names
/// that start with `_`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct V2Read {
    /// The node, normalized by [`v2_path`].
    pub path: String,
    /// Whether to include subdirectories recursively.
    pub recursive: bool,
    /// Whether the contacted member may respond from its own, possibly stale, state.
    pub serializable: bool,
}

/// Waits for events about a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct V2Wait {
    /// The node, normalized by [`v2_path`].
    pub path: String,
    /// Whether to include events below the node, except those of hidden nodes.
    pub recursive: bool,
    /// The first index of interest. It may be in the future, or in the past as far as the event
    /// history reaches.
    pub index: u64,
}

impl V2Wait {
    /// Returns whether the event matches this wait.
    ///
    /// The removal of a directory matches the waits for every node below it.
    #[doc(hidden)]
    pub fn wants(&self, event: &V2Event) -> bool {
        if event.is_refresh || event.node.modified_index < self.index {
            return false;
        }
        let path = &event.node.path;
        if let Some(below) = relative(path, &self.path) {
            return below.is_empty() || (self.recursive && !below.contains("/_"));
        }
        event.node.is_dir && event.action().removes() && relative(&self.path, path).is_some()
    }
}

/// Returns the rest of `path` after `ancestor`: empty if both are equal, `None` if `path` is not
/// below it.
fn relative<'a>(path: &'a str, ancestor: &str) -> Option<&'a str> {
    let ancestor = if ancestor == "/" { "" } else { ancestor };
    path.strip_prefix(ancestor).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Normalizes the path of a node: it starts with a slash and has no empty parts, no `.` and no
/// `..`.
///
/// ```
/// use quorate_kv_api::v2_path;
/// assert_eq!(v2_path("a//b/./c/../d/"), "/a/b/d");
/// assert_eq!(v2_path("../.."), "/");
/// ```
pub fn v2_path(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// Checks the path of a request.
///
/// # Errors
///
/// [`KvError::V2`] if the path is not normalized or has too many parts.
pub fn check_v2_path(path: &str) -> Result<(), KvError> {
    let kind = if v2_path(path) != path {
        V2ErrorKind::InvalidPath
    } else if path.matches('/').count() > Limits::V2_DEPTH_MAX {
        V2ErrorKind::TooDeep
    } else {
        return Ok(());
    };
    Err(V2Error { kind, cause: String::new(), index: 0 }.into())
}

/// The bytes counted for a node in addition to its path and value, as for a key.
const NODE_COST: u64 = 256;

/// The result of a search for events.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct V2Update {
    /// The index of the v2 store.
    pub index: u64,
    /// The first matching event, if one was found.
    pub event: Option<V2Event>,
    /// The index to continue from. All events before it were returned or do not match.
    pub next: u64,
}

impl V2Update {
    /// Returns whether an event was found or all events were searched. Otherwise continue from
    /// [`Self::next`].
    pub fn is_whole(&self) -> bool {
        self.event.is_some() || self.next > self.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(action: V2Action, path: &str, is_dir: bool) -> V2Event {
        let node = V2Node { path: path.into(), is_dir, modified_index: 7, ..V2Node::default() };
        V2Event { action: action.into(), node, ..V2Event::default() }
    }

    fn wait(path: &str, recursive: bool) -> V2Wait {
        V2Wait { path: path.into(), recursive, index: 7 }
    }

    #[test]
    fn waits_match_the_events_of_their_nodes() {
        use V2Action::{Delete, Set};
        let table = [
            ("/a", false, event(Set, "/a", false), true),
            ("/a", false, event(Set, "/a/b", false), false),
            ("/a", true, event(Set, "/a/b", false), true),
            ("/a", true, event(Set, "/ab", false), false),
            ("/", true, event(Set, "/a/b", false), true),
            ("/", true, event(Set, "/a/_b", false), false),
            ("/", true, event(Set, "/_a/b", false), false),
            ("/_a", true, event(Set, "/_a/b", false), true),
            ("/a/_b", false, event(Set, "/a/_b", false), true),
            ("/a/b", false, event(Delete, "/a", true), true),
            ("/a/b", false, event(Delete, "/a", false), false),
            ("/ab", false, event(Delete, "/a", true), false),
            ("/a/b", false, event(Set, "/a", true), false),
        ];
        for (path, recursive, event, expected) in table {
            assert_eq!(wait(path, recursive).wants(&event), expected, "{path} and {event:?}");
            assert!(!V2Wait { index: 8, ..wait(path, recursive) }.wants(&event));
            assert!(!wait(path, recursive).wants(&V2Event { is_refresh: true, ..event }));
        }
    }

    #[test]
    fn paths_that_are_not_normalized_are_refused() {
        for path in ["", "a", "/a/", "//a", "/a/../b", "/./a"] {
            assert!(matches!(check_v2_path(path), Err(KvError::V2(_))), "{path}");
        }
        let deep = "/a".repeat(Limits::V2_DEPTH_MAX);
        assert_eq!(check_v2_path(&deep), Ok(()));
        assert!(check_v2_path(&(deep + "/a")).is_err());
        assert_eq!(check_v2_path("/"), Ok(()));
    }

    #[test]
    fn expiration_is_the_start_plus_the_granted_time() {
        let ttl = V2Ttl { granted: 5, left: 2, since: 1_500_000_000, index: 1 };
        let since_1970 = ttl.expiration().unwrap().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(since_1970, Duration::from_millis(6_500));
        assert_eq!(V2Ttl { since: 0, ..ttl }.expiration(), None);
        assert!(V2Ttl { granted: u64::MAX, ..ttl }.expiration().is_none());
    }
}
