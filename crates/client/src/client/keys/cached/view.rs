//! The content of a cached prefix at one revision.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;

use crate::client::base::error::Error;
#[cfg(doc)]
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::mirror::content::{MirrorContent, borrowed};

/// The values of a [`Cached`](super::Cached) prefix at one revision, by name. Views share the
/// values that are equal in them, and are cheap to clone.
pub struct CachedView<T = Bytes> {
    content: Arc<MirrorContent>,
    values: PhantomData<Arc<T>>,
}

impl<T: 'static> CachedView<T> {
    pub(super) fn new(content: Arc<MirrorContent>) -> Self {
        Self { content, values: PhantomData }
    }

    /// Returns the last valid value of a name, which is a key without the prefix; `None` if there
    /// is no such key.
    ///
    /// # Errors
    ///
    /// [`RecipeError::BadValue`] if the key exists, and no valid value of it is known.
    pub fn get(&self, name: impl AsRef<[u8]>) -> Result<Option<&T>, Error> {
        Ok(self.content.get(name.as_ref())?.map(borrowed))
    }

    /// Returns the names and values in the order of the names.
    ///
    /// # Errors
    ///
    /// As [`Self::get`], in place of such a key. The other keys follow.
    pub fn iter(&self) -> impl Iterator<Item = Result<(&Bytes, &T), Error>> {
        let keys = self.content.keys.iter();
        keys.map(|(name, key)| Ok((name, borrowed(self.content.value_of(name, key)?))))
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.content.keys.size()
    }

    /// Returns whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.content.keys.is_empty()
    }

    /// Returns the names whose present values cannot be parsed, each with the reason.
    pub fn invalid(&self) -> impl Iterator<Item = (&Bytes, &str)> {
        self.content.invalid.iter().map(|(name, invalid)| (name, invalid.reason.as_str()))
    }

    /// Returns the revision of the store that the view is equal to.
    pub fn revision(&self) -> i64 {
        self.content.revision
    }
}

impl<T> Clone for CachedView<T> {
    fn clone(&self) -> Self {
        Self { content: self.content.clone(), values: PhantomData }
    }
}

impl<T> std::fmt::Debug for CachedView<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let MirrorContent { revision, keys, .. } = &*self.content;
        let mut fields = f.debug_struct("CachedView");
        fields.field("revision", revision).field("len", &keys.size()).finish_non_exhaustive()
    }
}
