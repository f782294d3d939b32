//! How a running member keeps to its memory budget.

pub(crate) mod excess;
pub(crate) mod pool;
pub(crate) mod requests;
pub(crate) mod sharing;
pub(crate) mod watches;

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_mvcc::Reader;
use quorate_types::ByteSize;

use self::pool::ResponsePool;
use self::requests::RequestPool;
use crate::config::Config;
use crate::config::budget::MemoryBudget;
use crate::config::maintenance::KeptHistory;
use crate::member::monitoring::problems::Problem;

use crate::member::space_quota::SpaceQuota;

/// The limits that follow from the budget and the engine of a member.
pub(crate) struct MemberMemory {
    /// It changes with the number of members in the process.
    budget: Mutex<MemoryBudget>,
    pub(crate) pools: MemoryPools,
    /// The settings that keep their size whatever the budget.
    cache_size: Option<ByteSize>,
    write_buffer_size: Option<ByteSize>,
    pub(crate) quota: SpaceQuota,
    /// The size that a state in memory should not exceed.
    state_max: Option<ByteSize>,
    /// Whether that is the quota.
    pub(crate) limits_state: bool,
    pub(crate) history: Option<KeptHistory>,
    pub(crate) history_cost: KeyHistoryCost,
}

/// The memory of all that is in flight between a member and its callers.
#[derive(Clone)]
pub(crate) struct MemoryPools {
    pub(crate) requests: Arc<RequestPool>,
    pub(crate) responses: Arc<ResponsePool>,
}

/// The unit in which the size of the history is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyHistoryCost {
    Encoded,
    Memory,
}

impl MemberMemory {
    /// Derives the limits. Only an engine that keeps its state in memory has an `engine_quota`.
    pub(crate) fn new(config: &Config, engine_quota: Option<ByteSize>, reader: &Reader) -> Self {
        let budget = config.budget();
        let state_max = engine_quota.and(budget.for_state());
        // A state that is well beyond the estimate has shown that the container can hold it.
        let is_refuted = |room: &ByteSize| {
            config.memory.is_none() && reader.size_bytes() > room.bytes() + room.bytes() / 16
        };
        let room = state_max.filter(|room| !is_refuted(room));
        let default = config.space_quota.or(engine_quota).into_iter().chain(room).min();
        let quota = config.space_quota.filter(|_| !config.is_quota_default).or(default);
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
            state_max,
            limits_state: state_max.is_some() && quota == state_max,
            history,
            history_cost: if gives_way { KeyHistoryCost::Memory } else { KeyHistoryCost::Encoded },
        }
    }

    pub(crate) fn budget(&self) -> MemoryBudget {
        *self.budget.lock()
    }

    /// Returns the problem of a state that fills the memory.
    pub(crate) fn shortage(&self, size: impl FnOnce() -> u64) -> Option<Problem> {
        let limit = self.state_max?;
        let size = ByteSize::new(size());
        let is_short = size.bytes() >= limit.bytes() / 4 * 3 || size >= self.budget().size();
        is_short.then_some(Problem::MemoryShort { size, limit })
    }
}

impl MemoryPools {
    pub(crate) fn new(budget: MemoryBudget) -> Self {
        Self {
            requests: RequestPool::new(budget),
            responses: ResponsePool::new(budget.for_responses()),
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
