//! Keys of nodes in the table `nodes`.

use bytes::Bytes;
use quorate_storage::KeyRange;

use crate::tables::codec::Malformed;

/// Encodes the key of a node: the parts of its path separated by zero bytes. A directory therefore
/// sorts before its content, and its content before the next sibling. The root, which has no row,
/// has the empty key.
///
/// Within a part, a zero byte is encoded as `01 01` and a one as `01 02`, which keeps the order.
pub(crate) fn node_key(path: &str) -> Bytes {
    let path = path.trim_start_matches('/');
    let mut key = Vec::with_capacity(path.len());
    for byte in path.bytes() {
        match byte {
            b'/' => key.push(SEPARATOR),
            0 | ESCAPE => key.extend([ESCAPE, byte + 1]),
            _ => key.push(byte),
        }
    }
    key.into()
}

/// Decodes the path of a node from its key.
pub(crate) fn path_of(key: &[u8]) -> Result<String, Malformed> {
    let mut path = Vec::with_capacity(key.len() + 1);
    path.push(b'/');
    let mut bytes = key.iter();
    while let Some(&byte) = bytes.next() {
        path.push(match byte {
            SEPARATOR => b'/',
            ESCAPE => match bytes.next() {
                Some(&escaped @ 1..=2) => escaped - 1,
                _ => return Err("path has an invalid escape"),
            },
            byte => byte,
        });
    }
    String::from_utf8(path).map_err(|_| "path is not valid UTF-8")
}

/// Returns the range of all nodes in a directory.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M139))]
pub(crate) fn below(key: &[u8]) -> KeyRange {
    if key.is_empty() {
        return KeyRange::all();
    }
    let end = after(key);
    KeyRange::new([key, &[SEPARATOR]].concat(), end)
}

/// Returns the first possible key after a node and its content.
pub(crate) fn after(key: &[u8]) -> Bytes {
    [key, &[SEPARATOR + 1]].concat().into()
}

/// Returns whether a node is a direct child of a directory.
pub(crate) fn is_parent(directory: &[u8], key: &[u8]) -> bool {
    let parent = key.iter().rposition(|byte| *byte == SEPARATOR).map_or(&[][..], |at| &key[..at]);
    !key.is_empty() && parent == directory
}

/// Returns the last part of a path.
pub(crate) fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Returns the parent directories of a node from the top down, without the root.
pub(crate) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).map(|(end, _)| &path[..end])
}

const SEPARATOR: u8 = 0;
const ESCAPE: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_sort_before_their_content() {
        let paths = [
            "/a", "/a/\0", "/a/\0b", "/a/\u{1}", "/a/b", "/a/b/c", "/a/b!", "/a\0", "/a\u{1}",
            "/a!", "/b",
        ];
        let keys = paths.map(node_key);
        assert!(keys.is_sorted(), "{keys:?}");
        for (path, key) in paths.iter().zip(&keys) {
            assert_eq!(path_of(key).as_deref(), Ok(*path));
            for (other, lookup) in paths.iter().zip(&keys) {
                let is_below = other.starts_with(&format!("{path}/"));
                assert_eq!(below(key).contains(lookup), is_below, "{other} in {path}");
                assert!(is_below || lookup <= key || *lookup >= after(key));
                let is_child = is_below && !other[path.len() + 1..].contains('/');
                assert_eq!(is_parent(key, lookup), is_child, "{other} in {path}");
            }
            assert!(below(b"").contains(key));
        }
        assert!(node_key("/").is_empty() && is_parent(b"", b"a") && !is_parent(b"", b""));
        assert!(path_of(b"a\x01\x03").is_err() && path_of(b"\xff").is_err());
    }

    #[test]
    fn ancestors_exclude_the_root_and_the_node() {
        let all = |path| ancestors(path).collect::<Vec<_>>();
        assert_eq!(all("/a/b/c"), ["/a", "/a/b"]);
        assert_eq!((all("/a").len(), all("/").len()), (0, 0));
        assert_eq!((name("/a/b"), name("/")), ("b", ""));
    }
}
