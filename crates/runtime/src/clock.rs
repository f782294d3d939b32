//! The clock of a member or a remote client, and deadlines on the clock of the system.

use std::time::Duration;

use quorate_types::Instant;

use crate::sync::now;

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
    pub fn deadline(self, instant: Instant) -> Deadline {
        Deadline(self.0.checked_add(instant.saturating_since(Instant::ZERO)))
    }
}

/// The time until which a thread may block.
#[derive(Clone, Copy, Debug)]
pub struct Deadline(Option<std::time::Instant>);

impl Deadline {
    /// A deadline that never passes.
    pub const NEVER: Self = Self(None);

    /// Returns whether the deadline has passed.
    pub fn is_over(self) -> bool {
        self.0.is_some_and(|until| now() >= until)
    }

    /// Returns whether this deadline is earlier than `other`.
    pub fn is_before(self, other: Self) -> bool {
        self.0.is_some_and(|this| other.0.is_none_or(|other| this < other))
    }

    /// Returns the deadline `timeout` from now. If that is later than the system can represent, the
    /// deadline never passes.
    pub fn after(timeout: Duration) -> Self {
        Self(now().checked_add(timeout))
    }

    /// Returns the time of the system's clock; `None` if the deadline never passes.
    pub(crate) fn instant(self) -> Option<std::time::Instant> {
        self.0
    }
}
