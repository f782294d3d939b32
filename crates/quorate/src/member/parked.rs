//! Requests that wait for a condition of the state. Threads and futures are woken when the state
//! changes.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_raft_node::driver::{Deadline, Signal, Timer, Timers};
use quorate_types::Instant;

use crate::client::base::pending::Wait;
use crate::error::Error;
use crate::member::Member;

/// The result of an attempt to complete a waiting request.
pub(crate) enum PollResult<T> {
    /// The request has completed.
    Ended(Result<T, Error>),
    /// The request continues to wait, and has registered its waker.
    Waiting,
    /// There is more to check before the request can wait. Other tasks run first.
    Again,
}

/// A request that waits. `attempt` runs when the request is first polled, each time it is woken,
/// and at its deadline at the latest.
pub(crate) struct LongPoll<F> {
    member: Arc<Member>,
    attempt: F,
    signal: Arc<Signal>,
    is_registered: bool,
    /// Fires the signal at the deadline.
    timer: Option<Timer>,
    deadline: Instant,
}

impl<F> LongPoll<F> {
    /// Creates a wait of at most `timeout`. `attempt` is passed whether the time is over, and must
    /// complete then, or have a timer of its own.
    pub(crate) fn new(member: Arc<Member>, timeout: Duration, attempt: F) -> Self {
        let deadline = member.driver.now() + timeout;
        let signal = Arc::new(Signal::default());
        Self { member, attempt, signal, is_registered: false, timer: None, deadline }
    }

    fn attempt<T>(&mut self) -> Option<Result<T, Error>>
    where
        F: FnMut(&Member, &Arc<Signal>, bool) -> PollResult<T>,
    {
        let is_over = self.member.driver.now() >= self.deadline;
        match (self.attempt)(&self.member, &self.signal, is_over) {
            PollResult::Ended(result) => Some(result),
            PollResult::Again => None,
            PollResult::Waiting => {
                self.is_registered = true;
                let timers = &self.member.timers;
                let signal = &self.signal;
                self.timer.get_or_insert_with(|| Timers::set(timers, self.deadline, signal));
                None
            }
        }
    }

    fn wait_until<T>(&mut self, deadline: Deadline) -> Option<Result<T, Error>>
    where
        F: FnMut(&Member, &Arc<Signal>, bool) -> PollResult<T>,
    {
        loop {
            if !self.is_registered
                && let Some(result) = self.attempt()
            {
                return Some(result);
            }
            if !self.is_registered {
                if deadline.is_over() {
                    return None;
                }
                continue;
            }
            if !self.signal.wait(deadline) {
                return None;
            }
            self.is_registered = false;
        }
    }
}

impl<T, F> Wait<T> for LongPoll<F>
where
    F: FnMut(&Member, &Arc<Signal>, bool) -> PollResult<T> + Send,
{
    fn wait(mut self: Box<Self>) -> Result<T, Error> {
        self.wait_until(Deadline::NEVER).expect("there is no time limit")
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        self.wait_until(Deadline::after(timeout))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        loop {
            if !self.is_registered
                && let Some(result) = self.attempt()
            {
                return Poll::Ready(result);
            }
            if !self.is_registered {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            if self.signal.poll(context).is_pending() {
                return Poll::Pending;
            }
            self.is_registered = false;
        }
    }
}
