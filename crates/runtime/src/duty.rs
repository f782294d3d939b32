//! What a member uses a thread for, and so whether that thread may wait for the member.

use std::cell::Cell;
use std::sync::Arc;

use crate::relay::{self, WakeRelay};
use crate::sync::thread_local;

thread_local! {
    /// What a member uses this thread for.
    static DUTY: Cell<Duty> = const { Cell::new(Duty::None) };
}

/// What a member uses a thread for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Duty {
    /// Nothing: the thread belongs to the application.
    None,
    /// Background work, which may be delayed.
    Background,
    /// Work that every request waits for.
    Consensus,
}

impl Duty {
    /// Returns the duty of the calling thread.
    pub fn of_this_thread() -> Self {
        DUTY.with(Cell::get)
    }

    /// Gives the calling thread this duty until the returned value is dropped.
    pub fn take_up(self) -> OnDuty {
        OnDuty { former: DUTY.with(|own| own.replace(self)) }
    }

    /// Returns the body of a thread that has this duty until it ends.
    pub fn assign_to(self, body: impl FnOnce() + Send) -> impl FnOnce() + Send {
        move || {
            DUTY.with(|own| own.set(self));
            body();
        }
    }
}

/// Restores a thread's former duty when dropped.
pub struct OnDuty {
    former: Duty,
}

impl Drop for OnDuty {
    fn drop(&mut self) {
        DUTY.with(|own| own.set(self.former));
    }
}

/// The thread-local values of a coroutine that does not run. Applications must not use it.
pub struct ThreadState {
    duty: Duty,
    relay: Option<Arc<WakeRelay>>,
}

impl Default for ThreadState {
    fn default() -> Self {
        Self { duty: Duty::None, relay: None }
    }
}

impl ThreadState {
    /// Exchanges these values with those of the calling thread.
    pub fn swap(&mut self) {
        self.duty = DUTY.with(|own| own.replace(self.duty));
        self.relay = relay::replace(self.relay.take());
    }
}

/// Checks that the calling thread may wait for a member.
///
/// # Panics
///
/// If the calling thread is one that every request waits for: its wait might never end.
pub fn assert_may_wait() {
    assert!(
        Duty::of_this_thread() != Duty::Consensus,
        "a waker may not wait for a member: it is called on a thread that every request waits for"
    );
}
