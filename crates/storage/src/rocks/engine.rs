//! The engine.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_types::{ByteSize, DataId};

use super::generation::RocksGeneration;
use super::ingest::{self, Ingestion};
use super::manifest::Manifest;
use super::options::{DbOptions, RocksOptions, TableKinds};
use super::pointer::{CurrentFile, folders, generation_path, is_without_data};
use super::remover::{OldRocksGeneration, Remover};
use super::restore::RocksRestore;
use super::view::RocksView;
use crate::checkpoint::pointer::checkpoints;
use crate::files::{create_folder, is_removed, remove_folder};
use crate::latch::FailureLatch;
use crate::reserve::free_space;
use crate::space::{Disk, SpaceNeeds};
use crate::threads::try_threads;
use crate::{Engine, Repair, Restore, ScrubStep, StorageError, Table, View, WriteBatch, WriteOp};

/// An [`Engine`] on RocksDB. It is a handle: clones share one database, which is closed when the
/// last clone and the last view are dropped.
///
/// Data that was not flushed before closing is lost. Using a table that the engine was not opened
/// with is a bug of the caller and panics, except in [`Restore::put`].
///
/// ```
/// use quorate_storage::rocks::{RocksEngine, RocksOptions};
/// use quorate_storage::{Engine, Table, WriteBatch};
///
/// const LIVE: Table = Table("live");
/// let folder = tempfile::tempdir()?;
/// let engine = RocksEngine::open(folder.path(), &[LIVE], RocksOptions::default())?;
/// let mut batch = WriteBatch::new();
/// batch.put(LIVE, "key", "value");
/// engine.write(&batch)?;
/// engine.flush()?;
/// assert_eq!(engine.get(LIVE, b"key")?.unwrap(), "value");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct RocksEngine {
    shared: Arc<OpenEngine>,
}

impl std::fmt::Debug for RocksEngine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RocksEngine").finish_non_exhaustive()
    }
}

pub(super) struct OpenEngine {
    /// The folder that contains the generations.
    pub(super) path: PathBuf,
    pub(super) options: DbOptions,
    /// Held while the database is changed, flushed or replaced. It has the unflushed changes.
    pub(super) writer: Mutex<WriteBatch>,
    /// The current generation.
    pub(super) current: RwLock<Arc<RocksGeneration>>,
    /// The content of the file that names the current generation.
    pub(super) pointer: Mutex<CurrentFile>,
    /// The number of the next generation; never used twice while the engine is open.
    pub(super) next_number: AtomicU64,
    pub(super) latch: FailureLatch,
    pub(super) remover: Arc<Remover>,
    /// The repairs that were not reported yet.
    pub(super) repairs: Mutex<Vec<Repair>>,
}

impl RocksEngine {
    /// Opens the engine in the folder `path`, which is created if it is missing. Missing tables are
    /// created; existing tables that are not in `tables` stay unchanged.
    ///
    /// # Errors
    ///
    /// [`StorageError::InvalidOption`]; [`StorageError::Locked`] if the folder is in use;
    /// [`StorageError::Corrupt`] if files are missing or damaged; [`StorageError::Foreign`] if the
    /// store belongs to another data folder; [`StorageError::Io`].
    pub fn open(
        path: impl AsRef<Path>,
        tables: &[Table],
        options: RocksOptions,
    ) -> Result<Self, StorageError> {
        Self::open_tuned(path.as_ref(), tables, TableKinds::default(), options)
    }

    /// Does the same, with files and merges that suit some tables. Applications must not use it.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn open_tuned(
        path: &Path,
        tables: &[Table],
        kinds: TableKinds,
        options: RocksOptions,
    ) -> Result<Self, StorageError> {
        match Self::open_folder(path, tables, kinds, options.clone(), false) {
            // RocksDB locks the folder before it writes, so no other process uses it.
            Err(StorageError::Io { cause, .. })
                if cause.kind() == io::ErrorKind::StorageFull && remove_leftovers(path)? =>
            {
                Self::open_folder(path, tables, kinds, options, false)
            }
            opened => opened,
        }
    }

    /// Opens a private, temporary copy whose table files are symbolic links to those of a closed
    /// engine. They are only read. Applications must not use it.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn open_shadow(
        path: &Path,
        tables: &[Table],
        options: RocksOptions,
    ) -> Result<Self, StorageError> {
        Self::open_folder(path, tables, TableKinds::default(), options, true)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M315))]
    fn open_folder(
        path: &Path,
        tables: &[Table],
        kinds: TableKinds,
        options: RocksOptions,
        has_links: bool,
    ) -> Result<Self, StorageError> {
        options.validate()?;
        create_folder(path)?;
        let pointer = read_pointer(path, options.data_id)?;
        let data_id = options.data_id.or(pointer.and_then(|pointer| pointer.data_id));
        try_threads(path, options.background_jobs_max + OTHER_THREADS)?;
        let capacity = free_space(path).map_or(u64::MAX, |(_, capacity)| capacity);
        let mut options = DbOptions::new(&options, kinds, capacity);
        options.has_links = has_links;
        let number = pointer.map_or(FIRST_GENERATION, |pointer| pointer.generation);
        let folder = generation_path(path, number);
        let (generation, repair) = match pointer {
            Some(pointer) => open_generation(&folder, pointer.manifest, tables, &options)?,
            None => (create_first(path, &folder, tables, &options)?, None),
        };
        if let Some(files @ 1..) = pointer.map(|pointer| pointer.ingested_files) {
            Ingestion::interrupted(path, files)?.ingest(&generation)?;
        }
        let manifest = Some(Manifest::read(&folder)?);
        let pointer = CurrentFile { generation: number, data_id, manifest, ingested_files: 0 };
        pointer.write(path)?;
        Ingestion::remove(path)?;
        // Only now is it certain that no other process uses the folder: the database is locked.
        let remover = Arc::new(Remover::default());
        let mut newest = number;
        for (number, path) in folders(path)? {
            newest = newest.max(number);
            if path != folder {
                remover.remove(OldRocksGeneration { database: None, path });
            }
        }
        let shared = OpenEngine {
            path: path.into(),
            options,
            current: RwLock::new(Arc::new(generation)),
            pointer: Mutex::new(pointer),
            next_number: AtomicU64::new(newest + 1),
            latch: FailureLatch::default(),
            remover,
            writer: Mutex::default(),
            repairs: Mutex::new(Vec::from_iter(repair)),
        };
        shared.options.waits.begin();
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Makes the engine wait for room if `disk` is full. Not for applications.
    #[must_use]
    pub fn on_disk(self, disk: Option<Arc<dyn Disk>>) -> Self {
        disk.into_iter().for_each(|disk| self.shared.options.waits.begin_on(disk));
        self
    }

    /// Returns the current generation, unless the engine has stopped.
    fn current(&self) -> Result<Arc<RocksGeneration>, StorageError> {
        self.shared.latch.check()?;
        Ok(Arc::clone(&self.shared.current.read()))
    }
}

impl OpenEngine {
    /// Fails unless RocksDB can open some files. That is cheaper than a failure of its own.
    pub(super) fn probe_descriptors(&self) -> Result<(), StorageError> {
        let files: io::Result<Vec<File>> =
            (0..FILES_OF_FLUSH).map(|_| File::open(&self.path)).collect();
        files.map(drop).map_err(|error| StorageError::io("open", &self.path, error))
    }

    /// Runs a change with the lock of the writer. A failure stops the engine.
    fn change(
        &self,
        change: impl FnOnce(&mut WriteBatch) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut unflushed = self.writer.lock();
        self.latch.check()?;
        change(&mut unflushed).map_err(|cause| self.latch.stop(self.explain(cause)))
    }

    /// Returns the error for a failure: damage, if the folder of the database was removed.
    pub(super) fn explain(&self, failure: StorageError) -> StorageError {
        let current = self.current.read();
        let is_gone = is_removed(&self.path) || is_removed(current.path());
        if is_gone { missing_generation(current.path()) } else { failure }
    }

    /// Writes changes to the memtables, and notes them until they are flushed.
    fn write<'a>(
        &self,
        unflushed: &mut WriteBatch,
        ops: &(impl Iterator<Item = WriteOp<'a>> + Clone),
    ) -> Result<(), StorageError> {
        self.persist(unflushed, |current| current.write(ops))?;
        unflushed.append(ops.clone());
        if unflushed.size() > self.options.memory.unflushed_size_max() {
            self.flush(unflushed)?;
        }
        Ok(())
    }

    fn flush(&self, unflushed: &mut WriteBatch) -> Result<(), StorageError> {
        self.persist(unflushed, |current| {
            self.probe_descriptors()?;
            current.allow_merges(&self.options);
            current.flush()
        })?;
        *unflushed = WriteBatch::new();
        self.resume_merges()
    }

    /// Adds sorted changes to the current generation as files, durably.
    fn ingest(&self, unflushed: &mut WriteBatch, ops: &[WriteOp<'_>]) -> Result<(), StorageError> {
        let waits = &self.options.waits;
        self.persist(unflushed, RocksGeneration::wait_until_writable)?;
        // Earlier batches must not be lost in a crash that these changes survive.
        self.flush(unflushed)?;
        let size = || ops.iter().map(|op| op.size() as u64).sum();
        // Incomplete files must not keep a disk full.
        let write = || {
            // Split files take twice the room, and the log must keep its own.
            let has_room = free_space(&self.path).is_ok_and(|(free, _)| free / 8 >= size());
            let current = has_room.then(|| Arc::clone(&self.current.read()));
            let written = Ingestion::write(&self.path, &self.options, current.as_deref(), ops);
            written.inspect_err(|_| _ = Ingestion::remove(&self.path))
        };
        let ingestion = waits.repeat_with_room(size, write)?;
        let count = Some(ingestion.files_count());
        self.persist(unflushed, |current| self.write_pointer(current, count))?;
        self.persist(unflushed, |current| {
            self.probe_descriptors()?;
            ingestion.ingest(current)
        })?;
        self.persist(unflushed, |current| self.write_pointer(current, Some(0)))?;
        waits.repeat(|| Ingestion::remove(&self.path))?;
        self.write(unflushed, &ingest::repeated_deletions(ops))
    }

    /// Records the durable length of the manifest, and the number of ingested files if it is given.
    fn write_pointer(
        &self,
        current: &RocksGeneration,
        ingested_files: Option<usize>,
    ) -> Result<(), StorageError> {
        let mut noted = self.pointer.lock();
        let manifest = Some(Manifest::read(current.path())?);
        let ingested_files = ingested_files.unwrap_or(noted.ingested_files);
        let pointer = CurrentFile { manifest, ingested_files, ..*noted };
        if pointer != *noted {
            pointer.write(&self.path)?;
            *noted = pointer;
        }
        Ok(())
    }
}

impl Drop for OpenEngine {
    fn drop(&mut self) {
        self.remover.close();
    }
}

/// Removes the files of unfinished work. Returns whether the folder has a store.
fn remove_leftovers(path: &Path) -> Result<bool, StorageError> {
    let Some(pointer) = CurrentFile::read(path)? else { return Ok(false) };
    if pointer.ingested_files == 0 {
        Ingestion::remove(path)?;
    }
    let current = generation_path(path, pointer.generation);
    for (_, folder) in folders(path)?.into_iter().filter(|(_, folder)| *folder != current) {
        remove_folder(&folder)?;
    }
    Ok(true)
}

/// Reads the pointer in the folder `path`, and refuses that of another data folder.
fn read_pointer(path: &Path, data_id: Option<DataId>) -> Result<Option<CurrentFile>, StorageError> {
    let pointer = CurrentFile::read(path)?;
    let found = pointer.and_then(|pointer| pointer.data_id);
    match data_id {
        Some(expected) if found.is_some_and(|found| found != expected) => {
            Err(StorageError::Foreign { path: path.into(), found, expected })
        }
        _ => Ok(pointer),
    }
}

fn missing_generation(folder: &Path) -> StorageError {
    let detail = "the folder of the current generation is missing".to_owned();
    StorageError::Corrupt { path: folder.into(), offset: 0, detail }
}

fn open_generation(
    folder: &Path,
    manifest: Option<Manifest>,
    tables: &[Table],
    options: &DbOptions,
) -> Result<(RocksGeneration, Option<Repair>), StorageError> {
    if !folder.is_dir() {
        return Err(missing_generation(folder));
    }
    let mut repair = None;
    if let Some(manifest) = manifest {
        repair = manifest.repair_current(folder)?;
        manifest.check(folder)?;
    }
    Ok((RocksGeneration::open(folder, tables, options, false)?, repair))
}

/// Creates the first generation in `first`, before the pointer names it. A crash may have
/// interrupted this earlier: then the folder is incomplete or without data. Otherwise the pointer
/// file was lost.
fn create_first(
    path: &Path,
    first: &Path,
    tables: &[Table],
    options: &DbOptions,
) -> Result<RocksGeneration, StorageError> {
    let checkpoints = checkpoints(path)?;
    for (_, folder) in folders(path)?.into_iter().chain(checkpoints) {
        if folder != first || !is_without_data(&folder)? {
            return Err(StorageError::Corrupt {
                path: folder,
                offset: 0,
                detail: "the folder contains data, but the file CURRENT-GENERATION is missing"
                    .to_owned(),
            });
        }
    }
    let is_complete = Manifest::exists(first);
    if !is_complete {
        remove_folder(first)?;
    }
    RocksGeneration::open(first, tables, options, !is_complete)
}

impl Engine for RocksEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        self.shared.change(|unflushed| self.shared.write(unflushed, &batch.ops()))
    }

    fn write_sorted(&self, ops: &[WriteOp<'_>]) -> Result<(), StorageError> {
        let shared = &self.shared;
        // RocksDB does not split an ingested file, so merging it may rewrite a whole table.
        let has_room =
            || free_space(&shared.path).map_or(true, |(free, _)| free / 2 >= self.size_bytes());
        shared.change(|unflushed| {
            match ingest::is_worthwhile(ops, shared.options.ingested_size_min) && has_room() {
                true => shared.ingest(unflushed, ops)?,
                false => shared.write(unflushed, &ops.iter().copied())?,
            }
            // The caller's write buffer already uses the memory for writes, so these changes are
            // flushed early. That is skipped on a nearly full disk, where the log needs the room.
            let memory = 2 * unflushed.size() + UNFLUSHED_OVERHEAD * unflushed.ops().len();
            let may_flush =
                || free_space(&shared.path).is_ok_and(|(free, _)| free / 8 >= memory as u64);
            if memory > shared.options.memory.unflushed_size_max() / 2 && may_flush() {
                shared.flush(unflushed)?;
            }
            Ok(())
        })
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.current()?.get(table, key)
    }

    fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        Ok(Arc::new(RocksView::new(self.current()?)))
    }

    fn flush(&self) -> Result<(), StorageError> {
        let shared = &self.shared;
        shared.change(|unflushed| {
            shared.flush(unflushed)?;
            shared.persist(unflushed, |current| shared.write_pointer(current, None))
        })
    }

    fn restore(&self) -> Result<Box<dyn Restore>, StorageError> {
        self.shared.latch.check_restorable()?;
        Ok(Box::new(RocksRestore::new(Arc::clone(&self.shared))?))
    }

    fn size_bytes(&self) -> u64 {
        self.shared.current.read().size_bytes()
    }

    fn resize(&self, cache: ByteSize, write_buffer: ByteSize) {
        self.shared.options.memory.resize(cache, write_buffer);
    }

    fn memory_bytes(&self) -> u64 {
        self.shared.current.read().memory_bytes()
    }

    fn is_reclaiming(&self) -> bool {
        self.shared.current.read().is_merging()
    }

    fn space_needs(&self) -> SpaceNeeds {
        let current = Arc::clone(&self.shared.current.read());
        let size = current.size_bytes();
        let spare = size.min(self.shared.options.merge_size_max()) + current.deletion_size(size);
        let flush = current.unflushed_size();
        SpaceNeeds { flush, total: flush + spare }
    }

    fn reclaim(&self) {
        self.current().iter().for_each(|current| current.merge_all());
    }

    fn scrub(&self, from: &[u8], size_max: u64) -> Result<ScrubStep, StorageError> {
        self.shared.scrub(from, size_max)
    }

    fn take_repairs(&self) -> Vec<Repair> {
        std::mem::take(&mut self.shared.repairs.lock())
    }
}

/// Threads that RocksDB starts besides those for background jobs: one for periodic tasks.
const OTHER_THREADS: u32 = 1;

/// The memory of an unflushed change besides its bytes, in the memtable and in the copy together.
const UNFLUSHED_OVERHEAD: usize = 72;

/// How many files a flush may open: it writes one file after another, and updates the manifest.
const FILES_OF_FLUSH: usize = 8;

/// The number of a new engine's first generation.
const FIRST_GENERATION: u64 = 1;
