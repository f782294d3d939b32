//! The engine and its views.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_types::DataId;
use rocksdb::{IteratorMode, ReadOptions, Snapshot};
use self_cell::self_cell;

use super::generation::{Generation, range_options};
use super::ingest::{self, Ingestion};
use super::manifest::Manifest;
use super::options::{DbOptions, RocksOptions};
use super::pointer::{Pointer, folders, generation_path, is_without_data};
use super::remover::{Outdated, Remover};
use super::restore::RocksRestore;
use crate::checkpoint::pointer::checkpoints;
use crate::descriptors::Patience;
use crate::files::{create_folder, remove_folder};
use crate::latch::Latch;
use crate::threads::try_threads;
use crate::{
    ContentBound, Counted, Direction, Engine, KeyRange, Restore, Scan, StorageError, Table, View,
    WriteBatch, WriteOp,
};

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
    /// The current generation.
    pub(super) current: RwLock<Arc<Generation>>,
    /// The content of the file that names the current generation.
    pub(super) pointer: Mutex<Pointer>,
    /// The number of the next generation; never used twice while the engine is open.
    pub(super) next_number: AtomicU64,
    pub(super) latch: Latch,
    pub(super) remover: Arc<Remover>,
    patience: Patience,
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
        Self::open_folder(path.as_ref(), tables, options, false)
    }

    /// Opens a private, temporary copy whose table files are symbolic links to those of a closed
    /// engine. They are only read. Applications must not use it.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    #[doc(hidden)]
    pub fn open_shadow(
        path: &Path,
        tables: &[Table],
        options: RocksOptions,
    ) -> Result<Self, StorageError> {
        Self::open_folder(path, tables, options, true)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M315))]
    fn open_folder(
        path: &Path,
        tables: &[Table],
        options: RocksOptions,
        has_links: bool,
    ) -> Result<Self, StorageError> {
        options.validate()?;
        create_folder(path)?;
        let pointer = read_pointer(path, options.data_id)?;
        let data_id = options.data_id.or(pointer.and_then(|pointer| pointer.data_id));
        try_threads(path, options.background_jobs_max + OTHER_THREADS)?;
        let options = DbOptions { has_links, ..DbOptions::new(&options) };
        let number = pointer.map_or(FIRST_GENERATION, |pointer| pointer.generation);
        let folder = generation_path(path, number);
        let generation = match pointer {
            Some(pointer) => open_generation(&folder, pointer.manifest, tables, &options)?,
            None => create_first(path, &folder, tables, &options)?,
        };
        if let Some(files @ 1..) = pointer.map(|pointer| pointer.ingested_files) {
            Ingestion::interrupted(path, files)?.ingest(&generation)?;
        }
        let manifest = Some(Manifest::read(&folder)?);
        let pointer = Pointer { generation: number, data_id, manifest, ingested_files: 0 };
        pointer.write(path)?;
        Ingestion::remove(path)?;
        // Only now is it certain that no other process uses the folder: the database is locked.
        let remover = Arc::new(Remover::default());
        let mut newest = number;
        for (number, path) in folders(path)? {
            newest = newest.max(number);
            if path != folder {
                remover.remove(Outdated { database: None, path });
            }
        }
        let shared = OpenEngine {
            path: path.into(),
            options,
            current: RwLock::new(Arc::new(generation)),
            pointer: Mutex::new(pointer),
            next_number: AtomicU64::new(newest + 1),
            latch: Latch::default(),
            remover,
            patience: Patience::default(),
        };
        shared.patience.begin();
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Returns the current generation, unless the engine has stopped.
    fn current(&self) -> Result<Arc<Generation>, StorageError> {
        self.shared.latch.check()?;
        Ok(Arc::clone(&self.shared.current.read()))
    }
}

impl OpenEngine {
    /// Waits until RocksDB can open some files. RocksDB treats a lack of file descriptors as a disk
    /// failure, and stops writing.
    pub(super) fn await_descriptors(&self) -> Result<(), StorageError> {
        let spares = self.patience.spares(&self.path, FILES_OF_FLUSH);
        spares.map(drop).map_err(|error| StorageError::io("open", &self.path, error))
    }

    /// Records the durable length of the manifest, if `generation` is still the current one.
    fn note(&self, generation: &Arc<Generation>) -> Result<(), StorageError> {
        // Locked so that a restore cannot switch to another generation meanwhile.
        let current = self.current.read();
        if !Arc::ptr_eq(&current, generation) {
            return Ok(());
        }
        self.write_pointer(generation, None)
    }

    /// Adds sorted changes to the current generation as files, durably.
    fn ingest(&self, current: &Generation, ops: &[WriteOp<'_>]) -> Result<(), StorageError> {
        current.wait_until_writable()?;
        // Earlier batches must not be lost in a crash that these changes survive.
        self.await_descriptors()?;
        current.flush()?;
        let write = || Ingestion::write(&self.path, &self.options.table, ops);
        let ingestion = self.patience.repeat(write)?;
        self.patience.repeat(|| self.write_pointer(current, Some(ingestion.files_count())))?;
        self.await_descriptors()?;
        ingestion.ingest(current)?;
        self.patience.repeat(|| self.write_pointer(current, Some(0)))?;
        self.patience.repeat(|| Ingestion::remove(&self.path))?;
        current.write(&ingest::repeated_deletions(ops))
    }

    /// Records the durable length of the manifest, and the number of ingested files if it is given.
    fn write_pointer(
        &self,
        current: &Generation,
        ingested_files: Option<usize>,
    ) -> Result<(), StorageError> {
        let mut noted = self.pointer.lock();
        let manifest = Some(Manifest::read(current.path())?);
        let ingested_files = ingested_files.unwrap_or(noted.ingested_files);
        let pointer = Pointer { manifest, ingested_files, ..*noted };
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

/// Reads the pointer in the folder `path`, and refuses that of another data folder.
fn read_pointer(path: &Path, data_id: Option<DataId>) -> Result<Option<Pointer>, StorageError> {
    let pointer = Pointer::read(path)?;
    let found = pointer.and_then(|pointer| pointer.data_id);
    match data_id {
        Some(expected) if found.is_some_and(|found| found != expected) => {
            Err(StorageError::Foreign { path: path.into(), found, expected })
        }
        _ => Ok(pointer),
    }
}

fn open_generation(
    folder: &Path,
    manifest: Option<Manifest>,
    tables: &[Table],
    options: &DbOptions,
) -> Result<Generation, StorageError> {
    if !folder.is_dir() {
        let detail = "the folder of the current generation is missing".to_owned();
        return Err(StorageError::Corrupt { path: folder.into(), offset: 0, detail });
    }
    if let Some(manifest) = manifest {
        manifest.repair_current(folder)?;
        manifest.check(folder)?;
    }
    Generation::open(folder, tables, options, false)
}

/// Creates the first generation in `first`, before the pointer names it. A crash may have
/// interrupted this earlier: then the folder is incomplete or without data. Otherwise the pointer
/// file was lost.
fn create_first(
    path: &Path,
    first: &Path,
    tables: &[Table],
    options: &DbOptions,
) -> Result<Generation, StorageError> {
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
    Generation::open(first, tables, options, !is_complete)
}

impl Engine for RocksEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        // Locked so that a restore cannot replace the database during the write.
        let current = self.shared.current.read();
        self.shared.latch.check()?;
        current.write(&batch.ops()).map_err(|cause| self.shared.latch.stop(cause))
    }

    fn write_sorted(&self, ops: &[WriteOp<'_>]) -> Result<(), StorageError> {
        let current = self.shared.current.read();
        self.shared.latch.check()?;
        let written = match ingest::is_worthwhile(ops, self.shared.options.ingested_size_min) {
            true => self.shared.ingest(&current, ops),
            false => current.write(&ops.iter().copied()),
        };
        written.map_err(|cause| self.shared.latch.stop(cause))
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.current()?.get(table, key)
    }

    fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        let snapshot =
            RocksView::new(self.current()?, |generation| generation.database().snapshot());
        Ok(Arc::new(snapshot))
    }

    fn flush(&self) -> Result<(), StorageError> {
        let current = self.current()?;
        let flush = || {
            self.shared.await_descriptors()?;
            current.flush()?;
            self.shared.patience.repeat(|| self.shared.note(&current))
        };
        flush().map_err(|cause| self.shared.latch.stop(cause))
    }

    fn restore(&self) -> Result<Box<dyn Restore>, StorageError> {
        self.shared.latch.check()?;
        Ok(Box::new(RocksRestore::new(Arc::clone(&self.shared))?))
    }

    fn size_bytes(&self) -> u64 {
        self.shared.current.read().size_bytes()
    }

    fn memory_bytes(&self) -> u64 {
        self.shared.current.read().memory_bytes()
    }

    fn is_reclaiming(&self) -> bool {
        self.shared.current.read().is_merging()
    }
}

self_cell!(
    /// A snapshot together with its database.
    struct RocksView {
        owner: Arc<Generation>,
        #[covariant]
        dependent: Snapshot,
    }
);

impl View for RocksView {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let generation = self.borrow_owner();
        let value = self.borrow_dependent().get_pinned_cf(generation.family(table), key);
        let value = value.map_err(|error| generation.error("read", &error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, table: Table, range: &KeyRange, direction: Direction) -> Scan<'_> {
        self.scan_with(range_options(range), table, range, direction)
    }

    fn bulk_scan(&self, table: Table, range: &KeyRange) -> Scan<'_> {
        self.scan_with(bulk_options(range), table, range, Direction::Forward)
    }

    fn count(&self, table: Table, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        self.count_with(range_options(range), table, range, max)
    }

    fn bulk_count(
        &self,
        table: Table,
        range: &KeyRange,
        max: usize,
    ) -> Result<Counted, StorageError> {
        self.count_with(bulk_options(range), table, range, max)
    }

    fn content_bound(&self) -> Result<ContentBound, StorageError> {
        // Everything that the snapshot shows stays in the database as long as the snapshot exists.
        self.borrow_owner().content_bound()
    }
}

impl RocksView {
    fn scan_with(
        &self,
        options: ReadOptions,
        table: Table,
        range: &KeyRange,
        direction: Direction,
    ) -> Scan<'_> {
        if range.end.as_ref().is_some_and(|end| *end <= range.start) {
            return Box::new(std::iter::empty());
        }
        let generation = self.borrow_owner();
        let mode = match direction {
            Direction::Forward => IteratorMode::Start,
            Direction::Backward => IteratorMode::End,
        };
        let family = generation.family(table);
        let pairs = self.borrow_dependent().iterator_cf_opt(family, options, mode);
        // RocksDB's iterator ends after an error.
        Box::new(pairs.map(|pair| match pair {
            Ok((key, value)) => Ok((Bytes::from(key), Bytes::from(value))),
            Err(error) => Err(generation.error("read", &error)),
        }))
    }

    fn count_with(
        &self,
        options: ReadOptions,
        table: Table,
        range: &KeyRange,
        max: usize,
    ) -> Result<Counted, StorageError> {
        let generation = self.borrow_owner();
        let mut counted = Counted::default();
        if range.end.as_ref().is_some_and(|end| *end <= range.start) {
            return Ok(counted);
        }
        let family = generation.family(table);
        let mut keys = self.borrow_dependent().raw_iterator_cf_opt(family, options);
        keys.seek_to_first();
        while counted.count < max && keys.valid() {
            counted.count += 1;
            if counted.count == max {
                counted.last = keys.key().map(Bytes::copy_from_slice);
            }
            keys.next();
        }
        keys.status().map_err(|error| generation.error("read", &error))?;
        Ok(counted)
    }
}

fn bulk_options(range: &KeyRange) -> ReadOptions {
    let mut options = range_options(range);
    options.fill_cache(false);
    options
}

/// Threads that RocksDB starts besides those for background jobs: one for periodic tasks.
const OTHER_THREADS: u32 = 1;

/// How many files a flush may open: it writes one file after another, and updates the manifest.
const FILES_OF_FLUSH: usize = 8;

/// The number of a new engine's first generation.
const FIRST_GENERATION: u64 = 1;
