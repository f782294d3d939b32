//! Starts the threads of a member.

use std::sync::Arc;

use quorate_runtime::duty::Duty;

use super::StartError;
use super::sync::{self, JoinHandle, thread};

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
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(duty.assign_to(body));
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
    let spawned = sync::spawn(name, duty.assign_to(body));
    spawned.map_err(|error| StartError::Thread { thread: name, cause: Arc::new(error) })
}
