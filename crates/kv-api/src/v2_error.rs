//! Errors of the v2 store.

use thiserror::Error;

/// A refusal by the v2 store: nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{}: {cause}", kind.message())]
pub struct V2Error {
    /// The kind of error.
    pub kind: V2ErrorKind,
    /// The path concerned, or the expected and actual values. Long values are truncated.
    pub cause: String,
    /// The index of the v2 store at the time of the refusal; 0 if the request was refused before it
    /// reached the store.
    pub index: u64,
}

impl V2Error {
    /// Returns `false`: the request or the store must change first.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: a refused request changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

/// The reason why the v2 store refused a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum V2ErrorKind {
    /// The node does not exist.
    NotFound,
    /// The value or index of the file is not as expected.
    CompareFailed,
    /// The node is a directory.
    NotFile,
    /// A part of the path is a file.
    NotDirectory,
    /// The node already exists.
    Exists,
    /// The root cannot be changed or removed.
    RootReadOnly,
    /// The directory is not empty.
    NotEmpty,
    /// The event history no longer contains the requested index.
    HistoryCleared,
    /// The path is not normalized; see [`v2_path`](crate::v2_path).
    InvalidPath,
    /// The path has more than [`Limits::V2_DEPTH_MAX`](crate::Limits::V2_DEPTH_MAX) parts.
    TooDeep,
}

impl V2ErrorKind {
    /// Returns the error code of etcd's v2 API.
    pub fn code(self) -> u16 {
        match self {
            Self::NotFound => 100,
            Self::CompareFailed => 101,
            Self::NotFile => 102,
            Self::NotDirectory => 104,
            Self::Exists => 105,
            Self::RootReadOnly => 107,
            Self::NotEmpty => 108,
            Self::InvalidPath | Self::TooDeep => 210,
            Self::HistoryCleared => 401,
        }
    }

    /// Returns etcd's message. `TooDeep` has a message of its own, because etcd has no such limit.
    pub fn message(self) -> &'static str {
        match self {
            Self::NotFound => "Key not found",
            Self::CompareFailed => "Compare failed",
            Self::NotFile => "Not a file",
            Self::NotDirectory => "Not a directory",
            Self::Exists => "Key already exists",
            Self::RootReadOnly => "Root is read only",
            Self::NotEmpty => "Directory not empty",
            Self::InvalidPath => "Invalid POST form",
            Self::TooDeep => "The path has too many parts",
            Self::HistoryCleared => "The event in requested index is outdated and cleared",
        }
    }
}
