//! Search for the next event of a v2 watcher.

use std::sync::Arc;

use prost::Message;
use quorate_kv_api::{
    KeySpan, KvError, V2Error, V2ErrorKind, V2Event, V2Update, V2Wait, WatchQuery,
};
use quorate_storage::{Direction, KeyRange};

use crate::budget::Budget;
use crate::v2::head::{V2_KEY, V2Head};
use crate::v2::paths::{after, ancestors, node_key};
use crate::v2::writer::event_key;
use crate::watch::{Subscription, WaitOutcome, Waiter};
use crate::{META, NODE_EVENTS, Reader, RequestError, StoreError};

/// A registered wait for events. Dropping it cancels the wait, but a call that has already started
/// may still complete.
#[derive(Debug)]
pub struct V2Subscription(Vec<Subscription>);

impl V2Subscription {
    /// Returns the index to continue from, as [`Subscription::position`] does for a watch.
    pub fn next(&self) -> u64 {
        let positions = self.0.iter().map(|part| part.position().revision);
        positions.min().and_then(|next| u64::try_from(next).ok()).unwrap_or(0)
    }
}

impl Reader {
    /// Searches `records_max` events for the first one that matches `wait`; never blocks.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`V2ErrorKind::HistoryCleared`] if events from `wait.index`
    /// on may have been discarded; [`RequestError::Failed`].
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M144, M145))]
    pub fn v2_update(&self, wait: &V2Wait, records_max: usize) -> Result<V2Update, RequestError> {
        self.check_intact()?;
        let published = self.shared().v2().announcer.with_revision(|revision| revision as u64);
        if wait.index > published {
            return Ok(V2Update { index: published, event: None, next: wait.index });
        }
        let (source, _) = self.consistent_view()?;
        let head = V2Head::load(source.view.get(META, V2_KEY)?)?;
        if wait.index < head.oldest {
            let oldest = head.oldest;
            let requested = wait.index;
            let cause = format!("the requested history has been cleared [{oldest}/{requested}]");
            let kind = V2ErrorKind::HistoryCleared;
            return Err(KvError::from(V2Error { kind, cause, index: head.index }).into());
        }
        // The view is older only while a snapshot of an older state is being installed.
        let index = published.min(head.index);
        let range = KeyRange::new(event_key(wait.index), event_key(index.saturating_add(1)));
        let mut budget = Budget::exactly(records_max);
        for row in source.view.scan(NODE_EVENTS, &range, Direction::Forward) {
            let (key, record) = row?;
            let corrupt = |detail| StoreError::corrupt(NODE_EVENTS, &key, detail);
            budget.spend(record.len());
            let event = V2Event::decode(record).map_err(|_| corrupt("record is not an event"))?;
            let at = event.node.modified_index;
            let is_wanted = wait.wants(&event);
            if is_wanted {
                return Ok(V2Update { index, event: Some(event), next: at + 1 });
            }
            if budget.is_spent() {
                return Ok(V2Update { index, event: None, next: at + 1 });
            }
        }
        Ok(V2Update { index, event: None, next: index + 1 })
    }

    /// Calls `wake` once there may be a matching event; returns `None` if there may be one already.
    /// `wake` may be called more than once, and without a matching event. See [`Self::watch`] for
    /// its restrictions.
    ///
    /// # Errors
    ///
    /// [`StoreError::Closed`].
    pub fn wait_for_v2(
        &self,
        wait: &V2Wait,
        wake: Arc<dyn Fn() + Send + Sync>,
    ) -> Result<Option<V2Subscription>, StoreError> {
        let mut parts = Vec::new();
        for query in queries(wait) {
            let wake = wake.clone();
            let waiter = Waiter::new(&query, query.from, Box::new(move || wake()));
            match self.shared().v2().announcer.register(&query, waiter)? {
                WaitOutcome::Done(part) => parts.push(part),
                WaitOutcome::Late(_) => return Ok(None),
            }
        }
        Ok(Some(V2Subscription(parts)))
    }
}

/// Converts a wait into watch queries: for changes of the matching nodes, and for removals of their
/// parent directories.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M141, M142))]
fn queries(wait: &V2Wait) -> impl Iterator<Item = WatchQuery> {
    let from = i64::try_from(wait.index).unwrap_or(i64::MAX);
    let key = node_key(&wait.path);
    let span = match (wait.recursive, key.is_empty()) {
        (true, true) => KeySpan::From(key),
        (true, false) => KeySpan::Range { end: after(&key), start: key },
        (false, _) => KeySpan::Key(key),
    };
    let above = ancestors(&wait.path).map(move |directory| {
        let removals = WatchQuery::new(KeySpan::Key(node_key(directory)), from);
        WatchQuery { puts: false, ..removals }
    });
    std::iter::once(WatchQuery::new(span, from)).chain(above)
}
