//! The log store.

#[cfg(feature = "mutants")]
mod mutations;
mod repairing;

use std::any::Any;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

use parking_lot::{Mutex, RwLock};
use quorate_types::{ByteSize, LogPosition};
use raft_engine::{Command, Config, Engine, ReadableSize, RecoveryMode};

use super::disk::{DiskHook, GuardedFileSystem, LastRead, storage_error};
use super::meta::{LogMeta, META_KEY, META_REGION};
use super::options::RaftEngineLogOptions;
use super::owner::LogOwner;
use super::reader::{RaftEngineLogReader, RaftEntry, encode};
use super::scrub::DamageList;
use super::tail_check;
use crate::descriptors::WaitPolicy;
use crate::files::{create_folder, lock_file, refuse_links};
use crate::latch::FailureLatch;
use crate::log::check_batch;
use crate::space::Disk;
use crate::threads::try_threads;
use crate::{LogBatch, LogReader, LogState, LogStore, Repair, StorageError};

/// A [`LogStore`] on raft-engine. The folder is unlocked when the store and all its readers are
/// dropped.
///
/// Batches that remove entries (a reset, a replaced suffix, a purge) are always synced, since
/// raft-engine may then delete files that contain only removed entries.
///
/// ```
/// use quorate_storage::raft_engine_log::{RaftEngineLog, RaftEngineLogOptions};
/// use quorate_storage::{HardState, LogBatch, LogStore};
///
/// let folder = tempfile::tempdir()?;
/// let mut log = RaftEngineLog::open(folder.path(), RaftEngineLogOptions::default())?;
/// assert_eq!(log.begin()?, 1);
/// let hard_state = Some(HardState { vote: 7, ..HardState::default() });
/// log.append(&LogBatch { hard_state, ..LogBatch::default() }, true)?;
/// drop(log);
/// let log = RaftEngineLog::open(folder.path(), RaftEngineLogOptions::default())?;
/// assert_eq!(log.state().hard_state.vote, 7);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct RaftEngineLog {
    shared: Arc<OpenLog>,
    meta: LogMeta,
    /// The newest record that is known to be synced.
    synced: u64,
    /// The thread that removes files, which may have ended.
    remover: Option<JoinHandle<()>>,
    purge_threshold: ByteSize,
    owner: Option<LogOwner>,
    waits: WaitPolicy,
    /// The memory of the last record, if that was short.
    spare: Option<raft_engine::LogBatch>,
}

impl std::fmt::Debug for RaftEngineLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftEngineLog").finish_non_exhaustive()
    }
}

/// The state that the store shares with its readers and the thread that removes files.
pub(super) struct OpenLog {
    /// `None` only during `drop`.
    engine: Option<Engine<GuardedFileSystem>>,
    pub(super) path: PathBuf,
    pub(super) latch: Arc<FailureLatch>,
    /// The state for readers, and the region of the entries.
    state: RwLock<(LogState, u64)>,
    /// Locked for reading while entries are read, and for writing while entries are replaced or
    /// files removed.
    pub(super) changes: RwLock<()>,
    /// The number of the newest complete record.
    pub(super) written: AtomicU64,
    /// The watermark as it was last written. Locked while that happens.
    pub(super) watermark: Mutex<Option<(LogOwner, u64)>>,
    pub(super) findings: Mutex<DamageList>,
    last_read: LastRead,
    /// Locked as long as the store is open.
    _lock: File,
}

impl RaftEngineLog {
    /// Opens the log in the folder `path`, which is created if it is missing.
    ///
    /// Reads and checks all files. Incomplete records that a crash left at the end are truncated.
    ///
    /// # Errors
    ///
    /// [`StorageError::InvalidOption`]; [`StorageError::Locked`] if the folder is in use;
    /// [`StorageError::Corrupt`] if a file is damaged or missing; [`StorageError::Outdated`] or
    /// [`StorageError::Foreign`] if it is not the owner's newest log; [`StorageError::Io`]. The
    /// folder is unchanged then.
    pub fn open(
        path: impl AsRef<Path>,
        options: RaftEngineLogOptions,
    ) -> Result<Self, StorageError> {
        Self::open_with(path.as_ref(), &options, None, None)
    }

    /// Does the same as [`RaftEngineLog::open`], with a hook that is called before each later
    /// change of the disk.
    ///
    /// # Errors
    ///
    /// The same as [`RaftEngineLog::open`].
    pub fn open_with_hook(
        path: impl AsRef<Path>,
        options: RaftEngineLogOptions,
        hook: Arc<dyn DiskHook>,
    ) -> Result<Self, StorageError> {
        Self::open_with(path.as_ref(), &options, Some(hook), None)
    }

    /// Makes the log use the reserve of a full disk, and then wait for room. Not for applications.
    #[must_use]
    pub fn on_disk(self, disk: Arc<dyn Disk>) -> Self {
        self.waits.begin_on(disk);
        self
    }

    fn open_with(
        path: &Path,
        options: &RaftEngineLogOptions,
        hook: Option<Arc<dyn DiskHook>>,
        repairs: Option<&mut Vec<Repair>>,
    ) -> Result<Self, StorageError> {
        options.validate()?;
        let Some(name) = path.to_str() else {
            let error = std::io::Error::other("the path is not UTF-8");
            return Err(StorageError::io("open", path, error));
        };
        create_folder(path)?;
        try_threads(path, RAFT_ENGINE_THREADS)?;
        let lock = lock_file(&path.join(LOCK_NAME))?;
        refuse_links(path)?;
        let last = check_files(path, options.owner.as_ref(), repairs)?;
        let latch = Arc::new(FailureLatch::default());
        let config = config(name, options);
        let waits = WaitPolicy::default();
        let disk = GuardedFileSystem::new(Arc::clone(&latch), waits.clone(), hook);
        let last_read = Arc::clone(&disk.last_read);
        let disk = Arc::new(disk);
        let engine = catch_unwind(AssertUnwindSafe(|| Engine::open_with_file_system(config, disk)));
        let engine = match engine {
            _ if latch.is_stopped() => Err(latch.failure()),
            Ok(engine) => engine.map_err(|error| translate("open", path, error)),
            // The files are intact, so the panic is caused by the content of the records.
            Err(panic) => Err(corrupt(path, panic_text(&*panic))),
        }?;
        let meta = read_meta(path, &engine, last)?;
        let shared = OpenLog {
            engine: Some(engine),
            path: path.into(),
            latch,
            state: RwLock::new((meta.state(), meta.region)),
            changes: RwLock::new(()),
            written: AtomicU64::new(meta.number),
            watermark: Mutex::default(),
            findings: Mutex::default(),
            last_read,
            _lock: lock,
        };
        let mut log = Self {
            shared: Arc::new(shared),
            meta,
            synced: meta.number,
            remover: None,
            purge_threshold: options.purge_threshold,
            owner: options.owner.clone(),
            waits,
            spare: None,
        };
        log.drop_stale()?;
        log.take_over()?;
        log.waits.begin();
        Ok(log)
    }

    /// Makes all records from now on contain the owner's id; a log without an id gets it at once.
    fn take_over(&mut self) -> Result<(), StorageError> {
        let Some(owner) = &self.owner else { return Ok(()) };
        let data_id = Some(owner.data_id);
        if self.meta.data_id == data_id {
            return Ok(());
        }
        if self.meta.number > 0 {
            return self.write(LogMeta { data_id, ..self.meta }, true, |_| Ok(()));
        }
        self.meta.data_id = data_id;
        Ok(())
    }

    /// Removes entries again that a crash has restored: when raft-engine copies entries, it does
    /// not copy the commands that removed them.
    fn drop_stale(&mut self) -> Result<(), StorageError> {
        let region = self.meta.region;
        let first = self.meta.start.index.next().get();
        let engine = self.shared.engine();
        let mut others = engine.raft_groups();
        others.retain(|other| *other != region && *other != META_REGION);
        let is_early = engine.first_index(region).is_some_and(|index| index < first);
        if others.is_empty() && !is_early {
            return Ok(());
        }
        self.write(self.meta, true, |batch| {
            for other in others {
                batch.add_command(other, Command::Clean);
            }
            batch.add_command(region, Command::Compact { index: first });
            Ok(())
        })
    }

    /// Writes one record with `meta` and the items that `fill` adds.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M169, M166))]
    fn write(
        &mut self,
        mut meta: LogMeta,
        sync: bool,
        fill: impl FnOnce(&mut raft_engine::LogBatch) -> raft_engine::Result<()>,
    ) -> Result<(), StorageError> {
        meta.number = self.meta.number + 1;
        meta.synced = self.synced;
        let engine = self.shared.engine();
        let mut batch = self.spare.take().unwrap_or_default();
        let result = catch_unwind(AssertUnwindSafe(|| {
            batch.put(META_REGION, META_KEY.to_vec(), meta.encode())?;
            fill(&mut batch)?;
            engine.write(&mut batch, sync)
        }));
        let latch = &self.shared.latch;
        // Checked first: the guard reports success to raft-engine for a failed sync.
        if latch.is_stopped() {
            return Err(latch.failure());
        }
        match result {
            Ok(Ok(size)) => self.spare = (size <= SPARE_SIZE_MAX).then_some(batch),
            Ok(Err(error)) => return Err(latch.stop(self.shared.translate("write", error))),
            Err(panic) => return Err(latch.stop(self.shared.panicked(&*panic))),
        }
        self.meta = meta;
        self.shared.written.store(meta.number, Ordering::SeqCst);
        if sync {
            self.synced = meta.number;
        }
        *self.shared.state.write() = (meta.state(), meta.region);
        Ok(())
    }

    /// Updates the watermark to the newest record, which must be synced.
    fn note(&self) -> Result<(), StorageError> {
        assert_eq!(self.synced, self.meta.number, "only a synced record can be the watermark");
        let Some(owner) = &self.owner else { return Ok(()) };
        let mut watermark = self.shared.watermark.lock();
        *watermark = Some((owner.clone(), self.synced));
        let noted = self.waits.repeat_with_reserve(0, || owner.note(self.synced));
        noted.map_err(|cause| self.shared.latch.stop(cause))
    }

    /// Removes files in the background if they exceed the threshold, unless that is already
    /// running.
    fn remove_files(&mut self) {
        if self.remover.as_ref().is_some_and(|remover| !remover.is_finished()) {
            return;
        }
        self.join_remover();
        let shared = Arc::clone(&self.shared);
        let remover = thread::Builder::new().name("quorate-log-purge".to_owned());
        // Without a thread, the files stay until the next purge.
        self.remover = remover.spawn(move || shared.remove_files()).ok();
    }

    fn join_remover(&mut self) {
        if let Some(remover) = self.remover.take() {
            // The thread itself catches panics of raft-engine.
            let _ = remover.join();
        }
    }
}

impl LogStore for RaftEngineLog {
    fn state(&self) -> LogState {
        self.meta.state()
    }

    fn begin(&mut self) -> Result<u64, StorageError> {
        self.begin_at(0)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M159, M314))]
    fn begin_at(&mut self, least: u64) -> Result<u64, StorageError> {
        self.shared.latch.check()?;
        let meta = LogMeta { incarnation: least.max(self.meta.incarnation + 1), ..self.meta };
        self.write(meta, true, |_| Ok(()))?;
        self.note()?;
        Ok(self.meta.incarnation)
    }

    fn append(&mut self, batch: &LogBatch, sync: bool) -> Result<(), StorageError> {
        self.shared.latch.check()?;
        check_batch(&self.meta.state(), batch);
        if batch.is_empty() && (!sync || self.synced == self.meta.number) {
            return Ok(());
        }
        let old = self.meta;
        let mut meta = old;
        meta.hard_state = batch.hard_state.unwrap_or(old.hard_state);
        if let Some(position) = batch.reset {
            (meta.start, meta.last) = (position, position.index);
            meta.region = old.region + 1;
        }
        let replaces = batch.entries.first().is_some_and(|first| first.position.index <= old.last);
        let drops = batch.reset.is_some() || replaces;
        if let Some(entry) = batch.entries.last() {
            meta.last = entry.position.index;
        }
        let shared = Arc::clone(&self.shared);
        let _exclusive = drops.then(|| shared.changes.write());
        self.write(meta, sync || drops, |encoded| {
            if meta.region != old.region {
                encoded.add_command(old.region, Command::Clean);
            }
            let entries: Vec<_> = batch.entries.iter().map(encode).collect();
            encoded.add_entries::<RaftEntry>(meta.region, &entries)
        })
    }

    fn purge(&mut self, through: LogPosition) -> Result<(), StorageError> {
        self.shared.latch.check()?;
        let start = self.meta.start;
        if through == start {
            return Ok(());
        }
        assert!(
            through.index > start.index && through.index <= self.meta.last,
            "cannot purge through {through}: no such entry in {:?}",
            self.meta.state()
        );
        let meta = LogMeta { start: through, ..self.meta };
        // Readers must see the new start before the entries are removed.
        self.shared.state.write().0 = meta.state();
        self.write(meta, true, |batch| {
            let index = through.index.next().get();
            batch.add_command(meta.region, Command::Compact { index });
            Ok(())
        })?;
        self.note()?;
        if self.shared.engine().get_used_size() as u64 > self.purge_threshold.bytes() {
            self.remove_files();
        }
        Ok(())
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        Arc::new(RaftEngineLogReader { shared: Arc::clone(&self.shared), thread: Mutex::default() })
    }
}

impl Drop for RaftEngineLog {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M160))]
    fn drop(&mut self) {
        self.join_remover();
        // Opening needs the last record, which may be the damaged one.
        if self.shared.findings.lock().dropped > 0 && self.shared.latch.check().is_ok() {
            // A failure stops the log, so the watermark stays.
            let _ = self.write(self.meta, true, |_| Ok(()));
        }
        if self.owner.is_some() && self.append(&LogBatch::default(), true).is_ok() {
            // After a failure, a later loss of files may go undetected; there is no caller to
            // report it to.
            let _ = self.note();
        }
    }
}

impl OpenLog {
    pub(super) fn engine(&self) -> &Engine<GuardedFileSystem> {
        self.engine.as_ref().expect("only `drop` takes the engine")
    }

    /// Returns the state for readers, and the region of the entries.
    pub(super) fn state(&self) -> (LogState, u64) {
        *self.state.read()
    }

    pub(super) fn translate(
        &self,
        action: &'static str,
        error: raft_engine::Error,
    ) -> StorageError {
        match translate(action, &self.path, error) {
            StorageError::Corrupt { path, detail, .. } if path == self.path => self.corrupt(detail),
            other => other,
        }
    }

    /// Returns the error for damage in what raft-engine has just read.
    pub(super) fn corrupt(&self, detail: String) -> StorageError {
        match self.last_read.lock().clone() {
            Some((file, offset)) => StorageError::Corrupt { path: (*file).into(), offset, detail },
            None => corrupt(&self.path, detail),
        }
    }

    fn panicked(&self, panic: &(dyn Any + Send)) -> StorageError {
        StorageError::io("write", &self.path, std::io::Error::other(panic_text(panic)))
    }

    /// Makes raft-engine remove the files that it no longer needs, and copy the remaining entries
    /// out of old ones. Must run on a thread of its own, see [`RaftEngineLogReader`].
    fn remove_files(&self) {
        let _exclusive = self.changes.write();
        if self.latch.is_stopped() {
            return;
        }
        match catch_unwind(AssertUnwindSafe(|| self.engine().purge_expired_files())) {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => {
                // Damaged entries cannot be copied. Their files are removed after a later purge.
                let failure = self.translate("purge", error);
                if !self.note_damage(&failure) {
                    self.latch.stop(failure);
                }
            }
            Err(panic) => {
                self.latch.stop(self.panicked(&*panic));
            }
        }
    }
}

impl Drop for OpenLog {
    fn drop(&mut self) {
        let engine = self.engine.take();
        // Closing syncs, and raft-engine panics on unexpected errors; there is no caller to report
        // them to.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(engine)));
    }
}

/// Returns the message of a panic.
pub(super) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    format!("raft-engine panicked: {}", text.unwrap_or_default())
}

/// Checks the files in `path` and that they are the owner's newest log, then repairs the effects of
/// a crash. Returns the meta of the last record. With `repairs`, it corrects headers.
fn check_files(
    path: &Path,
    owner: Option<&LogOwner>,
    repairs: Option<&mut Vec<Repair>>,
) -> Result<Option<LogMeta>, StorageError> {
    let noted = owner.map_or(Ok(None), LogOwner::noted)?;
    let checked = match repairs {
        Some(repairs) => repairing::check_correcting(path, noted.unwrap_or(0), repairs)?,
        None => tail_check::check(path, noted.unwrap_or(0))?,
    };
    if let Some(owner) = owner {
        owner.check(path, checked.last.as_ref(), noted)?;
    }
    let last = checked.last;
    checked.repair()?;
    Ok(last)
}

fn config(path: &str, options: &RaftEngineLogOptions) -> Config {
    Config {
        dir: path.to_owned(),
        // The files were checked and truncated to complete records, so anything else is an error.
        recovery_mode: RecoveryMode::AbsoluteConsistency,
        // One thread, so that batches are replayed in the order in which they were written.
        recovery_threads: 1,
        // Payloads are small or already compressed, and compressed entries could not be checked.
        batch_compression_threshold: ReadableSize(0),
        target_file_size: ReadableSize(options.target_file_size.bytes()),
        purge_threshold: ReadableSize(options.purge_threshold.bytes()),
        ..Config::default()
    }
}

/// Returns the meta of the log, checked against the last record and the existing entries.
fn read_meta(
    path: &Path,
    engine: &Engine<GuardedFileSystem>,
    checked: Option<LogMeta>,
) -> Result<LogMeta, StorageError> {
    let stored = engine.get(META_REGION, META_KEY).map(|bytes| LogMeta::decode(&bytes));
    let meta = match (stored, checked) {
        (None, None) => LogMeta::empty(),
        (Some(Some(stored)), Some(checked)) if stored == checked => stored,
        (stored, checked) => {
            let detail = format!(
                "the last record contains {checked:?}, but raft-engine returned {stored:?}"
            );
            return Err(corrupt(path, detail));
        }
    };
    let found = engine.first_index(meta.region).zip(engine.last_index(meta.region));
    let start = meta.start.index;
    let last = meta.last;
    let holds_all = match found {
        _ if start == last => true,
        Some((first, found)) => first <= start.next().get() && found == last.get(),
        None => false,
    };
    if !holds_all {
        let detail = format!("entries after {start} up to {last} expected, found {found:?}");
        return Err(corrupt(path, detail));
    }
    Ok(meta)
}

fn corrupt(path: &Path, detail: String) -> StorageError {
    StorageError::Corrupt { path: path.into(), offset: 0, detail }
}

fn translate(action: &'static str, path: &Path, error: raft_engine::Error) -> StorageError {
    use raft_engine::Error;
    match error {
        Error::Io(error) => storage_error(action, path, error),
        Error::Corruption(_) | Error::Codec(_) | Error::Protobuf(_) => {
            corrupt(path, error.to_string())
        }
        // While another thread starts a child process, that process has copies of all open files
        // until it runs its own program, and with them a lock that was released here.
        Error::Other(cause) if cause.to_string().contains(LOCK_FAILURE) => {
            StorageError::Locked { path: path.into() }
        }
        other => StorageError::io(action, path, std::io::Error::other(other.to_string())),
    }
}

/// The error text of raft-engine 0.4.2 when its own lock is held (`file_pipe_log/pipe_builder.rs`).
const LOCK_FAILURE: &str = "Failed to lock file";

/// A lock file of this module: raft-engine takes its own lock only after the files were checked.
const LOCK_NAME: &str = "OWNER-LOCK";

/// One thread reads the files, and one updates statistics.
const RAFT_ENGINE_THREADS: u32 = 2;
/// Enough for a thousand short commands.
const SPARE_SIZE_MAX: usize = 512 << 10;
