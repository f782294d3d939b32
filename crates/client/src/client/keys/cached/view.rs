//! The content of a cached prefix at one revision.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::Instant;
use rpds::RedBlackTreeMapSync;

/// The values of a [`Cached`](super::Cached) prefix at one revision, by name. Views share the
/// values that are equal in them.
pub struct CachedView<T = Bytes> {
    pub(super) values: RedBlackTreeMapSync<Bytes, Arc<T>>,
    pub(super) invalid: RedBlackTreeMapSync<Bytes, String>,
    pub(super) revision: i64,
    /// The view has every write that was acknowledged before this time.
    pub(super) confirmed: Instant,
}

impl<T> CachedView<T> {
    pub(super) fn empty(confirmed: Instant) -> Self {
        let values = RedBlackTreeMapSync::new_sync();
        Self { values, invalid: RedBlackTreeMapSync::new_sync(), revision: 0, confirmed }
    }

    /// Returns a view with the same content, in constant time.
    pub(super) fn copy(&self) -> Self {
        Self { values: self.values.clone(), invalid: self.invalid.clone(), ..*self }
    }

    /// Stores the parsed value of a name; `None` if its key was deleted.
    pub(super) fn set(&mut self, name: &[u8], parsed: Option<Result<T, String>>) {
        if self.invalid.contains_key(name) {
            self.invalid.remove_mut(name);
        }
        match parsed {
            Some(Ok(value)) => self.values.insert_mut(name.to_vec().into(), Arc::new(value)),
            Some(Err(reason)) => {
                self.values.remove_mut(name);
                self.invalid.insert_mut(name.to_vec().into(), reason);
            }
            None => _ = self.values.remove_mut(name),
        }
    }

    /// Returns the value of a name, which is a key without the prefix.
    pub fn get(&self, name: impl AsRef<[u8]>) -> Option<&T> {
        self.values.get(name.as_ref()).map(|value| &**value)
    }

    /// Returns the names and values in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &T)> {
        self.values.iter().map(|(name, value)| (name, &**value))
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        self.values.size()
    }

    /// Returns whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the names whose values could not be parsed, each with the reason.
    pub fn invalid(&self) -> impl Iterator<Item = (&Bytes, &str)> {
        self.invalid.iter().map(|(name, reason)| (name, reason.as_str()))
    }

    /// Returns the revision of the store that the view is equal to.
    pub fn revision(&self) -> i64 {
        self.revision
    }
}

impl<T> std::fmt::Debug for CachedView<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("CachedView");
        fields.field("revision", &self.revision).field("len", &self.len()).finish_non_exhaustive()
    }
}
