//! Copies of the rows of a scan.

use bytes::{Bytes, BytesMut};

/// Copies rows. Keys are apart from values, because some readers keep only the keys.
#[derive(Default)]
pub(crate) struct RowCopier {
    pub(crate) keys: Copier,
    pub(crate) values: Copier,
}

/// Makes short copies that share an allocation with a few of their neighbours.
#[derive(Default)]
pub(crate) struct Copier {
    block: BytesMut,
    count: usize,
}

impl Copier {
    #[inline]
    pub(crate) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        self.count += 1;
        if self.count <= UNSHARED_COUNT || !(1..=BLOCK_SIZE_MAX / 4).contains(&bytes.len()) {
            return Bytes::copy_from_slice(bytes);
        }
        if self.block.capacity() < bytes.len() {
            self.block = BytesMut::with_capacity(BLOCK_SIZE_MAX.min(SHARED_COUNT * bytes.len()));
        }
        self.block.extend_from_slice(bytes);
        self.block.split().freeze()
    }
}

/// Many scans end after so many rows.
const UNSHARED_COUNT: usize = 4;
/// A reader that keeps one copy keeps its whole block, so blocks are small.
const SHARED_COUNT: usize = 16;
const BLOCK_SIZE_MAX: usize = 4 << 10;
