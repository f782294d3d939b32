//! The released forms of sessions, which take seconds.

use std::time::Duration;

use crate::recipes::Session;
use crate::{Client, LazyRequest};

impl Session {
    /// Calls [`Self::start`] with seconds.
    ///
    /// # Errors
    ///
    /// As that.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `Session::start`, which takes a `Duration`")]
    pub fn open(client: &Client, ttl_seconds: i64) -> LazyRequest<Self> {
        Self::start(client, duration_of(ttl_seconds))
    }

    /// Calls [`Self::resume`] with seconds.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `Session::resume`, which takes a `Duration`")]
    pub fn adopt(client: &Client, lease: i64, ttl_seconds: i64) -> Self {
        Self::resume(client, lease, duration_of(ttl_seconds))
    }
}

/// Converts a time to live. A negative one is raised to the minimum, as zero is.
pub(super) fn duration_of(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}
