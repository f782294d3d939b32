//! The metrics that a client has without a member.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_kv_api::{Query, Response};

use crate::client::Client;
use crate::client::base::error::Error;
use crate::metrics::MetricSet;
use crate::metrics::metric::MetricKind;

/// The ended requests, by the indexes of [`KINDS`] and [`OUTCOMES`].
#[derive(Default)]
pub(crate) struct RequestCounts([[AtomicU64; 3]; 2]);

/// What all handles of one client count.
#[derive(Default)]
struct ClientCounts {
    conflicts: AtomicU64,
    of_backend: OnceLock<Box<MetricSource>>,
}

type MetricSource = dyn Fn(&mut MetricSet) + Send + Sync;

impl RequestCounts {
    /// Counts a read, or without a query a write. Waits for events do not count.
    pub(crate) fn note(&self, query: Option<&Query>, result: &Result<Response, Error>) {
        let outcome = match result {
            Ok(_) => 0,
            Err(Error::Refused(_)) => 1,
            Err(_) => 2,
        };
        if !matches!(query, Some(Query::Watch(_) | Query::WatchNow(_) | Query::V2Wait(_))) {
            self.0[usize::from(query.is_none())][outcome].fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn add_to(&self, set: &mut MetricSet) {
        let metric =
            set.add_metric(MetricKind::Counter, "quorate_client_requests_total", "ended requests");
        for (kind, counts) in KINDS.into_iter().zip(&self.0) {
            for (outcome, count) in OUTCOMES.into_iter().zip(counts) {
                let labels = [("kind", kind), ("outcome", outcome)];
                metric.add_sample(&labels, count.load(Ordering::Relaxed));
            }
        }
    }
}

impl Client {
    /// Returns the metrics of a worker: its requests, the conflicts of its transactions, whether it
    /// reaches a leader, and its runners. It does not block.
    ///
    /// `Replica::metrics` includes these. The client of a `Node` has only conflicts and runners.
    ///
    /// ```
    /// # fn page(worker: &quorate::Client) -> String {
    /// worker.client_metrics().render_prometheus()
    /// # }
    /// ```
    pub fn client_metrics(&self) -> MetricSet {
        let mut set = self.request_metrics();
        let report = self.work_report();
        set.add_problems(&Vec::from_iter(report.problems().iter().map(|one| one.cause.kind())));
        report.add_to(&mut set);
        set
    }

    /// Returns the same without the runners. Not for applications.
    #[doc(hidden)]
    pub fn request_metrics(&self) -> MetricSet {
        let ClientCounts { conflicts, of_backend } = self.local.part();
        let mut set = MetricSet::default();
        if let Some(add) = of_backend.get() {
            add(&mut set);
        }
        set.add_counter(
            "quorate_client_conflicts_total",
            "commits of `transact` that had to be repeated",
            conflicts.load(Ordering::Relaxed),
        );
        set
    }

    pub(crate) fn measured_by(
        self,
        source: impl Fn(&mut MetricSet) + Send + Sync + 'static,
    ) -> Self {
        self.local.part::<ClientCounts>().of_backend.get_or_init(|| Box::new(source));
        self
    }

    pub(crate) fn count_conflict(&self) {
        self.local.part::<ClientCounts>().conflicts.fetch_add(1, Ordering::Relaxed);
    }
}

const KINDS: [&str; 2] = ["read", "write"];
const OUTCOMES: [&str; 3] = ["ok", "refused", "failed"];
