//! The members of one process divide the default budget of their container.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_mvcc::Reader;

use super::MemberMemory;
use crate::config::budget::MemoryBudget;

/// The number of running members with that budget.
pub(crate) static SHARING_MEMBERS: AtomicU64 = AtomicU64::new(0);

/// Counts a member until it is dropped.
pub(crate) struct BudgetShare<'a> {
    memory: &'a MemberMemory,
    count: &'a AtomicU64,
}

impl<'a> BudgetShare<'a> {
    /// Returns `None` for a member with a budget of its own.
    pub(crate) fn take(memory: &'a MemberMemory, count: &'a AtomicU64) -> Option<Self> {
        matches!(memory.budget(), MemoryBudget::Container { .. }).then(|| {
            count.fetch_add(1, Ordering::Relaxed);
            Self { memory, count }
        })
    }

    /// Resizes the caches and pools if a member has opened or closed.
    pub(crate) fn adjust(&self, reader: &Reader) {
        let memory = self.memory;
        let MemoryBudget::Container { limit, .. } = memory.budget() else { return };
        let budget = MemoryBudget::Container { limit, members: self.count.load(Ordering::Relaxed) };
        if std::mem::replace(&mut *memory.budget.lock(), budget) == budget {
            return;
        }
        memory.pools.requests.resize(budget);
        memory.pools.responses.resize(budget.for_responses());
        reader.resize_caches(budget.for_headers(), budget.for_events());
        reader.resize_engine(
            memory.cache_size.unwrap_or(budget.for_rocksdb()),
            memory.write_buffer_size.unwrap_or(budget.for_rocksdb()),
        );
    }
}

impl Drop for BudgetShare<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::ByteSize;

    use super::*;
    use crate::{Config, MemoryData, Node};

    #[test]
    fn a_member_gives_memory_to_later_ones_and_takes_it_back() {
        let config = Config::in_memory(&MemoryData::new());
        let node = Node::open(config.clone()).unwrap();
        let reader = node.operator.member.reader().unwrap().clone();
        let memory = MemberMemory::new(&config, None, &reader);
        let count = AtomicU64::new(0);
        assert!(BudgetShare::take(&memory, &count).is_none());
        *memory.budget.lock() = MemoryBudget::Container { limit: ByteSize::mib(256), members: 1 };
        (0..8).for_each(|_| drop(node.put("k", vec![0; 400_000]).wait().unwrap()));
        let own = BudgetShare::take(&memory, &count).unwrap();
        let others = [(); 3].map(|()| BudgetShare::take(&memory, &count));
        assert!(reader.metrics().events_memory > ByteSize::mib(1));
        own.adjust(&reader);
        assert_eq!(memory.budget().size(), ByteSize::mib(32));
        assert!(reader.metrics().events_memory <= ByteSize::mib(1));
        drop(others);
        own.adjust(&reader);
        assert_eq!(memory.budget().size(), ByteSize::mib(128));
    }
}
