//! The production clock. This module contains all arithmetic with system time.

use std::time::Duration;

use quorate_types::Instant;

use super::sync::{Condvar, MutexGuard, now};

/// A clock that counts from its creation. Monotonic; it stops while the machine sleeps, as the
/// system's monotonic clock does.
#[derive(Clone, Copy, Debug)]
pub struct Clock(std::time::Instant);

impl Clock {
    /// Creates a clock that reads zero now.
    pub fn start() -> Self {
        Self(now())
    }

    /// Returns the time since the start.
    pub fn now(&self) -> Instant {
        Instant::ZERO + now().saturating_duration_since(self.0)
    }

    /// Returns the deadline at `instant`. If that is later than the system can represent, the
    /// deadline never passes.
    pub(super) fn deadline(self, instant: Instant) -> Deadline {
        Deadline(self.0.checked_add(instant.saturating_since(Instant::ZERO)))
    }
}

/// The time until which a thread may block.
#[derive(Clone, Copy, Debug)]
pub struct Deadline(Option<std::time::Instant>);

impl Deadline {
    /// A deadline that never passes.
    pub const NEVER: Self = Self(None);

    /// Whether it has passed.
    pub fn is_over(self) -> bool {
        self.0.is_some_and(|until| now() >= until)
    }

    /// Whether it is earlier than `other`.
    pub(super) fn is_before(self, other: Self) -> bool {
        self.0.is_some_and(|this| other.0.is_none_or(|other| this < other))
    }

    /// Returns the deadline `timeout` from now. If that is later than the system can represent, the
    /// deadline never passes.
    pub fn after(timeout: Duration) -> Self {
        Self(now().checked_add(timeout))
    }

    /// Blocks until notified or until the deadline; returns whether the deadline has passed.
    pub(super) fn wait<T>(self, changed: &Condvar, guard: &mut MutexGuard<'_, T>) -> bool {
        match self.0 {
            Some(until) => changed.wait_until(guard, until),
            None => {
                changed.wait(guard);
                false
            }
        }
    }
}
