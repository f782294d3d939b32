//! One lasting thread for jobs that allocate much.
//!
//! Allocators keep freed memory for the thread that has allocated it. Jobs on changing threads
//! would so take their memory many times.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};

type ThreadJob = Box<dyn FnOnce() + Send>;

/// Without a thread, callers do their jobs themselves.
#[derive(Default)]
pub(crate) struct JobThread(Option<(Sender<ThreadJob>, JoinHandle<()>)>);

impl JobThread {
    pub(crate) fn start(name: &str) -> std::io::Result<Self> {
        let (sender, jobs) = mpsc::channel::<ThreadJob>();
        let thread = thread::Builder::new().name(name.to_owned());
        let started = thread.spawn(move || jobs.into_iter().for_each(|job| job()));
        Ok(Self(Some((sender, started?))))
    }

    /// Waits for the result of a job. Its panic is the caller's.
    pub(crate) fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let Some((jobs, _)) = &self.0 else { return job() };
        let (sender, result) = mpsc::sync_channel(1);
        let job = move || drop(sender.send(catch_unwind(AssertUnwindSafe(job))));
        jobs.send(Box::new(job)).expect("the thread runs until this is dropped");
        result.recv().expect("each job has a result").unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Drop for JobThread {
    fn drop(&mut self) {
        if let Some((jobs, thread)) = self.0.take() {
            drop(jobs);
            let _caught = thread.join();
        }
    }
}
