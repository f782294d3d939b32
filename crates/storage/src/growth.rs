//! Lists that are short at first, and often become long.
//!
//! glibc has a heap for each thread, and each stays about as large as it has ever been. A small
//! block may belong to any of them, because a thread reuses what it has freed for others. `realloc`
//! stays in the heap of its block. So a list that grows from a small block again and again would
//! leave its full size in every heap.

/// Does what [`Vec::reserve`] does, but never grows a small block. Call it before each addition.
/// Not for applications.
#[inline]
pub fn reserve_in_own_heap<T>(list: &mut Vec<T>, additional: usize) {
    let capacity = list.capacity();
    if capacity - list.len() >= additional {
        return;
    }
    if capacity * size_of::<T>() > SMALL_SIZE_MAX {
        return list.reserve(additional);
    }
    let mut moved = Vec::with_capacity(list.len().saturating_add(additional).max(4 * capacity));
    moved.append(list);
    *list = moved;
}

/// Threads do not keep larger blocks of others.
const SMALL_SIZE_MAX: usize = 1_032;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_list_moves_when_it_grows_and_all_grow_seldom() {
        let mut list: Vec<u64> = Vec::new();
        let mut growths = 0;
        for item in 0..10_000 {
            let block = list.as_ptr();
            let capacity = list.capacity();
            reserve_in_own_heap(&mut list, 1);
            if list.capacity() != capacity {
                growths += 1;
                assert!(capacity * 8 > SMALL_SIZE_MAX || list.as_ptr() != block);
            }
            assert!(list.capacity() > list.len());
            list.push(item);
        }
        assert!(list.into_iter().eq(0..10_000) && growths < 15, "{growths} growths");
    }
}
