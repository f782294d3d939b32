//! Reserved disk space that is released when the disk is full.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use quorate_types::ByteSize;
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open, statvfs};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::StorageError;
use crate::files::options;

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
        let folder = self.path.parent().unwrap_or(Path::new("."));
        let free =
            statvfs(folder).map_err(|error| StorageError::io("open", folder, error.into()))?;
        let free = free.f_bavail.saturating_mul(free.f_frsize);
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

    /// Returns whether a disk quota leaves less than the size of the reserve. The free space does
    /// not show that, so a file without a name is allocated and dropped.
    fn exceeds_quota(&self, folder: &Path) -> bool {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let size = getrlimit(Resource::Fsize).current.unwrap_or(u64::MAX).min(self.size.bytes());
        let allocate = |file| fallocate(file, FallocateFlags::empty(), 0, size);
        open(folder, flags, Mode::empty()).and_then(allocate) == Err(Errno::DQUOT)
    }

    fn set_aside(&self) -> io::Result<()> {
        let file = options().create_new(true).write(true).open(&self.path)?;
        Ok(fallocate(&file, FallocateFlags::empty(), 0, self.size.bytes())?)
    }
}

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
