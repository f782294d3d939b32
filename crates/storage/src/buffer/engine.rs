//! The engine: writes, freezing and spilling.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};
use quorate_types::ByteSize;

use super::copies::{CopyInbox, ViewCopies};
use super::filter::FilterBuilder;
use super::layer::Layer;
use super::spiller::Spiller;
use super::view::Layers;
use crate::latch::FailureLatch;
use crate::space::{Disk, SpaceNeeds, fits};
use crate::{Engine, Repair, Restore, ScrubStep, StorageError, Table, View, WriteBatch};

/// An [`Engine`] that collects batches in memory, and writes them to another engine in bulk.
///
/// Data that was not flushed is lost when the engine is dropped. Using a table that it was not
/// created with is a bug of the caller and panics, except in [`Restore::put`].
///
/// ```
/// use std::sync::Arc;
/// use quorate_storage::buffer::{BufferOptions, BufferedEngine};
/// use quorate_storage::memory::MemoryEngine;
/// use quorate_storage::{Engine, Table, WriteBatch};
///
/// const LIVE: Table = Table("live");
/// let below = Arc::new(MemoryEngine::new(&[LIVE]));
/// let engine = BufferedEngine::new(below.clone(), &[LIVE], BufferOptions::default())?;
/// let mut batch = WriteBatch::new();
/// batch.put(LIVE, "key", "value");
/// engine.write(&batch)?;
/// assert!(engine.get(LIVE, b"key")?.is_some() && below.get(LIVE, b"key")?.is_none());
/// engine.flush()?;
/// assert!(below.get(LIVE, b"key")?.is_some());
/// # Ok::<(), quorate_storage::StorageError>(())
/// ```
pub struct BufferedEngine {
    shared: Arc<WriteBuffer>,
    layer_size: AtomicU64,
    spills_in_background: bool,
    disk: Option<Arc<dyn Disk>>,
}

/// Options of a [`BufferedEngine`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BufferOptions {
    /// The memory at which a layer is frozen. If the layer before it is not spilled by then, writes
    /// slow down. At one and a half times this size they wait for the spill, and so do batches that
    /// take an eighth of this memory.
    ///
    /// Default 48 MiB. Any size is allowed; with 0 each batch is a layer.
    pub layer_size: ByteSize,
    /// Whether a thread spills frozen layers. Otherwise the write that fills the next layer does,
    /// so that the engine is deterministic.
    ///
    /// Default true.
    pub spills_in_background: bool,
}

impl Default for BufferOptions {
    fn default() -> Self {
        Self { layer_size: ByteSize::mib(48), spills_in_background: true }
    }
}

impl std::fmt::Debug for BufferedEngine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BufferedEngine").finish_non_exhaustive()
    }
}

/// The locks are taken in the order of the fields.
struct WriteBuffer {
    /// Held while the active layer is changed or replaced.
    writer: Mutex<Option<Spiller>>,
    /// Held while the engine below is changed.
    spilling: Mutex<Option<FilterBuilder>>,
    filtering: Mutex<FilterSettings>,
    layers: RwLock<Arc<Layers>>,
    /// An empty layer with the memory of the last spilled one, and the size of that memory.
    spare: Mutex<Option<(Layer, u64)>>,
    below: Arc<dyn Engine>,
    latch: FailureLatch,
}

/// The tables that get a filter, and the memory that it shares with the engine below.
#[derive(Default)]
struct FilterSettings {
    tables: &'static [Table],
    cache: ByteSize,
    write_buffer: ByteSize,
    /// The bytes of the cache that a filter has now.
    taken: u64,
}

impl FilterSettings {
    fn filter_size(&self) -> u64 {
        (self.cache.bytes() / 4).min(FILTER_SIZE_MAX) / 8 * 8
    }

    fn resize(&self, below: &dyn Engine) {
        let rest = self.cache.bytes() - self.taken.min(self.filter_size());
        below.resize(ByteSize::new(rest), self.write_buffer);
    }
}

impl BufferedEngine {
    /// Creates a buffer in front of `below`, which has the tables `tables`. From then on, `below`
    /// must be changed only through the buffer.
    ///
    /// # Errors
    ///
    /// The error of [`Engine::view`].
    pub fn new(
        below: Arc<dyn Engine>,
        tables: &[Table],
        options: BufferOptions,
    ) -> Result<Self, StorageError> {
        let active = Layer::new(tables.iter().copied());
        let inbox = Arc::new(CopyInbox::default());
        inbox.fit(options.layer_size.bytes());
        let copies = ViewCopies::new(inbox);
        let base = below.view()?;
        let layers = Layers { active, frozen: None, base, filter: None, active_number: 0, copies };
        let buffer = WriteBuffer {
            writer: Mutex::default(),
            spilling: Mutex::default(),
            filtering: Mutex::default(),
            layers: RwLock::new(Arc::new(layers)),
            spare: Mutex::default(),
            below,
            latch: FailureLatch::default(),
        };
        Ok(Self {
            shared: Arc::new(buffer),
            layer_size: options.layer_size.bytes().into(),
            spills_in_background: options.spills_in_background,
            disk: None,
        })
    }

    /// Makes changes stay in memory, unless they are flushed, while `disk` has no room for them.
    /// Not for applications.
    #[must_use]
    pub fn on_disk(mut self, disk: Option<Arc<dyn Disk>>) -> Self {
        self.disk = disk;
        self
    }

    /// Lets a busy engine prove keys of some tables absent without the engine below, which gives a
    /// quarter of its `cache` for that. Not for applications.
    #[must_use]
    pub fn with_filter(self, tables: &'static [Table], cache: ByteSize) -> Self {
        let write_buffer = ByteSize::new(2 * self.layer_size.load(Ordering::Relaxed));
        *self.shared.filtering.lock() = FilterSettings { tables, cache, write_buffer, taken: 0 };
        self
    }

    /// Freezes the active layer if it is full, after a batch of `written` bytes has taken `memory`.
    fn make_room(
        &self,
        writer: &mut MutexGuard<'_, Option<Spiller>>,
        written: usize,
        memory: u64,
    ) -> Result<(), StorageError> {
        let buffer = &self.shared;
        let size = buffer.layers.read().active.memory_bytes();
        let layer_size = self.layer_size.load(Ordering::Relaxed);
        if size < layer_size || size == 0 {
            return Ok(());
        }
        let lacks_room =
            || self.disk.as_ref().is_some_and(|disk| !fits(buffer.buffered_size(), disk.free()));
        if lacks_room() {
            return Ok(());
        }
        // The writer of a large batch holds much memory itself.
        let may_grow = size - layer_size < layer_size / 2 && memory < layer_size / 8;
        if may_grow && buffer.layers.read().frozen.is_some() {
            let delay = Duration::from_nanos(written as u64 * DELAY_NANOS_PER_BYTE);
            if buffer.spilling.is_locked() && buffer.spilling.try_lock_for(delay).is_none() {
                return Ok(());
            }
        }
        // Writers do not wait for a spill that waits for room.
        while buffer.spilling.try_lock_for(ROOM_CHECK_INTERVAL).is_none() {
            if lacks_room() {
                return Ok(());
            }
        }
        buffer.spill()?;
        buffer.freeze(writer);
        if self.spills_in_background && writer.is_none() {
            let buffer = Arc::clone(buffer);
            // A failure is latched, and the next call reports it.
            let spill = move || drop(buffer.spill());
            // Without a thread, the write that fills the next layer spills this one.
            **writer = Spiller::start(spill);
        }
        writer.iter().for_each(Spiller::order);
        Ok(())
    }
}

impl WriteBuffer {
    fn current(&self) -> Arc<Layers> {
        Arc::clone(&self.layers.read())
    }

    fn buffered_size(&self) -> u64 {
        self.layers.read().all().map(|it| it.bound().bytes).sum()
    }

    /// Changes what new views show.
    fn publish(&self, change: impl FnOnce(&mut Layers)) {
        let mut layers = self.layers.write();
        let mut changed = Layers::clone(&layers);
        change(&mut changed);
        let _old = std::mem::replace(&mut *layers, Arc::new(changed));
        // Readers do not wait while a layer is freed.
        drop(layers);
    }

    /// Applies a batch to the active layer, and returns the memory that it takes there. Readers see
    /// it once it is complete.
    fn apply(&self, _writer: &MutexGuard<'_, Option<Spiller>>, batch: &WriteBatch) -> u64 {
        let current = self.current();
        let mut copies = current.newest_copies();
        copies.apply_batch(batch, current.copies.inbox.size_max());
        let mut active = current.active.clone();
        drop(current);
        let before = active.memory_bytes();
        active.apply(batch);
        let memory = active.memory_bytes() - before;
        self.publish(|layers| {
            layers.active = active;
            layers.copies.set(copies);
        });
        memory
    }

    /// Freezes the active layer, unless it is empty or there is a frozen one.
    fn freeze(&self, _writer: &MutexGuard<'_, Option<Spiller>>) {
        self.publish(|layers| {
            if layers.frozen.is_none() && !layers.active.is_empty() {
                let spare = self.spare.lock().take();
                let next = spare.map_or_else(|| layers.active.successor(), |(layer, _)| layer);
                layers.frozen = Some(std::mem::replace(&mut layers.active, next));
                layers.active_number += 1;
            }
        });
    }

    fn drop_filter(&self, builder: &mut Option<FilterBuilder>) {
        if builder.take().is_some() {
            let mut settings = self.filtering.lock();
            self.publish(|layers| layers.filter = None);
            settings.taken = 0;
            settings.resize(&*self.below);
        }
    }

    /// Begins a filter if `frozen` shows that the engine is busy, and takes a step in building it.
    fn prepare_filter(&self, builder: &mut Option<FilterBuilder>, frozen: &Layer) {
        let mut settings = self.filtering.lock();
        let size = settings.filter_size();
        if builder.take_if(|it| it.size() != size || it.is_outdated()).is_some() {
            self.publish(|layers| layers.filter = None);
        }
        let is_busy = frozen.memory_bytes() >= settings.write_buffer.bytes() / 8;
        if builder.is_none() && is_busy && size > 0 && !settings.tables.is_empty() {
            *builder = Some(FilterBuilder::new(settings.tables, size));
        }
        let taken = builder.as_ref().map_or(0, FilterBuilder::size);
        if std::mem::replace(&mut settings.taken, taken) != taken {
            settings.resize(&*self.below);
        }
        drop(settings);
        builder.iter_mut().for_each(|it| it.read(&*self.current().base, frozen.bound()));
    }

    /// Returns once the layer that is frozen now is in the engine below.
    fn spill(&self) -> Result<(), StorageError> {
        let mut builder = self.spilling.lock();
        self.latch.check()?;
        let Some(frozen) = self.layers.read().frozen.clone() else { return Ok(()) };
        self.prepare_filter(&mut builder, &frozen);
        let written = frozen.write_to(&*self.below, builder.as_mut());
        let base = written.and_then(|()| self.below.view()).map_err(|it| self.latch.stop(it))?;
        let filter = builder.as_ref().and_then(FilterBuilder::complete);
        self.publish(|layers| {
            layers.frozen = None;
            layers.base = base;
            layers.filter = filter;
        });
        // Fresh memory costs page faults, but an idle engine should not keep any.
        let size = frozen.memory_bytes();
        if self.layers.read().active.memory_bytes() > size / BUSY_SHARE {
            let spare = frozen.into_successor().map(|layer| (layer, size));
            *self.spare.lock() = spare;
        }
        Ok(())
    }
}

/// Waits for the thread, so that the engine below is closed with this one.
impl Drop for BufferedEngine {
    fn drop(&mut self) {
        let spiller = self.shared.writer.lock().take();
        spiller.into_iter().for_each(Spiller::join);
    }
}

impl Engine for BufferedEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        let mut writer = self.shared.writer.lock();
        self.shared.latch.check()?;
        let memory = self.shared.apply(&writer, batch);
        self.make_room(&mut writer, batch.size(), memory)
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.shared.latch.check()?;
        self.shared.current().get(table, key)
    }

    fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        self.shared.latch.check()?;
        Ok(self.shared.current())
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M214))]
    fn flush(&self) -> Result<(), StorageError> {
        let buffer = &self.shared;
        buffer.spill()?;
        // If a write has frozen a layer meanwhile, that one has all batches from before this call.
        buffer.freeze(&buffer.writer.lock());
        buffer.spill()?;
        buffer.below.flush().map_err(|cause| buffer.latch.stop(cause))?;
        // The old view may hold files that the engine below has replaced.
        let _spilling = buffer.spilling.lock();
        let base = buffer.below.view()?;
        buffer.publish(|layers| layers.base = base);
        Ok(())
    }

    fn flush_size(&self) -> u64 {
        self.shared.below.flush_size()
    }

    fn restore(&self) -> Result<Box<dyn Restore>, StorageError> {
        self.shared.latch.check_restorable()?;
        let below = self.shared.below.restore()?;
        Ok(Box::new(BufferedRestore { below, buffer: Arc::clone(&self.shared) }))
    }

    fn size_bytes(&self) -> u64 {
        self.shared.buffered_size() + self.shared.below.size_bytes()
    }

    fn memory_bytes(&self) -> u64 {
        let buffered: u64 = self.shared.layers.read().all().map(Layer::memory_bytes).sum();
        let spare = self.shared.spare.lock().as_ref().map_or(0, |(_, size)| *size);
        let filter = self.shared.filtering.lock().taken;
        let copies = self.shared.current().copies.get().size();
        buffered + spare + filter + copies + self.shared.below.memory_bytes()
    }

    fn is_reclaiming(&self) -> bool {
        self.shared.below.is_reclaiming()
    }

    fn space_needs(&self) -> SpaceNeeds {
        let buffered = self.shared.buffered_size();
        let SpaceNeeds { flush, total } = self.shared.below.space_needs();
        SpaceNeeds { flush: flush + buffered, total: total + buffered }
    }

    fn resize(&self, cache: ByteSize, write_buffer: ByteSize) {
        self.layer_size.store(write_buffer.bytes() / 2, Ordering::Relaxed);
        self.shared.current().copies.inbox.fit(write_buffer.bytes() / 2);
        let mut settings = self.shared.filtering.lock();
        *settings = FilterSettings { cache, write_buffer, ..*settings };
        settings.resize(&*self.shared.below);
        let is_too_large = settings.taken > settings.filter_size();
        drop(settings);
        // A spill may wait for the disk. The next one checks the size, too.
        if is_too_large && let Some(mut builder) = self.shared.spilling.try_lock() {
            self.shared.drop_filter(&mut builder);
        }
    }

    fn reclaim(&self) {
        self.shared.below.reclaim();
    }

    fn scrub(&self, from: &[u8], size_max: u64) -> Result<ScrubStep, StorageError> {
        self.shared.below.scrub(from, size_max)
    }

    fn take_repairs(&self) -> Vec<Repair> {
        self.shared.below.take_repairs()
    }
}

/// A restore of the engine below, which discards the layers when it is committed.
struct BufferedRestore {
    below: Box<dyn Restore>,
    buffer: Arc<WriteBuffer>,
}

impl Restore for BufferedRestore {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        self.below.put(table, key, value)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M215))]
    fn commit(self: Box<Self>) -> Result<(), StorageError> {
        let Self { below, buffer } = *self;
        let _writer = buffer.writer.lock();
        let mut builder = buffer.spilling.lock();
        buffer.latch.check_restorable()?;
        buffer.drop_filter(&mut builder);
        let base = below.commit().and_then(|()| buffer.below.view());
        let base = base.map_err(|cause| buffer.latch.stop(cause))?;
        let active = buffer.current().active.successor();
        buffer.publish(|layers| {
            let active_number = layers.active_number + 1;
            let copies = ViewCopies::new(Arc::clone(&layers.copies.inbox));
            *layers = Layers { active, frozen: None, base, filter: None, active_number, copies };
        });
        buffer.latch.clear_damage();
        Ok(())
    }
}

/// Enough for 64 million keys. A filter takes all its memory at once.
const FILTER_SIZE_MAX: u64 = 64 << 20;

/// An engine is busy if it gets this fraction of a layer while it spills one.
const BUSY_SHARE: u64 = 64;
/// While the spill is behind, writes are slowed down to 50 MB a second.
const DELAY_NANOS_PER_BYTE: u64 = 20;

/// How often a writer that waits for a spill checks that the disk has room for it.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(50);
