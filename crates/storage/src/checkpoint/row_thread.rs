//! The one thread that allocates the rows of a large content in limited memory.
//!
//! Allocators keep freed memory for the thread that has allocated it. A content that one thread
//! has read and another one replaces would so take its memory twice.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};

type RowJob = Box<dyn FnOnce() + Send>;

/// Without a thread, callers do their jobs themselves.
#[derive(Default)]
pub(super) struct RowThread(Option<(Sender<RowJob>, JoinHandle<()>)>);

impl RowThread {
    pub(super) fn start() -> Self {
        let (sender, jobs) = mpsc::channel::<RowJob>();
        let thread = thread::Builder::new().name("quorate-rows".to_owned());
        let started = thread.spawn(move || jobs.into_iter().for_each(|job| job()));
        Self(started.ok().map(|thread| (sender, thread)))
    }

    /// Waits for the result of a job. Its panic is the caller's.
    pub(super) fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let Some((jobs, _)) = &self.0 else { return job() };
        let (sender, result) = mpsc::sync_channel(1);
        let job = move || drop(sender.send(catch_unwind(AssertUnwindSafe(job))));
        jobs.send(Box::new(job)).expect("the thread runs until this is dropped");
        result.recv().expect("each job has a result").unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Drop for RowThread {
    fn drop(&mut self) {
        if let Some((jobs, thread)) = self.0.take() {
            drop(jobs);
            let _caught = thread.join();
        }
    }
}
