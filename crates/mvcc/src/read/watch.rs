//! Search for the next events of a watch.

use std::cell::OnceCell;
use std::sync::Arc;

use quorate_kv_api::{KvError, WatchBatch, WatchPosition, WatchQuery};

use crate::keys::record::Revision;
use crate::read::Reader;
use crate::read::catch_up::catch_up;
use crate::tables::meta::Head;
use crate::watch::announcer::{EventSource, PositionState, WaitOutcome};
use crate::watch::collect::{BatchBuilder, WatchView};
use crate::watch::recent::EventSet;
use crate::watch::waiters::{Waiter, WakeFn};
use crate::watch::{Milestone, Subscription, Watching};
use crate::{RequestError, StoreError};

impl Reader {
    /// Returns the events from `query.from` on. If there are none, `wake` is called once there may
    /// be some. No event between the two can be missed.
    ///
    /// After a batch or a call of `wake`, call this method again from [`WatchBatch::next`] or
    /// [`Subscription::position`]. `wake` may also be called without new events: when a snapshot
    /// has replaced the state, and when the store is dropped.
    ///
    /// `wake` runs in the thread that applies entries, within [`Store::apply_entries`], so it must
    /// be short and must not panic. It may drop subscriptions and call the methods of this type.
    ///
    /// The newest 16 MiB of events (see [`Store::with_recent_events_size`]) come from memory. From
    /// an earlier position, the history is read until a matching event is found, which may take
    /// long.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use quorate_kv_api::KeySpan;
    /// use quorate_mvcc::{Store, TABLES, WatchQuery, Watching};
    /// use quorate_storage::memory::MemoryEngine;
    ///
    /// let store = Store::open(Arc::new(MemoryEngine::new(TABLES)))?;
    /// let (wake, woken) = std::sync::mpsc::channel();
    /// let query = WatchQuery::new(KeySpan::Key("k".into()), store.reader().revision() + 1);
    /// let watching = store.reader().watch(&query, Box::new(move || wake.send(()).unwrap_or(())));
    /// let Ok(Watching::Waiting(subscription)) = watching else { panic!("nothing happened yet") };
    ///
    /// drop(store); // or a change of `k`
    /// assert!(woken.recv().is_ok());
    /// assert_eq!(subscription.position(), query.from);
    /// # Ok::<(), quorate_mvcc::StoreError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::Compacted`] if events from `query.from` on may be
    /// compacted or its revision is negative, and with [`KvError::EmptyWatchRange`];
    /// [`RequestError::Failed`], with [`StoreError::Closed`] if there are no events and the store
    /// was dropped or has failed. `wake` is not called then.
    ///
    /// [`Store::apply_entries`]: crate::Store::apply_entries
    /// [`Store::with_recent_events_size`]: crate::Store::with_recent_events_size
    pub fn watch(
        &self,
        query: &WatchQuery,
        wake: Box<dyn FnOnce() + Send>,
    ) -> Result<Watching, RequestError> {
        let mut wake: WakeFn = wake;
        let mut query = query.clone();
        // Each iteration starts where the last one ended, so the loop ends when the head is
        // reached.
        loop {
            let batch = self.watch_part(&query)?;
            if !batch.events.is_empty() {
                return Ok(Watching::Batch(batch));
            }
            query.from = batch.next;
            let waiter = Waiter::new(&query, query.from, wake);
            match self.shared().announcer().register(&query, waiter)? {
                WaitOutcome::Done(subscription) => return Ok(Watching::Waiting(subscription)),
                WaitOutcome::Late(waiter) => wake = waiter.into_wake(),
            }
        }
    }

    /// Calls `wake` once there may be events from `query.from` on. Returns `None` if there may be
    /// some already; `wake` is not called then. For callers that read with [`Self::watch_part`].
    ///
    /// # Errors
    ///
    /// [`StoreError::Closed`].
    pub fn wait_for_events(
        &self,
        query: &WatchQuery,
        wake: Box<dyn FnOnce() + Send>,
    ) -> Result<Option<Subscription>, StoreError> {
        let waiter = Waiter::new(query, query.from, wake);
        Ok(match self.shared().announcer().register(query, waiter)? {
            WaitOutcome::Done(subscription) => Some(subscription),
            WaitOutcome::Late(_) => None,
        })
    }

    /// Returns the events from `query.from` on without waiting. A batch without events means that
    /// there is none up to its revision, which is that of the store. It continues after that
    /// revision, or at `query.from` if that is later.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with [`KvError::Compacted`] if events from `query.from` on may be
    /// compacted, or its revision is negative, and with [`KvError::EmptyWatchRange`];
    /// [`RequestError::Failed`].
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M05))]
    pub fn watch_now(&self, query: &WatchQuery) -> Result<WatchBatch, RequestError> {
        let mut query = query.clone();
        loop {
            let batch = self.watch_part(&query)?;
            if batch.is_whole() {
                return Ok(batch);
            }
            query.from = batch.next;
        }
    }

    /// Returns the next events like [`Self::watch_now`], but reads a limited number of records, for
    /// callers that must not block for long. If none of them matches and there are more,
    /// [`WatchBatch::is_whole`] returns false.
    ///
    /// # Errors
    ///
    /// As [`Self::watch_now`].
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M14))]
    pub fn watch_part(&self, query: &WatchQuery) -> Result<WatchBatch, RequestError> {
        if query.span.is_empty() {
            return Err(KvError::EmptyWatchRange.into());
        }
        self.check_intact()?;
        let from = WatchPosition { event: query.from.event.max(0), ..query.from };
        let PositionState { revision, compact_revision, supply } =
            self.shared().announcer().outlook(from, self.limits.watch_revisions_max.max(1));
        let from = check_compacted(from, compact_revision)?;
        match supply {
            EventSource::Nothing => {
                Ok(BatchBuilder::new(query, self.limits).finish(from, revision))
            }
            EventSource::Recent(moments) => self.read_recent(query, from, &moments, revision),
            EventSource::History => self.read_history(query, from, revision),
        }
    }

    /// Calls `wake` when the milestone is reached. Returns `None` if it is already reached; `wake`
    /// is not called then. `wake` is also called when a snapshot replaces the state and when the
    /// store is dropped or fails (immediately, if that has already happened), so the caller must
    /// check the condition again.
    pub fn wait_for(
        &self,
        milestone: Milestone,
        wake: Box<dyn FnOnce() + Send>,
    ) -> Option<Subscription> {
        self.shared().announcer().wait_for(milestone, wake)
    }

    fn read_recent(
        &self,
        query: &WatchQuery,
        from: WatchPosition,
        moments: &[EventSet],
        revision: i64,
    ) -> Result<WatchBatch, RequestError> {
        let view: OnceCell<Arc<WatchView>> = OnceCell::new();
        let take_view = || match view.get() {
            Some(taken) => Ok(taken.clone()),
            None => {
                let taken = Arc::new(self.consistent_view()?);
                Ok(view.get_or_init(|| taken).clone())
            }
        };
        let mut collector = BatchBuilder::new(query, self.limits);
        let mut end = from;
        let first = Revision::new(from.revision, from.event);
        'full: for moment in moments {
            for (at, record) in moment.events() {
                if *at >= first && !collector.offer(*at, record, take_view)? {
                    break 'full;
                }
            }
            end = WatchPosition::at(moment.revision + 1);
        }
        Ok(collector.finish(end, revision))
    }

    /// Reads some or all events up to the revision `last`.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M07))]
    fn read_history(
        &self,
        query: &WatchQuery,
        from: WatchPosition,
        last: i64,
    ) -> Result<WatchBatch, RequestError> {
        let snapshot = Arc::new(self.consistent_view()?);
        let Head { revision, compact_revision, gaps, .. } = snapshot.1;
        let from = check_compacted(from, compact_revision)?;
        // A watch that begins with the first revision of a gap has seen none of the lost ones.
        if from.event > 0 || gaps.end_of(from.revision.saturating_sub(1)).is_some() {
            gaps.check(from.revision)?;
        }
        // The view is older only while a snapshot of an older state is being installed. The
        // announcer is notified of it next; until then there is nothing to read.
        let end = WatchPosition::at(last.min(revision).saturating_add(1));
        let mut collector = BatchBuilder::new(query, self.limits);
        if end <= from {
            return Ok(collector.finish(from, last));
        }
        let records_max = self.limits.watch_records_max;
        let end = catch_up(&snapshot, query, from..end, records_max, &mut collector)?;
        Ok(collector.finish(end, last))
    }
}

/// Returns the position from which a watch at `from` continues: the same one, unless it is
/// compacted.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M08))]
fn check_compacted(from: WatchPosition, compact_revision: i64) -> Result<WatchPosition, KvError> {
    if from.revision >= compact_revision.max(0) {
        return Ok(from);
    }
    let refusal = KvError::Compacted { requested: from.revision, compact_revision };
    Err(refusal)
}
