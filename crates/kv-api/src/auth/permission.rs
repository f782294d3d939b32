//! Permissions for ranges of keys.

use std::fmt;

use bytes::Bytes;

use crate::{KeySpan, prefix_end};

/// What a [`Permission`] allows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Access {
    /// Ranges, compares, watches, and the previous values in responses.
    Read = 0,
    /// Puts and deletions, and the use of leases that the keys are attached to.
    Write = 1,
    /// Both.
    ReadWrite = 2,
}

impl Access {
    /// Returns whether this allows everything that `other` allows.
    pub fn includes(self, other: Self) -> bool {
        self == other || self == Self::ReadWrite
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::ReadWrite => "read and write",
        })
    }
}

/// Access to a range of keys: etcd's `authpb.Permission`.
///
/// ```
/// use quorate_kv_api::{Access, Permission};
/// let permission = Permission::prefix("billing/", Access::Read);
/// assert_eq!(permission.to_string(), r#"read prefix "billing/""#);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Permission {
    /// What is allowed.
    #[prost(enumeration = "Access", tag = "1")]
    pub access: i32,
    /// The key, or the start of the range. In the v2 API it is a path, in which a final `*` matches
    /// any rest.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The end of the range, as in `KeySpan`.
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}

impl Permission {
    /// Creates the permission for one key.
    pub fn key(key: impl Into<Bytes>, access: Access) -> Self {
        Self::between(key, Bytes::new(), access)
    }

    /// Creates the permission for the keys that start with `prefix`; all keys if it is empty.
    pub fn prefix(prefix: impl Into<Bytes>, access: Access) -> Self {
        let prefix = prefix.into();
        let end = prefix_end(&prefix);
        let start = if prefix.is_empty() { Bytes::from_static(b"\0") } else { prefix };
        Self::between(start, end, access)
    }

    /// Creates the permission for the keys from `start` up to and excluding `end`. An `end` of one
    /// zero byte means all keys from `start` on.
    pub fn between(start: impl Into<Bytes>, end: impl Into<Bytes>, access: Access) -> Self {
        Self { access: access.into(), key: start.into(), range_end: end.into() }
    }

    /// Returns the keys.
    #[doc(hidden)]
    pub fn span(&self) -> KeySpan {
        KeySpan::new(&self.key, &self.range_end)
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let access = self.access();
        let key = quoted(&self.key);
        match self.span() {
            KeySpan::Key(_) => write!(f, "{access} key {key}"),
            KeySpan::From(start) if start[..] <= [0][..] => write!(f, "{access} all keys"),
            KeySpan::From(_) => write!(f, "{access} keys from {key}"),
            KeySpan::Range { start, end } if end == prefix_end(&start) => {
                write!(f, "{access} prefix {key}")
            }
            KeySpan::Range { end, .. } => write!(f, "{access} keys [{key}, {})", quoted(&end)),
        }
    }
}

/// Formats a key for one line of text.
fn quoted(key: &[u8]) -> String {
    let (shown, rest) = key.split_at(key.len().min(SHOWN_SIZE_MAX));
    format!("\"{}\"{}", shown.escape_ascii(), if rest.is_empty() { "" } else { "…" })
}

/// A key can have a megabyte.
const SHOWN_SIZE_MAX: usize = 256;
