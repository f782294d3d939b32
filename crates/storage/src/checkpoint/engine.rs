//! The engine and its views.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use quorate_types::{ByteSize, DataId};

use super::file::{self, FileWriter, Label};
use super::old_views::OldViews;
use super::pointer::{self, POINTER_NAME, checkpoint_path, checkpoints, generation_of_rocks};
use super::restore::CheckpointRestore;
use crate::btree::Content;
use crate::btree::rewrite::TableRewrite;
use crate::descriptors::WaitPolicy;
use crate::files::{create_folder, evict, is_removed, lock_file, sync_folder};
use crate::job_thread::JobThread;
use crate::latch::FailureLatch;
use crate::space::{Disk, SpaceNeeds};
use crate::{
    ContentBound, Engine, Remedy, Repair, RepeatedValues, Restore, ScrubStep, StorageError, Table,
    View, WriteBatch, WriteOp,
};

/// An [`Engine`] that keeps everything in memory and makes it durable with checkpoint files. A
/// handle: clones share one content.
///
/// What was not flushed before closing is lost. Naming a table that the engine was not opened with
/// is a bug of the caller and panics, except in [`Restore::put`].
///
/// ```
/// use quorate_storage::checkpoint::{CheckpointEngine, CheckpointOptions};
/// use quorate_storage::{Engine, Table, WriteBatch};
///
/// const LIVE: Table = Table("live");
/// let folder = tempfile::tempdir()?;
/// let options = CheckpointOptions::default();
/// let engine = CheckpointEngine::open(folder.path(), &[LIVE], options)?;
/// let mut batch = WriteBatch::new();
/// batch.put(LIVE, "key", "value");
/// engine.write(&batch)?;
/// engine.flush()?;
/// drop(engine);
/// let engine = CheckpointEngine::open(folder.path(), &[LIVE], options)?;
/// assert_eq!(engine.get(LIVE, b"key")?.unwrap(), "value");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct CheckpointEngine {
    shared: Arc<OpenCheckpoint>,
}

/// How a [`CheckpointEngine`] is opened.
#[derive(Clone, Copy, Default, Debug)]
pub struct CheckpointOptions {
    /// The data folder that the engine belongs to; one of another folder is refused. Default: none,
    /// which accepts any.
    pub data_id: Option<DataId>,
}

/// How a [`CheckpointEngine`] uses memory. Not for applications.
#[derive(Clone, Copy, Default, Debug)]
pub struct CheckpointMemory {
    /// What the content should not exceed, until [`Engine::limit_memory`] changes it.
    pub room: Option<ByteSize>,
    /// The values that it keeps once.
    pub repeats: Option<&'static RepeatedValues>,
}

impl std::fmt::Debug for CheckpointEngine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CheckpointEngine").finish_non_exhaustive()
    }
}

pub(super) struct OpenCheckpoint {
    pub(super) path: PathBuf,
    pub(super) tables: Vec<Table>,
    data_id: Option<DataId>,
    /// Held while a batch is applied. Readers do not need it.
    writer: Mutex<()>,
    current: RwLock<LiveContent>,
    /// Held while a checkpoint is written, or replaced by a restore.
    saved: Mutex<LastSave>,
    /// The number of the next checkpoint; never used twice while the engine is open.
    next_number: AtomicU64,
    /// The number of the checkpoint that counts, for callers that cannot wait for `saved`.
    saved_number: AtomicU64,
    /// The memory for the content.
    room: AtomicU64,
    /// See [`Engine::take_size_peak`].
    size_peak: AtomicU64,
    pub(super) repeats: Option<&'static RepeatedValues>,
    /// Allocates the rows of a large content, if the room is limited.
    rows: JobThread,
    /// The bytes written since a write last waited for a save.
    unsaved_size: AtomicU64,
    old_views: OldViews,
    latch: FailureLatch,
    pub(super) waits: WaitPolicy,
    /// The repairs that were not reported yet.
    repairs: Mutex<Vec<Repair>>,
    _lock: File,
}

#[derive(Clone)]
struct LiveContent {
    content: Content,
    /// How many batches and restores there were.
    version: u64,
    /// Whether the content is missing while a checkpoint is read, under the lock of the writer.
    is_loading: bool,
}

/// The checkpoint that counts.
struct LastSave {
    label: Label,
    /// The version of the content that it has; `None` if it is damaged.
    version: Option<u64>,
}

impl CheckpointEngine {
    /// Opens the engine in the folder `path`, which is created if it is missing, and reads its last
    /// checkpoint. Tables that it does not have yet are created; those that it has besides `tables`
    /// stay as they are.
    ///
    /// # Errors
    ///
    /// [`StorageError::Locked`] if the folder is in use; [`StorageError::Corrupt`] if files are
    /// missing or damaged; [`StorageError::Foreign`] if the store belongs to another data folder;
    /// [`StorageError::OtherEngine`] if it belongs to the RocksDB engine; [`StorageError::Io`].
    pub fn open(
        path: impl AsRef<Path>,
        tables: &[Table],
        options: CheckpointOptions,
    ) -> Result<Self, StorageError> {
        Self::open_within(path.as_ref(), tables, options, CheckpointMemory::default())
    }

    /// Opens an engine that saves memory. Not for applications.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn open_within(
        path: &Path,
        tables: &[Table],
        options: CheckpointOptions,
        memory: CheckpointMemory,
    ) -> Result<Self, StorageError> {
        let CheckpointMemory { room, repeats } = memory;
        create_folder(path)?;
        let lock = lock_file(&path.join("LOCK"))?;
        let expected = |label: Label| Label { data_id: options.data_id.or(label.data_id), ..label };
        let label = match pointer::read(path)? {
            Some(label) => expected(label),
            None => create_first(path, tables, options.data_id)?,
        };
        let rows = room.and_then(|_| JobThread::start("quorate-rows").ok()).unwrap_or_default();
        let content = read_checkpoint(&rows, path, label, Content::new(tables).sharing(repeats))?;
        let mut newest = label.number;
        for (number, path) in checkpoints(path)? {
            newest = newest.max(number);
            if number != label.number {
                remove(&path);
            }
        }
        let shared = OpenCheckpoint {
            path: path.into(),
            tables: tables.to_vec(),
            data_id: label.data_id,
            writer: Mutex::new(()),
            current: RwLock::new(LiveContent { content, version: 0, is_loading: false }),
            saved: Mutex::new(LastSave { label, version: Some(0) }),
            next_number: AtomicU64::new(newest + 1),
            saved_number: AtomicU64::new(label.number),
            room: room.map_or(u64::MAX, ByteSize::bytes).into(),
            size_peak: AtomicU64::new(0),
            repeats,
            rows,
            unsaved_size: AtomicU64::new(0),
            old_views: OldViews::default(),
            latch: FailureLatch::default(),
            waits: WaitPolicy::default(),
            repairs: Mutex::default(),
            _lock: lock,
        };
        shared.waits.begin();
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Makes the engine wait for room if `disk` is full. Not for applications.
    #[must_use]
    pub fn on_disk(self, disk: Option<Arc<dyn Disk>>) -> Self {
        disk.into_iter().for_each(|disk| self.shared.waits.begin_on(disk));
        self
    }
}

impl OpenCheckpoint {
    /// Returns the name of a new checkpoint, and creates the folder again if it was removed.
    pub(super) fn next_label(&self) -> Result<Label, StorageError> {
        if is_removed(&self.path) {
            self.waits.repeat(|| create_folder(&self.path))?;
        }
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        Ok(Label { number, data_id: self.data_id })
    }

    /// Returns the memory of the rows that other threads than that of `rows` may allocate.
    pub(super) fn small_size(&self) -> u64 {
        self.room() / 16
    }

    fn room(&self) -> u64 {
        self.room.load(Ordering::Relaxed)
    }

    pub(super) fn empty_content(&self) -> Content {
        Content::new(&self.tables).sharing(self.repeats)
    }

    fn content_size(&self) -> u64 {
        memory_of(self.current.read().content.memory_bound())
    }

    /// Limits the writes beside a save, which keeps the rows that they replace.
    fn wait_for_save(&self, size: u64) {
        if self.unsaved_size.fetch_add(size, Ordering::Relaxed) > self.small_size() {
            self.unsaved_size.store(size, Ordering::Relaxed);
            drop(self.saved.try_lock_for(SAVE_WAIT_MAX));
        }
    }

    /// Returns the content, and waits for it while it is being read.
    fn loaded(&self) -> Result<RwLockReadGuard<'_, LiveContent>, StorageError> {
        loop {
            self.latch.check()?;
            if let Some(current) = Some(self.current.read()).filter(|it| !it.is_loading) {
                return Ok(current);
            }
            drop(self.writer.lock());
        }
    }

    /// Begins a new content of a table.
    pub(super) fn rewrite(&self, table: Table) -> TableRewrite {
        let content = &self.current.read().content;
        TableRewrite::of(content.btree(content.index_of(table)))
    }

    /// Writes a checkpoint of the present content, unless the last one has it.
    fn save(&self) -> Result<(), StorageError> {
        match self.try_save() {
            Err(_) if is_removed(&self.path) => self.try_save(),
            saved => saved,
        }
    }

    fn try_save(&self) -> Result<(), StorageError> {
        let mut saved = self.saved.lock();
        self.latch.check()?;
        let current = self.current.read().clone();
        if Some(current.version) == saved.version {
            return Ok(());
        }
        let label = self.next_label()?;
        let path = checkpoint_path(&self.path, label.number);
        let written = write_checkpoint(path.clone(), label, &current.content, &self.waits);
        // An incomplete file must not keep a disk full.
        written.inspect_err(|_| remove(&path))?;
        self.replace_saved(&mut saved, LastSave { label, version: Some(current.version) })
    }

    /// Lets another checkpoint count, which is complete, and removes the one before.
    fn replace_saved(&self, saved: &mut LastSave, new: LastSave) -> Result<(), StorageError> {
        let replace = || name(&self.path, new.label);
        self.waits.repeat_with_reserve(0, replace)?;
        let old = std::mem::replace(saved, new);
        remove(&checkpoint_path(&self.path, old.label.number));
        self.saved_number.store(saved.label.number, Ordering::Relaxed);
        Ok(())
    }

    /// Replaces the content by a restored one, of which checkpoint `label` was written. Without
    /// a `content`, it reads that.
    pub(super) fn install(
        &self,
        content: Option<Content>,
        label: Label,
    ) -> Result<(), StorageError> {
        let mut saved = self.saved.lock();
        let writer = self.writer.lock();
        self.latch.check()?;
        let version = self.current.read().version + 1;
        let replaced = self.replace_saved(&mut saved, LastSave { label, version: Some(version) });
        replaced.map_err(|cause| self.latch.stop(cause))?;
        let swap = |content: Content, is_loading: bool| {
            std::mem::replace(
                &mut *self.current.write(),
                LiveContent { content, version, is_loading },
            )
        };
        let content = match content {
            Some(content) => content,
            None => {
                drop(swap(self.empty_content(), true));
                let read = self.waits.repeat(|| {
                    read_checkpoint(&self.rows, &self.path, label, self.empty_content())
                });
                read.map_err(|cause| self.latch.stop(cause))?
            }
        };
        let old = swap(content, false);
        drop((writer, saved));
        drop_content(old.content, 0);
        Ok(())
    }

    /// Verifies a part of the checkpoint that counts. The content is in memory, so the next flush
    /// repairs any damage.
    fn scrub(&self, from: &[u8], size_max: u64) -> Result<ScrubStep, StorageError> {
        self.latch.check()?;
        // The lock is busy while the checkpoint is being replaced, which makes reading it needless.
        let Some(label) = self.saved.try_lock().and_then(|it| it.version.map(|_| it.label)) else {
            return Ok(ScrubStep::default());
        };
        let pointer = self.path.join(POINTER_NAME);
        evict(&pointer);
        let path = checkpoint_path(&self.path, label.number);
        let repair = match pointer::read(&self.path) {
            Err(error @ StorageError::Io { .. }) => return Err(error),
            Ok(Some(found)) if found.number == label.number => {
                match file::scrub(&path, label, from, size_max) {
                    Err(StorageError::Corrupt { offset, detail, .. }) => {
                        Repair::new(path, format!("at byte {offset}: {detail}"), Remedy::Rewritten)
                    }
                    other => return other,
                }
            }
            _ => Repair::new(pointer, "invalid content", Remedy::Rewritten),
        };
        if let Some(mut saved) = self.saved.try_lock().filter(|saved| saved.label == label) {
            saved.version = None;
            self.repairs.lock().push(repair);
        }
        Ok(ScrubStep::default())
    }

    pub(super) fn stop(&self, cause: StorageError) -> StorageError {
        self.latch.stop(cause)
    }

    /// The caller of the engine holds the lock of the writer.
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        self.latch.check()?;
        let is_range = |op: WriteOp<'_>| matches!(op, WriteOp::DeleteRange { .. });
        let is_short = batch.ops().len() <= DIRECT_CHANGES_MAX && batch.size() <= DIRECT_SIZE_MAX;
        if is_short && !batch.ops().any(is_range) {
            let mut current = self.current.write();
            current.content.apply(batch);
            current.version += 1;
            return Ok(());
        }
        // Readers go on meanwhile.
        let mut new = self.current.read().clone();
        new.content.apply(batch);
        new.version += 1;
        let left = new.content.bound().records;
        let old = std::mem::replace(&mut *self.current.write(), new);
        drop_content(old.content, left);
        Ok(())
    }
}

/// Writes the first checkpoint, which is empty, and lets it count.
fn create_first(
    path: &Path,
    tables: &[Table],
    data_id: Option<DataId>,
) -> Result<Label, StorageError> {
    // A crash may have come before the first checkpoint counted.
    let checkpoints = checkpoints(path)?.into_iter();
    let data = checkpoints.filter(|(number, _)| *number != FIRST_NUMBER).map(|(_, path)| path);
    if let Some(path) = data.chain(generation_of_rocks(path)).next() {
        let detail = "holds data, but the file CURRENT-GENERATION is missing".to_owned();
        return Err(StorageError::Corrupt { path, offset: 0, detail });
    }
    let label = Label { number: FIRST_NUMBER, data_id };
    let path_of_first = checkpoint_path(path, FIRST_NUMBER);
    write_checkpoint(path_of_first, label, &Content::new(tables), &WaitPolicy::default())?;
    name(path, label)?;
    Ok(label)
}

/// Lets a complete checkpoint count.
fn name(path: &Path, label: Label) -> Result<(), StorageError> {
    // A loss of power must not keep the pointer and lose the name of the file.
    sync_folder(path)?;
    pointer::write(path, label)
}

fn read_checkpoint(
    rows: &JobThread,
    folder: &Path,
    label: Label,
    empty: Content,
) -> Result<Content, StorageError> {
    let path = checkpoint_path(folder, label.number);
    rows.run(move || file::read(&path, label, empty))
}

/// Writes a whole checkpoint.
fn write_checkpoint(
    path: PathBuf,
    label: Label,
    content: &Content,
    waits: &WaitPolicy,
) -> Result<(), StorageError> {
    let mut writer = FileWriter::create(path, label, waits)?;
    for (name, btree) in content.tables() {
        writer.begin_table(name)?;
        for (key, value) in btree.rows(0..u64::MAX) {
            writer.put_parts(key, value.parts())?;
        }
    }
    writer.finish()
}

/// Returns the memory of so many rows.
pub(super) fn memory_of(rows: ContentBound) -> u64 {
    rows.bytes + rows.records * ROW_OVERHEAD
}

/// Removes a checkpoint that does not count. If that fails, the next opening removes it.
pub(super) fn remove(path: &Path) {
    let _ = fs::remove_file(path);
}

/// Frees a content that was replaced, of which about `left` rows are shared with the new one.
/// Millions of rows take a while, which the caller does not wait for.
fn drop_content(content: Content, left: u64) {
    if content.bound().records.saturating_sub(left) < DROPPED_AT_ONCE_MAX {
        return;
    }
    let thread = thread::Builder::new().name("quorate-free".to_owned());
    // Without a thread the content was freed by the attempt.
    let _ = thread.spawn(move || drop(content));
}

impl Engine for CheckpointEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        let size = self.memory_bytes();
        self.shared.size_peak.fetch_max(size, Ordering::Relaxed);
        if self.shared.room() == u64::MAX || size < self.shared.small_size() {
            let _writer = self.shared.writer.lock();
            return self.shared.write(batch);
        }
        if size > self.shared.room() / 2 {
            self.shared.wait_for_save(batch.size() as u64);
        }
        let shared = self.shared.clone();
        let batch = batch.clone();
        // A job must not wait for the lock, whose holder may wait for the thread.
        let _writer = self.shared.writer.lock();
        self.shared.rows.run(move || {
            let before = shared.content_size();
            shared.write(&batch)?;
            let changed = batch.size() as u64 + before.abs_diff(shared.content_size());
            let current = || shared.current.read().content.clone();
            shared.old_views.note_change(changed, shared.small_size() / 4, current);
            Ok(())
        })
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let current = self.shared.loaded()?;
        Ok(current.content.btree(current.content.index_of(table)).get(key))
    }

    fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        let view = Arc::new(self.shared.loaded()?.content.clone());
        if memory_of(view.memory_bound()) > self.shared.small_size() {
            self.shared.old_views.add(&view);
        }
        Ok(view)
    }

    fn flush(&self) -> Result<(), StorageError> {
        let shared = &self.shared;
        let saved = shared.waits.repeat_with_room(|| self.space_needs().flush, || shared.save());
        saved.map_err(|cause| shared.stop(cause))
    }

    /// In limited memory it states less, so that the log stays short. A restart holds that once,
    /// and the rows that it adds twice.
    fn flush_size(&self) -> u64 {
        let bound = self.shared.current.read().content.bound();
        let fitting = self.shared.room().saturating_sub(self.shared.content_size()) / 3;
        fitting.clamp(bound.bytes / 8, bound.bytes)
    }

    fn restore(&self) -> Result<Box<dyn Restore>, StorageError> {
        self.shared.latch.check()?;
        Ok(Box::new(CheckpointRestore::new(Arc::clone(&self.shared))?))
    }

    fn size_bytes(&self) -> u64 {
        self.memory_bytes()
    }

    fn memory_bytes(&self) -> u64 {
        self.shared.content_size() + self.shared.old_views.size()
    }

    fn keys_in_memory(&self, table: Table) -> Option<ContentBound> {
        let content = &self.shared.current.read().content;
        let size = content.btree(content.index_of(table)).size();
        Some(ContentBound { records: size.rows, bytes: size.key_bytes })
    }

    fn take_size_peak(&self) -> u64 {
        self.shared.size_peak.swap(0, Ordering::Relaxed)
    }

    fn limit_memory(&self, room: ByteSize) {
        self.shared.room.store(room.bytes(), Ordering::Relaxed);
    }

    fn is_reclaiming(&self) -> bool {
        false
    }

    fn space_needs(&self) -> SpaceNeeds {
        let shared = &self.shared;
        let bound = shared.current.read().content.bound();
        let flush = bound.bytes + bound.records * ROW_HEAD_SIZE;
        // The checkpoint that counts, and the one that is being written.
        let saved = shared.saved_number.load(Ordering::Relaxed);
        let newest = shared.next_number.load(Ordering::Relaxed) - 1;
        let size = |it| fs::metadata(checkpoint_path(&shared.path, it)).map_or(0, |it| it.len());
        let written = if newest == saved { 0 } else { size(newest) };
        // Each flush needs room for a second copy, also the one after the next.
        let total = flush.max((2 * flush).saturating_sub(size(saved))).saturating_sub(written);
        SpaceNeeds { flush, total }
    }

    fn scrub(&self, from: &[u8], size_max: u64) -> Result<ScrubStep, StorageError> {
        self.shared.scrub(from, size_max)
    }

    fn take_repairs(&self) -> Vec<Repair> {
        std::mem::take(&mut self.shared.repairs.lock())
    }
}

const FIRST_NUMBER: u64 = 1;

/// A save may wait for room on the disk, which only a deletion makes.
const SAVE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Bytes of a row in a file besides its key and value.
const ROW_HEAD_SIZE: u64 = 8;

/// Batches with at most so many changes and bytes are applied in place, while readers wait for
/// about a millisecond. For longer ones what changes is copied.
const DIRECT_CHANGES_MAX: usize = 2_048;
const DIRECT_SIZE_MAX: usize = 2 << 20;

/// Fewer rows are freed at once: starting a thread would take longer.
const DROPPED_AT_ONCE_MAX: u64 = 10_000;

/// Bytes that a row takes in memory besides its key and value: pointers, the counters of shared
/// values, unused room in nodes. Measured with a million keys of 20 and values of 256 bytes.
const ROW_OVERHEAD: u64 = 100;
