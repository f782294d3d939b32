//! Delivery of audit records to `tracing` and to subscribers.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use prost::Message;
use quorate_kv_api::AuthError;
use quorate_mvcc::{AuditOutcome, AuditRecord};
use quorate_raft_node::driver::Signal;
use tracing::{Level, Span, debug, enabled, info};

/// The subscribers of a member's audit.
#[derive(Default)]
pub(crate) struct AuditLog {
    queues: Mutex<Vec<Weak<Mutex<AuditQueue>>>>,
    /// Those of its replica, which outlast it.
    pub(crate) of_replica: OnceLock<Arc<Self>>,
}

/// The records that one subscriber has not taken yet.
#[derive(Default)]
pub(crate) struct AuditQueue {
    records: VecDeque<AuditRecord>,
    size: usize,
    /// The number of records that were dropped before the first one.
    pub(crate) missed: u64,
    pub(crate) waiting: Option<Arc<Signal>>,
}

impl AuditLog {
    pub(crate) fn subscribe(&self) -> Arc<Mutex<AuditQueue>> {
        let queue = Arc::default();
        let mut queues = self.queues.lock();
        queues.retain(|queue| queue.strong_count() > 0);
        queues.push(Arc::downgrade(&queue));
        queue
    }

    /// Returns whether records about keys have a reader.
    pub(crate) fn is_wanted(&self) -> bool {
        self.queues.lock().iter().any(|queue| queue.strong_count() > 0)
            || self.of_replica.get().is_some_and(|it| it.is_wanted())
            || enabled!(target: TARGET, Level::DEBUG)
    }

    /// Delivers records without waiting for any subscriber.
    pub(crate) fn publish(&self, records: &[AuditRecord]) {
        self.publish_in(&Span::none(), records);
    }

    /// Does the same for records whose events belong to the span of a caller.
    pub(crate) fn publish_in(&self, span: &Span, records: &[AuditRecord]) {
        if records.is_empty() {
            return;
        }
        for record in records {
            let is_administrative = matches!(record.outcome, AuditOutcome::Administered(_));
            let level = if is_administrative { Level::INFO } else { Level::DEBUG };
            let record = record.clone();
            let span = span.clone();
            quorate_transport::events::defer(level, move || span.in_scope(|| trace(&record)));
        }
        [self]
            .into_iter()
            .chain(self.of_replica.get().map(|it| &**it))
            .for_each(|it| it.deliver(records));
    }

    fn deliver(&self, records: &[AuditRecord]) {
        let queues: Vec<_> = self.queues.lock().iter().filter_map(Weak::upgrade).collect();
        for queue in queues {
            let waiting = queue.lock().extend(records);
            waiting.iter().for_each(|signal| signal.fire());
        }
    }
}

impl AuditQueue {
    /// Adds records, and returns the signal of a waiting subscriber.
    fn extend(&mut self, records: &[AuditRecord]) -> Option<Arc<Signal>> {
        for record in records {
            self.size += size(record);
            self.records.push_back(record.clone());
            while self.size > QUEUE_SIZE_MAX {
                self.pop();
                self.missed += 1;
            }
        }
        self.waiting.take()
    }

    pub(crate) fn pop(&mut self) -> Option<AuditRecord> {
        self.records.pop_front().inspect(|record| self.size -= size(record))
    }
}

/// Returns the approximate memory of a record.
fn size(record: &AuditRecord) -> usize {
    let content = match &record.outcome {
        AuditOutcome::Changed { keys, .. } => keys.iter().map(|key| key.len() + 64).sum(),
        AuditOutcome::Administered(text) => text.len(),
        AuditOutcome::Denied(AuthError::KeysDenied { missing }) => missing.encoded_len(),
        _ => 0,
    };
    256 + record.caller.encoded_len() + content
}

fn trace(record: &AuditRecord) {
    let AuditRecord { caller, request, revision, outcome, .. } = record;
    match outcome {
        // An application without users or restrictions keeps its keys out of its log.
        AuditOutcome::Changed { .. } if caller.is_application() => {}
        AuditOutcome::Changed { keys, count } => {
            debug!(target: TARGET, %caller, request, revision, count, ?keys, "keys changed");
        }
        AuditOutcome::Administered(change) => {
            info!(target: TARGET, %caller, revision, %change, "administrative change");
        }
        AuditOutcome::Denied(cause) => {
            debug!(target: TARGET, %caller, request, revision, %cause, "request denied");
        }
        _ => debug!(target: TARGET, %caller, revision, "logged in"),
    }
}

const TARGET: &str = "quorate::audit";

/// About 50,000 records of single keys.
const QUEUE_SIZE_MAX: usize = 16 << 20;
