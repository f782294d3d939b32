//! A claimed tick of a schedule.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_types::{Backoff, Instant};
use tracing::{Span, info_span};

use super::Schedule;
use super::record::{CLAIM, RunRecord};
use crate::client::base::backend::{TaskHandle, TaskKind};
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::work_report::AttemptOutcome;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::request::{TxnOp, delete};
use crate::client::keys::txn::{Conditional, Fence, Txn};
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::work::runner::claim::{AnyWorkClaim, AttemptEnd, ClaimedWork, WorkClaim};

/// A tick that this caller has claimed. The claim is renewed until this is dropped.
///
/// A [runner](Schedule::runner) completes the tick when its handler returns `Ok`:
///
/// ```
/// # async fn example(nightly: &quorate::recipes::Schedule) -> Result<(), quorate::Error> {
/// # async fn send_report(_: std::time::SystemTime) -> std::io::Result<()> { Ok(()) }
/// nightly.runner().run(async |tick| send_report(tick.time()).await).await?;
/// # Ok(()) }
/// ```
#[must_use = "a tick is claimed again unless it is completed"]
pub struct Tick {
    claimed: Arc<TickClaim>,
    /// Only without a runner.
    _renewal: Option<TaskHandle>,
}

struct TickClaim {
    plan: TickPlan,
    claim: WorkClaim,
}

/// A tick whose claim is about to be sent.
#[derive(Clone)]
pub(super) struct TickPlan {
    pub(super) schedule: Schedule,
    pub(super) time_ms: u64,
    /// The record without this attempt.
    pub(super) before: RunRecord,
    /// When it was claimed, as the time of day and by the own clock.
    pub(super) claimed: (u64, Instant),
}

impl Tick {
    pub(super) fn new(plan: TickPlan, token: i64) -> Self {
        let Schedule { client, claim_ttl, .. } = &plan.schedule;
        let claim = WorkClaim::new(client, plan.schedule.key(CLAIM).into(), token, *claim_ttl);
        Self { claimed: Arc::new(TickClaim { plan, claim }), _renewal: None }
    }

    pub(super) fn renewed(self) -> Self {
        let work = self.any_claim();
        let renewal = Box::pin(async move { work.keep_renewing().await });
        Self {
            _renewal: Some(self.claimed.claim.client.runtime.spawn(TaskKind::Own, renewal)),
            ..self
        }
    }

    pub(super) fn any_claim(&self) -> AnyWorkClaim {
        AnyWorkClaim(self.claimed.clone())
    }

    /// Returns the time at which the tick was due. It is the same in all attempts.
    ///
    /// ```
    /// # use std::time::{Duration, SystemTime};
    /// # use quorate::Error;
    /// # use quorate::recipes::Tick;
    /// # async fn example(tick: &Tick) -> Result<(), Error> {
    /// # async fn write_report(_: std::ops::Range<SystemTime>) -> Result<(), Error> { Ok(()) }
    /// // A late or repeated attempt reports on the same day.
    /// let day = tick.time() - Duration::from_hours(24)..tick.time();
    /// write_report(day).await?;
    /// # Ok(()) }
    /// ```
    pub fn time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.claimed.plan.time_ms)
    }

    /// Returns the fencing token. Every later claim has a greater one.
    pub fn token(&self) -> i64 {
        self.claimed.claim.token
    }

    /// Returns the fence for a transaction: the claim is still valid.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Tick;
    /// # async fn example(db: &Client, tick: &Tick) -> Result<(), Error> {
    /// // A replica that has lost the tick cannot delete what the next one works on.
    /// db.txn().fenced(tick.held()).then(quorate::delete_prefix("drafts/")).commit().await?;
    /// # Ok(()) }
    /// ```
    pub fn held(&self) -> Fence {
        Fence::of(&self.claimed.claim.client, self.claimed.claim.held())
    }

    /// Returns a future that completes when work on this attempt must end, as
    /// [`Job::interrupted`](crate::recipes::Job::interrupted) does.
    ///
    /// # Errors
    ///
    /// None: the interruption is the result.
    pub fn interrupted(&self) -> Pending<()> {
        self.any_claim().interrupted()
    }

    /// Returns whether a runner has [interrupted](Self::interrupted) this attempt.
    pub fn is_interrupted(&self) -> bool {
        self.claimed.claim.notice_interruption()
    }

    /// Records that the tick is done.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Schedule;
    /// # async fn example(daily: &Schedule) -> Result<(), Error> {
    /// let tick = daily.next().await?;
    /// println!("the tick of {:?} is due", tick.time());
    /// tick.complete().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::ClaimLost`] if the claim has expired or was ended, and the errors of
    /// [`Client::put`](crate::Client::put).
    pub fn complete(&self) -> Pending<()> {
        let lost = RecipeError::ClaimLost {
            name: self.claimed.plan.schedule.name.clone(),
            token: self.token(),
        };
        self.completing().commit().then(|txn| if txn.succeeded { Ok(()) } else { Err(lost.into()) })
    }

    /// Returns a transaction that completes the tick if the claim is still valid. Operations that
    /// the caller adds to it take effect once for the tick.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Schedule;
    /// # async fn example(daily: &Schedule) -> Result<(), Error> {
    /// let tick = daily.next().await?;
    /// let response = tick.completing().then(quorate::add("credits", 100)).commit().await?;
    /// if !response.succeeded {
    ///     println!("the claim was lost, so this attempt has added nothing");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn completing(&self) -> Txn<Conditional> {
        self.claimed.completing().ending_claim(self.claimed.claim.prepare_ending())
    }
}

impl AsyncTransaction {
    /// [Requires](Self::require) that the claim is still valid, and completes the tick. So the
    /// transaction takes effect once for the tick.
    pub fn complete(&mut self, tick: &Tick) {
        self.require(tick.held());
        self.endings.push(tick.claimed.claim.prepare_ending());
        tick.claimed.writes().into_iter().for_each(|write| self.write(write));
    }
}

impl TickPlan {
    /// Returns the record if this attempt fails now.
    pub(super) fn counted(&self) -> RunRecord {
        let Schedule { client, cadence, claim_ttl, .. } = &self.schedule;
        let first_ms = whole_millis(*claim_ttl).min(cadence.gap_ms(self.time_ms));
        let backoff = Backoff::new(Duration::from_millis(first_ms), BACKOFF_MAX);
        let wait_ms = whole_millis(backoff.pause_at(self.before.attempts));
        let mut record = self.before.clone();
        record.tick_ms = self.time_ms;
        record.claimed_ms = self.claimed.0;
        record.attempts = record.attempts.saturating_add(1);
        record.retry_ms = self.claimed.0 + whole_millis(client.now() - self.claimed.1) + wait_ms;
        record
    }
}

impl TickClaim {
    fn fenced(&self) -> Txn {
        self.claim.client.txn().comparing(self.claim.held())
    }

    fn completing(&self) -> Txn {
        self.writes().into_iter().fold(self.fenced(), Txn::then)
    }

    fn writes(&self) -> [TxnOp; 2] {
        let schedule = &self.plan.schedule;
        [schedule.put_last(self.plan.time_ms).into(), delete(schedule.key(CLAIM)).into()]
    }
}

impl ClaimedWork for TickClaim {
    fn claim(&self) -> &WorkClaim {
        &self.claim
    }

    fn span(&self, schedule: &str) -> Span {
        info_span!("tick", schedule, time_ms = self.plan.time_ms)
    }

    fn end(self: Arc<Self>, end: &AttemptEnd) -> Pending<AttemptOutcome> {
        use AttemptOutcome::{Done, Failed, Lost, Returned};
        let schedule = &self.plan.schedule;
        let giving_up = |record: &RunRecord| {
            self.fenced().then(schedule.put_record(record)).then(delete(schedule.key(CLAIM)))
        };
        let is_in_transaction = self.claim.is_ending();
        let (txn, outcome) = match end {
            AttemptEnd::Succeeded if !is_in_transaction => (self.completing(), Done),
            // This has no effect if that transaction has succeeded.
            AttemptEnd::Succeeded | AttemptEnd::Failed(_) => {
                (giving_up(&self.plan.counted()), Failed)
            }
            AttemptEnd::Stopped | AttemptEnd::Lost => (giving_up(&self.plan.before), Returned),
        };
        let endings = self.claim.endings.clone();
        let txn = if outcome == Done { txn.ending_claim(endings.clone()).into_kind() } else { txn };
        txn.commit().then(move |txn| {
            let otherwise = if endings.may_have_ended() { Done } else { Lost };
            Ok(if txn.succeeded { outcome } else { otherwise })
        })
    }
}

impl std::fmt::Debug for Tick {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tick({} ms, token {})", self.claimed.plan.time_ms, self.token())
    }
}

const BACKOFF_MAX: Duration = Duration::from_hours(1);

impl From<&Tick> for Fence {
    fn from(holder: &Tick) -> Self {
        holder.held()
    }
}
