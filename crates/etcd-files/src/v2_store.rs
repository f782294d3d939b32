//! Finds out whether the folder of an etcd has anything in its v2 store, which its database lacks.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use bytes::Bytes;
use prost::Message;

use crate::FileError;
use crate::wal::{unreadable, visit_entries};

/// A request of the v2 API in the log.
#[derive(Message)]
struct V2Request {
    #[prost(bytes = "bytes", tag = "2")]
    method: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    path: Bytes,
    #[prost(bytes = "bytes", tag = "6")]
    previous_value: Bytes,
    #[prost(uint64, tag = "7")]
    previous_index: u64,
    #[prost(bool, tag = "12")]
    is_recursive: bool,
}

/// Returns a key or a user of the v2 store, as a path of that API. It reads the newest file in
/// `snapshots`, and the entries after it in `log`. A key that has expired since, or was deleted on
/// a condition, may still count.
///
/// # Errors
///
/// [`FileError::LogRead`], [`FileError::LogDamaged`].
pub fn v2_content(snapshots: &Path, log: &Path) -> Result<Option<String>, FileError> {
    let (index, snapshot) = newest_snapshot(snapshots).map_err(|it| unreadable(snapshots, it))?;
    // The store is JSON, in which each node has a field with its path.
    let snapshot = String::from_utf8_lossy(&snapshot);
    let named = snapshot.split(r#""Path":""#).skip(1).filter_map(|rest| rest.split('"').next());
    let mut paths: BTreeSet<String> = named.filter_map(public_path).collect();
    visit_entries(log, index, |data| {
        let Ok(request) = V2Request::decode(data) else { return };
        let Some(path) = str::from_utf8(&request.path).ok().and_then(public_path) else { return };
        match &request.method[..] {
            b"PUT" | b"POST" => _ = paths.insert(path),
            // The log also has the deletions that were refused.
            b"DELETE" if request.previous_value.is_empty() && request.previous_index == 0 => {
                let below = paths.range(format!("{path}/")..format!("{path}0")).cloned();
                let below = below.filter(|_| request.is_recursive);
                for deleted in Vec::from_iter(below.chain([path])) {
                    paths.remove(&deleted);
                }
            }
            _ => {}
        }
    })?;
    Ok(paths.pop_first())
}

/// Returns the path in the API of a node that is a key or a user.
fn public_path(stored: &str) -> Option<String> {
    let key = stored.strip_prefix("/1/").map(|key| format!("/v2/keys/{key}"));
    key.or_else(|| stored.strip_prefix("/2/users/").map(|user| format!("/v2/auth/users/{user}")))
}

/// Returns the last entry and the content of the newest file `TERM-INDEX.snap`; 0 without any.
fn newest_snapshot(folder: &Path) -> std::io::Result<(u64, Vec<u8>)> {
    let mut newest = None;
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".snap"));
        let index = name.and_then(|name| u64::from_str_radix(name.split_once('-')?.1, 16).ok());
        newest = newest.max(index.map(|index| (index, path)));
    }
    match newest {
        Some((index, path)) => Ok((index, fs::read(path)?)),
        None => Ok((0, Vec::new())),
    }
}
