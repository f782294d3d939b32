//! The memory budget of a member, and its division.

use std::path::Path;

use quorate_mvcc::Store;
use quorate_raft_node::core::Tuning;
use quorate_types::ByteSize;

use super::container::Container;
use super::{Config, Data};

impl Config {
    /// Sets the memory of the member. Its caches, buffers and queues, and what is in flight,
    /// take their sizes from it; those with a setting of their own keep that. 32 MiB to 1 TiB.
    ///
    /// Default: half of the container's limit, and 1 GiB without a limit or for data in memory.
    /// The members of a process share that half.
    ///
    /// With the [checkpoint engine](crate::settings::Engine::Checkpoint), half of it is the default
    /// of [`Self::space_quota`]. Whatever the budget, that engine also refuses growth before the
    /// container is full. The page on sizing in the guide has all parts.
    ///
    /// ```
    /// use quorate::{ByteSize, Config};
    /// assert!(Config::new("data").memory(ByteSize::mib(64)).validate().is_ok());
    /// assert!(Config::new("data").memory(ByteSize::new(64)).validate().is_err());
    /// ```
    #[must_use]
    pub fn memory(mut self, memory: ByteSize) -> Self {
        self.memory = Some(memory);
        self
    }

    /// Lets a smaller room for a state in memory win over the quota. Not for applications.
    #[doc(hidden)]
    #[must_use]
    pub fn quota_as_default(mut self, is_default: bool) -> Self {
        self.is_quota_default = is_default;
        self
    }

    /// Returns whether the member heeds its container. Tests and simulations with data in memory
    /// run alike on all machines.
    pub(crate) fn heeds_container(&self) -> bool {
        !matches!(self.data, Data::Memory(_)) || self.has_log_in_memory()
    }

    /// Returns whether the log of a real service takes memory.
    pub(crate) fn has_log_in_memory(&self) -> bool {
        matches!(&self.data, Data::Memory(data) if data.is_in_service)
    }

    pub(crate) fn budget(&self) -> MemoryBudget {
        if let Some(size) = self.memory {
            return MemoryBudget::Stated(size);
        }
        match self.heeds_container().then(|| Container::find(Path::new("/"))).flatten() {
            Some(Container { limit, .. }) => MemoryBudget::Container { limit, members: 1 },
            None => MemoryBudget::Unlimited,
        }
    }

    pub(crate) fn tuning(&self) -> Tuning {
        let budget = self.budget();
        let most = Tuning::default();
        let log_size = if self.has_log_in_memory() { ByteSize::mib(2) } else { ByteSize::gib(16) };
        Tuning {
            heartbeat_interval: self.heartbeat_interval,
            election_timeout: self.election_timeout,
            commands_pending_max: self.requests_pending_max,
            log_keep_entries: self.log_keep_entries,
            log_keep_size: self.log_keep_size.min(log_size),
            snapshot_rate_max: self.snapshot_rate_max,
            flush_after_size: self
                .flush_after_size
                .unwrap_or(budget.part(8, most.flush_after_size).min(log_size)),
            // Writes beyond it are refused, which only a stated budget may cause earlier.
            commands_pending_size_max: match budget {
                MemoryBudget::Stated(_) => budget.part(4, most.commands_pending_size_max),
                _ => most.commands_pending_size_max,
            },
            message_size_max: budget.part(1_024, most.message_size_max),
            log_cache_size: match budget {
                MemoryBudget::Unlimited => most.log_cache_size,
                _ => budget.buffer(64, most.log_cache_size).max(ByteSize::mib(1)),
            },
            // A dozen threads copy these entries, and the allocator keeps each one's peak.
            unapplied_size_max: match budget {
                MemoryBudget::Unlimited => most.unapplied_size_max,
                _ => budget.buffer(128, most.unapplied_size_max).max(ByteSize::mib(1)),
            },
            log_read_size: budget.buffer(128, most.log_read_size),
            ..most
        }
    }
}

/// The memory that the allocator has for rows, as the last member of a replica has measured it. It
/// outlasts that member, and the next one would take it for the application's.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FormerHeap {
    pub(crate) size: u64,
    /// The least use of the container since it had that size.
    pub(crate) used_min: u64,
}

/// What a member knows about the memory that it may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemoryBudget {
    Stated(ByteSize),
    /// With the limit of the whole container, and the number of members that share it.
    Container {
        limit: ByteSize,
        members: u64,
    },
    Unlimited,
}

impl MemoryBudget {
    pub(crate) fn size(self) -> ByteSize {
        match self {
            Self::Stated(size) => size,
            Self::Container { limit, members } => {
                ByteSize::new(limit.bytes() / 2 / members).max(MEMORY_MIN)
            }
            Self::Unlimited => ByteSize::gib(1),
        }
    }

    /// Returns the size of RocksDB's cache, and again of its write buffer.
    pub(crate) fn for_rocksdb(self) -> ByteSize {
        self.buffer(8, ByteSize::mib(64))
    }

    pub(crate) fn for_headers(self) -> ByteSize {
        self.buffer(16, ByteSize::mib(32))
    }

    pub(crate) fn for_events(self) -> ByteSize {
        self.buffer(32, ByteSize::mib(16))
    }

    /// Returns the size of the writes that may pass through consensus at once.
    pub(crate) fn for_requests(self) -> ByteSize {
        self.buffer(32, ByteSize::mib(32))
    }

    /// Returns the size of the large requests that the gateway holds until their turn. Further
    /// ones are refused. Unless the budget is stated, their four copies would fill the container.
    pub(crate) fn for_waiting_requests(self) -> ByteSize {
        self.part(if matches!(self, Self::Container { .. }) { 2 } else { 4 }, MEMORY_MAX)
    }

    /// Returns the size of the headers and the idle connections of one server of HTTP.
    pub(crate) fn for_connections(self) -> ByteSize {
        self.part(8, MEMORY_MAX)
    }

    /// Returns the size of the responses in flight, besides the oldest read and the largest unsent
    /// response. Reads get half of it, which must hold one step of 2 MiB.
    pub(crate) fn for_responses(self) -> ByteSize {
        let parts = if self == Self::Unlimited { 8 } else { 16 };
        self.buffer(parts, MEMORY_MAX).max(ByteSize::mib(4))
    }

    /// Returns the memory that leases get even in a container that is nearly full.
    pub(crate) fn for_leases(self) -> ByteSize {
        self.part(8, MEMORY_MAX)
    }

    /// Returns the memory of the default history on an engine that keeps it in memory.
    pub(crate) fn for_history(self) -> ByteSize {
        self.part(8, MEMORY_MAX)
    }

    /// Returns the room for data that a replica fetches again after each loss. The allocator may
    /// keep the memory of the former copy for other threads, so two copies have to fit.
    pub(crate) fn for_state_without_disk(self) -> ByteSize {
        self.part(2, MEMORY_MAX)
    }

    /// Returns the room for a state in memory. In a container that is an estimate, which leaves
    /// out the application. Writes are refused by the measured room instead.
    pub(crate) fn for_state(self) -> Option<ByteSize> {
        match self {
            Self::Stated(_) => Some(self.part(2, MEMORY_MAX)),
            Self::Container { limit, .. } => {
                let rest = (limit.bytes() / 8 * 3).min(BESIDE_STATE.bytes());
                Some(ByteSize::new(limit.bytes() - rest))
            }
            Self::Unlimited => None,
        }
    }

    /// Sets the sizes of the caches and buffers of a state machine.
    pub(crate) fn fit(self, store: Store) -> Store {
        // A state in memory has little room for the copies of a part, and writes one cheaply.
        let is_tight = self != Self::Unlimited && store.reader().deletion_size().is_some();
        let part_size = self.buffer(if is_tight { 128 } else { 32 }, ByteSize::mib(32));
        store
            .with_headers_size(self.for_headers())
            .with_recent_events_size(self.for_events())
            .with_part_size(part_size.max(ByteSize::mib(1)))
    }

    /// Returns a part for a cache or a buffer. Threads, the merging of files and one large response
    /// take the same with each budget, so a small one has less to divide.
    fn buffer(self, parts: u64, most: ByteSize) -> ByteSize {
        let size = self.size().bytes();
        let rest = size.saturating_sub(SMALL_BELOW.bytes().saturating_sub(size) / 2);
        ByteSize::new(rest.max(MEMORY_MIN.bytes()) / parts).min(most)
    }

    /// Returns one of so many equal `parts`, but at most the size that is of any use.
    fn part(self, parts: u64, most: ByteSize) -> ByteSize {
        ByteSize::new(self.size().bytes() / parts).min(most)
    }
}

pub(crate) const MEMORY_MIN: ByteSize = ByteSize::mib(32);
pub(super) const MEMORY_MAX: ByteSize = ByteSize::gib(1024);

/// Smaller budgets give their caches and buffers less than their shares.
const SMALL_BELOW: ByteSize = ByteSize::mib(128);

/// What the process of a busy member needs besides a state in memory.
const BESIDE_STATE: ByteSize = ByteSize::mib(96);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::memory::MemoryData;

    #[test]
    fn a_budget_shrinks_only_what_has_no_setting() {
        let config = Config::in_memory(&MemoryData::new());
        assert_eq!(config.tuning(), Tuning::default());
        let small = config.memory(ByteSize::mib(64));
        assert_eq!(small.tuning().flush_after_size, ByteSize::mib(8));
        let stated = small.flush_after_size(ByteSize::mib(32));
        assert_eq!(stated.tuning().flush_after_size, ByteSize::mib(32));
    }

    #[test]
    fn a_state_may_exceed_a_budget_that_is_not_stated() {
        let budget = MemoryBudget::Container { limit: ByteSize::mib(512), members: 1 };
        assert_eq!(budget.size(), ByteSize::mib(256));
        assert_eq!(budget.for_state(), Some(ByteSize::mib(416)));
        assert_eq!(MemoryBudget::Stated(budget.size()).for_state(), Some(ByteSize::mib(128)));
    }
}
