//! The former names of methods, and accessors with the standard names of released fields.

use std::sync::Arc;
use std::time::Duration;

use crate::api::Comparand;
use crate::members::NewMember;
use crate::monitoring::{Consensus, HealthReport};
use crate::{Range, Watch};

impl Consensus {
    /// Returns [`Self::survey`].
    #[must_use]
    pub fn health_report(&self) -> Option<&Arc<HealthReport>> {
        self.survey.as_ref()
    }
}

impl Watch {
    /// The former name of [`Self::progress_notify`].
    #[deprecated(since = "0.1.1", note = "use `progress_notify`")]
    pub fn progress_every(self, interval: Duration) -> Self {
        self.progress_notify(interval)
    }
}

impl<T> Comparand<T> {
    /// Does the same as [`Self::prefix`], its present name.
    #[deprecated(since = "0.1.1", note = "use `prefix`")]
    #[must_use]
    pub fn all_below(self) -> Self {
        self.prefix()
    }
}

impl NewMember {
    /// Does the same as [`Self::learner`], its present name.
    #[deprecated(since = "0.1.1", note = "use `learner`")]
    #[must_use]
    pub fn only_listening(self) -> Self {
        self.learner()
    }
}

impl Range {
    /// Does the same as [`Self::lease_read`], its present name.
    #[deprecated(since = "0.1.1", note = "use `lease_read`")]
    #[must_use]
    pub fn by_clock(self) -> Self {
        self.lease_read()
    }
}
