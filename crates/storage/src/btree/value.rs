//! The value of a row.

use std::hint::black_box;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

use super::keys::CACHE_LINE_SIZE;
use crate::copier::Copier;

/// A value that is cheap to clone.
#[derive(Clone, Debug)]
pub(crate) enum LeafValue {
    /// The length and the bytes.
    Inline(u8, [u8; INLINE_MAX]),
    Shared(Arc<[u8]>),
}

impl LeafValue {
    pub(super) fn new(value: &[u8]) -> Self {
        let mut bytes = [0; INLINE_MAX];
        let Some(used) = bytes.get_mut(..value.len()) else { return Self::Shared(value.into()) };
        used.copy_from_slice(value);
        Self::Inline(value.len() as u8, bytes)
    }

    /// Replaces the value, in place if it has the same length and is not shared.
    pub(super) fn set(&mut self, value: &[u8]) {
        if let Self::Shared(old) = self
            && old.len() == value.len()
            && let Some(old) = Arc::get_mut(old)
        {
            return old.copy_from_slice(value);
        }
        *self = Self::new(value);
    }

    /// Loads the beginning of the value into the processor's cache.
    pub(super) fn preload(&self) {
        let lines = self[..self.len().min(COPIED_MAX)].iter().step_by(CACHE_LINE_SIZE);
        black_box(lines.fold(0, |all, byte| all | byte));
    }

    /// Returns the value for a reader: a short one is copied, a long one shared.
    pub(super) fn to_bytes(&self, copier: &mut Copier) -> Bytes {
        match self {
            Self::Shared(long) if long.len() >= COPIED_MAX => Bytes::from_owner(Arc::clone(long)),
            _ => copier.copy(self),
        }
    }
}

impl Deref for LeafValue {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Self::Shared(bytes) => bytes,
        }
    }
}

/// So many bytes fit beside the pointer of a shared value.
const INLINE_MAX: usize = 7;
/// Sharing a value takes an allocation, too. Copying less than this is cheaper.
pub(super) const COPIED_MAX: usize = 1024;
