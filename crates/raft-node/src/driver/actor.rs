//! An actor: jobs are processed in order, by one thread at a time. That is the actor's own thread,
//! or, while that thread sleeps, the one that brings a job.
//!
//! Waking a thread takes longer than most jobs. So a thread that has nothing else to do processes
//! its job itself.

use std::collections::VecDeque;

use quorate_runtime::clock::Deadline;
use quorate_runtime::duty::Duty;

use super::stop::{StopCause, StopSignal};
use super::sync::{Condvar, Mutex, MutexGuard};

/// The work of an [`Actor`].
pub(super) trait ActorWork<J> {
    /// Does what is due, and processes all `jobs` in order. Returns when something is due next, or
    /// `None` at the end.
    fn work(&mut self, jobs: &mut VecDeque<J>) -> Result<Option<Deadline>, StopCause>;

    /// Returns whether a job can wait for the next other job, or until something is due.
    fn can_defer(&self, _job: &J) -> bool {
        false
    }
}

/// A worker and its queue of jobs.
pub(super) struct Actor<W: ?Sized, J> {
    state: Mutex<State<W, J>>,
    changed: Condvar,
    thread: &'static str,
    signal: StopSignal,
}

struct State<W: ?Sized, J> {
    jobs: VecDeque<J>,
    /// How many of them can wait, and need no thread.
    deferred: usize,
    /// Memory for the jobs that arrive during the next step.
    spare: VecDeque<J>,
    /// The worker while it is idle. `None` while a thread runs it, before the actor's thread
    /// begins, and after that has ended.
    idle: Option<Box<W>>,
    /// Whether the thread that runs the worker will check for new jobs before it returns.
    is_attended: bool,
    /// When the worker must run even without a job.
    due: Deadline,
    /// Until when the actor's thread sleeps.
    sleeps_until: Deadline,
    /// Whether a waiting job is left to the actor's thread.
    has_long_job: bool,
    has_ended: bool,
}

impl<W: ?Sized, J> State<W, J> {
    fn has_work(&self) -> bool {
        self.jobs.len() > self.deferred
    }
}

impl<W: ?Sized, J> Actor<W, J> {
    /// Creates an actor that does nothing before [`Self::run`]. If it fails, the cause is set in
    /// `signal`.
    pub(super) fn new(thread: &'static str, signal: StopSignal) -> Self {
        let state = State {
            jobs: VecDeque::new(),
            deferred: 0,
            spare: VecDeque::new(),
            idle: None,
            is_attended: false,
            due: Deadline::NEVER,
            sleeps_until: Deadline::NEVER,
            has_long_job: false,
            has_ended: false,
        };
        Self { state: Mutex::new(state), changed: Condvar::new(), thread, signal }
    }

    /// Queues a job for the actor's thread. After the end it is dropped.
    pub(super) fn send(&self, job: J) {
        self.send_as(job, false);
    }

    /// Does the same. If the job may take long, no other thread processes it.
    pub(super) fn send_as(&self, job: J, is_long: bool) {
        let Some(mut state) = self.add(job) else { return };
        state.has_long_job |= is_long;
        let is_needed = !state.is_attended;
        drop(state);
        if is_needed {
            self.changed.notify_one();
        }
    }

    /// Adds a job to the queue. After the end it returns `None` and drops the job, once nothing is
    /// locked.
    fn add(&self, job: J) -> Option<MutexGuard<'_, State<W, J>>> {
        let mut state = self.state.lock();
        if state.has_ended {
            drop(state);
            return None;
        }
        state.jobs.push_back(job);
        Some(state)
    }

    /// Waits for a job and removes it from the queue, in place of the worker.
    #[cfg(test)]
    pub(super) fn next(&self) -> J {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                return job;
            }
            self.changed.wait(&mut state);
        }
    }

    /// Drops all waiting jobs, and any that arrive later.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.has_ended = true;
        let jobs = std::mem::take(&mut state.jobs);
        drop(state);
        drop(jobs);
    }
}

impl<W: ActorWork<J> + ?Sized, J> Actor<W, J> {
    /// Runs the body of the actor's thread. Returns the worker when it has finished or failed. Jobs
    /// that are still waiting are left to [`Self::close`].
    pub(super) fn run(&self, work: Box<W>) -> Box<W> {
        let mut state = self.state.lock();
        state.idle = Some(work);
        state = self.step(state);
        while !state.has_ended || state.idle.is_none() {
            let is_free = state.idle.is_some();
            if is_free && (state.has_work() || state.due.is_over()) {
                state = self.step(state);
            } else {
                // The thread that runs the worker now checks for new jobs before it returns it.
                let sleeps_until = if is_free { state.due } else { Deadline::NEVER };
                state.sleeps_until = sleeps_until;
                self.changed.wait_deadline(&mut state, sleeps_until);
            }
        }
        state.idle.take().expect("just seen")
    }

    /// As [`Self::send`], but wakes no thread for a job that can wait.
    pub(super) fn send_or_defer(&self, job: J) {
        let Some(mut state) = self.add(job) else { return };
        let job = state.jobs.back().expect("just added");
        if state.idle.as_ref().is_some_and(|work| work.can_defer(job)) {
            state.deferred += 1;
        } else if !state.is_attended {
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Processes a job on the calling thread if the worker is idle and no other job is waiting.
    /// Otherwise as [`Self::send`].
    pub(super) fn hand_over(&self, job: J) {
        let Some(state) = self.add(job) else { return };
        // The actor's thread was notified of any earlier jobs that cannot wait.
        if state.idle.is_none() || state.jobs.len() > state.deferred + 1 {
            return;
        }
        self.visit(state);
    }

    /// Runs `cause`, then processes the jobs that arrived meanwhile on the calling thread, if the
    /// worker was idle and no job was waiting.
    pub(super) fn attend(&self, cause: impl FnOnce()) {
        let mut state = self.state.lock();
        let is_free = state.idle.is_some() && state.jobs.is_empty() && !state.has_ended;
        state.is_attended |= is_free;
        drop(state);
        let _attention = is_free.then(|| WorkerGuard { actor: self });
        cause();
    }

    /// Runs the worker on the calling thread, and wakes the actor's thread for the remaining work.
    fn visit<'a>(&'a self, mut state: MutexGuard<'a, State<W, J>>) {
        // Application code called from here must not wait for the member.
        let _on_duty = Duty::Consensus.take_up();
        for _ in 0..STEPS_MAX {
            if state.has_ended || !state.has_work() || state.has_long_job {
                break;
            }
            state = self.step(state);
        }
        let is_needed =
            state.has_ended || state.has_work() || state.due.is_before(state.sleeps_until);
        drop(state);
        if is_needed {
            self.changed.notify_one();
        }
    }

    fn step<'a>(&'a self, mut state: MutexGuard<'a, State<W, J>>) -> MutexGuard<'a, State<W, J>> {
        let mut work = state.idle.take().expect("no other thread runs the worker");
        state.is_attended = true;
        state.has_long_job = false;
        state.deferred = 0;
        let spare = std::mem::take(&mut state.spare);
        let mut jobs = std::mem::replace(&mut state.jobs, spare);
        drop(state);
        let mut due = None;
        self.signal.guard(self.thread, || {
            due = work.work(&mut jobs)?;
            Ok(())
        });
        // Jobs are left only after a failure. Dropping them wakes their callers, which may call
        // this actor again.
        jobs.clear();
        let mut state = self.state.lock();
        state.deferred = state.jobs.iter().take_while(|job| work.can_defer(job)).count();
        state.idle = Some(work);
        state.is_attended = false;
        match due {
            Some(due) => state.due = due,
            None => state.has_ended = true,
        }
        if jobs.capacity() <= SPARE_MAX {
            state.spare = jobs;
        }
        state
    }
}

/// Marks a thread that will process new jobs when this is dropped.
struct WorkerGuard<'a, W: ActorWork<J> + ?Sized, J> {
    actor: &'a Actor<W, J>,
}

impl<W: ActorWork<J> + ?Sized, J> Drop for WorkerGuard<'_, W, J> {
    fn drop(&mut self) {
        let mut state = self.actor.state.lock();
        // The actor's thread may have started to run the worker by itself.
        if state.idle.is_some() {
            state.is_attended = false;
            self.actor.visit(state);
        }
    }
}

/// How many times a thread that runs the worker for another checks for new jobs.
const STEPS_MAX: usize = 4;

/// The capacity that is kept for further jobs.
const SPARE_MAX: usize = 1_024;
