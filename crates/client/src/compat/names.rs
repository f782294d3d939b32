//! The former names of methods, and accessors with the standard names of released fields.

use std::sync::Arc;
use std::time::Duration;

use crate::api::{AddOp, Comparand};
use crate::members::NewMember;
use crate::monitoring::{Consensus, HealthReport};
use crate::recipes::AsyncTransaction;
use crate::{Error, Range, Watch};

impl Consensus {
    /// Returns [`Self::survey`].
    #[must_use]
    pub fn health_report(&self) -> Option<&Arc<HealthReport>> {
        self.survey.as_ref()
    }
}

impl AsyncTransaction {
    /// The former name of [`Self::read_and_add`].
    ///
    /// # Errors
    ///
    /// As that.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `read_and_add`, or `write(add(…))` without the sum")]
    pub async fn add(&mut self, add: AddOp) -> Result<i64, Error> {
        self.read_and_add(add).await
    }
}

impl Watch {
    /// The former name of [`Self::progress_notify`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.1", note = "use `progress_notify`")]
    pub fn progress_every(self, interval: Duration) -> Self {
        self.progress_notify(interval)
    }
}

impl<T> Comparand<T> {
    /// Does the same as [`Self::prefix`], its present name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.1", note = "use `prefix`")]
    #[must_use]
    pub fn all_below(self) -> Self {
        self.prefix()
    }
}

impl NewMember {
    /// Does the same as [`Self::learner`], its present name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.1", note = "use `learner`")]
    #[must_use]
    pub fn only_listening(self) -> Self {
        self.learner()
    }
}

impl Range {
    /// Does the same as [`Self::lease_read`], its present name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.1", note = "use `lease_read`")]
    #[must_use]
    pub fn by_clock(self) -> Self {
        self.lease_read()
    }
}
