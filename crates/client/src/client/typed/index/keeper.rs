//! The task of a process that completes an index. A call that sees work starts it, and it ends
//! with that work, so a complete index costs nothing.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_types::Instant;

use super::OpenIndex;
use super::building::VisitCounts;
use super::coverage::MARKS_MAX;
use super::state::IndexState;
use super::view::PinnedView;
use crate::client::base::backend::TaskKind;
use crate::client::base::error::Error;
use crate::client::base::local::ScopedKey;
use crate::client::base::work_report::{ReportAudience, WorkEntry, WorkFault};
use crate::client::keys::request::Range;

/// What the calls of a process share with the task.
#[derive(Default)]
struct KeeperSlot {
    is_running: bool,
    /// The index of the last call that has seen work since the task has looked.
    wanted: Option<OpenIndex>,
    /// Only a call begins a build, so that the task does not bring a dropped index back.
    may_begin: bool,
    /// Why the index does not become ready.
    obstacle: Option<String>,
}

/// Exists for an index while writers of this process wait for its build.
#[derive(Default)]
pub(super) struct WaitingWriters;

struct IndexKeeper {
    index: OpenIndex,
    slot: Arc<Mutex<KeeperSlot>>,
    /// When it was last wanted, or has made progress.
    needed: Instant,
    /// The last visits, and when the next ones are due.
    marks: (VisitCounts, Instant),
    shared: (VisitCounts, Instant),
    step_due: Instant,
    /// The mod revision of the cursor that it has written or seen last.
    cursor_seen: Option<i64>,
}

impl OpenIndex {
    /// Has the work done that a state shows.
    pub(in crate::client::typed) fn tend(&self, state: &IndexState) {
        let needs_begin = state.needs_begin();
        if !needs_begin && !state.has_work() {
            return;
        }
        // The timeout of a call may be too short for a step.
        let client = self.client.with_timeout(self.client.timeout.max(TIMEOUT_MIN));
        let index = Self { client, ..self.clone() };
        let slot = self.slot();
        let mut shared = slot.lock();
        shared.may_begin = needs_begin;
        shared.wanted = Some(index.clone());
        if !std::mem::replace(&mut shared.is_running, true) {
            drop(shared);
            let now = self.client.now();
            let visit = (VisitCounts::default(), now);
            let keeper = IndexKeeper {
                index,
                slot,
                needed: now,
                marks: visit.clone(),
                shared: visit,
                step_due: now,
                cursor_seen: None,
            };
            self.client.runtime.spawn(TaskKind::Foreign, Box::pin(keeper.run())).detach();
        }
    }

    /// Returns why waiting will not make the index ready.
    pub(in crate::client::typed) fn obstacle(&self) -> Option<String> {
        self.slot().lock().obstacle.clone()
    }

    /// Returns what a writer holds while it waits for the build, which then makes no pauses.
    pub(super) fn waiting_writers(&self) -> Arc<WaitingWriters> {
        self.client.local.shared(ScopedKey::new(&self.client, self.keys.record.clone()))
    }

    fn has_waiting_writers(&self) -> bool {
        Arc::strong_count(&self.waiting_writers()) > 1
    }

    fn slot(&self) -> Arc<Mutex<KeeperSlot>> {
        self.client.local.shared(ScopedKey::new(&self.client, self.keys.record.clone()))
    }
}

impl IndexKeeper {
    async fn run(mut self) {
        let client = self.index.client.clone();
        let entries = String::from_utf8_lossy(&self.index.keys.layout.entries).into_owned();
        let mut entry = None;
        let mut audience = ReportAudience::new(&client);
        loop {
            let result = self.work().await;
            let error =
                result.as_ref().err().filter(|it| !it.is_retryable() && !it.is_outcome_unknown());
            // A reader without the permission leaves the work to others.
            if error.is_some_and(Error::is_permission_denied) {
                let _stopped = client.after(DENIED_PAUSE).await;
                *self.slot.lock() = KeeperSlot::default();
                return;
            }
            // Only a problem gets a name in the metrics, because each tenant may have indexes.
            if entry.is_some() || error.is_some() || self.marks.0.left + self.shared.0.left > 0 {
                self.report(
                    entry.get_or_insert_with(|| client.work_entry("index", &entries)),
                    error,
                );
            }
            let due = result.unwrap_or(Some(client.now() + REVIEW_INTERVAL));
            // Without work, it stays until the next step may follow, so that its pauses hold.
            let rest = self.step_due.max(self.marks.1);
            let pause = due.unwrap_or(rest).saturating_since(client.now());
            if client.after(pause.min(REVIEW_INTERVAL)).await.is_err() {
                return;
            }
            let has_rested = due.is_none() && client.now() >= rest;
            let is_reporting = entry.is_some() && audience.is_present(&client);
            let is_over = has_rested || (!is_reporting && client.now() > self.needed + UNUSED_MAX);
            let mut slot = self.slot.lock();
            if is_over && slot.wanted.is_none() {
                *slot = KeeperSlot::default();
                return;
            }
        }
    }

    /// Does what is due. Returns when more is, if at all.
    async fn work(&mut self) -> Result<Option<Instant>, Error> {
        let wanted = self.slot.lock().wanted.take();
        if let Some(index) = wanted {
            self.needed = index.client.now();
            self.index = index;
        }
        let index = self.index.clone();
        let now = || index.client.now();
        let (view, state) = index.state(0).await?;
        if state.needs_begin() {
            let values = Range::prefix(index.keys.layout.values.clone()).keys_only();
            if !self.slot.lock().may_begin || view.list(values, 1).await?.is_empty() {
                return Ok(None);
            }
            index.begin().await?;
            self.step_due = now();
            return Ok(Some(now()));
        }
        self.slot.lock().may_begin = false;
        if index.differs(&view, &state).await? {
            return Ok(None);
        }
        let has_steps = state.cursor.is_some() || state.is_untidy;
        if has_steps && now() >= self.step_due {
            self.step(&view, &state).await?;
        }
        // Another process may be building with pauses, because it does not know of these writers.
        if state.is_visiting_values() && index.has_waiting_writers() {
            self.step_due = self.step_due.min(now() + VISIT_PAUSE);
        }
        if !state.is_marked {
            self.marks.0 = VisitCounts::default();
        } else if now() >= self.marks.1 {
            self.marks = self.scheduled(index.settle_marks().await?);
        }
        if !state.is_shared {
            self.shared.0 = VisitCounts::default();
        } else if now() >= self.shared.1 {
            self.shared = self.scheduled(index.settle_shared().await?);
        }
        let dues = [
            (has_steps, self.step_due),
            (state.is_marked, self.marks.1),
            (state.is_shared, self.shared.1),
        ];
        Ok(dues.into_iter().filter_map(|(is_open, due)| is_open.then_some(due)).min())
    }

    /// Advances the cursor, unless another process does. Beside writers, it pauses, unless they
    /// wait for it.
    async fn step(&mut self, view: &PinnedView, state: &IndexState) -> Result<(), Error> {
        let client = &self.index.client;
        let begun = client.now();

        let seen = self.cursor_seen.replace(state.cursor_changed);
        let is_foreign =
            state.cursor.is_some() && seen.is_some_and(|it| it != state.cursor_changed);
        let advanced = if is_foreign { None } else { self.index.advance(view, state).await? };
        let Some(revision) = advanced else {
            self.needed = begun;
            self.step_due = client.now() + 2 * PAUSE_MAX;
            return Ok(());
        };
        self.cursor_seen = Some(revision);
        self.needed = begun;
        let took = client.now() - begun;
        let pause = match &state.cursor {
            // A writer that lacks the index causes one visit of the entries after the other.
            None => PAUSE_MAX,
            Some(cursor) if cursor.is_tidying => took * TIDYING_PAUSE_FACTOR,
            Some(_) if self.index.has_waiting_writers() => Duration::ZERO,
            Some(_) if revision - state.cursor_changed > QUIET_REVISIONS_MAX => {
                took * BUILDING_PAUSE_FACTOR
            }
            Some(_) => Duration::ZERO,
        };
        self.step_due = client.now() + pause.min(PAUSE_MAX);
        Ok(())
    }

    fn scheduled(&self, counts: VisitCounts) -> (VisitCounts, Instant) {
        let pause =
            if counts.settled == 0 && counts.left > 0 { REVIEW_INTERVAL } else { VISIT_PAUSE };
        let due = self.index.client.now() + pause + Duration::from_millis(counts.left);
        (counts, due)
    }

    fn report(&self, entry: &WorkEntry, refusal: Option<&Error>) {
        let malformed = self.marks.0.left;
        let visits = [
            (&self.marks.0, WorkFault::MalformedValues(malformed)),
            (&self.shared.0, WorkFault::Duplicates(self.shared.0.left)),
        ];
        let key_of = |name: &Bytes| {
            let namespace = self.index.client.namespace.as_deref().unwrap_or_default();
            let key = [namespace, &self.index.keys.layout.values, name].concat();
            String::from_utf8_lossy(&key).into()
        };
        let found = visits.into_iter().filter(|(counts, _)| counts.left > 0);
        let found = found.map(|(counts, fault)| (fault, counts.example.as_ref().map(key_of)));
        entry.set_found_with_examples(found.collect());
        entry.set_refusal(refusal);
        let too_many = (malformed > MARKS_MAX as u64)
            .then(|| WorkFault::MalformedValues(malformed).to_string());
        self.slot.lock().obstacle = refusal.map(Error::to_string).or(too_many);
    }
}

/// So many times the duration of a step lies before the next one.
const BUILDING_PAUSE_FACTOR: u32 = 7;
const TIDYING_PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Builds of other indexes make a few revisions during a step. More mean that the store is busy.
const QUIET_REVISIONS_MAX: i64 = 4;

const VISIT_PAUSE: Duration = Duration::from_millis(20);
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
const DENIED_PAUSE: Duration = Duration::from_secs(10);
const TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// A task whose reports are not read ends so long after the last call, as it keeps its client open.
const UNUSED_MAX: Duration = Duration::from_secs(60);
