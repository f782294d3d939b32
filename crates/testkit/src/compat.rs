//! The former names of items, and accessors with the standard names of released fields.

use std::panic::Location;
use std::time::Duration;

/// The former name of [`crate::plan::V2Change`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Change`")]
pub type TreeChange = crate::plan::V2Change;

/// The former name of [`crate::plan::V2Get`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Get`")]
pub type TreeGet = crate::plan::V2Get;

/// The former name of [`crate::plan::V2Next`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Next`")]
pub type TreeNext = crate::plan::V2Next;

/// Files of the crate `quorate`. Their calls are made by the simulations of
/// [`recipes`](crate::recipes) or by the tests of actors, except those of
/// [`PLAYED_EXEMPT`](crate::coverage::PLAYED_EXEMPT).
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `coverage::SURFACE`; this list is incomplete")]
pub const PLAYED: &[&str] = &[
    "lease",
    "recipes/barrier",
    "recipes/delivery",
    "recipes/double_barrier",
    "recipes/election",
    "recipes/guard",
    "recipes/live_config",
    "recipes/mutex",
    "recipes/queue",
    "recipes/registry",
    "recipes/rw_lock",
    "recipes/semaphore",
    "recipes/session",
    "recipes/transact",
];

impl crate::rng::Stream {
    /// The former name of [`Self::index`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `index`")]
    pub fn place(&mut self, count: usize) -> usize {
        self.index(count)
    }
}

impl crate::Counts {
    /// Returns [`Self::answers_lost`].
    #[must_use]
    pub fn responses_lost(&self) -> u64 {
        self.answers_lost
    }

    /// Returns [`Self::introductions_answered`].
    #[must_use]
    pub fn contact_responses(&self) -> u64 {
        self.introductions_answered
    }

    /// Returns [`Self::members_dismissed`].
    #[must_use]
    pub fn removal_notices(&self) -> u64 {
        self.members_dismissed
    }
}

impl crate::Plan {
    /// Returns [`Self::newcomers`].
    #[must_use]
    pub fn joining_members(&self) -> usize {
        self.newcomers
    }
}

impl crate::plan::Housekeeping {
    /// Returns [`Self::sweep_records_max`].
    #[must_use]
    pub fn gc_records_max(&self) -> usize {
        self.sweep_records_max
    }
}

impl crate::plan::PlannedWatch {
    /// Returns [`Self::patience`].
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.patience
    }
}

impl crate::Violation {
    /// Returns [`Self::place`].
    #[must_use]
    pub fn location(&self) -> Option<&'static Location<'static>> {
        self.place
    }
}
