//! Synchronization primitives of a member's threads: locks, channels, atomics, and threads.
//!
//! In this crate's unit tests they are replaced by those of `shuttle`, which runs one thread at a
//! time and tries many interleavings. So all code of a member in which one thread waits for another
//! must use the primitives of this module. The simulation of services relies on that, too.

#[cfg(not(test))]
pub(super) mod channel;
#[cfg(not(test))]
pub(super) use parking_lot::{Mutex, MutexGuard};
#[cfg(not(test))]
pub(super) use quorate_runtime::threads::{Condvar, JoinHandle, spawn};
#[cfg(not(test))]
pub(super) use std::{sync::atomic, thread, thread_local};

#[cfg(test)]
mod model;
#[cfg(test)]
#[path = "../../../runtime/src/sync/model.rs"]
pub(super) mod shared_model;
#[cfg(test)]
pub(super) use model::{JoinHandle, channel, spawn};
#[cfg(test)]
use quorate_runtime::clock::Deadline;
#[cfg(test)]
pub(super) use shared_model::{Condvar, Mutex, MutexGuard};
#[cfg(test)]
pub(super) use shuttle::{sync::atomic, thread, thread_local};
