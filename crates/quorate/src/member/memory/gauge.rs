//! Measures the container of a member, and sets the room of its state and its caches by that.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_mvcc::Reader;
use quorate_transport::events::defer;
use quorate_types::{ByteSize, Instant};
use tracing::{Level, info};

use super::capacity::{ContainerUse, RowHeap, RowSample, scaled};
use super::{KeyHistoryCost, MemberMemory};
use crate::config::Config;
use crate::config::budget::FormerHeap;
use crate::config::container::Container;
use crate::member::fullness::KeyHistoryShare;
use crate::member::simulated::DEVICES;

/// What was measured last.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MeasuredRoom {
    /// The size at which the state must stop growing.
    pub(crate) limit: u64,
    /// What the container uses besides the state.
    pub(crate) others: ByteSize,
    /// What the allocator keeps of freed rows.
    pub(crate) kept: ByteSize,
}

#[derive(Default)]
pub(crate) struct MemoryGauge {
    heeds_container: bool,
    container: Option<Container>,
    heap: RowHeap,
    /// Where the next member of a replica finds that estimate.
    former_heap: Arc<Mutex<FormerHeap>>,
    is_tight: bool,
    /// When the limit is read again, because it can change.
    next_search: Instant,
    /// The time of the last measurement, and the size of the state then.
    measured: Option<(Instant, u64)>,
}

impl MemoryGauge {
    /// Creates the gauge, and logs the budget.
    pub(crate) fn new(config: &Config) -> Self {
        let gauge = Self::silent(config);
        if gauge.heeds_container {
            let budget = config.budget().size();
            let source = match (config.memory, &gauge.container) {
                (Some(_), _) => "the setting `memory`".to_owned(),
                (None, Some(it)) => format!("half of {} in {}", it.limit, it.source.display()),
                (None, None) => "the default, because no control group has a limit".to_owned(),
            };
            defer(Level::INFO, move || info!(%budget, %source, "memory budget"));
        }
        gauge
    }

    /// Creates the gauge for work on the state before its member opens.
    pub(crate) fn silent(config: &Config) -> Self {
        let heeds_container = config.heeds_container();
        let container = heeds_container.then(|| Container::find(Path::new("/"))).flatten();
        let former_heap = config.former_heap.clone().unwrap_or_default();
        let mut heap = RowHeap::default();
        heap.resume(*former_heap.lock());
        Self {
            heeds_container,
            container,
            heap,
            former_heap,
            next_search: Instant::ZERO + SEARCH_INTERVAL,
            ..Self::default()
        }
    }

    /// Returns the limit of the container.
    pub(crate) fn limit(&self) -> Option<ByteSize> {
        self.container.as_ref().map(|container| container.limit)
    }

    /// Returns whether caches should give way.
    pub(crate) fn is_tight(&self) -> bool {
        self.is_tight
    }

    /// Measures if that is due.
    pub(crate) fn look(
        &mut self,
        memory: &MemberMemory,
        reader: &Reader,
        history: KeyHistoryShare,
        now: Instant,
    ) {
        if self.heeds_container && now >= self.next_search {
            self.search(now);
        }
        // An engine on disk has no limit by memory.
        let deletion_size = reader.deletion_size();
        let size = deletion_size.map_or(0, |_| reader.size_bytes());
        if let Some((at, before)) = self.measured
            && now < at + INTERVAL
            && size.abs_diff(before) < STEP_SIZE
        {
            return;
        }
        self.measured = Some((now, size));
        let Some(container) = self.container_use() else {
            if self.container.is_none() {
                self.is_tight = false;
                memory.is_tight.store(false, Ordering::Relaxed);
                reader.set_memory_capacity(None);
                memory.set_measured(None);
            }
            return;
        };
        self.is_tight = container.is_tight(self.is_tight, deletion_size.is_some());
        memory.is_tight.store(self.is_tight, Ordering::Relaxed);
        let Some(deletion_size) = deletion_size else { return };
        // The state must fit together with what its deletion takes, and both grow alike.
        let has_garbage = reader.collected() < reader.compact_revision();
        let written = KeyHistoryCost::Memory.of_changes(reader);
        let lasting_size = history.without_last_deletions(size, reader.revision());
        let peak = reader.engine().take_size_peak();
        let rows = RowSample { size, peak, lasting_size, written, has_garbage };
        let capacity = self.heap.capacity(rows, container);
        let limit = scaled(capacity, size + 1, size + 1 + deletion_size);
        reader.set_memory_capacity(Some(capacity));
        reader.engine().limit_memory(ByteSize::new(memory.room_with(limit)));
        *self.former_heap.lock() = self.heap.as_former();
        let others = ByteSize::new(self.heap.others(container));
        let kept = ByteSize::new(self.heap.kept(size));
        memory.set_measured(Some(MeasuredRoom { limit: limit.max(1), others, kept }));
    }

    /// Measures for the next member, which would take rows that a replay has freed for memory of
    /// the application.
    pub(crate) fn look_at_replay(&mut self, reader: &Reader) {
        if reader.deletion_size().is_some()
            && let Some(container) = self.container_use()
        {
            let (size, peak) = (reader.size_bytes(), reader.engine().take_size_peak());
            self.heap.capacity(RowSample { size, peak, ..RowSample::default() }, container);
            *self.former_heap.lock() = self.heap.as_former();
        }
    }

    fn search(&mut self, now: Instant) {
        self.next_search = now + SEARCH_INTERVAL;
        let before = self.limit();
        // A process without free descriptors finds nothing, and must keep its limit.
        if self.container.as_ref().is_none_or(|container| container.used().is_some()) {
            self.container = Container::find(Path::new("/"));
        }
        if let Some(limit) = self.limit().filter(|limit| Some(*limit) != before) {
            defer(
                Level::INFO,
                move || info!(%limit, "the memory limit of the container has changed"),
            );
        }
    }

    fn container_use(&self) -> Option<ContainerUse> {
        if let Some(devices) = DEVICES.get() {
            return devices.container_use();
        }
        ContainerUse::of(self.container.as_ref()?)
    }
}

/// The longest time between two measurements, if the member's thread calls that often.
const INTERVAL: Duration = Duration::from_millis(100);
/// A state that has changed by so much is measured at once.
pub(crate) const STEP_SIZE: u64 = 1 << 20;
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
