//! Changes that follow from those of a command, by the rules of jobs and of indexes.
//!
//! For the crates of this workspace; applications must not use this module.

use std::collections::BTreeMap;

use bytes::Bytes;

/// The keys within the running command. Each method fails only if the state cannot be used.
pub trait LiveKeys {
    /// That failure.
    type Error;

    /// Returns whether a key exists.
    ///
    /// # Errors
    ///
    /// See the trait.
    fn has(&self, key: &[u8]) -> Result<bool, Self::Error>;

    /// Returns the value of a key.
    ///
    /// # Errors
    ///
    /// See the trait.
    fn value(&self, key: &[u8]) -> Result<Option<Bytes>, Self::Error>;

    /// Returns the first key of a range.
    ///
    /// # Errors
    ///
    /// See the trait.
    fn first(&self, start: Bytes, end: Bytes) -> Result<Option<Bytes>, Self::Error>;
}

/// The new value of each key; `None` deletes it.
pub type FollowUp = BTreeMap<Bytes, Option<Bytes>>;
