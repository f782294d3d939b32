//! The error of a request to the store. `quorate-mvcc` exports it.

use quorate_types::errors::{StorageError, StoreError};
use thiserror::Error;

use crate::{AuthError, KvError};

/// The reason why a request got no response.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request was refused.
    #[error("request refused: {0}")]
    Refused(KvError),
    /// The store failed.
    #[error(transparent)]
    Failed(StoreError),
}

impl RequestError {
    /// Returns whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Refused(cause) => cause.is_retryable(),
            Self::Failed(cause) => cause.is_retryable(),
        }
    }

    /// Returns whether the request may have taken effect in spite of the error.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Refused(cause) => cause.is_outcome_unknown(),
            Self::Failed(cause) => cause.is_outcome_unknown(),
        }
    }
}

impl From<KvError> for RequestError {
    fn from(cause: KvError) -> Self {
        Self::Refused(cause)
    }
}

impl From<StoreError> for RequestError {
    fn from(cause: StoreError) -> Self {
        Self::Failed(cause)
    }
}

impl From<StorageError> for RequestError {
    fn from(cause: StorageError) -> Self {
        Self::Failed(cause.into())
    }
}

impl From<AuthError> for RequestError {
    fn from(cause: AuthError) -> Self {
        KvError::Auth(cause).into()
    }
}
