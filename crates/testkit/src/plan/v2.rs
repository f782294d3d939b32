//! Requests for the v2 store: as plain data, and their generation.

use std::time::Duration;

use quorate_kv_api::V2Action;
use quorate_types::Instant;
use serde::{Deserialize, Serialize};

use super::request::is_default;
use super::{Operation, Request, Revision, Value};
use crate::rng::{MILLION, Purpose, Stream};

/// Changes the v2 store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct V2Change {
    /// The number of a [`V2Action`]; those that change nothing are invalid.
    pub action: i32,
    /// The node.
    pub path: String,
    /// The new value of a file.
    #[serde(default, skip_serializing_if = "is_default")]
    pub value: Value,
    /// Whether a directory is created, or may be removed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_dir: bool,
    /// Whether the node gets a name that sorts after all others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub in_order: bool,
    /// Time to live of the node in seconds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ttl: Option<u64>,
    /// Whether only the time to live is changed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub refresh: bool,
    /// Required present value of the file; empty for any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prev_value: String,
    /// Required index of the file's last change; 0 for any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prev_index: Revision,
    /// Whether a directory is removed with all its children.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recursive: bool,
    /// Time of the client's clock in nanoseconds since 1970; 0 if the request has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub time: i64,
}

/// Reads a node of the v2 store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct V2Get {
    /// The node.
    pub path: String,
    /// Whether subdirectories are listed, too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recursive: bool,
    /// Whether the called member may respond from its own, possibly stale, state.
    #[serde(default, skip_serializing_if = "is_default")]
    pub local: bool,
}

/// Waits for the next event about a node of the v2 store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct V2Next {
    /// The node.
    pub path: String,
    /// Whether events of nodes below it count.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recursive: bool,
    /// The first index that counts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub index: Revision,
}

/// Returns the operations of the clients of a seed on the v2 store. Two seeds of three have none.
pub(super) fn v2_operations(seed: u64, members: usize, duration: Duration) -> Vec<Operation> {
    let mut stream = Stream::new(seed, Purpose::V2, 0, 0);
    let mut operations = Vec::new();
    if stream.below(3) != 0 {
        return operations;
    }
    let gap = Duration::from_millis(stream.between(20, 120));
    let mut at = Instant::ZERO;
    while operations.len() < OPERATIONS_MAX {
        at += stream.long_tail(gap / 8, gap * 8);
        if at - Instant::ZERO >= duration {
            break;
        }
        let timeout = stream.duration(Duration::from_millis(200), Duration::from_secs(4));
        let member = stream.index(members);
        let mut content = Stream::new(seed, Purpose::V2, 1, operations.len() as u64);
        operations.push(Operation { at, member, timeout, request: v2(&mut content) });
    }
    operations
}

pub(crate) fn v2(stream: &mut Stream) -> Request {
    let path = path(stream);
    let recursive = stream.chance(MILLION / 2);
    match stream.below(10) {
        0..2 => {
            let local = stream.chance(MILLION / 4);
            Request::V2Get(V2Get { path, recursive, local })
        }
        2..4 => {
            let index = match stream.below(12) {
                0 => Revision::At(stream.below(3) as i64),
                1 => Revision::Seen(-(stream.below(100) as i64)),
                _ => Revision::Seen(3 - stream.below(8) as i64),
            };
            Request::V2Next(V2Next { path, recursive, index })
        }
        _ => Request::V2Change(v2_change(stream, path, recursive)),
    }
}

fn v2_change(stream: &mut Stream, path: String, recursive: bool) -> V2Change {
    use V2Action::{CompareAndDelete, CompareAndSwap, Create, Delete, Set, Update};
    let actions = [Set, Set, Set, Create, Create, Update, Update, CompareAndSwap, Delete];
    let action = match stream.below(12) {
        0 => CompareAndDelete,
        // This action changes nothing, so it is invalid here.
        1 if stream.chance(MILLION / 10) => V2Action::Get,
        _ => actions[stream.index(actions.len())],
    };
    let compares = matches!(action, CompareAndSwap | CompareAndDelete);
    let mut some = |ppm: u64| stream.chance(ppm);
    let by_value = compares && some(MILLION / 2);
    let by_index = compares && some(MILLION / 2);
    let is_dir = some(MILLION / 5);
    let in_order = action == Create && some(MILLION / 3);
    let is_timed = some(MILLION / 4);
    let refresh = some(MILLION / 12);
    let reports_time = some(MILLION / 2);
    let value = match stream.below(8) {
        0..4 => Value::Text(["", "a", "b"][stream.index(3)].to_owned()),
        4 if stream.chance(MILLION / 10) => Value::Unique { padding: TOO_LARGE },
        _ => Value::Unique { padding: stream.below(64) as usize },
    };
    let ttl = match stream.below(50) {
        0 => TTL_TOO_LARGE,
        _ => stream.below(5),
    };
    V2Change {
        action: action.into(),
        path,
        value,
        is_dir,
        in_order,
        ttl: is_timed.then_some(ttl),
        refresh,
        prev_value: if by_value { ["a", "b"][stream.index(2)].to_owned() } else { String::new() },
        prev_index: if by_index {
            Revision::Seen(-(stream.below(4) as i64))
        } else {
            Revision::At(0)
        },
        recursive,
        time: if reports_time { stream.between(1, 40) as i64 * HALF_A_SECOND } else { 0 },
    }
}

/// Returns one of few paths, so that clients conflict; rarely an invalid one.
fn path(stream: &mut Stream) -> String {
    if stream.chance(MILLION / 100) {
        return ["a", "", "/a/", "//a", "/a/./b", "/.."][stream.index(6)].to_owned();
    }
    let paths = [
        "/", "/a", "/a", "/a/b", "/a/b", "/a/b/c", "/a/_h", "/a/_h/x", "/a!", "/d", "/d", "/d/e",
        "/d/f", "/_s", "/q",
    ];
    paths[stream.index(paths.len())].to_owned()
}

/// Larger than planned operations may be.
const TOO_LARGE: usize = 8_192;
const TTL_TOO_LARGE: u64 = 9_000_000_001;

const HALF_A_SECOND: i64 = 500_000_000;

/// Limits the size of plans for very long runs.
const OPERATIONS_MAX: usize = 200_000;
