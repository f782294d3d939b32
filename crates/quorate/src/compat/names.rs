//! The former names of items, and accessors with the standard names of released fields.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::api::Comparand;
use crate::members::NewMember;
use crate::monitoring::{ChangeStream, Consensus, HealthReport, MemberReport, Metrics, V2Counts};
use crate::settings::V2History;
use crate::{Config, LazyRequest, Range, Watch};

/// The former name of [`crate::v2`].
#[deprecated(since = "0.1.2", note = "use `v2`")]
pub mod tree {
    pub use quorate_kv_api::{
        TreeAction, TreeError, TreeErrorKind, TreeEvent, TreeNode, TreeRead, TreeRequest,
        TreeResponse, TreeTtl, TreeWait, tree_path,
    };

    /// The former name of [`crate::v2::V2Store`].
    #[deprecated(since = "0.1.2", note = "use `V2Store`")]
    pub type Tree = crate::v2::V2Store;

    /// The former name of [`crate::v2::V2Update`].
    #[deprecated(since = "0.1.2", note = "use `V2Update`")]
    pub type TreeNews = crate::v2::V2Update;

    /// The former name of [`crate::v2::V2Watcher`].
    #[deprecated(since = "0.1.2", note = "use `V2Watcher`")]
    pub type TreeWatcher = crate::v2::V2Watcher;
}

/// The former name of [`V2Counts`].
#[deprecated(since = "0.1.2", note = "use `V2Counts`")]
pub type TreeCounts = V2Counts;

/// The former name of [`V2History`].
#[deprecated(since = "0.1.2", note = "use `V2History`")]
pub type TreeHistory = V2History;

/// The former name of [`HealthReport`].
#[deprecated(since = "0.1.1", note = "use `HealthReport`")]
pub type Survey = HealthReport;

/// The former name of [`MemberReport`].
#[deprecated(since = "0.1.1", note = "use `MemberReport`")]
pub type Surveyed = MemberReport;

/// The former name of [`LazyRequest`].
#[deprecated(since = "0.1.1", note = "use `LazyRequest`")]
pub type Steps<T> = LazyRequest<T>;

/// The former name of [`ChangeStream`].
#[deprecated(since = "0.1.1", note = "use `ChangeStream`")]
pub type Notices<T> = ChangeStream<T>;

impl Config {
    /// The former name of [`Self::v2_history`].
    #[deprecated(since = "0.1.2", note = "use `v2_history`")]
    #[must_use]
    pub fn tree_history(self, history: V2History) -> Self {
        self.v2_history(history)
    }
}

impl Metrics {
    /// The former name of [`Self::successes`].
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

impl Consensus {
    /// Returns [`Self::survey`].
    #[must_use]
    pub fn health_report(&self) -> Option<&Arc<HealthReport>> {
        self.survey.as_ref()
    }
}

impl crate::repair::Found {
    /// Returns [`Self::place`].
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.place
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
