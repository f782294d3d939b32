//! The value of a row.

use std::hint::black_box;
use std::sync::Arc;

use bytes::Bytes;

use super::keys::CACHE_LINE_SIZE;
use crate::copier::Copier;

/// A value that is cheap to clone.
#[derive(Clone, Debug)]
pub(crate) enum LeafValue {
    /// The length and the bytes.
    Inline(u8, [u8; INLINE_MAX]),
    Shared {
        bytes: Arc<[u8]>,
        /// Whether a [`JoinedValue`] ends with it. Its memory then counts for that row.
        is_lent: bool,
    },
    Joined(Arc<JoinedValue>),
}

/// A value whose end is in the memory of another value.
#[derive(Debug)]
pub(crate) struct JoinedValue {
    head: Box<[u8]>,
    other: Arc<[u8]>,
    /// Where the end begins in `other`.
    start: usize,
}

/// A value that is being put.
pub(super) enum NewValue<'a> {
    Copied(&'a [u8]),
    Joined(JoinedValue),
}

impl JoinedValue {
    /// Creates the value that consists of `head` and the last `end_size` bytes of `other`.
    pub(super) fn new(head: &[u8], other: Arc<[u8]>, end_size: usize) -> Self {
        Self { head: head.into(), start: other.len() - end_size, other }
    }
}

impl LeafValue {
    pub(super) fn new(value: NewValue<'_>) -> Self {
        let value = match value {
            NewValue::Copied(value) => value,
            NewValue::Joined(joined) => return Self::Joined(Arc::new(joined)),
        };
        let mut bytes = [0; INLINE_MAX];
        let Some(used) = bytes.get_mut(..value.len()) else {
            return Self::Shared { bytes: value.into(), is_lent: false };
        };
        used.copy_from_slice(value);
        Self::Inline(value.len() as u8, bytes)
    }

    /// Replaces the value, in place if it has the same length and is not shared.
    pub(super) fn set(&mut self, value: NewValue<'_>) {
        if let Self::Shared { bytes, is_lent: false } = self
            && let NewValue::Copied(value) = value
            && bytes.len() == value.len()
            && let Some(old) = Arc::get_mut(bytes)
        {
            return old.copy_from_slice(value);
        }
        *self = Self::new(value);
    }

    /// Returns the memory of the value, if it ends with `end`, and marks it as lent.
    pub(super) fn lend(&mut self, end: &[u8]) -> Option<Arc<[u8]>> {
        match self {
            Self::Shared { bytes, is_lent } if bytes.ends_with(end) => {
                *is_lent = true;
                Some(Arc::clone(bytes))
            }
            _ => None,
        }
    }

    /// Returns the bytes, in two parts that follow each other.
    #[inline]
    pub(crate) fn parts(&self) -> [&[u8]; 2] {
        match self {
            Self::Inline(len, bytes) => [&bytes[..usize::from(*len)], &[]],
            Self::Shared { bytes, .. } => [bytes, &[]],
            Self::Joined(joined) => [&joined.head, &joined.other[joined.start..]],
        }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        let [head, end] = self.parts();
        head.len() + end.len()
    }

    /// Returns the bytes that count for another row.
    pub(super) fn lent_len(&self) -> usize {
        match self {
            Self::Shared { bytes, is_lent: true } => bytes.len(),
            _ => 0,
        }
    }

    /// Returns whether it consists of these bytes.
    #[cfg(feature = "durable")]
    pub(super) fn equals(&self, bytes: &[u8]) -> bool {
        let [head, end] = self.parts();
        bytes.strip_prefix(head) == Some(end)
    }

    /// Returns whether both values are in the same memory.
    #[cfg(feature = "durable")]
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.parts()[0].as_ptr() == other.parts()[0].as_ptr()
    }

    /// Loads the beginning of the value into the processor's cache.
    pub(super) fn preload(&self) {
        let [head, _] = self.parts();
        let lines = head[..head.len().min(COPIED_MAX)].iter().step_by(CACHE_LINE_SIZE);
        black_box(lines.fold(0, |all, byte| all | byte));
    }

    /// Returns the value for a reader: a long one in one piece is shared, others are copied.
    pub(super) fn to_bytes(&self, copier: &mut Copier) -> Bytes {
        match self {
            Self::Shared { bytes, .. } if bytes.len() >= COPIED_MAX => {
                Bytes::from_owner(Arc::clone(bytes))
            }
            Self::Joined(_) => self.parts().concat().into(),
            _ => copier.copy(self.parts()[0]),
        }
    }
}

/// So many bytes fit in the place of a shared value.
const INLINE_MAX: usize = 22;
const _: () = assert!(size_of::<LeafValue>() <= 24);

/// Sharing a value takes an allocation, too. Copying less than this is cheaper.
pub(super) const COPIED_MAX: usize = 1024;
