//! The threads of a member, and containment of application code that runs on them.

use std::cell::Cell;
use std::sync::Arc;

use super::StartError;
use super::relay::{self, WakeRelay};
use super::sync::{self, JoinHandle, thread, thread_local};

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
    pub(super) fn take_up(self) -> OnDuty {
        OnDuty { former: DUTY.with(|own| own.replace(self)) }
    }
}

/// Restores a thread's former duty when dropped.
pub(super) struct OnDuty {
    former: Duty,
}

impl Drop for OnDuty {
    fn drop(&mut self) {
        DUTY.with(|own| own.set(self.former));
    }
}

/// Starts a thread with a duty.
///
/// # Errors
///
/// [`StartError::Thread`].
pub fn spawn(
    name: &'static str,
    duty: Duty,
    body: impl FnOnce() + Send + 'static,
) -> Result<thread::JoinHandle<()>, StartError> {
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(with_duty(duty, body));
    spawned.map_err(|error| StartError::Thread { thread: name, cause: Arc::new(error) })
}

/// Starts a thread like [`spawn`], or a coroutine in a simulation. Applications must not use it.
///
/// # Errors
///
/// [`StartError::Thread`].
pub fn start_thread(
    name: &'static str,
    duty: Duty,
    body: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle, StartError> {
    let spawned = sync::spawn(name, with_duty(duty, body));
    spawned.map_err(|error| StartError::Thread { thread: name, cause: Arc::new(error) })
}

fn with_duty(duty: Duty, body: impl FnOnce() + Send) -> impl FnOnce() + Send {
    move || {
        DUTY.with(|own| own.set(duty));
        body();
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
    /// Exchanges them with those of the calling thread.
    pub fn swap(&mut self) {
        self.duty = DUTY.with(|own| own.replace(self.duty));
        self.relay = relay::replace(self.relay.take());
    }
}

/// Runs application code, and catches panics. `None` if it panicked.
pub fn contain<T>(foreign: impl FnOnce() -> T) -> Option<T> {
    quorate_runtime::wakers::contain(foreign)
}

/// # Panics
///
/// If the calling thread is one that every request waits for: its wait might never end.
pub(super) fn assert_may_wait() {
    assert!(
        Duty::of_this_thread() != Duty::Consensus,
        "a waker may not wait for a member: it is called on a thread that every request waits for"
    );
}
