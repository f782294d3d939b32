//! A disk that records all changes, can lose power and can fail, below whole programs, including
//! RocksDB.
//!
//! The program runs as a child process with a layer between it and the C library ([`shim`]). The
//! records of this layer become a [`Recording`], from which every folder can be created that a
//! power failure at any moment could leave ([`Outage`]).

mod file_tree;
mod image;
mod recording;
mod shim;

use std::path::{Path, PathBuf};

use tempfile::TempDir;

pub(crate) use self::file_tree::FileTree;
pub(crate) use self::image::{Loss, Outage};
pub(crate) use self::recording::{Change, Recording};
pub(crate) use self::shim::{Failure, conditions};
use super::process::Child;

/// A folder on a recorded disk, and the changes of a child process.
pub(crate) struct RecordedFolder {
    parent: TempDir,
    pub(crate) recording: Recording,
}

impl RecordedFolder {
    /// Runs the test `name` of this program as a child until it ends, in a folder with the content
    /// `start`; the child gets the folder as `FOLDER` in its plan.
    pub(crate) fn run(
        name: &str,
        plan: &[(&str, String)],
        start: &FileTree,
        failure: Option<&Failure>,
    ) -> Self {
        let parent = folder_in_memory();
        let folder = folder_in(&parent);
        let journal = parent.path().join("journal");
        std::fs::create_dir(&folder).expect("a new folder");
        start.write(&folder).expect("writable");
        let mut plan = plan.to_vec();
        plan.push(("FOLDER", folder.display().to_string()));
        let conditions = conditions(&folder, Some(&journal), failure);
        let run = || {
            let mut child = Child::start(name, &plan, &conditions);
            while child.line().is_some() {}
        };
        let recording = Recording::of(&folder, &journal, run).expect("readable");
        Self { parent, recording }
    }

    /// Returns the folder as the operating system sees it after the child.
    pub(crate) fn folder(&self) -> PathBuf {
        folder_in(&self.parent)
    }

    /// Checks that the recording is complete: all changes together lead to the present folder.
    pub(crate) fn check_recording(&self) {
        let (found, _) = FileTree::read(&self.folder()).expect("readable");
        let recorded = self.recording.end();
        let found = found.files();
        let recorded = recorded.files();
        assert!(found.keys().eq(recorded.keys()), "{:?} {:?}", found.keys(), recorded.keys());
        for (path, content) in found {
            // Its size is set without the C library; it has no content.
            let is_reserve = path.ends_with("/RESERVE");
            assert!(
                is_reserve || recorded[&path] == content,
                "{path} was changed in a way that was not seen"
            );
        }
    }
}

fn folder_in(parent: &TempDir) -> PathBuf {
    parent.path().join("watched")
}

/// Returns a temporary folder in memory, if the machine supports that: here nothing depends on what
/// a real disk does with a sync.
pub(crate) fn folder_in_memory() -> TempDir {
    let memory = Path::new("/dev/shm");
    let folder = if memory.is_dir() { TempDir::new_in(memory) } else { TempDir::new() };
    folder.expect("a temporary folder")
}
