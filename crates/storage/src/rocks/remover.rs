//! Closes databases and removes folders that are no longer needed, on a thread of its own: the last
//! user may be a reader, and there may be gigabytes to remove.

use std::path::PathBuf;
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;
use rocksdb::DB;

use crate::descriptors::WaitPolicy;
use crate::files::remove_folder;

/// Removes folders one after another on a thread that starts with the first of them.
#[derive(Default)]
pub(super) struct Remover {
    state: Mutex<RemoverState>,
}

#[derive(Default)]
enum RemoverState {
    #[default]
    Idle,
    Running(Sender<OldRocksGeneration>, JoinHandle<()>),
    /// The engine is closed: later callers remove folders themselves.
    Closed,
}

/// A folder that is no longer needed, and its database if it is open.
pub(super) struct OldRocksGeneration {
    pub(super) database: Option<DB>,
    pub(super) path: PathBuf,
}

impl OldRocksGeneration {
    fn remove(self) {
        drop(self.database);
        // If this fails, the folder is removed when the engine is opened next time.
        let waits = WaitPolicy::default();
        waits.begin();
        let _ = waits.repeat(|| remove_folder(&self.path));
    }
}

impl Remover {
    /// Removes a folder in the background.
    pub(super) fn remove(&self, outdated: OldRocksGeneration) {
        let mut state = self.state.lock();
        if matches!(*state, RemoverState::Idle) {
            let (sender, jobs) = mpsc::channel::<OldRocksGeneration>();
            let thread = thread::Builder::new().name("quorate-state-rm".to_owned());
            if let Ok(thread) =
                thread.spawn(move || jobs.into_iter().for_each(OldRocksGeneration::remove))
            {
                *state = RemoverState::Running(sender, thread);
            }
        }
        let left = match &*state {
            RemoverState::Running(sender, _) => sender.send(outdated).err().map(|unsent| unsent.0),
            _ => Some(outdated),
        };
        drop(state);
        if let Some(outdated) = left {
            outdated.remove();
        }
    }

    /// Waits until the queued folders are removed.
    pub(super) fn close(&self) {
        let state = std::mem::replace(&mut *self.state.lock(), RemoverState::Closed);
        if let RemoverState::Running(sender, thread) = state {
            drop(sender);
            // If the thread panicked, the next opening removes the remaining folders.
            let _ = thread.join();
        }
    }
}
