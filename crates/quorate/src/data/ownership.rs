//! Keeps a data folder usable for its service when root repairs, converts or restores it.

use std::ffi::CStr;
use std::fs;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags, Uid};
use rustix::fs::{fchown, fstat, open, openat, statat};
use rustix::io::Errno;
use tracing::warn;

use super::folder::is_of_member;

/// The user that a data folder belongs to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FolderOwner {
    user: Uid,
    group: Gid,
}

/// Gives root's files in a data folder to its owner: when it is created, and when it is dropped.
#[derive(Debug)]
pub(crate) struct OwnerGuard {
    path: PathBuf,
    owner: FolderOwner,
}

impl FolderOwner {
    /// Returns the owner if it is another user, and this process is root. `LOCK` is the one file
    /// that is never replaced. The folder itself may be the root of a volume, and belong to root.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let found = fs::symlink_metadata(path.join("LOCK")).or_else(|_| fs::metadata(path)).ok()?;
        let owner = Self { user: Uid::from_raw(found.uid()), group: Gid::from_raw(found.gid()) };
        (rustix::process::geteuid().is_root() && !owner.user.is_root()).then_some(owner)
    }

    /// Takes over the entries of a folder. The owner can replace them meanwhile, so this works on
    /// open files, follows links only to the owner's folders, and leaves files with a second name.
    fn take_entries(self, folder: &OwnedFd, depth: u32) -> Result<(), Errno> {
        for entry in Dir::read_from(folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_own = depth > 0 || name.to_str().is_ok_and(is_of_member);
            if !is_own || name == c"." || name == c".." {
                continue;
            }
            match self.take(folder, name, depth) {
                Ok(()) | Err(Errno::NOENT) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn take(self, folder: &OwnedFd, name: &CStr, depth: u32) -> Result<(), Errno> {
        let kind =
            FileType::from_raw_mode(statat(folder, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode);
        // A store may be on another disk.
        let is_link = kind.is_symlink() && depth == 0 && (name == c"log" || name == c"state");
        if !kind.is_dir() && !kind.is_file() && !is_link {
            return Ok(());
        }
        let flags = if is_link { OFlags::DIRECTORY } else { OFlags::NOFOLLOW | OFlags::NONBLOCK };
        let file = openat(folder, name, flags | OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
        let found = fstat(&file)?;
        if is_link && found.st_uid != self.user.as_raw() {
            return Ok(());
        }
        let is_folder = FileType::from_raw_mode(found.st_mode).is_dir();
        if is_folder && depth < DEPTH_MAX {
            self.take_entries(&file, depth + 1)?;
        }
        if found.st_uid == 0 && (is_folder || found.st_nlink == 1) {
            fchown(&file, Some(self.user), Some(self.group))?;
            File::from(file)
                .sync_all()
                .map_err(|it| Errno::from_io_error(&it).unwrap_or(Errno::IO))?;
        }
        Ok(())
    }
}

impl OwnerGuard {
    /// Hands over a new `LOCK`, and what a killed command has left. The folder must be locked.
    pub(crate) fn begin(path: &Path, owner: FolderOwner) -> Self {
        let handover = Self { path: path.to_owned(), owner };
        handover.run();
        handover
    }

    fn run(&self) {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let folder = open(&self.path, flags, Mode::empty());
        if let Err(error) = folder.and_then(|folder| self.owner.take_entries(&folder, 0)) {
            let folder = self.path.display();
            warn!(%folder, %error, "cannot give new files to the owner of the data folder");
        }
    }
}

impl Drop for OwnerGuard {
    fn drop(&mut self) {
        self.run();
    }
}

/// The deepest files are those of `state/generation-N`.
const DEPTH_MAX: u32 = 2;
