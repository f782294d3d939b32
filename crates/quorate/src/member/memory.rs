//! How a running member keeps to its memory budget.

pub(crate) mod capacity;
pub(crate) mod excess;
pub(crate) mod gauge;
pub(crate) mod pool;
pub(crate) mod requests;
pub(crate) mod sharing;
pub(crate) mod watches;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_mvcc::Reader;
use quorate_types::ByteSize;

use self::gauge::MeasuredRoom;
use self::pool::ResponsePool;
use self::requests::RequestPool;
use crate::config::Config;
use crate::config::budget::MemoryBudget;
use crate::config::maintenance::KeptHistory;

use crate::member::simulated::container_budget;
use crate::member::space_quota::SpaceQuota;

/// The limits that follow from the budget and the engine of a member.
pub(crate) struct MemberMemory {
    /// It changes with the number of members in the process.
    budget: Mutex<MemoryBudget>,
    pub(crate) pools: MemoryPools,
    /// The settings that keep their size whatever the budget.
    cache_size: Option<ByteSize>,
    write_buffer_size: Option<ByteSize>,
    /// The quota as it is set, or that of the engine within a stated budget.
    pub(crate) quota: SpaceQuota,
    /// Whether that is the room of a stated budget.
    pub(crate) is_quota_of_budget: bool,
    /// The room in the container, for a state in memory.
    measured: Mutex<Option<MeasuredRoom>>,
    /// Whether the container is nearly full.
    is_tight: AtomicBool,
    /// Whether the state is in memory, and has no quota that was set.
    follows_budget: bool,
    pub(crate) history: Option<KeptHistory>,
    pub(crate) history_cost: KeyHistoryCost,
}

/// The memory of all that is in flight between a member and its callers.
#[derive(Clone)]
pub(crate) struct MemoryPools {
    pub(crate) requests: Arc<RequestPool>,
    pub(crate) responses: Arc<ResponsePool>,
    pub(crate) connection_room: ByteSize,
}

/// The unit in which the size of the history is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyHistoryCost {
    Encoded,
    Memory,
}

impl MemberMemory {
    /// Derives the limits. Only an engine that keeps its state in memory has an `engine_quota`.
    pub(crate) fn new(config: &Config, engine_quota: Option<ByteSize>) -> Self {
        let budget = config.budget();
        let simulated = container_budget();
        let engine_quota = engine_quota.or(simulated.map(|_| ByteSize::gib(1)));
        let stated_room = match config.has_log_in_memory() {
            true => Some(budget.for_state_without_disk()),
            false => engine_quota.and(config.memory).and(budget.for_state()),
        };
        let stated_quota = config.space_quota.filter(|_| !config.is_quota_default);
        let default_quota =
            config.space_quota.or(engine_quota).into_iter().chain(stated_room).min();
        let quota = stated_quota.or(default_quota);
        let gives_way = config.is_history_default && engine_quota.is_some();
        let mut history = config.kept_history;
        if let Some(history) = history.as_mut().filter(|_| gives_way) {
            history.size = history.size.min(budget.for_history());
        }
        Self {
            budget: budget.into(),
            pools: MemoryPools::new(budget),
            cache_size: config.cache_size,
            write_buffer_size: config.write_buffer_size,
            quota: SpaceQuota::new(quota),
            is_quota_of_budget: stated_room.is_some() && quota == stated_room,
            measured: Mutex::default(),
            is_tight: AtomicBool::new(false),
            follows_budget: engine_quota.is_some() && stated_quota.is_none(),
            history,
            history_cost: if gives_way { KeyHistoryCost::Memory } else { KeyHistoryCost::Encoded },
        }
    }

    pub(crate) fn budget(&self) -> MemoryBudget {
        *self.budget.lock()
    }

    /// Returns the quota, or the room that the state would have without an application. It bounds
    /// what holds and tenants keep, which must not depend on the peaks of the application.
    pub(crate) fn steady_quota(&self) -> SpaceQuota {
        if !self.follows_budget {
            return self.quota;
        }
        let room = container_budget().unwrap_or_else(|| self.budget()).for_state();
        room.map_or(self.quota, |room| self.quota.at_most(room.bytes()))
    }

    pub(crate) fn measured(&self) -> Option<MeasuredRoom> {
        *self.measured.lock()
    }

    fn set_measured(&self, room: Option<MeasuredRoom>) {
        *self.measured.lock() = room;
    }

    /// Returns whether a member with `count` leases has the memory for another one. Leases are in
    /// memory with any engine. They always get their part of the budget, so that a peak of the
    /// application refuses none of an ordinary number.
    pub(crate) fn has_room_for_lease(&self, count: usize) -> bool {
        !self.is_tight.load(Ordering::Relaxed)
            || count as u64 * LEASE_SIZE < self.budget().for_leases().bytes()
    }

    /// Returns the quota, or the room in the container if that is less.
    pub(crate) fn limit(&self) -> SpaceQuota {
        self.measured().map_or(self.quota, |measured| self.quota.at_most(measured.limit))
    }

    /// Returns the memory for a state of which the container can hold `limit` bytes.
    fn room_with(&self, limit: u64) -> u64 {
        match self.budget() {
            stated @ MemoryBudget::Stated(_) => {
                stated.for_state().map_or(limit, |it| it.bytes().min(limit))
            }
            _ => limit,
        }
    }
}

impl MemoryPools {
    pub(crate) fn new(budget: MemoryBudget) -> Self {
        Self {
            requests: RequestPool::new(budget),
            responses: ResponsePool::new(budget.for_responses()),
            connection_room: budget.for_connections(),
        }
    }
}

impl KeyHistoryCost {
    /// Returns the size of all changes since the store was opened.
    pub(crate) fn of_changes(self, reader: &Reader) -> u64 {
        match self {
            Self::Encoded => reader.changes_size(),
            Self::Memory => reader.changes_size() + reader.changes_count() * VERSION_SIZE,
        }
    }
}

/// The memory of a version on the checkpoint engine, besides its key and value.
pub(crate) const VERSION_SIZE: u64 = 250;

/// The memory of a lease with its times.
const LEASE_SIZE: u64 = 512;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_beyond_their_part_of_the_budget_need_room_in_the_container() {
        let memory = MemberMemory::new(&Config::new("data").memory(ByteSize::mib(128)), None);
        assert!(memory.has_room_for_lease(1_000_000));
        memory.is_tight.store(true, Ordering::Relaxed);
        assert!(memory.has_room_for_lease(32_767) && !memory.has_room_for_lease(32_768));
    }
}
