//! Memory for many keys and values that are freed together.

/// Blocks of bytes that only grow.
#[derive(Default)]
pub(super) struct Arena {
    blocks: Vec<Vec<u8>>,
    /// Empty blocks of the largest usual size.
    spare: Vec<Vec<u8>>,
}

/// The position of bytes in an [`Arena`].
#[derive(Clone, Copy)]
pub(super) struct ArenaSpan {
    block: u32,
    start: u32,
    len: u32,
}

impl Arena {
    /// Adds a copy of `bytes`.
    ///
    /// # Panics
    ///
    /// If there are 4 GiB or more of them, which RocksDB refuses, too.
    pub(super) fn push(&mut self, bytes: &[u8]) -> ArenaSpan {
        let len = u32::try_from(bytes.len()).expect("keys and values are shorter than 4 GiB");
        let fits = |block: &Vec<u8>| block.capacity() - block.len() >= bytes.len();
        if !self.blocks.last().is_some_and(fits) {
            let last = self.blocks.last().map_or(0, Vec::capacity);
            let size = (2 * last).clamp(BLOCK_SIZE_MIN, BLOCK_SIZE_MAX);
            // The rest of a block would be too small for the next value of that size.
            let size = if bytes.len() > BLOCK_SIZE_MAX / 8 { bytes.len() + KEY_ROOM } else { size };
            let spare = self.spare.pop_if(|_| size == BLOCK_SIZE_MAX);
            self.blocks.push(spare.unwrap_or_else(|| Vec::with_capacity(size.max(bytes.len()))));
        }
        let block = self.blocks.len() - 1;
        let start = self.blocks[block].len();
        self.blocks[block].extend_from_slice(bytes);
        ArenaSpan { block: block as u32, start: start as u32, len }
    }

    /// Removes all bytes, and keeps most of the memory that they took.
    pub(super) fn clear(&mut self) {
        self.spare = std::mem::take(&mut self.blocks);
        self.spare.retain(|block| block.capacity() == BLOCK_SIZE_MAX);
        self.spare.iter_mut().for_each(Vec::clear);
    }

    #[inline]
    pub(super) fn get(&self, span: ArenaSpan) -> &[u8] {
        &self.blocks[span.block as usize][span.start as usize..][..span.len as usize]
    }
}

/// Most tables get few rows.
const BLOCK_SIZE_MIN: usize = 1 << 10;

/// Allocators reuse blocks of this size instead of returning them to the operating system.
const BLOCK_SIZE_MAX: usize = 64 << 10;

/// The space after a large value, so that the next key needs no block of its own.
const KEY_ROOM: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn little_memory_is_wasted_for_values_of_any_size() {
        for size in [0, 100, 8 << 10, 9 << 10, 33 << 10, 1 << 20] {
            let mut arena = Arena::default();
            let rows: Vec<_> =
                (0..100).map(|it| (arena.push(&[it; 20]), arena.push(&vec![it; size]))).collect();
            for (byte, (key, value)) in (0..).zip(rows) {
                assert!(arena.get(key) == [byte; 20] && arena.get(value) == vec![byte; size]);
            }
            let taken: usize = arena.blocks.iter().map(Vec::capacity).sum();
            assert!(taken < 120 * (size + 20) + BLOCK_SIZE_MAX, "{taken} for values of {size}");
        }
    }
}
