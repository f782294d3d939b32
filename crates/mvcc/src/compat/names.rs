//! The former names of items, and accessors with the standard names of released fields.

use std::sync::Arc;

use quorate_kv_api::{V2Read, V2Response, V2Wait};
use quorate_types::{Instant, MemberId};

use crate::{
    GarbageCollector, LimitedPrefixes, Members, Reader, RemovedMember, RequestError, Store,
    StoreError, StoreMetrics, V2Counts, V2History, V2Reading, V2Subscription, V2Update,
};

/// The former name of [`V2Counts`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Counts`")]
pub type TreeCounts = V2Counts;

/// The former name of [`V2History`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2History`")]
pub type TreeHistory = V2History;

/// The former name of [`V2Update`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Update`")]
pub type TreeNews = V2Update;

/// The former name of [`V2Reading`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Reading`")]
pub type TreeReading = V2Reading;

/// The former name of [`V2Subscription`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Subscription`")]
pub type TreeSubscription = V2Subscription;

impl Store {
    /// The former name of [`Self::responding_only`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `responding_only`")]
    #[must_use]
    pub fn answering_only(self, member: MemberId) -> Self {
        self.responding_only(member)
    }

    /// The former name of [`Self::with_v2_history`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `with_v2_history`")]
    #[must_use]
    pub fn with_tree_history(self, history: V2History) -> Self {
        self.with_v2_history(history)
    }

    /// The former name of [`Self::garbage_collector`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `garbage_collector`")]
    #[must_use]
    pub fn sweeper(&self) -> GarbageCollector {
        self.garbage_collector()
    }
}

impl Reader {
    /// The former name of [`Self::incarnation`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `incarnation`")]
    #[must_use]
    pub fn life(&self) -> u64 {
        self.incarnation()
    }

    /// The former name of [`Self::collected`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `collected`")]
    #[must_use]
    pub fn swept(&self) -> i64 {
        self.collected()
    }

    /// The former name of [`Self::v2`].
    ///
    /// # Errors
    ///
    /// The same as with that name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `v2`")]
    pub fn tree(&self, read: &V2Read, now: Instant) -> Result<V2Response, RequestError> {
        self.v2(read, now)
    }

    /// The former name of [`Self::v2_reading`].
    ///
    /// # Errors
    ///
    /// The same as with that name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `v2_reading`")]
    pub fn tree_reading(&self, read: &V2Read, now: Instant) -> Result<V2Reading, RequestError> {
        self.v2_reading(read, now)
    }

    /// The former name of [`Self::v2_update`].
    ///
    /// # Errors
    ///
    /// The same as with that name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `v2_update`")]
    pub fn tree_news(&self, wait: &V2Wait, records_max: usize) -> Result<V2Update, RequestError> {
        self.v2_update(wait, records_max)
    }

    /// The former name of [`Self::wait_for_v2`].
    ///
    /// # Errors
    ///
    /// The same as with that name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `wait_for_v2`")]
    pub fn wait_for_tree(
        &self,
        wait: &V2Wait,
        wake: Arc<dyn Fn() + Send + Sync>,
    ) -> Result<Option<V2Subscription>, StoreError> {
        self.wait_for_v2(wait, wake)
    }
}

impl GarbageCollector {
    /// The former name of [`Self::collected`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `collected`")]
    #[must_use]
    pub fn swept(&self) -> i64 {
        self.collected()
    }
}

impl Members {
    /// The former name of [`Self::bootstrap_members`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `bootstrap_members`")]
    #[must_use]
    pub fn founders(&self) -> &[u64] {
        self.bootstrap_members()
    }
}

impl LimitedPrefixes {
    /// The former name of [`Self::index_of`].
    ///
    /// # Errors
    ///
    /// The same as with that name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `index_of`")]
    pub fn place(&self, prefix: &[u8]) -> Result<usize, usize> {
        self.index_of(prefix)
    }
}

impl RemovedMember {
    /// Returns [`Self::is_told`].
    #[must_use]
    pub fn is_notified(&self) -> bool {
        self.is_told
    }
}

impl StoreMetrics {
    /// Returns [`Self::swept`].
    #[must_use]
    pub fn collected(&self) -> i64 {
        self.swept
    }

    /// Returns [`Self::tree`].
    #[must_use]
    pub fn v2(&self) -> &V2Counts {
        &self.tree
    }
}
