//! Runs the same tests on live members: with their own threads, the real clock, real stores, and an
//! in-process network with the faults of the same plan.
//!
//! A live run finds bugs only by chance: it cannot be repeated, and the inside of its members is
//! not visible. Its purpose is to show that the simulation omits nothing.

mod cluster;
mod execution;
mod nemesis;
mod scene;

use std::path::PathBuf;

pub(crate) use self::execution::run_live;

/// Storage of the members of a live run.
#[derive(Clone, Debug)]
pub struct Live {
    pub(crate) folder: Option<PathBuf>,
}

impl Live {
    /// Creates members that keep their data in memory. A crash loses nothing, because the process
    /// continues.
    pub fn in_memory() -> Self {
        Self { folder: None }
    }

    /// Creates members that keep their data in a folder, which is created if necessary. Each seed
    /// uses its own subfolder, which is removed after a successful run. Needs the feature
    /// `rocksdb`.
    #[cfg(feature = "rocksdb")]
    pub fn in_folder(folder: impl Into<PathBuf>) -> Self {
        Self { folder: Some(folder.into()) }
    }
}
