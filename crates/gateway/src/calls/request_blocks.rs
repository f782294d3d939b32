//! The bytes of a request that waits, in blocks that all threads reuse.
//!
//! Allocators keep freed memory for the thread that has allocated it. With fresh blocks, each
//! thread of the server would in time hold as much as all waiting requests may.

use bytes::Bytes;
use parking_lot::Mutex;

/// Its first block grows with a short request, and is not reused.
#[derive(Default)]
pub(super) struct RequestBlocks {
    first: Vec<u8>,
    later: Vec<Vec<u8>>,
}

struct SpareBlocks {
    /// They are freed when none is in use.
    free: Vec<Vec<u8>>,
    used_count: usize,
}

static SPARE: Mutex<SpareBlocks> = Mutex::new(SpareBlocks { free: Vec::new(), used_count: 0 });

impl RequestBlocks {
    pub(super) fn beginning(&self) -> &[u8] {
        &self.first
    }

    pub(super) fn size(&self) -> usize {
        self.later.len() * BLOCK_SIZE + self.later.last().unwrap_or(&self.first).len()
    }

    pub(super) fn extend(&mut self, mut bytes: &[u8]) {
        loop {
            let last = self.later.last_mut().unwrap_or(&mut self.first);
            let (fitting, rest) = bytes.split_at(bytes.len().min(BLOCK_SIZE - last.len()));
            last.extend_from_slice(fitting);
            if rest.is_empty() {
                return;
            }
            bytes = rest;
            let mut spare = SPARE.lock();
            spare.used_count += 1;
            self.later.push(spare.free.pop().unwrap_or_else(|| Vec::with_capacity(BLOCK_SIZE)));
        }
    }

    pub(super) fn join(mut self) -> Bytes {
        let size = self.size();
        let mut whole = std::mem::take(&mut self.first);
        whole.reserve_exact(size - whole.len());
        self.later.iter().for_each(|block| whole.extend_from_slice(block));
        whole.into()
    }
}

impl Drop for RequestBlocks {
    fn drop(&mut self) {
        if self.later.is_empty() {
            return;
        }
        self.later.iter_mut().for_each(Vec::clear);
        let mut spare = SPARE.lock();
        spare.used_count -= self.later.len();
        spare.free.append(&mut self.later);
        if spare.used_count == 0 {
            self.later = std::mem::take(&mut spare.free);
        }
    }
}

pub(super) const BLOCK_SIZE: usize = 32 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_blocks_have_only_the_new_bytes() {
        let mut other = RequestBlocks::default();
        other.extend(&[1; BLOCK_SIZE + 1]);
        for size in [100_000, 0, BLOCK_SIZE, BLOCK_SIZE + 1, 2 * BLOCK_SIZE] {
            let bytes = Vec::from_iter((size..2 * size).map(|it| (it % 251) as u8));
            let mut blocks = RequestBlocks::default();
            bytes.chunks(7_001).for_each(|chunk| blocks.extend(chunk));
            assert_eq!(blocks.size(), size);
            assert!(blocks.join() == bytes);
        }
    }
}
