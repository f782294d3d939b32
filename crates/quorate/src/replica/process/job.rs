//! Work on a thread of its own, because a store may hang.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_raft_node::driver::contain;
use quorate_runtime::threads;

/// At most one piece of work, with a result `T`. Dropping it cancels that work.
pub(super) struct JobSlot<T>(Option<Arc<Job<T>>>);

struct Job<T> {
    is_cancelled: AtomicBool,
    result: Mutex<Option<Result<T, String>>>,
}

/// Fails once the work is cancelled.
pub(super) type GoOn<'a> = &'a dyn Fn() -> io::Result<()>;

impl<T: Send + 'static> JobSlot<T> {
    pub(super) fn new() -> Self {
        Self(None)
    }

    /// Begins `work`, and abandons the one that runs.
    pub(super) fn begin(
        &mut self,
        thread: &str,
        work: impl FnOnce(GoOn<'_>) -> T + Send + 'static,
    ) {
        self.cancel();
        let job = self.0.insert(Arc::new(Job { is_cancelled: false.into(), result: None.into() }));
        let running = job.clone();
        let started = threads::spawn(thread, move || {
            let go_on = || match running.is_cancelled.load(Ordering::Relaxed) {
                true => Err(io::Error::other("it is no longer needed")),
                false => Ok(()),
            };
            let result = contain(|| work(&go_on));
            *running.result.lock() = Some(result.ok_or_else(|| "its thread has panicked".into()));
        });
        if let Err(error) = started {
            *job.result.lock() = Some(Err(error.to_string()));
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.0.as_ref().is_some_and(|job| job.result.lock().is_none())
    }

    /// Returns once the result of the work, or why its thread has failed.
    pub(super) fn take(&mut self) -> Option<Result<T, String>> {
        let result = self.0.as_ref()?.result.lock().take()?;
        self.0 = None;
        Some(result)
    }
}

impl<T> JobSlot<T> {
    pub(super) fn cancel(&self) {
        if let Some(job) = &self.0 {
            job.is_cancelled.store(true, Ordering::Relaxed);
        }
    }
}

impl<T> Drop for JobSlot<T> {
    fn drop(&mut self) {
        self.cancel();
    }
}
