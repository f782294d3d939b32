//! The real folders of processes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use tempfile::TempDir;

use super::executor::ProcessId;
use super::local::run_local;
use super::{journal, machines};
use crate::violation::Violation;

#[derive(Default)]
struct RunFolders {
    root: Option<TempDir>,
    /// The processes that have asked for theirs.
    users: BTreeSet<ProcessId>,
}

run_local! {
    static FOLDERS: RefCell<RunFolders>;
}

/// Returns the folder of a process. The first call fills it with what the volume has.
pub(super) fn open(process: ProcessId) -> io::Result<PathBuf> {
    FOLDERS.with_borrow_mut(|RunFolders { root, users }| {
        let root = match root {
            Some(root) => root,
            None => root.insert(TempDir::with_prefix("quorate-run-")?),
        };
        let folder = root.path().join(process.machine.to_string());
        if machines::is_running(process) && users.insert(process) {
            if folder.exists() {
                fs::remove_dir_all(&folder)?;
            }
            match machines::with(process.machine, |it| it.volume.files.take()) {
                Some(saved) => fs::rename(saved, &folder)?,
                None => fs::create_dir(&folder)?,
            }
        }
        Ok(folder)
    })
}

/// Gives the volume a copy, which the destructors and threads of an ended process cannot change.
pub(super) fn save(process: ProcessId) {
    if !FOLDERS.with_borrow_mut(|folders| folders.users.remove(&process)) {
        return;
    }
    let saved = open(process).and_then(|folder| {
        let saved = folder.with_extension(process.start.to_string());
        folder.exists().then(|| copy(&folder, &saved).map(|()| saved)).transpose()
    });
    match saved {
        Ok(saved) => machines::with(process.machine, |it| it.volume.files = saved),
        Err(error) => {
            let text = format!("The folder of a process cannot be copied: {error}");
            journal::fail(Violation::new(journal::ESCAPE, text));
        }
    }
}

/// Removes the part of a path from a text that differs between two runs.
pub(super) fn without_root(text: String) -> String {
    FOLDERS.with_borrow(|folders| match &folders.root {
        Some(root) => text.replace(&*root.path().to_string_lossy(), "/volumes"),
        None => text,
    })
}

pub(super) fn remove_all() {
    drop(FOLDERS.take());
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        match entry.file_type()? {
            kind if kind.is_dir() => copy(&entry.path(), &target)?,
            kind if kind.is_file() => _ = fs::copy(entry.path(), target)?,
            _ => fs::hard_link(entry.path(), target)?,
        }
    }
    Ok(())
}
