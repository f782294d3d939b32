//! Reserved disk space that is released when the disk is full.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_types::ByteSize;
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open, statvfs};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::StorageError;
use crate::files::options;
use crate::space::Disk;

/// A file without content that only occupies disk space.
///
/// A store cannot be opened without writing a little. On a full disk, removing this file makes room
/// for that, so that the existing data can be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reserve {
    path: PathBuf,
    size: ByteSize,
}

impl Reserve {
    /// Returns the reserve `folder/RESERVE` with `size`. The file is created when there is room for
    /// it.
    pub fn in_folder(folder: &Path, size: ByteSize) -> Self {
        Self { path: folder.join("RESERVE"), size }
    }

    /// Returns whether the disk is full, which means that less space is free than the size of the
    /// reserve. In that case the reserve is released; otherwise it is created if it is missing and
    /// the file system supports that.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] if the free space cannot be determined, or the reserve not be released.
    pub fn take(&self) -> Result<bool, StorageError> {
        let folder = self.folder();
        let (free, _) = free_space(folder)?;
        let is_there = fs::symlink_metadata(&self.path).is_ok();
        if free < self.size.bytes() || self.exceeds_quota(folder) {
            if is_there {
                fs::remove_file(&self.path)
                    .map_err(|error| StorageError::io("remove", &self.path, error))?;
            }
            return Ok(true);
        }
        // The reserve must not fill the disk itself.
        if !is_there && free >= 4 * self.size.bytes() && self.set_aside().is_err() {
            // Not every file system supports this, and a process may have a limit for the size of
            // its files.
            let _ = fs::remove_file(&self.path);
        }
        Ok(false)
    }

    /// Calls [`Self::take`], and returns the disk of the folder. Not for applications.
    ///
    /// # Errors
    ///
    /// As [`Self::take`].
    #[doc(hidden)]
    pub fn into_disk(self) -> Result<Arc<dyn Disk>, StorageError> {
        let is_full = self.take()?;
        let (_, capacity) = free_space(self.folder())?;
        let may_exceed_quota = AtomicBool::new(is_full);
        let has_reserve = self.path.exists() || is_full && capacity / 4 > self.size.bytes();
        let has_reserve = AtomicBool::new(has_reserve);
        Ok(Arc::new(FolderDisk { reserve: self, capacity, may_exceed_quota, has_reserve }))
    }

    fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("."))
    }

    /// Returns whether a disk quota leaves less than the size of the reserve. The free space does
    /// not show that, so a file without a name is allocated and dropped.
    fn exceeds_quota(&self, folder: &Path) -> bool {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let size = file_size_max().min(self.size.bytes());
        let allocate = |file| fallocate(file, FallocateFlags::empty(), 0, size);
        open(folder, flags, Mode::empty()).and_then(allocate) == Err(Errno::DQUOT)
    }

    fn set_aside(&self) -> io::Result<()> {
        if file_size_max() < self.size.bytes() {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let file = options().create(true).write(true).open(&self.path)?;
        Ok(fallocate(&file, FallocateFlags::empty(), 0, self.size.bytes())?)
    }
}

/// The disk of a data folder.
#[derive(Debug)]
struct FolderDisk {
    reserve: Reserve,
    capacity: u64,
    /// Whether a disk quota may have been used up ever since the opening.
    may_exceed_quota: AtomicBool,
    /// Whether the disk is large enough for a reserve, and supports it.
    has_reserve: AtomicBool,
}

impl Disk for FolderDisk {
    fn capacity(&self) -> u64 {
        self.capacity
    }

    fn free(&self) -> u64 {
        let (folder, size) = (self.reserve.folder(), self.reserve.size.bytes());
        // If the disk has failed, a write reports that.
        let free = free_space(folder).map_or(self.capacity, |(free, _)| free);
        if free >= size && self.may_exceed_quota.load(Ordering::Relaxed) {
            if self.reserve.exceeds_quota(folder) {
                // The quota does not say how much of the released reserve is left.
                return size / 5;
            }
            self.may_exceed_quota.store(false, Ordering::Relaxed);
        }
        free
    }

    fn reserve_missing(&self) -> u64 {
        if !self.has_reserve.load(Ordering::Relaxed) {
            return 0;
        }
        let size = fs::symlink_metadata(&self.reserve.path).map_or(0, |file| file.len());
        self.reserve.size.bytes().saturating_sub(size)
    }

    fn shrink_reserve(&self) {
        if self.reserve_missing() == 0 {
            // Without a reserve there is nothing to free.
            let file = options().write(true).open(&self.reserve.path);
            let _ = file.and_then(|file| file.set_len(self.reserve.size.bytes() / 2));
        }
    }

    fn refill_reserve(&self) {
        if self.reserve_missing() == 0 {
            return;
        }
        // Other failures may pass, and the next call tries again.
        let is_final = |error: io::Error| {
            matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::FileTooLarge)
        };
        if self.reserve.set_aside().is_err_and(is_final) {
            self.has_reserve.store(false, Ordering::Relaxed);
        }
    }
}

/// Returns the free bytes and the capacity of the file system of `folder`. One that reports no
/// capacity has no limit.
pub(crate) fn free_space(folder: &Path) -> Result<(u64, u64), StorageError> {
    let found = statvfs(folder).map_err(|error| StorageError::io("open", folder, error.into()))?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize).min(CAPACITY_MAX);
    Ok(match found.f_blocks {
        0 => (CAPACITY_MAX, CAPACITY_MAX),
        blocks => (bytes(found.f_bavail), bytes(blocks)),
    })
}

fn file_size_max() -> u64 {
    getrlimit(Resource::Fsize).current.unwrap_or(u64::MAX)
}

/// More than any disk has. Sums of such sizes do not overflow.
const CAPACITY_MAX: u64 = 1 << 56;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_created_and_released() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = Reserve::in_folder(folder.path(), ByteSize::mib(1));
        assert!(!reserve.take().unwrap());
        assert_eq!(fs::metadata(&reserve.path).unwrap().len(), 1 << 20);
        assert!(!reserve.take().unwrap());
        // No disk has that much space.
        let greater = Reserve { size: ByteSize::new(u64::MAX / 8), ..reserve };
        assert!(greater.take().unwrap());
        assert!(!greater.path.exists());
    }
}
