//! What a round of a workload works with, and what it may expect of its calls.

use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use quorate::auth::Access;
use quorate::recipes::RecipeError;
use quorate::{Client, Error};
use quorate_kv_api::KvError;
use tokio::time::{sleep, timeout};

use crate::conditions::{CALM_SINCE, IDLE_UNTIL, IS_COMPACTED, is_calm_since};
use crate::platform::{Exemption, chance, ensure, millis, now, pick, random, secs, up_to};
use crate::unreliable::WITH_GAPS;

/// The result of a part of a round.
pub type Tried<T = ()> = Result<T, Error>;

/// The client and the helpers with which a process plays one round of a workload.
pub struct Caller {
    /// In the namespace of all callers of the workload.
    pub(crate) db: Client,
    /// In a namespace of this round alone.
    pub(crate) own: Client,
    begun: Duration,
}

impl Caller {
    /// Creates the caller of this round.
    pub fn new(db: &Client, workload: &str, round: &str) -> Self {
        let needs_events = ["deliveries", "indexes", "::elect", "::register", "::resume"]
            .iter()
            .any(|it| round.contains(it));
        let prefix = if !needs_events && chance(50) { WITH_GAPS } else { "own/" };
        let own = db.namespaced(prefix).namespaced(format!("{}/", unique()));
        let shared = db.namespaced(format!("{workload}/"));
        // Recipes take other paths for a handle with fewer rights. Tenants need all of them.
        let is_restricted = workload != "tenants" && chance(30);
        let own = if is_restricted { own.restricted_to("", Access::ReadWrite) } else { own };
        Self { db: shared, own, begun: now() }
    }

    /// Returns a new namespace whose watches only real compactions overtake.
    pub(crate) fn without_gaps(&self) -> Client {
        self.db.namespaced(format!("{}/", unique()))
    }

    /// Returns whether no fault has happened during this round.
    pub(crate) fn is_calm(&self) -> bool {
        is_calm_since(self.begun)
    }

    /// Checks a promise that holds only without faults.
    pub(crate) fn expect(&self, holds: bool, promise: &'static str, found: impl Debug) {
        if holds || !Exemption::Disturbed.applies(!self.is_calm()) {
            ensure(holds, promise, found);
        }
    }

    /// Awaits what must happen within `limit`, or else some time after the faults.
    pub(crate) async fn within<T>(
        &self,
        limit: Duration,
        promise: &'static str,
        future: impl Future<Output = T>,
    ) -> T {
        let begun = now();
        let mut future = pin!(future);
        loop {
            let result = woken_within(limit + SLACK, &mut future).await;
            let is_overdue = self.is_calm()
                || now() > CALM_SINCE.get().max(begun).saturating_add(limit + RECOVERY_TIME);
            ensure(
                result.is_some() || !is_overdue,
                promise,
                format_args!("nothing for {:?}", now() - begun),
            );
            if let Some(result) = result {
                return result;
            }
        }
    }

    /// Does the same for a condition, which it checks at intervals.
    pub(crate) async fn until(
        &self,
        limit: Duration,
        promise: &'static str,
        holds: impl AsyncFn() -> Tried<bool>,
    ) -> Tried {
        let interval = millis(250).max(limit / 20);
        let looking = async {
            while !holds().await? {
                sleep(interval).await;
            }
            Ok(())
        };
        self.within(limit + interval, promise, looking).await
    }
}

/// Returns `None` after `limit`. A last poll, as that of `timeout`, would hide a missing wake-up.
pub(crate) async fn woken_within<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = sleep(limit) => None,
        result = future => Some(result),
    }
}

/// Returns `None` after an error, which must have a cause.
pub async fn tolerate<T>(calls: impl Future<Output = Tried<T>>) -> Option<T> {
    use RecipeError::{
        ClaimLost, NotLeader, RequirementFailed, SessionLost, TakenOver, TooManyConflicts,
    };
    let begun = now();
    let result = calls.await;
    let is_disturbed = || Exemption::Disturbed.applies(!is_calm_since(begun));
    let has_cause = result.as_ref().err().is_none_or(|error| match error {
        Error::Refused(KvError::Compacted { .. }) => {
            Exemption::Compacted.applies(IS_COMPACTED.get())
        }
        Error::Refused(KvError::LeaseNotFound { .. } | KvError::NoSpace)
        | Error::Recipe(
            SessionLost { .. }
            | ClaimLost { .. }
            | NotLeader { .. }
            | TakenOver { .. }
            | RequirementFailed { .. }
            | TooManyConflicts { .. },
        ) => is_disturbed(),
        other => (other.is_retryable() || other.is_outcome_unknown()) && is_disturbed(),
    });
    ensure(has_cause, "calls fail only for a cause", (now() - begun, result.as_ref().err()));
    result.ok()
}

/// In `percent` of the cases, drops a future instead of one of its first polls.
pub async fn perhaps_dropped<T>(
    percent: u64,
    polls_max: u64,
    future: impl Future<Output = T>,
) -> Option<T> {
    let mut polls = 0..if chance(percent) { random(1..polls_max + 1) } else { u64::MAX };
    let mut future = pin!(future);
    poll_fn(|context| {
        polls.next().map_or(Poll::Ready(None), |_| future.as_mut().poll(context).map(Some))
    })
    .await
}

/// Drops a call while its first requests are in flight.
pub(crate) async fn abandon<T>(call: impl Future<Output = T>) -> Option<T> {
    timeout(up_to(millis(150)), perhaps_dropped(70, 4, call)).await.ok().flatten()
}

/// Returns whether a call was refused in the expected way.
pub(crate) fn is_refused<T>(result: Tried<T>, is_expected: fn(&Error) -> bool) -> Tried<bool> {
    result.map(|_| false).or_else(|error| if is_expected(&error) { Ok(true) } else { Err(error) })
}

/// Returns a time to live, or a time for which a handle is kept. It is long in a run of hours.
pub(crate) fn some_time() -> Duration {
    secs(pick(&[3, 3, 5, 10]) + up_to(IDLE_UNTIL.get().saturating_sub(now()) / 12).as_secs())
}

/// Waits mostly for a moment, and sometimes for long.
pub(crate) async fn linger() {
    sleep(up_to(if chance(10) { some_time() } else { millis(500) })).await;
}

/// Returns a random number that no other call is likely to return.
pub fn unique() -> i64 {
    random(0..1 << 50) as i64
}

/// No time beyond that of a few requests.
pub(crate) const AT_ONCE: Duration = Duration::ZERO;

/// The time of those requests, with a transfer of the leadership among them.
pub const SLACK: Duration = millis(1_500);

/// Twice the default time of a claim.
const RECOVERY_TIME: Duration = secs(60);
