//! Harnesses for the stores on disk. They simulate a crash by copying the folder and damaging what
//! was not synced.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_storage::conformance::{EngineUnderTest, LogUnderTest};
use quorate_storage::raft_engine_log::{
    DiskHook, DiskOperation, LogOwner, RaftEngineLog, RaftEngineLogOptions,
};
use quorate_storage::{Engine, LogStore, StorageError};
use quorate_types::{ByteSize, DataId};
use tempfile::TempDir;

/// Copies a folder with its content, repeatedly until nothing has changed meanwhile.
pub(crate) fn copy_folder(from: &Path, to: &Path) {
    loop {
        let _ = fs::remove_dir_all(to);
        let before = list(from);
        let is_copied = before.keys().all(|name| {
            let target = to.join(name);
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::copy(from.join(name), target).is_ok()
        });
        if is_copied && list(from) == before {
            fs::create_dir_all(to).unwrap();
            return;
        }
    }
}

/// Returns all files in a folder and its subfolders, with their sizes.
pub(crate) fn list(folder: &Path) -> BTreeMap<PathBuf, u64> {
    let mut files = BTreeMap::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(present) = folders.pop() {
        // A folder that was removed meanwhile counts as empty.
        let Ok(entries) = fs::read_dir(present) else { continue };
        for entry in entries.flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            } else if let Ok(metadata) = fs::metadata(&path) {
                files.insert(path.strip_prefix(folder).unwrap().to_path_buf(), metadata.len());
            }
        }
    }
    files
}

/// Opens an engine in a folder.
pub(crate) type OpenEngine = fn(&Path) -> Arc<dyn Engine>;

/// An engine on disk. After a crash it continues on a copy of its folder.
pub(crate) struct FolderHarness {
    base: TempDir,
    run: u32,
    open: OpenEngine,
}

impl FolderHarness {
    pub(crate) fn new(open: OpenEngine) -> Self {
        Self { base: tempfile::tempdir().unwrap(), run: 0, open }
    }

    fn path(&self) -> PathBuf {
        self.base.path().join(self.run.to_string())
    }

    fn hidden(&self) -> PathBuf {
        self.base.path().join("hidden")
    }
}

impl EngineUnderTest for FolderHarness {
    fn open(&mut self) -> Arc<dyn Engine> {
        (self.open)(&self.path())
    }

    fn close_and_reopen(&mut self, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        drop(engine);
        self.open()
    }

    fn crash(&mut self, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        let path = self.path();
        if self.hidden().exists() {
            fs::remove_file(&path).unwrap();
            fs::rename(self.hidden(), &path).unwrap();
        }
        self.run += 1;
        copy_folder(&path, &self.path());
        drop(engine);
        fs::remove_dir_all(path).unwrap();
        self.open()
    }

    fn fail_next_flush(&mut self) -> bool {
        fs::rename(self.path(), self.hidden()).unwrap();
        // A folder that is only missing would be repaired.
        fs::write(self.path(), "").unwrap();
        true
    }
}

/// The effect of a crash on bytes that were written but not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CrashEffect {
    /// They reached the disk nevertheless.
    Kept,
    /// None reached the disk, and there are zeros.
    Lost,
    /// The first half of each write reached the disk.
    Torn,
    /// Only the last write reached the disk, since disks write in any order.
    OnlyLast,
}

impl CrashEffect {
    pub(crate) const ALL: [Self; 4] = [Self::Kept, Self::Lost, Self::Torn, Self::OnlyLast];
}

/// Records what is not synced, and makes one operation fail on demand.
#[derive(Default)]
pub(crate) struct Disk {
    unsynced: Mutex<BTreeMap<PathBuf, Vec<(u64, u64)>>>,
    /// New files whose folder was not synced yet.
    unnamed: Mutex<BTreeSet<PathBuf>>,
    /// The number of operations so far.
    count: AtomicU64,
    /// The number of the operation that fails; 0 for none.
    fails: AtomicU64,
    fails_next_sync: Mutex<bool>,
    /// The end of the last write, in any file.
    end: AtomicU64,
    /// Whether a file of the log was removed while nothing in the next one was synced.
    pub(crate) removed_early: AtomicBool,
}

impl Disk {
    pub(crate) fn fail(&self, number: u64) {
        self.fails.store(number, Ordering::SeqCst);
    }

    /// Whether there were so many operations.
    pub(crate) fn was_reached(&self, number: u64) -> bool {
        self.count.load(Ordering::SeqCst) >= number
    }

    /// Returns where the last write ended, in any file.
    pub(crate) fn end(&self) -> u64 {
        self.end.load(Ordering::SeqCst)
    }

    /// Returns the offset of the last write that is not synced, in any file.
    pub(crate) fn last_write(&self) -> Option<u64> {
        self.unsynced.lock().values().filter_map(|writes| Some(writes.last()?.0)).max()
    }

    /// Copies the folder as a crash would leave it.
    pub(crate) fn crash(&self, from: &Path, to: &Path, mode: CrashEffect) {
        copy_folder(from, to);
        for (path, writes) in &*self.unsynced.lock() {
            let path = to.join(path.strip_prefix(from).unwrap());
            let Ok(mut content) = fs::read(&path) else { continue };
            for (index, (offset, size)) in writes.iter().enumerate() {
                let start = *offset as usize;
                let end = (*offset + *size) as usize;
                let lost = match mode {
                    CrashEffect::Kept => continue,
                    CrashEffect::Lost => start..end,
                    CrashEffect::Torn => start + (end - start) / 2..end,
                    CrashEffect::OnlyLast if index + 1 == writes.len() => continue,
                    CrashEffect::OnlyLast => start..end,
                };
                let lost = lost.start.min(content.len())..lost.end.min(content.len());
                content[lost].fill(0);
            }
            fs::write(path, content).unwrap();
        }
        if mode != CrashEffect::Kept {
            for path in &*self.unnamed.lock() {
                let _ = fs::remove_file(to.join(path.strip_prefix(from).unwrap()));
            }
        }
    }
}

impl DiskHook for Disk {
    fn before(&self, path: &Path, operation: DiskOperation) -> io::Result<()> {
        let number = self.count.fetch_add(1, Ordering::SeqCst) + 1;
        if number == self.fails.load(Ordering::SeqCst) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        let mut unsynced = self.unsynced.lock();
        match operation {
            DiskOperation::Create if !path.exists() => {
                self.unnamed.lock().insert(path.into());
            }
            DiskOperation::Write { offset, size } => {
                self.end.store(offset + size, Ordering::SeqCst);
                unsynced.entry(path.into()).or_default().push((offset, size));
            }
            DiskOperation::Sync => {
                if std::mem::take(&mut *self.fails_next_sync.lock()) {
                    return Err(io::Error::other("failure injected by a test"));
                }
                unsynced.remove(path);
                self.unnamed.lock().retain(|file| file.parent() != Some(path));
            }
            DiskOperation::Rename | DiskOperation::Remove => {
                let next = list(path.parent().unwrap()).into_keys().filter(|name| {
                    name.extension() == path.extension()
                        && Some(name.as_os_str()) > path.file_name()
                });
                let next = next.min().map(|name| path.with_file_name(name));
                let writes = next.and_then(|next| unsynced.get(&next));
                if writes.is_some_and(|writes| writes[0].0 < FIRST_RECORDS) {
                    self.removed_early.store(true, Ordering::SeqCst);
                }
                unsynced.remove(path);
            }
            _ => {}
        }
        Ok(())
    }
}

/// A write at a smaller offset is the first one in a file, or its header.
const FIRST_RECORDS: u64 = 100;

/// A temporary folder in memory, if the machine has a place for that: here nothing depends on what
/// a real disk does with a sync.
fn folder_in_memory() -> TempDir {
    let memory = Path::new("/dev/shm");
    let folder = if memory.is_dir() { TempDir::new_in(memory) } else { TempDir::new() };
    folder.unwrap()
}

/// A raft-engine log with small files and a watermark; after a crash it continues with a damaged
/// copy of its folder and an unchanged watermark.
pub(crate) struct RaftEngineHarness {
    base: TempDir,
    run: u32,
    mode: CrashEffect,
    pub(crate) disk: Arc<Disk>,
}

impl RaftEngineHarness {
    pub(crate) fn new(mode: CrashEffect) -> Self {
        let base = folder_in_memory();
        Self { base, run: 0, mode, disk: Arc::default() }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.base.path().join(self.run.to_string())
    }

    fn owner(&self) -> LogOwner {
        let watermark = self.base.path().join(format!("{}-watermark", self.run));
        LogOwner { data_id: DataId::new(7), watermark }
    }

    /// Opens the log as it is.
    pub(crate) fn try_open(&self) -> Result<RaftEngineLog, StorageError> {
        let disk = Arc::clone(&self.disk) as Arc<dyn DiskHook>;
        let owner = self.owner();
        if !self.path().exists() {
            owner.found().unwrap();
        }
        let options = RaftEngineLogOptions { owner: Some(owner), ..small_files() };
        RaftEngineLog::open_with_hook(self.path(), options, disk)
    }

    /// Continues with what a power failure leaves now.
    pub(crate) fn lose_power(&mut self) {
        let path = self.path();
        let watermark = self.owner().watermark;
        self.run += 1;
        fs::copy(watermark, self.owner().watermark).unwrap();
        self.disk.crash(&path, &self.path(), self.mode);
        self.disk = Arc::default();
    }
}

/// Returns options with the smallest allowed files.
pub(crate) fn small_files() -> RaftEngineLogOptions {
    RaftEngineLogOptions {
        target_file_size: ByteSize::kib(64),
        purge_threshold: ByteSize::kib(256),
        ..RaftEngineLogOptions::default()
    }
}

impl LogUnderTest for RaftEngineHarness {
    fn open(&mut self) -> Box<dyn LogStore> {
        Box::new(self.try_open().unwrap())
    }

    fn close_and_reopen(&mut self, log: Box<dyn LogStore>) -> Box<dyn LogStore> {
        drop(log);
        self.open()
    }

    fn crash(&mut self, log: Box<dyn LogStore>) -> Box<dyn LogStore> {
        let path = self.path();
        self.lose_power();
        drop(log);
        fs::remove_dir_all(path).unwrap();
        self.open()
    }

    fn fail_next_sync(&mut self) -> bool {
        *self.disk.fails_next_sync.lock() = true;
        true
    }
}
