//! A list that grows in chunks, so it needs no large block and little spare room.

use std::ops::{Index, IndexMut};

/// Items in chunks of one size, which an allocator can reuse for the next list.
pub(super) struct ChunkList<T> {
    /// Full ones, then one that may have room, then empty ones.
    chunks: Vec<Vec<T>>,
    len: usize,
}

impl<T> Default for ChunkList<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }
}

impl<T> ChunkList<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    pub(super) fn push(&mut self, item: T) {
        let chunk = self.len / CHUNK_LEN;
        if chunk == self.chunks.len() {
            // Most tables get few rows.
            self.chunks.push(Vec::with_capacity(if chunk == 0 { 0 } else { CHUNK_LEN }));
        }
        self.chunks[chunk].push(item);
        self.len += 1;
    }

    /// Removes all items, and keeps the memory for as many.
    pub(super) fn clear(&mut self) {
        self.chunks.truncate(self.len.div_ceil(CHUNK_LEN));
        self.chunks.iter_mut().for_each(Vec::clear);
        self.len = 0;
    }

    /// As [`slice::partition_point`].
    pub(super) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let full = &self.chunks[..self.len / CHUNK_LEN];
        let chunk = full.partition_point(|it| it.last().is_some_and(&is_before));
        chunk * CHUNK_LEN + self.chunks.get(chunk).map_or(0, |it| it.partition_point(is_before))
    }
}

impl<T> Index<usize> for ChunkList<T> {
    type Output = T;

    #[inline]
    fn index(&self, index: usize) -> &T {
        &self.chunks[index / CHUNK_LEN][index % CHUNK_LEN]
    }
}

impl<T> IndexMut<usize> for ChunkList<T> {
    #[inline]
    fn index_mut(&mut self, index: usize) -> &mut T {
        &mut self.chunks[index / CHUNK_LEN][index % CHUNK_LEN]
    }
}

const CHUNK_LEN: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_list_has_only_its_new_items_and_little_spare_room() {
        let mut list = ChunkList::default();
        for len in [0, 1, 5 * CHUNK_LEN + 1, 2 * CHUNK_LEN, CHUNK_LEN - 1, 3 * CHUNK_LEN, 0] {
            (0..len).for_each(|index| list.push(len + index));
            assert_eq!(list.len(), len);
            assert!((0..len).all(|index| list[index] == len + index));
            for point in 0..len + 2 {
                assert_eq!(list.partition_point(|it| *it < len + point), point.min(len));
            }
            list.clear();
            let room: usize = list.chunks.iter().map(Vec::capacity).sum();
            assert!((len..len + CHUNK_LEN).contains(&room), "room for {room} after {len}");
        }
    }
}
