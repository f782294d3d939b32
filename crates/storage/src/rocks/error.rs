//! Translation of RocksDB's errors.

use std::io;
use std::path::{Path, PathBuf};

use rocksdb::ErrorKind;

use crate::StorageError;
use crate::descriptors::is_about_lack;

/// Translates `error`, which occurred during `action` on the database in `path`.
pub(super) fn translate(action: &'static str, path: &Path, error: &rocksdb::Error) -> StorageError {
    let message = error.as_ref();
    match error.kind() {
        // RocksDB may call a file damaged that it cannot open.
        _ if is_about_lack(message) => {
            StorageError::io(action, path, io::Error::other(message.to_owned()))
        }
        ErrorKind::Corruption => corrupt(path, message),
        ErrorKind::IOError if is_lock_conflict(message) => {
            StorageError::Locked { path: path.into() }
        }
        // The folder exists, but the database is missing or incomplete.
        ErrorKind::InvalidArgument if message.contains("does not exist") => corrupt(path, message),
        ErrorKind::IOError if action == "open" && message.contains("No such file") => {
            corrupt(path, message)
        }
        _ => {
            let kind = if is_disk_full(message) {
                io::ErrorKind::StorageFull
            } else {
                io::ErrorKind::Other
            };
            let file = file_in(path, message).unwrap_or_else(|| path.into());
            StorageError::io(action, file, io::Error::new(kind, message.to_owned()))
        }
    }
}

/// Does the same for scrubbing, to which a missing file or an unreadable sector is damage.
pub(super) fn translate_scrubbed(path: &Path, error: &rocksdb::Error) -> StorageError {
    match error.as_ref().contains("Input/output error") {
        true => corrupt(path, error.as_ref()),
        false => translate("open", path, error),
    }
}

fn corrupt(path: &Path, message: &str) -> StorageError {
    if message.contains(DAMAGED_TABLE) {
        // RocksDB's message blames the manifest instead.
        let detail = format!("one of the table files is damaged: {DAMAGED_TABLE}");
        return StorageError::Corrupt { path: path.into(), offset: 0, detail };
    }
    StorageError::Corrupt {
        path: file_in(path, message).unwrap_or_else(|| path.into()),
        offset: offset_in(message).unwrap_or(0),
        detail: message.to_owned(),
    }
}

fn is_lock_conflict(message: &str) -> bool {
    message.contains("lock hold by current process")
        || (message.contains("While lock file") && !message.contains("No locks available"))
}

fn is_disk_full(message: &str) -> bool {
    message.contains("No space left on device") || message.contains("Disk quota exceeded")
}

/// Returns the file of the database that `message` names, if any. RocksDB writes the complete path,
/// or for some errors only the file's name after a slash.
fn file_in(path: &Path, message: &str) -> Option<PathBuf> {
    let folder = path.to_str()?;
    let is_end = |c: char| c.is_whitespace() || matches!(c, ':' | ',' | ';');
    if let Some(start) = message.find(folder) {
        let name = &message[start + folder.len()..];
        let name = &name[..name.find(is_end).unwrap_or(name.len())];
        let name = name.trim_matches(['/', '.']);
        return (!name.is_empty()).then(|| path.join(name));
    }
    let word = message.split(is_end).find(|word| word.ends_with(".sst"))?;
    Some(path.join(Path::new(word).file_name()?))
}

/// Returns the number after the word "offset".
fn offset_in(message: &str) -> Option<u64> {
    let mut words = message.split_whitespace();
    words.find(|word| *word == "offset")?;
    words.next()?.trim_end_matches([',', '.', ';']).parse().ok()
}

/// RocksDB's message for a table file with damaged metadata, which does not name the file.
const DAMAGED_TABLE: &str = "properties unsorted";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_are_full_disks_and_missing_locks_are_no_conflict() {
        assert!(is_disk_full("IO error: While appending to file: 1.sst: Disk quota exceeded"));
        assert!(is_lock_conflict("While lock file: LOCK: Resource temporarily unavailable"));
        assert!(!is_lock_conflict("While lock file: LOCK: No locks available"));
        let error = StorageError::io("write", "log", rustix::io::Errno::DQUOT.into());
        let StorageError::Io { cause, .. } = error else { panic!("{error}") };
        assert_eq!(cause.kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn messages_of_rocksdb_give_file_and_offset() {
        fn check(message: &str, file: Option<&str>, offset: Option<u64>) {
            let folder = Path::new("/data/state/generation-1");
            assert_eq!(file_in(folder, message), file.map(|file| folder.join(file)), "{message}");
            assert_eq!(offset_in(message), offset, "{message}");
        }
        check(
            "Corruption: block checksum mismatch: stored = 5, computed = 6, type = 4  in \
             /data/state/generation-1/000011.sst offset 4081 size 120",
            Some("000011.sst"),
            Some(4081),
        );
        check(
            "Corruption: Can't access /000012.sst: IO error: No such file or directory: While open",
            Some("000012.sst"),
            None,
        );
        check("Corruption: truncated record", None, None);
    }
}
