//! Which tick is due, and its claim.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kv_api::TxnResponse;
use quorate_runtime::executor::TaskFuture;

use super::record::{CLAIM, CadenceStart, ScheduleState};
use super::skipping::SkipWatch;
use super::tick::{Tick, TickPlan};
use super::{MissedTicks, Schedule};
use crate::client::base::background::{in_background, unless};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::work_report::{WorkEntry, WorkFault};
use crate::client::keys::request::{Range, version};
use crate::client::keys::watch::Watch;
use crate::client::locks::changes::ChangeFeed;
use crate::client::locks::making::{CreationWait, TakeBack};
use crate::client::work::runner::attempt::{KeptWorkClaim, RunContext, end_claim};
use crate::client::work::runner::claim::AttemptEnd;
use crate::client::work::runner::{AnyItem, MONITOR_INTERVAL, NextWorkClaim, WorkSource};
use crate::client::work::stop::WorkGuard;

impl Schedule {
    /// Waits until a tick can be claimed, and returns its time.
    pub(super) async fn due(&self, backs_off: bool) -> Result<(ScheduleState, u64), Error> {
        let client = &self.client;
        loop {
            let state = self.read(|range| range).await?;
            let Some(start_ms) = self.start_of(&state).await? else { continue };
            let time_ms = self.choose(start_ms, &state)?;
            let mut due_ms = time_ms;
            if backs_off && state.token.is_none() && state.record.tick_ms == time_ms {
                let gap_ms =
                    (self.missed != MissedTicks::RunAll).then(|| self.cadence.gap_ms(time_ms));
                due_ms = state
                    .record
                    .retry_ms
                    .clamp(time_ms, time_ms.saturating_add(gap_ms.unwrap_or(u64::MAX)));
            }
            if due_ms > state.now_ms {
                self.awaited_ms.store(time_ms, Ordering::Relaxed);
                client.after(SLEEP_MAX.min(Duration::from_millis(due_ms - state.now_ms))).await?;
            } else if state.token.is_some() {
                // A task that is still busy makes the tick late.
                self.awaited_ms.store(0, Ordering::Relaxed);
                let watch = Watch::key(self.key(CLAIM)).from_revision(state.revision + 1);
                ChangeFeed::of(client, watch.without_puts()).await?.next().await?;
            } else {
                return Ok((state, time_ms));
            }
        }
    }

    /// Claims a tick that is due; `None` if another caller was faster.
    pub(super) async fn take(
        &self,
        (state, time_ms): (ScheduleState, u64),
    ) -> Result<Option<Tick>, Error> {
        let mut before = state.record.clone();
        // An expression that returns after a rollback also starts from then.
        before.cadences.retain(|it| it.text == self.cadence.text());
        let plan = TickPlan {
            schedule: self.clone(),
            time_ms,
            before,
            claimed: (state.now_ms, self.client.now()),
        };
        let txn =
            self.updating(&state, &plan.counted()).comparing(version(self.key(CLAIM)).equals(0));
        let (plan, claim) = CreationWait::new(plan, txn.then(self.put_claim()).commit()).await?;
        Ok(claim.succeeded.then(|| Tick::new(plan, claim.header.revision)))
    }

    /// Returns the time after which this expression ticks, or else records it.
    async fn start_of(&self, state: &ScheduleState) -> Result<Option<u64>, Error> {
        let text = self.cadence.text();
        let first_ms =
            state.now_ms.min(self.first_look_ms.fetch_min(state.now_ms, Ordering::Relaxed));
        // A handle that is younger than another expression belongs to a rollback.
        let newest = state.record.cadences.first();
        let is_rollback = newest.is_some_and(|it| it.text != text && it.since_ms < first_ms);
        let known = state.record.cadences.iter().find(|it| it.text == text && !is_rollback);
        if let Some((known, (last_ms, _))) = known.zip(state.last.as_ref()) {
            return Ok(Some(known.since_ms.max(*last_ms)));
        }
        let mut record = state.record.clone();
        // Without a record, only the last completed tick shows the former expression.
        let is_changed = state.last.as_ref().is_some_and(|(last_ms, last)| {
            !record.cadences.is_empty() || (last.version > 1 && !self.cadence.ticks_at(*last_ms))
        });
        if is_changed || state.last.is_none() {
            self.cadence.after(first_ms)?;
        }
        record.cadences.retain(|it| it.text != text);
        record
            .cadences
            .insert(0, CadenceStart { text, since_ms: if is_changed { first_ms } else { 0 } });
        record.cadences.truncate(CADENCES_MAX);
        let txn = self.updating(state, &record);
        let txn = if state.last.is_none() { txn.then(self.put_last(state.now_ms)) } else { txn };
        txn.commit().await.map(|_| None)
    }

    /// Returns the time of the tick to run next.
    fn choose(&self, last_ms: u64, state: &ScheduleState) -> Result<u64, Error> {
        let now_ms = state.now_ms;
        let next_ms = self.cadence.after(last_ms)?;
        if next_ms > now_ms || self.missed == MissedTicks::RunAll {
            return Ok(next_ms);
        }
        let latest_ms = self.cadence.latest(next_ms, now_ms);
        if self.is_too_late(latest_ms, state) { self.cadence.after(now_ms) } else { Ok(latest_ms) }
    }

    fn faults(&self, state: &ScheduleState) -> Vec<WorkFault> {
        let ScheduleState { now_ms, record, .. } = state;
        let starts = record.cadences.iter().map(|it| it.since_ms);
        let start_ms = starts.chain(state.last.as_ref().map(|it| it.0)).max().unwrap_or(0);
        let ahead = Duration::from_millis(start_ms.saturating_sub(*now_ms));
        let is_running = state.token.is_some() && record.attempts > 0;
        let failed = record.attempts - u32::from(is_running);
        let time = Duration::from_millis(now_ms.saturating_sub(record.claimed_ms));
        let time_max =
            Duration::from_millis(self.cadence.gap_ms(record.tick_ms)).max(self.claim_ttl);
        let faults = [
            (ahead > AHEAD_MAX).then_some(WorkFault::Ahead(ahead)),
            (is_running && time > time_max).then_some(WorkFault::Hung(time)),
            (failed > 0).then_some(WorkFault::Failing(failed)),
        ];
        faults.into_iter().flatten().collect()
    }
}

impl WorkSource for Schedule {
    fn name(&self) -> (&'static str, String) {
        ("schedule", self.name.clone())
    }

    fn claim(&self, context: Arc<RunContext>) -> NextWorkClaim {
        let schedule = self.clone();
        Pending::steps(self.client.runtime(), async move {
            while let Some(due) = unless(context.stop.begun(), schedule.due(true)).await
                && let Some(_guard) = context.stop.admit()
            {
                let (state, time_ms) = due?;
                let skipped = schedule.count_skipped(&state, time_ms);
                if let Some(tick) = schedule.take((state, time_ms)).await? {
                    schedule.report_skipped(skipped, &context.entry);
                    let kept = KeptWorkClaim::new(tick.any_claim(), &context);
                    return Ok(Some((Box::new(tick) as AnyItem, kept)));
                }
            }
            Ok(None)
        })
    }

    fn monitor(&self, entry: Arc<WorkEntry>) -> TaskFuture {
        let schedule = self.clone();
        Box::pin(async move {
            let mut skipped = SkipWatch::default();
            entry.count_skipped(0);
            loop {
                if let Ok(state) = schedule.read(Range::local).await {
                    let mut faults = schedule.faults(&state);
                    faults.extend(skipped.fault(&schedule, &state));
                    entry.set_found(faults);
                }
                if schedule.client.after(MONITOR_INTERVAL).await.is_err() {
                    return;
                }
            }
        })
    }
}

/// Gives the tick of a claim back whose caller has given up.
impl TakeBack<TxnResponse> for TickPlan {
    fn take_back(&mut self, making: Option<Pending<TxnResponse>>) {
        let Some(making) = making else { return };
        let plan = self.clone();
        let guard = WorkGuard::new(&self.schedule.client);
        in_background(&self.schedule.client, async move {
            if let Some(claim) = making.await.ok().filter(|it| it.succeeded) {
                let work = Tick::new(plan, claim.header.revision).any_claim();
                end_claim(&work, &AttemptEnd::Stopped).await;
            }
            drop(guard);
        });
    }
}

/// The time of day may jump during a sleep.
const SLEEP_MAX: Duration = Duration::from_secs(30);

/// The clocks of members may differ by ten seconds.
const AHEAD_MAX: Duration = Duration::from_secs(60);

/// The expressions that may be in use at once without recording themselves again and again.
const CADENCES_MAX: usize = 64;
