//! Fits the caches and pools of a member to its container: the members of one process divide the
//! default budget, the limit may change, and caches give way when the container is nearly full.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_mvcc::Reader;
use quorate_types::ByteSize;

use super::MemberMemory;
use crate::config::budget::{MEMORY_MIN, MemoryBudget};

/// The number of running members with that budget.
pub(crate) static SHARING_MEMBERS: AtomicU64 = AtomicU64::new(0);

/// Counts a member with the default budget of a container until it is dropped.
pub(crate) struct BudgetShare<'a> {
    memory: &'a MemberMemory,
    /// `None` for a member with another budget.
    count: Option<&'a AtomicU64>,
    /// The budget from which the caches have their sizes.
    for_caches: MemoryBudget,
}

impl<'a> BudgetShare<'a> {
    pub(crate) fn take(memory: &'a MemberMemory, count: &'a AtomicU64) -> Self {
        let for_caches = memory.budget();
        let count = matches!(for_caches, MemoryBudget::Container { .. }).then_some(count);
        if let Some(count) = count {
            count.fetch_add(1, Ordering::Relaxed);
        }
        Self { memory, count, for_caches }
    }

    /// Resizes the caches and pools if their budget has changed. `limit` is that of the container.
    pub(crate) fn adjust(&mut self, reader: &Reader, limit: Option<ByteSize>, is_tight: bool) {
        let memory = self.memory;
        if let (Some(count), Some(limit)) = (self.count, limit) {
            let budget = MemoryBudget::Container { limit, members: count.load(Ordering::Relaxed) };
            if std::mem::replace(&mut *memory.budget.lock(), budget) != budget {
                memory.pools.requests.resize(budget);
                memory.pools.responses.resize(budget.for_responses());
            }
        }
        let budget = if is_tight { MemoryBudget::Stated(MEMORY_MIN) } else { memory.budget() };
        if std::mem::replace(&mut self.for_caches, budget) == budget {
            return;
        }
        reader.resize_caches(budget.for_headers(), budget.for_events());
        reader.resize_engine(
            memory.cache_size.unwrap_or(budget.for_rocksdb()),
            memory.write_buffer_size.unwrap_or(budget.for_rocksdb()),
        );
    }
}

impl Drop for BudgetShare<'_> {
    fn drop(&mut self) {
        if let Some(count) = self.count {
            count.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, MemoryData, Node};

    #[test]
    fn a_member_gives_memory_to_later_ones_and_takes_it_back() {
        let config = Config::in_memory(&MemoryData::new());
        let node = Node::open(config.clone()).unwrap();
        let reader = node.operator.member.reader().unwrap().clone();
        let memory = MemberMemory::new(&config, None);
        let count = AtomicU64::new(0);
        assert!(BudgetShare::take(&memory, &count).count.is_none());
        let limit = Some(ByteSize::mib(256));
        *memory.budget.lock() = MemoryBudget::Container { limit: ByteSize::mib(256), members: 1 };
        (0..8).for_each(|_| drop(node.put("k", vec![0; 400_000]).wait().unwrap()));
        let mut own = BudgetShare::take(&memory, &count);
        let others = [(); 3].map(|()| BudgetShare::take(&memory, &count));
        assert!(reader.metrics().events_memory > ByteSize::mib(1));
        own.adjust(&reader, limit, false);
        assert_eq!(memory.budget().size(), ByteSize::mib(32));
        assert!(reader.metrics().events_memory <= ByteSize::mib(1));
        drop(others);
        own.adjust(&reader, limit, false);
        assert_eq!(memory.budget().size(), ByteSize::mib(128));
        (0..8).for_each(|_| drop(node.put("k", vec![0; 400_000]).wait().unwrap()));
        own.adjust(&reader, Some(ByteSize::mib(512)), false);
        assert_eq!(memory.budget().size(), ByteSize::mib(256));
        assert!(reader.metrics().events_memory > ByteSize::mib(1));
        own.adjust(&reader, limit, true);
        assert!(reader.metrics().events_memory <= ByteSize::mib(1));
    }
}
