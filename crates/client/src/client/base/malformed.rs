//! Values that cannot be encoded or decoded.

use std::sync::Arc;

use bytes::Bytes;

use super::error::Error;

/// The reason why a value cannot be encoded or decoded.
pub type Malformed = Box<dyn std::error::Error + Send + Sync>;

/// Returns the error for the value of a key at a revision.
pub(crate) fn malformed(key: Bytes, revision: i64, cause: Malformed) -> Error {
    Error::Malformed { key, revision, cause: Arc::from(cause) }
}
