//! The entries that a replica adds to a data folder; see `docs/disk_format.md`.

mod data_aside;
mod engine_change;

use std::fs::{self, File};
use std::path::{Path, PathBuf, absolute};

use prost::Message as _;
use quorate_storage::StorageError;
use quorate_storage::files::{
    create_folder, lock_file, read_file, remove_folder, replace_file, sync_ancestors, sync_folder,
};
use quorate_supervisor::internal::{AsideKind, ReplicaNote};
use tracing::{info, warn};

use self::data_aside::DataAside;

/// A data folder, locked against other replicas.
pub(super) struct ReplicaFolder {
    path: PathBuf,
    aside: DataAside,
    _lock: File,
}

impl ReplicaFolder {
    /// Locks the folder, which is created if it does not exist.
    pub(super) fn hold(path: &Path) -> Result<Self, StorageError> {
        let path = absolute(path).map_err(|error| StorageError::io("find", path, error))?;
        create_folder(&path)?;
        let _lock = lock_file(&path.join("replica.lock"))?;
        let folder = Self { path, aside: DataAside::default(), _lock };
        sync_ancestors(&folder.path)?;
        for kind in [ASIDE, KEPT] {
            if folder.path.join(format!("{kind}-new")).exists() {
                folder.move_data(kind)?;
            }
        }
        Ok(folder)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the file by which the operator asks to continue from this replica.
    pub(super) fn order(&self) -> PathBuf {
        self.path.join(ORDER)
    }

    /// Removes that file. Returns whether it was there.
    pub(super) fn take_order(&self) -> bool {
        fs::remove_file(self.order()).is_ok() && sync_folder(&self.path).is_ok()
    }

    /// Succeeds if the disks of the folder and of its stores take a write. It always uses the same
    /// files.
    pub(super) fn probe(&self) -> Result<(), StorageError> {
        let of_stores = ["log", "state"].map(|name| self.path.join(name));
        for folder in [&self.path].into_iter().chain(of_stores.iter().filter(|it| it.is_dir())) {
            replace_file(folder, PROBE, &[])?;
            let path = folder.join(PROBE);
            fs::remove_file(&path).map_err(|error| StorageError::io("remove", &path, error))?;
        }
        Ok(())
    }

    /// Returns the note. A damaged one counts as missing.
    pub(super) fn note(&self) -> Result<ReplicaNote, StorageError> {
        let content = read_file(&self.path.join(NOTE))?.unwrap_or_default();
        let checked = content.split_last_chunk().filter(|(body, sum)| checksum(body) == **sum);
        let body = checked.and_then(|(body, _)| body.strip_prefix(&[NOTE_VERSION]));
        Ok(body.and_then(|body| ReplicaNote::decode(body).ok()).unwrap_or_default())
    }

    pub(super) fn store_note(&self, note: &ReplicaNote) -> Result<(), StorageError> {
        let body = [&[NOTE_VERSION][..], &note.encode_to_vec()].concat();
        replace_file(&self.path, NOTE, &[&body[..], &checksum(&body)].concat())
    }

    /// Moves the member's data into a new folder below this one. Of those that are replaceable,
    /// only the newest stays: the running cluster has all that they had.
    pub(super) fn put_aside(&self, kind: AsideKind) -> Result<(), String> {
        let is_kept = kind != AsideKind::Replaceable;
        let move_data = || -> Result<bool, StorageError> {
            if is_kept && self.numbers(KEPT)?.len() >= KEPT_MAX {
                return Ok(false);
            }
            for number in self.numbers(ASIDE)?.into_iter().filter(|_| !is_kept) {
                remove_folder(&self.path.join(format!("{ASIDE}-{number}")))?;
            }
            if kind == AsideKind::Unique {
                replace_file(&self.path, UNIQUE, &[])?;
            }
            self.move_data(if is_kept { KEPT } else { ASIDE }).map(|()| true)
        };
        let path = self.path.display();
        let full = || format!("{path} has {KEPT_MAX} folders `{KEPT}-*`: move them elsewhere");
        move_data().map_err(|error| error.to_string())?.then_some(()).ok_or_else(full)
    }

    /// Moves the data, or the rest of them after a crash.
    fn move_data(&self, kind: &str) -> Result<(), StorageError> {
        let _no_member = lock_file(&self.path.join("LOCK"))?;
        let draft = self.path.join(format!("{kind}-new"));
        create_folder(&draft)?;
        sync_folder(&self.path)?;
        let is_data = |name: &String| DATA.split(' ').any(|it| it == name.trim_end_matches(".new"));
        for name in self.names()?.into_iter().filter(is_data) {
            rename(&self.path.join(&name), &draft.join(&name))?;
        }
        sync_folder(&draft)?;
        let number = self.numbers(kind)?.into_iter().max().map_or(1, |last| last.saturating_add(1));
        let folder = self.path.join(format!("{kind}-{number}"));
        rename(&draft, &folder)?;
        match kind {
            KEPT => warn!(folder = %folder.display(), "put the data aside, and will keep them"),
            _ => info!(folder = %folder.display(), "put the data aside"),
        }
        sync_folder(&self.path)
    }

    fn numbers(&self, kind: &str) -> Result<Vec<u64>, StorageError> {
        let number = |name: &String| name.strip_prefix(kind)?.strip_prefix('-')?.parse().ok();
        Ok(self.names()?.iter().filter_map(number).collect())
    }

    fn names(&self) -> Result<Vec<String>, StorageError> {
        let failed = |error| StorageError::io("list", &self.path, error);
        let name = |entry: std::io::Result<fs::DirEntry>| {
            Ok(entry?.file_name().to_string_lossy().into_owned())
        };
        fs::read_dir(&self.path).and_then(|entries| entries.map(name).collect()).map_err(failed)
    }
}

fn rename(from: &Path, to: &Path) -> Result<(), StorageError> {
    fs::rename(from, to).map_err(|error| StorageError::io("rename", from, error))
}

/// Returns the bytes of the files below a folder. It follows no links, and skips errors.
fn size_of_files(folder: &Path) -> u64 {
    let mut size = 0;
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(found) if found.is_dir() => folders.push(entry.path()),
                Ok(found) => size += found.len(),
                Err(_) => {}
            }
        }
    }
    size
}

fn checksum(body: &[u8]) -> [u8; 4] {
    crc32c::crc32c(body).to_be_bytes()
}

const NOTE: &str = "replica";
const NOTE_VERSION: u8 = 1;
const ORDER: &str = "CONTINUE";
const PROBE: &str = "PROBE";
/// It marks data that may have writes which the cluster lacks, and moves with them.
const UNIQUE: &str = "UNIQUE";
const ASIDE: &str = "aside";
const KEPT: &str = "kept";

/// The entries that belong to a member. Those of the operator stay where they are.
const DATA: &str = "IDENTITY WATERMARK ADVERTISED PEERS SCRUB BACKUP REGISTRATION UNFINISHED \
                    IDENTITY-COPY UNIQUE log state state-new state-old state-damaged";

/// Each comes from a recovery by a person, which can look after it.
const KEPT_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use AsideKind::{Kept, Replaceable, Unique};

    use super::*;
    use crate::member::monitoring::problems::Problem;

    fn fill(path: &Path) {
        fs::write(path.join("IDENTITY"), "member").unwrap();
        fs::write(path.join("IDENTITY-COPY"), "member").unwrap();
        fs::create_dir(path.join("log")).unwrap();
    }

    fn folders(folder: &ReplicaFolder) -> Vec<String> {
        let mut names = folder.names().unwrap();
        names.retain(|name| folder.path.join(name).is_dir());
        names.sort();
        names
    }

    #[test]
    fn folders_put_aside_are_bounded_and_kept_ones_stay() {
        let root = tempfile::tempdir().unwrap();
        let mut folder = ReplicaFolder::hold(root.path()).unwrap();
        fs::create_dir(root.path().join("README")).unwrap();
        for kind in [Replaceable, Kept, Replaceable, Unique, Kept, Kept, Replaceable] {
            fill(root.path());
            folder.put_aside(kind).unwrap();
        }
        let problems = folder.problems_of_data_aside();
        let [Problem::UniqueDataAside { folders: unique }] = &problems[..] else {
            panic!("{problems:?}")
        };
        assert_eq!(unique, &[folder.path.join("kept-2")]);
        fill(root.path());
        assert!(folder.put_aside(Kept).unwrap_err().contains("move them elsewhere"));
        let expected = ["README", "aside-1", "kept-1", "kept-2", "kept-3", "kept-4", "log"];
        assert_eq!(folders(&folder), expected);
    }

    #[test]
    fn an_interrupted_move_is_completed() {
        let root = tempfile::tempdir().unwrap();
        fill(root.path());
        fs::create_dir(root.path().join("kept-new")).unwrap();
        fs::rename(root.path().join("IDENTITY"), root.path().join("kept-new/IDENTITY")).unwrap();
        assert_eq!(folders(&ReplicaFolder::hold(root.path()).unwrap()), ["kept-1"]);
        assert!(
            ["log", "IDENTITY", "IDENTITY-COPY"].iter().all(|it| root
                .path()
                .join("kept-1")
                .join(it)
                .exists())
        );
    }

    #[test]
    fn a_damaged_note_counts_as_missing() {
        let root = tempfile::tempdir().unwrap();
        let folder = ReplicaFolder::hold(root.path()).unwrap();
        let mut note = ReplicaNote::default();
        note.cluster = 7;
        note.predecessors.push(3);
        folder.store_note(&note).unwrap();
        assert_eq!(folder.note().unwrap(), note);
        let mut content = fs::read(root.path().join(NOTE)).unwrap();
        content[2] ^= 1;
        fs::write(root.path().join(NOTE), content).unwrap();
        assert_eq!(folder.note().unwrap(), ReplicaNote::default());
    }
}
