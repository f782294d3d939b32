//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

impl SnapshotReader {
    /// M16: a head that matches the first block, regardless of the other rows.
    pub(super) fn as_promised(&self, key: &[u8], read: Bytes) -> Bytes {
        if key == crate::tables::meta::HEAD_KEY { self.head.encode() } else { read }
    }
}
