//! Errors of archives.

use std::io;
use std::sync::Arc;

/// Why an archive cannot be used.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// A setting is invalid, or needs a feature of the crate.
    #[error("invalid {setting} of the archive: {detail}")]
    #[non_exhaustive]
    InvalidSetting {
        /// The name of the setting.
        setting: &'static str,
        /// What is wrong. It contains no secret.
        detail: String,
    },
    /// The store has failed or refused.
    #[error("cannot {action} {object}: {cause}")]
    #[non_exhaustive]
    Store {
        /// What was attempted.
        action: &'static str,
        /// The name of the object, or of the archive.
        object: String,
        /// The error of the store.
        cause: Arc<io::Error>,
    },
    /// An object does not have the content that was written.
    #[error("{object} is damaged: {detail}")]
    #[non_exhaustive]
    Damaged {
        /// Its name.
        object: String,
        /// What is wrong.
        detail: String,
    },
    /// An object is encrypted, and none of the keys fits.
    #[error("{object} is encrypted with a key that was not given")]
    #[non_exhaustive]
    WrongKey {
        /// Its name.
        object: String,
    },
    /// An object was written by a later version of Quorate.
    #[error("{object} has a later format: use a newer Quorate")]
    #[non_exhaustive]
    NewerFormat {
        /// Its name.
        object: String,
    },
    /// The store has replaced an object in a create-only put.
    #[error("the store ignores the condition of a create-only put, so it cannot be an archive")]
    IgnoresCondition,
}

impl ArchiveError {
    /// Returns whether the same call may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Store { .. })
    }

    /// Returns whether the store may have carried out the call.
    pub fn is_outcome_unknown(&self) -> bool {
        self.is_retryable()
    }

    /// Returns whether an object is damaged, or does not exist.
    #[doc(hidden)]
    pub fn is_loss(&self) -> bool {
        match self {
            Self::Damaged { .. } => true,
            Self::Store { cause, .. } => cause.kind() == io::ErrorKind::NotFound,
            _ => false,
        }
    }

    pub(crate) fn invalid(setting: &'static str, detail: impl ToString) -> Self {
        Self::InvalidSetting { setting, detail: detail.to_string() }
    }

    pub(crate) fn store(action: &'static str, object: &str, cause: io::Error) -> Self {
        Self::Store { action, object: object.to_owned(), cause: Arc::new(cause) }
    }

    pub(crate) fn damaged(object: &str, detail: impl ToString) -> Self {
        Self::Damaged { object: object.to_owned(), detail: detail.to_string() }
    }
}
