//! The threads of one transport, started and joined in one place.

use std::io;
use std::thread::{self, JoinHandle, ThreadId};

use parking_lot::Mutex;

/// Threads that end together. Finished ones are removed when the next one starts.
#[derive(Default)]
pub(crate) struct ThreadGroup {
    inner: Mutex<ThreadTable>,
    /// Held while joining, so that a second caller of `join` waits for the end, too.
    joining: Mutex<()>,
}

#[derive(Default)]
struct ThreadTable {
    members: Vec<ThreadEntry>,
    closed: bool,
}

struct ThreadEntry {
    id: ThreadId,
    /// Taken by the caller that joins this thread.
    handle: Option<JoinHandle<()>>,
}

impl ThreadGroup {
    /// Starts a thread, unless the group is closed or already has `limit` running threads.
    pub(crate) fn spawn(
        &self,
        name: String,
        limit: usize,
        body: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the transport is stopped"));
        }
        inner.members.retain(|m| m.handle.as_ref().is_none_or(|handle| !handle.is_finished()));
        if inner.members.len() >= limit {
            return Err(io::Error::new(
                io::ErrorKind::QuotaExceeded,
                "too many connections are open",
            ));
        }
        let handle = thread::Builder::new().name(name).spawn(body)?;
        inner.members.push(ThreadEntry { id: handle.thread().id(), handle: Some(handle) });
        Ok(())
    }

    /// Removes the calling thread from the group, so that `join` does not wait for it. Returns
    /// false if the group is closed: then the thread must end soon.
    pub(crate) fn leave(&self) -> bool {
        let own = thread::current().id();
        let mut inner = self.inner.lock();
        if !inner.closed {
            inner.members.retain(|member| member.id != own);
        }
        !inner.closed
    }

    /// Refuses further threads. The caller must make the running ones end.
    pub(crate) fn close(&self) {
        self.inner.lock().closed = true;
    }

    /// Waits until all threads have ended. When called by one of them, it returns at once: a thread
    /// cannot wait for itself.
    pub(crate) fn join(&self) {
        let own = thread::current().id();
        if self.inner.lock().members.iter().any(|member| member.id == own) {
            return;
        }
        let _joining = self.joining.lock();
        loop {
            let mut inner = self.inner.lock();
            let Some(handle) = inner.members.iter_mut().find_map(|m| m.handle.take()) else {
                break;
            };
            drop(inner);
            // A thread that panicked has printed its message to stderr, and has ended like the
            // others.
            let _ = handle.join();
        }
    }
}
