//! Files and folders of a member: accessible for their owner only, durable, never reached through
//! symbolic links, with errors that contain the path.
//!
//! RocksDB and raft-engine create their own files, with permissions that let everyone read them.
//! They are in folders that are created here, which only their owner can enter.
//!
//! Sync only with the methods of [`File`]. On macOS they use `F_FULLFSYNC`, while `fsync` leaves
//! the bytes in the cache of the drive.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FlockOperation, OFlags, flock};
use rustix::io::Errno;

use crate::StorageError;
pub use crate::bit_flip::correct_small_file;
pub use crate::scrub::reading::evict;

/// Makes the names in a folder durable: files that were created, renamed or removed in it.
///
/// # Errors
///
/// [`StorageError::Io`].
pub fn sync_folder(path: &Path) -> Result<(), StorageError> {
    let folder = File::open(path).map_err(|error| StorageError::io("open", path, error))?;
    folder.sync_all().map_err(|error| StorageError::io("sync", path, error))
}

/// Makes the names of the folders above `path` durable, as far as this user may read them. An
/// earlier run may have created them and crashed before it could do that.
///
/// # Errors
///
/// [`StorageError::Io`].
pub fn sync_ancestors(path: &Path) -> Result<(), StorageError> {
    let path = path.canonicalize().map_err(|error| StorageError::io("open", path, error))?;
    for folder in path.ancestors().skip(1) {
        match File::open(folder) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            Err(error) => return Err(StorageError::io("open", folder, error)),
            Ok(open) => match open.sync_all() {
                Err(error) if lacks_sync(&error) => {}
                result => result.map_err(|error| StorageError::io("sync", folder, error))?,
            },
        }
    }
    Ok(())
}

/// Returns whether the error is that of a read-only or virtual file system, which has nothing to
/// sync. The root of macOS is read-only, and its file systems refuse `F_FULLFSYNC` in several ways.
fn lacks_sync(error: &io::Error) -> bool {
    match Errno::from_io_error(error) {
        Some(Errno::INVAL) => true,
        Some(Errno::NOTSUP | Errno::NOTTY | Errno::ROFS) => cfg!(target_vendor = "apple"),
        _ => false,
    }
}

/// Creates a folder and its missing parents, durably and accessible for their owner only.
///
/// # Errors
///
/// [`StorageError::Io`].
pub fn create_folder(path: &Path) -> Result<(), StorageError> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    if let Some(parent) = parent {
        create_folder(parent)?;
    }
    match DirBuilder::new().mode(0o700).create(path) {
        // Another thread or process has created it meanwhile.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
        result => result.map_err(|error| StorageError::io("create", path, error))?,
    }
    sync_folder(parent.unwrap_or(Path::new(".")))
}

/// Returns whether the folder of an open store was removed, but not the folder that contained it.
pub(crate) fn is_removed(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false)) && path.parent().is_some_and(Path::is_dir)
}

/// Removes a folder with its content; does nothing if there is none.
///
/// # Errors
///
/// [`StorageError::Io`].
pub fn remove_folder(path: &Path) -> Result<(), StorageError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StorageError::io("remove", path, error))
        }
        _ => Ok(()),
    }
}

/// Returns the options for files of a member: new ones are accessible for their owner only, and
/// symbolic links are refused.
pub(crate) fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600).custom_flags(NO_LINKS);
    options
}

/// Creates the lock file `path` if it is missing, and locks it until it is closed, against other
/// processes and other members in this process.
///
/// # Errors
///
/// [`StorageError::Locked`] with the folder that contains the file; [`StorageError::Io`].
pub fn lock_file(path: &Path) -> Result<File, StorageError> {
    let file = options().create(true).append(true).open(path);
    let file = file.map_err(|error| StorageError::io("open", path, error))?;
    lock(file, path, FlockOperation::NonBlockingLockExclusive)
}

/// Locks the file `path` against [`lock_file`] without writing to it; `None` if it is missing.
/// Applications must not use it.
///
/// # Errors
///
/// As [`lock_file`].
pub fn lock_file_shared(path: &Path) -> Result<Option<File>, StorageError> {
    match options().read(true).open(path) {
        Ok(file) => lock(file, path, FlockOperation::NonBlockingLockShared).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::io("open", path, error)),
    }
}

fn lock(file: File, path: &Path, operation: FlockOperation) -> Result<File, StorageError> {
    for _ in 0..LOCK_ATTEMPTS {
        match flock(&file, operation) {
            Ok(()) => return Ok(file),
            Err(Errno::WOULDBLOCK) => std::thread::sleep(LOCK_RETRY_INTERVAL),
            Err(error) => return Err(StorageError::io("lock", path, error.into())),
        }
    }
    Err(StorageError::Locked { path: path.parent().unwrap_or(path).into() })
}

/// A child process that another thread starts shares all locks until it runs its program. So a lock
/// can outlast its owner for a moment.
const LOCK_ATTEMPTS: u32 = 50;
const LOCK_RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(10);

/// Returns the content of a small file, or `None` if there is no such file.
///
/// # Errors
///
/// [`StorageError::Corrupt`] if it has more than 16 MiB, far more than any file that is read this
/// way; [`StorageError::Io`].
pub fn read_file(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    let file = match options().read(true).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StorageError::io("open", path, error)),
    };
    let mut content = Vec::new();
    let read = file.take(SMALL_FILE_SIZE_MAX + 1).read_to_end(&mut content);
    let size = read.map_err(|error| StorageError::io("read", path, error))? as u64;
    if size > SMALL_FILE_SIZE_MAX {
        let detail = "the file has more than 16 MiB".to_owned();
        return Err(StorageError::Corrupt { path: path.into(), offset: size, detail });
    }
    Ok(Some(content))
}

/// Replaces `folder/name` with `content` atomically: after a crash the file has either its old or
/// its new content. Uses the temporary file `folder/name.new`.
///
/// # Errors
///
/// [`StorageError::Io`]; the file then has either its old or its new content, too.
pub fn replace_file(folder: &Path, name: &str, content: &[u8]) -> Result<(), StorageError> {
    let path = folder.join(name);
    let draft = folder.join(format!("{name}.new"));
    // Opened first, so that a lack of file descriptors is detected before anything has changed.
    let names = File::open(folder).map_err(|error| StorageError::io("open", folder, error))?;
    let file = options().create(true).write(true).truncate(true).open(&draft);
    let mut file = file.map_err(|error| StorageError::io("create", &draft, error))?;
    file.write_all(content).map_err(|error| StorageError::io("write", &draft, error))?;
    file.sync_all().map_err(|error| StorageError::io("sync", &draft, error))?;
    drop(file);
    fs::rename(&draft, &path).map_err(|error| StorageError::io("rename", &path, error))?;
    names.sync_all().map_err(|error| StorageError::io("sync", folder, error))
}

/// Refuses a folder that contains symbolic links, for libraries that would follow them.
#[cfg(feature = "durable")]
pub(crate) fn refuse_links(folder: &Path) -> Result<(), StorageError> {
    let failed = |error| StorageError::io("list", folder, error);
    for entry in fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if entry.file_type().map_err(failed)?.is_symlink() {
            let error = io::Error::other("symbolic links are not allowed");
            return Err(StorageError::io("open", entry.path(), error));
        }
    }
    Ok(())
}

/// Makes the operating system refuse a path if its last component is a symbolic link.
const NO_LINKS: i32 = OFlags::NOFOLLOW.bits().cast_signed();

/// The largest size of a small file. Such files have a few lines, and grow only with the number of
/// members.
const SMALL_FILE_SIZE_MAX: u64 = 16 << 20;

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn new_files_and_folders_are_accessible_for_their_owner_only() {
        let base = tempfile::tempdir().unwrap();
        let folder = base.path().join("a/b");
        create_folder(&folder).unwrap();
        replace_file(&folder, "FILE", b"content").unwrap();
        let lock = lock_file(&folder.join("LOCK")).unwrap();
        let again = lock_file(&folder.join("LOCK"));
        assert!(matches!(again, Err(StorageError::Locked { path }) if path == folder));
        drop(lock);
        assert_eq!([mode(&base.path().join("a")), mode(&folder)], [0o700; 2]);
        assert_eq!([mode(&folder.join("FILE")), mode(&folder.join("LOCK"))], [0o600; 2]);
        assert_eq!(read_file(&folder.join("FILE")).unwrap().as_deref(), Some(&b"content"[..]));
        assert_eq!(read_file(&folder.join("none")).unwrap(), None);
        sync_ancestors(&folder).unwrap();
    }

    #[test]
    fn symbolic_links_are_refused_and_their_targets_unchanged() {
        let base = tempfile::tempdir().unwrap();
        let precious = base.path().join("precious");
        fs::write(&precious, "precious").unwrap();
        for name in ["LOCK", "FILE", "FILE.new"] {
            symlink(&precious, base.path().join(name)).unwrap();
        }
        assert!(matches!(lock_file(&base.path().join("LOCK")), Err(StorageError::Io { .. })));
        assert!(matches!(read_file(&base.path().join("FILE")), Err(StorageError::Io { .. })));
        assert!(replace_file(base.path(), "FILE", b"new").is_err());
        assert_eq!(fs::read(&precious).unwrap(), b"precious");
    }
}
