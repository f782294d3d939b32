//! A temporary copy of a data folder. Opening a store writes to it, so calls that only read open a
//! copy.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf, absolute};

use quorate_mvcc::StoreError;
use quorate_storage::StorageError;
use quorate_storage::files::lock_file_shared;
use tempfile::TempDir;

use super::RepairError;
use crate::data::folder::{is_of_member, owner};
use crate::error::OpenError;

/// The copy. It is removed when this is dropped. No member can open the original before that.
pub(super) struct FolderCopy {
    folder: TempDir,
    original: PathBuf,
    /// A copy of a folder may lack the file.
    _lock: Option<File>,
}

impl FolderCopy {
    /// Copies a data folder. RocksDB's table files never change, and can be larger than the
    /// temporary folder, so the copy has symbolic links to them.
    pub(super) fn of(path: &Path) -> Result<Self, OpenError> {
        owner(path)?;
        let lock = lock_file_shared(&path.join("LOCK"))?;
        let scratch = tempfile::env::temp_dir();
        // The copy contains secrets.
        let private = Permissions::from_mode(0o700);
        let folder =
            tempfile::Builder::new().prefix("quorate-").permissions(private).tempdir_in(&scratch);
        let folder = folder.map_err(|it| StorageError::io("create a folder in", scratch, it))?;
        for name in names(path)? {
            let is_needed = |name: &str| {
                is_of_member(name) && !["LOCK", "RESERVE", "state-new", "state-old"].contains(&name)
            };
            if name.to_str().is_some_and(is_needed) {
                copy(&path.join(&name), &folder.path().join(&name), DEPTH_MAX)?;
            }
        }
        Ok(Self { folder, original: path.to_owned(), _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn original(&self) -> &Path {
        &self.original
    }

    /// Names the original where an error about its content names the copy.
    pub(super) fn about_original(&self, mut error: RepairError) -> RepairError {
        let path = match &mut error {
            RepairError::Open(
                OpenError::Unfinished { path, .. } | OpenError::NewerFormat { path, .. },
            ) => path,
            RepairError::Open(OpenError::Storage(cause))
            | RepairError::Store(StoreError::Storage(cause))
            | RepairError::Log(cause) => match cause {
                StorageError::Corrupt { path, detail, .. } => {
                    let original = self.original.to_string_lossy();
                    *detail = detail.replace(&*self.path().to_string_lossy(), &original);
                    path
                }
                StorageError::Outdated { path, .. } | StorageError::Foreign { path, .. } => path,
                _ => return error,
            },
            _ => return error,
        };
        if let Ok(rest) = path.strip_prefix(self.path()) {
            *path = self.original.iter().chain(rest).collect();
        }
        error
    }
}

fn names(folder: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let list = || -> io::Result<_> {
        fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().into())).collect()
    };
    list().map_err(|error| StorageError::io("list", folder, error))
}

fn copy(from: &Path, to: &Path, depth: usize) -> Result<(), StorageError> {
    let unreadable = |error| StorageError::io("read", from, error);
    let unwritable = |error| StorageError::io("write the temporary copy", to, error);
    let kind = fs::metadata(from).map_err(unreadable)?.file_type();
    if kind.is_dir() && depth > 0 {
        fs::create_dir(to).map_err(unwritable)?;
        for name in names(from)? {
            copy(&from.join(&name), &to.join(&name), depth - 1)?;
        }
    } else if from.is_symlink() {
        // As a member does.
        return Err(unreadable(io::Error::other("symbolic links are not allowed")));
    } else if kind.is_file() && is_table(from) {
        symlink(absolute(from).map_err(unreadable)?, to).map_err(unwritable)?;
    } else if kind.is_file() {
        // Unlike `fs::copy`, this makes the copy of a read-only file writable.
        let mut copy = File::create(to).map_err(unwritable)?;
        let copied = io::copy(&mut File::open(from).map_err(unreadable)?, &mut copy);
        copied.map_err(|error| match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => unwritable(error),
            _ => unreadable(error),
        })?;
    }
    Ok(())
}

/// Returns whether a file is a table of a database. RocksDB opens those of an interrupted ingestion
/// for writing, which are in another folder.
fn is_table(path: &Path) -> bool {
    let folder = path.parent().and_then(Path::file_name).unwrap_or_default();
    path.extension().is_some_and(|extension| extension == "sst")
        && folder.as_encoded_bytes().starts_with(b"generation-")
}

/// The deepest files are those of `state/generation-N`. Links to folders may form a cycle.
const DEPTH_MAX: usize = 2;
