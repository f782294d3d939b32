//! The locks, the thread-local values and the time of this crate.
//!
//! In this crate's unit tests they are replaced by those of `shuttle`, which runs one thread at a
//! time and tries many interleavings. So all code in which one thread waits for another must use
//! the primitives of this module.

#[cfg(test)]
#[expect(dead_code, reason = "the tests of `quorate-raft-node` need the rest")]
mod model;

#[cfg(not(test))]
pub(crate) use std::thread_local;

#[cfg(not(test))]
pub(crate) use parking_lot::Mutex;
#[cfg(test)]
pub(crate) use shuttle::{thread, thread_local};

#[cfg(test)]
pub(crate) use self::model::{Condvar, Mutex, now};
#[cfg(test)]
use crate::clock::Deadline;
#[cfg(not(test))]
pub(crate) use crate::threads::{Condvar, now};

/// Runs `test` in many interleavings, the same ones each time. Fails on a deadlock.
#[cfg(test)]
pub(crate) fn check(test: impl Fn() + Clone + Send + Sync + 'static) {
    for scheduler in model::schedulers() {
        model::run(scheduler, test.clone());
    }
}
