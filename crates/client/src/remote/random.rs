//! Random numbers for names and for spreading load.

use std::hash::{BuildHasher as _, RandomState};
use std::time::SystemTime;

/// Returns a number that no process is likely to have drawn before.
pub(super) fn draw_number() -> u64 {
    // The keys of the hasher come from the operating system.
    RandomState::new().hash_one((SystemTime::now(), std::process::id()))
}
