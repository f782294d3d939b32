//! Tells the handles of a replica that it has gone on after a loss of data.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::client::Client;
use crate::client::base::backend::Runtime;
use crate::client::base::wait_line::WaitLine;

/// Counts the times that the cluster has lost history which the callers may have seen.
#[derive(Default)]
pub(crate) struct HistoryLosses {
    count: AtomicU64,
    waiters: WaitLine,
}

/// The time between two losses. A lease or the position of a watch means nothing after it.
#[derive(Clone)]
pub(crate) struct HistorySpan {
    losses: Arc<HistoryLosses>,
    count: u64,
}

impl Client {
    pub(crate) fn history_losses(&self) -> &Arc<HistoryLosses> {
        self.local.part()
    }
}

impl HistoryLosses {
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::SeqCst)
    }

    pub(crate) fn add_one(&self, runtime: &dyn Runtime) {
        self.count.fetch_add(1, Ordering::SeqCst);
        self.waiters.wake_all(runtime);
    }

    pub(crate) fn present_span(self: &Arc<Self>) -> HistorySpan {
        HistorySpan { losses: self.clone(), count: self.count() }
    }
}

impl HistorySpan {
    pub(crate) fn is_over(&self) -> bool {
        self.losses.count() != self.count
    }

    pub(crate) async fn over(&self) {
        self.losses.waiters.until(|| self.is_over().then_some(())).await;
    }
}
