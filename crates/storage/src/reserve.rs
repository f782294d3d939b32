//! Reserved disk space that is released when the disk is full.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io, thread};

use parking_lot::Mutex;
use quorate_types::ByteSize;
use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};

use crate::StorageError;
use crate::allocation::{exceeds_quota, occupy};
use crate::files::options;
use crate::space::{Disk, fits};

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
        if self.is_short(free) {
            if is_there {
                fs::remove_file(&self.path)
                    .map_err(|error| StorageError::io("remove", &self.path, error))?;
            }
            return Ok(true);
        }
        // The reserve must not fill the disk itself.
        if !is_there && free >= 4 * self.size.bytes() && self.set_aside(self.size.bytes()).is_err()
        {
            // Not every file system supports this, and a process may have a limit for the size of
            // its files.
            let _ = fs::remove_file(&self.path);
        }
        Ok(false)
    }

    /// Returns the disk of the folder, and creates the reserve if there is room. A small disk gets
    /// a smaller one. Not for applications.
    ///
    /// # Errors
    ///
    /// As [`Self::take`].
    pub fn into_disk(self) -> Result<Arc<dyn Disk>, StorageError> {
        let (free, capacity) = free_space(self.folder())?;
        let size = self.size.min(ByteSize::new(capacity / RESERVES_PER_DISK));
        let reserve = Self { size, ..self };
        let is_full = reserve.is_short(free) || reserve.take()?;
        Ok(Arc::new(FolderDisk {
            capacity,
            may_exceed_quota: AtomicBool::new(is_full),
            has_reserve: AtomicBool::new(
                reserve.path.exists() || free < 4 * size.bytes() || is_full,
            ),
            kept: (size.bytes() / 8).min(reserve.held().saturating_sub(2 * STEP)),
            lent: Mutex::default(),
            allows_waits: AtomicBool::new(false),
            reserve,
        }))
    }

    fn is_short(&self, free: u64) -> bool {
        free < self.size.bytes() || self.exceeds_quota(self.folder())
    }

    /// Returns the size of the file.
    fn held(&self) -> u64 {
        fs::symlink_metadata(&self.path).map_or(0, |file| file.len())
    }

    /// Shortens the file to `size` bytes. Returns whether it was longer.
    fn cut(&self, size: u64) -> bool {
        let cut = || options().write(true).open(&self.path)?.set_len(size);
        self.held() > size && cut().is_ok()
    }

    fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("."))
    }

    /// Returns whether a disk quota leaves less than the size of the reserve.
    fn exceeds_quota(&self, folder: &Path) -> bool {
        exceeds_quota(folder, file_size_max().min(self.size.bytes()))
    }

    fn set_aside(&self, size: u64) -> io::Result<()> {
        if file_size_max() < size {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let file = options().create(true).write(true).open(&self.path)?;
        occupy(&file, size)
    }
}

/// The disk of a data folder.
#[derive(Debug)]
struct FolderDisk {
    reserve: Reserve,
    capacity: u64,
    /// Whether a disk quota may have been used up ever since the opening.
    may_exceed_quota: AtomicBool,
    /// Whether the disk supports a reserve, as far as that is known.
    has_reserve: AtomicBool,
    /// The part of the reserve that is kept for the next opening. Each opening leaves a little to
    /// draw on, so that a member can be elected.
    kept: u64,
    /// The bytes that openings have borrowed. Locked while the size of the reserve changes.
    lent: Mutex<u64>,
    allows_waits: AtomicBool,
}

impl Disk for FolderDisk {
    fn capacity(&self) -> u64 {
        self.capacity
    }

    fn free(&self) -> u64 {
        let folder = self.reserve.folder();
        let size = self.reserve.size.bytes();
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
        self.reserve.size.bytes().saturating_sub(self.reserve.held())
    }

    fn shrink_reserve(&self) {
        let _resizing = self.lent.lock();
        self.reserve.cut(self.reserve.size.bytes() / 2);
    }

    fn refill_reserve(&self) {
        if self.reserve_missing() == 0 {
            return;
        }
        // Other failures may pass, and the next call tries again.
        let is_final = |error: io::Error| {
            matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::FileTooLarge)
        };
        let _resizing = self.lent.lock();
        if self.reserve.set_aside(self.reserve.size.bytes()).is_err_and(is_final) {
            self.has_reserve.store(false, Ordering::Relaxed);
        }
    }

    fn drawable(&self) -> u64 {
        self.reserve.held().saturating_sub(self.kept)
    }

    fn draw(&self, size: u64) -> bool {
        let _resizing = self.lent.lock();
        let rest = self.reserve.held().checked_sub(size.max(1).next_multiple_of(BLOCK));
        rest.is_some_and(|rest| rest >= self.kept && self.reserve.cut(rest))
    }

    fn lend(&self) -> bool {
        let mut lent = self.lent.lock();
        let held = self.reserve.held();
        let has_lent = self.reserve.cut(held.saturating_sub(LOAN));
        *lent += held.saturating_sub(self.reserve.held());
        has_lent
    }

    fn take_back(&self) {
        let mut lent = self.lent.lock();
        let held = self.reserve.held();
        // One step stays free for the other small files of an opening.
        for steps in 1..std::mem::take(&mut *lent) / STEP {
            if self.reserve.set_aside(held + steps * STEP).is_err() {
                self.reserve.cut(held + steps.saturating_sub(2) * STEP);
                break;
            }
        }
    }

    fn wait_for(&self, size: u64) -> bool {
        while self.allows_waits.load(Ordering::Relaxed) {
            thread::sleep(PAUSE);
            if fits(size, self.free()) {
                return true;
            }
        }
        false
    }

    fn allow_waits(&self, are_allowed: bool) {
        self.allows_waits.store(are_allowed, Ordering::Relaxed);
    }
}

/// Returns the free bytes and the capacity of the file system of `folder`. One that reports no
/// capacity has no limit.
///
/// # Errors
///
/// [`StorageError::Io`].
pub fn free_space(folder: &Path) -> Result<(u64, u64), StorageError> {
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

/// The reserve takes at most one of so many parts of a disk.
const RESERVES_PER_DISK: u64 = 16;

/// An opening borrows this much at a time, and returns it in steps.
const LOAN: u64 = 1 << 20;
const STEP: u64 = 32 << 10;

/// File systems free whole blocks, usually of this size.
const BLOCK: u64 = 4 << 10;

/// The pause between attempts on a full disk.
const PAUSE: Duration = Duration::from_millis(100);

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
