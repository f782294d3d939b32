//! Retries while the process has no free file descriptors, or the disk has no room.
//!
//! Without descriptors, the operating system refuses to open a file before anything has changed.
//! The application's connections may be the cause, and most of them end soon. So this is not a disk
//! failure, and an open store waits and retries. A store that is still being opened fails at once,
//! since its caller can handle the error.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use rustix::io::Errno;

use crate::StorageError;
use crate::space::{Disk, is_full};

/// Whether a store waits for file descriptors and for room. Clones share the state.
#[derive(Clone, Default, Debug)]
pub(crate) struct WaitPolicy {
    is_open: Arc<AtomicBool>,
    /// Without it, a full disk is a failure.
    disk: Arc<OnceLock<Arc<dyn Disk>>>,
}

/// File descriptors that are reserved for a library that cannot wait: dropping this frees them for
/// it.
#[derive(Default, Debug)]
pub(crate) struct SpareFiles {
    _files: Vec<File>,
}

impl WaitPolicy {
    /// Enables the waiting, since the store is open now.
    pub(crate) fn begin(&self) {
        self.is_open.store(true, Ordering::Relaxed);
    }

    /// Enables the waiting for room on `disk`.
    pub(crate) fn begin_on(&self, disk: Arc<dyn Disk>) {
        self.disk.get_or_init(|| disk);
    }

    #[cfg(feature = "rocksdb")]
    pub(crate) fn waits_for_room(&self) -> bool {
        self.disk.get().is_some()
    }

    /// Repeats `attempt` while the disk is full, each time when `size` bytes fit.
    pub(crate) fn repeat_with_room<T>(
        &self,
        size: impl Fn() -> u64,
        mut attempt: impl FnMut() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let waits = || self.disk.get().is_some_and(|disk| disk.wait_for(size().max(1)));
        loop {
            match self.repeat(&mut attempt) {
                Err(error) if is_full(&error) && waits() => {}
                result => return result,
            }
        }
    }

    /// Repeats a small or urgent write of `size` bytes while the disk is full. It uses the reserve
    /// before it waits.
    pub(crate) fn repeat_with_reserve<T>(
        &self,
        size: u64,
        mut attempt: impl FnMut() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let finds_room = || self.disk.get().is_some_and(|it| it.draw(size) || it.wait_for(0));
        loop {
            match self.repeat(&mut attempt) {
                Err(error) if is_full(&error) && finds_room() => {}
                result => return result,
            }
        }
    }

    /// Repeats `attempt` while it fails for lack of file descriptors. Such a failure must have
    /// changed nothing.
    pub(crate) fn repeat<T, E: ResourceError>(
        &self,
        mut attempt: impl FnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut deadline = None;
        loop {
            let error = match attempt() {
                Err(error) if error.is_lack() && self.is_open.load(Ordering::Relaxed) => error,
                result => return result,
            };
            let now = Instant::now();
            if now >= *deadline.get_or_insert(now + WAIT_MAX) {
                return Err(error);
            }
            thread::sleep(PAUSE);
        }
    }

    /// Waits until `count` file descriptors are free, and holds them. Returns none while the store
    /// is being opened.
    pub(crate) fn spares(&self, folder: &Path, count: usize) -> io::Result<SpareFiles> {
        if !self.is_open.load(Ordering::Relaxed) {
            return Ok(SpareFiles::default());
        }
        let take = || (0..count).map(|_| File::open(folder)).collect::<io::Result<Vec<_>>>();
        Ok(SpareFiles { _files: self.repeat(take)? })
    }
}

/// An error that may mean that the process or the system has no free file descriptors.
pub(crate) trait ResourceError {
    fn is_lack(&self) -> bool;
}

impl ResourceError for io::Error {
    fn is_lack(&self) -> bool {
        let lacks = [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error);
        match self.raw_os_error() {
            Some(code) => lacks.contains(&code),
            // RocksDB passes on only the text.
            None => self.get_ref().is_some_and(|inner| is_about_lack(&inner.to_string())),
        }
    }
}

impl ResourceError for StorageError {
    fn is_lack(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if cause.is_lack())
    }
}

/// Returns whether a message contains the system's text for a lack of file descriptors.
pub(crate) fn is_about_lack(message: &str) -> bool {
    message.contains("Too many open files") || message.contains("No file descriptors available")
}

/// The longest wait; after that the store stops with the error. Closing the process waits for it,
/// too. It is a little more than the 30 s that a member must outlast.
const WAIT_MAX: Duration = Duration::from_secs(35);
/// The pause between attempts. File descriptors become free when connections end.
const PAUSE: Duration = Duration::from_millis(10);
