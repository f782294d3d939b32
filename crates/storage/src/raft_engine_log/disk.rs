//! The guard between raft-engine and the disk.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use raft_engine::env::{FileSystem, Handle, Permission, WriteExt};

use super::file::{FileCursor, LogFile};
use super::zeroing::UnwrittenSpace;
use crate::StorageError;
use crate::descriptors::{SpareFiles, WaitPolicy};
use crate::latch::FailureLatch;
use crate::reserve::free_space;
use crate::scrub::reading::unreadable;
use crate::space::fits;

/// Is called before every change of the disk, and may make it fail: for tests of failing disks and
/// power failures. It is not called when space is preallocated or filled with zeros.
pub trait DiskHook: Send + Sync {
    /// Called before `operation` on the file or folder `path`.
    ///
    /// # Errors
    ///
    /// Any error replaces the operation, which is then not carried out.
    fn before(&self, path: &Path, operation: DiskOperation) -> io::Result<()>;
}

/// A change of the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum DiskOperation {
    /// A file is created, or opened if it exists.
    Create,
    /// Bytes are written to a file.
    Write {
        /// The offset of the first byte.
        offset: u64,
        /// The number of bytes.
        size: u64,
    },
    /// A file or folder is synced.
    Sync,
    /// A file is truncated.
    Truncate {
        /// The remaining size.
        size: u64,
    },
    /// A file is renamed.
    Rename,
    /// A file is removed.
    Remove,
}

/// raft-engine's file system, with a guard that remembers failures.
///
/// After the first failed change every further one fails, except that a sync does nothing and
/// reports success: raft-engine panics on a failed sync, even on closing. So code that acknowledges
/// a write must check the latch first.
pub(super) struct GuardedFileSystem {
    guard: WriteGuard,
    pub(super) last_read: LastRead,
}

/// The file and the offset of the latest read. raft-engine's errors about damage name neither.
pub(super) type LastRead = Arc<Mutex<Option<(Arc<Path>, u64)>>>;

#[derive(Clone)]
struct WriteGuard {
    latch: Arc<FailureLatch>,
    waits: WaitPolicy,
    hook: Option<Arc<dyn DiskHook>>,
}

pub(super) struct GuardedHandle {
    file: Arc<LogFile>,
    path: Arc<Path>,
    guard: WriteGuard,
    /// Held until the file is synced for the first time. raft-engine opens the folder next, and
    /// panics if that fails.
    spares: Mutex<SpareFiles>,
}

pub(super) struct GuardedReader {
    cursor: FileCursor,
    path: Arc<Path>,
    last_read: LastRead,
}

pub(super) struct GuardedWriter {
    cursor: FileCursor,
    unwritten: UnwrittenSpace,
    path: Arc<Path>,
    guard: WriteGuard,
}

impl GuardedFileSystem {
    /// Creates the guard; failures are recorded in `latch`.
    pub(super) fn new(
        latch: Arc<FailureLatch>,
        waits: WaitPolicy,
        hook: Option<Arc<dyn DiskHook>>,
    ) -> Self {
        Self { guard: WriteGuard { latch, waits, hook }, last_read: LastRead::default() }
    }

    fn handle(&self, path: &Path, file: LogFile) -> io::Result<GuardedHandle> {
        let folder = path.parent().unwrap_or(Path::new("."));
        let spares = self.guard.waits.spares(folder, SPARES);
        let spares = Mutex::new(spares.map_err(|error| read_error("open", folder, error))?);
        let file = Arc::new(file);
        let guard = self.guard.clone();
        Ok(GuardedHandle { file, path: path.into(), guard, spares })
    }
}

impl WriteGuard {
    /// Carries out one change, or fails if an earlier one failed. Retries while the process has no
    /// free file descriptors or the disk no room: then nothing has changed.
    fn run<T>(
        &self,
        action: &'static str,
        path: &Path,
        operation: DiskOperation,
        mut change: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        if self.latch.is_stopped() {
            return Err(io::Error::other(AFTER_FAILURE));
        }
        let attempt = || {
            let allowed = self.hook.as_ref().map_or(Ok(()), |hook| hook.before(path, operation));
            let changed = allowed.and_then(|()| change());
            changed.map_err(|error| StorageError::io(action, path, in_plain_words(error)))
        };
        let size = if let DiskOperation::Write { size, .. } = operation { size } else { 0 };
        self.waits.repeat_with_reserve(size, attempt).map_err(|error| {
            let kind = match self.latch.stop(error) {
                StorageError::Io { cause, .. } => cause.kind(),
                _ => io::ErrorKind::Other,
            };
            // raft-engine parses the text, and would retry on some errors.
            io::Error::new(kind, AFTER_FAILURE)
        })
    }

    /// Syncs once. A failure is only recorded in the latch, see [`GuardedFileSystem`].
    fn sync(&self, path: &Path, sync: impl FnMut() -> io::Result<()>) {
        let _ = self.run("sync", path, DiskOperation::Sync, sync);
    }

    /// Syncs the files of appended records that are newer than `removed`. raft-engine removes a
    /// file once newer records replace its content, and does not wait until these are durable: a
    /// power failure could then leave neither. A file that is renamed to be used again is no
    /// problem, since the one before the new file is synced first.
    fn sync_newer(&self, removed: &Path) -> io::Result<()> {
        if removed.extension().is_none_or(|suffix| suffix != APPEND_SUFFIX) {
            return Ok(());
        }
        let folder = removed.parent().unwrap_or(Path::new("."));
        let list = || fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect();
        let files: io::Result<Vec<PathBuf>> = self.waits.repeat(list);
        let files = files.map_err(|error| read_error("list", folder, error))?;
        let is_newer = |path: &&PathBuf| {
            path.extension() == removed.extension() && path.file_name() > removed.file_name()
        };
        for path in files.iter().filter(is_newer) {
            self.run("sync", path, DiskOperation::Sync, || match File::open(path) {
                // Another thread has removed it, which needs the same sync.
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                file => file?.sync_data(),
            })?;
        }
        Ok(())
    }
}

impl FileSystem for GuardedFileSystem {
    type Handle = GuardedHandle;
    type Reader = GuardedReader;
    type Writer = GuardedWriter;

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M164))]
    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<GuardedHandle> {
        let path = path.as_ref();
        let create = || LogFile::create(path);
        let file = self.guard.run("create", path, DiskOperation::Create, create)?;
        // raft-engine does not sync the folder for the first file of a log.
        let folder = path.parent().map_or_else(PathBuf::new, Path::to_path_buf);
        self.guard.sync(&folder, || File::open(&folder)?.sync_all());
        self.handle(path, file)
    }

    fn open<P: AsRef<Path>>(&self, path: P, perm: Permission) -> io::Result<GuardedHandle> {
        let path = path.as_ref();
        let file = self.guard.waits.repeat(|| LogFile::open(path, perm));
        self.handle(path, file.map_err(|error| read_error("open", path, error))?)
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        let path = path.as_ref();
        self.guard.sync_newer(path)?;
        self.guard.run("remove", path, DiskOperation::Remove, || fs::remove_file(path))
    }

    fn rename<P: AsRef<Path>>(&self, src_path: P, dst_path: P) -> io::Result<()> {
        let from = src_path.as_ref();
        let to = dst_path.as_ref();
        self.guard.run("rename", from, DiskOperation::Rename, || fs::rename(from, to))
    }

    fn new_reader(&self, handle: Arc<GuardedHandle>) -> io::Result<GuardedReader> {
        let cursor = FileCursor::new(Arc::clone(&handle.file));
        let last_read = Arc::clone(&self.last_read);
        Ok(GuardedReader { cursor, path: Arc::clone(&handle.path), last_read })
    }

    fn new_writer(&self, handle: Arc<GuardedHandle>) -> io::Result<GuardedWriter> {
        let cursor = FileCursor::new(Arc::clone(&handle.file));
        let path = Arc::clone(&handle.path);
        let guard = handle.guard.clone();
        Ok(GuardedWriter { cursor, unwritten: UnwrittenSpace::default(), path, guard })
    }
}

impl Handle for GuardedHandle {
    fn truncate(&self, offset: usize) -> io::Result<()> {
        let operation = DiskOperation::Truncate { size: offset as u64 };
        self.guard.run("truncate", &self.path, operation, || self.file.truncate(offset as u64))
    }

    fn file_size(&self) -> io::Result<usize> {
        let size = self.file.size().map_err(|error| read_error("read", &self.path, error))?;
        usize::try_from(size).map_err(io::Error::other)
    }

    fn sync(&self) -> io::Result<()> {
        self.guard.sync(&self.path, || self.file.sync());
        drop(std::mem::take(&mut *self.spares.lock()));
        Ok(())
    }
}

impl Read for GuardedReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let offset = self.cursor.offset;
        *self.last_read.lock() = Some((Arc::clone(&self.path), offset));
        let failed = |it: io::Error| io::Error::new(it.kind(), unreadable(&self.path, offset, it));
        self.cursor.read(buffer).map_err(failed)
    }
}

impl Seek for GuardedReader {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.cursor.seek(position)
    }
}

impl Write for GuardedWriter {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let cursor = &mut self.cursor;
        let size = buffer.len() as u64;
        let offset = cursor.offset;
        let operation = DiskOperation::Write { offset, size };
        let written =
            self.guard.run("write", &self.path, operation, || match cursor.write(buffer) {
                Ok(0) if !buffer.is_empty() => Err(io::ErrorKind::WriteZero.into()),
                result => result,
            })?;
        self.unwritten.zero_after(offset..cursor.offset, cursor.file());
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for GuardedWriter {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.cursor.seek(position)
    }
}

impl WriteExt for GuardedWriter {
    fn truncate(&mut self, offset: usize) -> io::Result<()> {
        let cursor = &mut self.cursor;
        let size = offset as u64;
        let operation = DiskOperation::Truncate { size };
        self.guard.run("truncate", &self.path, operation, || cursor.file().truncate(size))?;
        cursor.offset = size;
        self.unwritten = UnwrittenSpace::default();
        Ok(())
    }

    fn allocate(&mut self, offset: usize, size: usize) -> io::Result<()> {
        // Allocating ahead is only an optimization; a full disk is detected when the bytes are
        // written. It must not take the last room from other files.
        if free_space(&self.path).is_ok_and(|(free, _)| !fits(size as u64, free)) {
            return Ok(());
        }
        self.cursor.file().allocate(offset as u64, size as u64)?;
        if self.cursor.file().overwrites_blocks() {
            self.unwritten.add(offset as u64..(offset + size) as u64);
        }
        Ok(())
    }
}

/// Replaces raft-engine's error text, which is the name of a system call, with the standard text
/// for the kind of the error.
fn in_plain_words(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::Other => error,
        _ if error.raw_os_error().is_some() => error,
        kind => io::Error::from(kind),
    }
}

/// Returns an error that carries the path through raft-engine, see [`storage_error`].
fn read_error(action: &'static str, path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), StorageError::io(action, path, error))
}

/// Returns the error that the guard put into `error`, or else an I/O error with `path`.
pub(super) fn storage_error(action: &'static str, path: &Path, error: io::Error) -> StorageError {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<StorageError>());
    inner.cloned().unwrap_or_else(|| StorageError::io(action, path, error))
}

/// The suffix of files with appended records. Their names have numbers of a fixed width.
const APPEND_SUFFIX: &str = "raftlog";

/// More than one, because other threads of the process may be waiting for file descriptors, too.
const SPARES: usize = 4;

const AFTER_FAILURE: &str = "a disk operation of the log failed";
