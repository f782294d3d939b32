//! The former names of items, and accessors with the standard names of released fields.

use std::path::Path;

use crate::monitoring::{ChangeStream, HealthReport, MemberReport, Metrics, V2Counts};
use crate::settings::V2History;
use crate::{Config, LazyRequest};

/// The former name of [`crate::v2`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `v2`")]
pub mod tree {
    pub use quorate_kv_api::{
        TreeAction, TreeError, TreeErrorKind, TreeEvent, TreeNode, TreeRead, TreeRequest,
        TreeResponse, TreeTtl, TreeWait, tree_path,
    };

    /// The former name of [`crate::v2::V2Store`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `V2Store`")]
    pub type Tree = crate::v2::V2Store;

    /// The former name of [`crate::v2::V2Update`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `V2Update`")]
    pub type TreeNews = crate::v2::V2Update;

    /// The former name of [`crate::v2::V2Watcher`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `V2Watcher`")]
    pub type TreeWatcher = crate::v2::V2Watcher;
}

/// The former name of [`V2Counts`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Counts`")]
pub type TreeCounts = V2Counts;

/// The former name of [`V2History`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2History`")]
pub type TreeHistory = V2History;

/// The former name of [`HealthReport`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `HealthReport`")]
pub type Survey = HealthReport;

/// The former name of [`MemberReport`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `MemberReport`")]
pub type Surveyed = MemberReport;

/// The former name of [`LazyRequest`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `LazyRequest`")]
pub type Steps<T> = LazyRequest<T>;

/// The former name of [`ChangeStream`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `ChangeStream`")]
pub type Notices<T> = ChangeStream<T>;

impl Config {
    /// The former name of [`Self::v2_history`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `v2_history`")]
    #[must_use]
    pub fn tree_history(self, history: V2History) -> Self {
        self.v2_history(history)
    }
}

impl Metrics {
    /// The former name of [`Self::successes`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `successes`")]
    #[must_use]
    pub fn answered(&self, what: &str) -> u64 {
        self.successes(what)
    }
}

impl crate::member::maintenance::membership::MemberFacts {
    /// Returns [`Self::founders`].
    #[must_use]
    pub fn bootstrap_members(&self) -> &[quorate_kv_api::Member] {
        &self.founders
    }
}

impl crate::member::maintenance::MaintenanceConfig {
    /// Returns [`Self::sweep_records_max`].
    #[must_use]
    pub fn gc_records_max(&self) -> usize {
        self.sweep_records_max
    }
}

impl crate::repair::Found {
    /// Returns [`Self::place`].
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.place
    }
}
