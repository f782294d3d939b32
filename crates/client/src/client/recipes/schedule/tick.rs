//! A claimed tick of a schedule.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use quorate_kv_api::Compare;

use super::{CLAIM, Schedule};
use crate::client::backend::TaskHandle;
use crate::client::pending::Pending;
use crate::client::recipes::renewal::keep_renewing;
use crate::client::recipes::{AsyncTransaction, RecipeError};
use crate::client::request::{TxnOp, create_revision, delete};
use crate::client::txn::Txn;

/// A tick that this caller has claimed. The claim is renewed until this is dropped.
#[must_use = "a tick is claimed again unless it is completed"]
pub struct Tick {
    schedule: Schedule,
    time_ms: u64,
    token: i64,
    renewal: TaskHandle,
    /// Whether a transaction was given the completion.
    is_in_transaction: AtomicBool,
}

impl Tick {
    pub(super) fn new(schedule: Schedule, time_ms: u64, token: i64) -> Self {
        let timeout = schedule.claim_timeout;
        let renewed = schedule.clone();
        let renewal =
            keep_renewing(&schedule.client, timeout, move || renew(&renewed, token, timeout));
        Self { schedule, time_ms, token, renewal, is_in_transaction: AtomicBool::new(false) }
    }

    /// Returns the time at which the tick was due. It is the same in all attempts.
    pub fn time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.time_ms)
    }

    /// Returns the fencing token. Every later claim has a greater one.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// Returns a comparison for a transaction: the claim is still valid.
    pub fn held(&self) -> Compare {
        held(&self.schedule, self.token)
    }

    /// Records that the tick is done.
    ///
    /// # Errors
    ///
    /// [`RecipeError::ClaimLost`] if the claim has expired or was ended, and the errors of
    /// [`Client::put`](crate::Client::put).
    pub fn complete(&self) -> Pending<()> {
        let lost = RecipeError::ClaimLost { name: self.schedule.name.clone(), token: self.token };
        self.completing().commit().then(|txn| if txn.succeeded { Ok(()) } else { Err(lost.into()) })
    }

    /// Returns a transaction that completes the tick if the claim is still valid. Operations that
    /// the caller adds to it take effect once for the tick.
    pub fn completing(&self) -> Txn {
        self.writes().into_iter().fold(self.schedule.client.txn().when(self.held()), Txn::then)
    }

    /// Lets the claim end in time for the next tick, if it is still valid.
    pub(super) fn give_up(self) {
        let Self { schedule, time_ms, token, renewal, .. } = self;
        drop(renewal);
        let gap_ms = schedule.cadence.after(time_ms).map_or(u64::MAX, |next_ms| next_ms - time_ms);
        renew(&schedule, token, schedule.claim_timeout.min(Duration::from_millis(gap_ms)));
    }

    pub(super) fn has_own_completion(&self) -> bool {
        self.is_in_transaction.load(Ordering::Relaxed)
    }

    fn writes(&self) -> [TxnOp; 2] {
        self.is_in_transaction.store(true, Ordering::Relaxed);
        [self.schedule.put_last(self.time_ms).into(), delete(self.schedule.key(CLAIM)).into()]
    }
}

impl AsyncTransaction {
    /// [Requires](Self::require) that the claim is still valid, and completes the tick. So the
    /// transaction takes effect once for the tick.
    pub fn complete(&mut self, tick: &Tick) {
        self.require(tick.held());
        tick.writes().into_iter().for_each(|write| self.write(write));
    }
}

fn held(schedule: &Schedule, token: i64) -> Compare {
    create_revision(schedule.key(CLAIM)).equals(token)
}

fn renew(schedule: &Schedule, token: i64, ttl: Duration) {
    let txn = schedule.client.txn().when(held(schedule, token));
    let _abandoned = txn.then(schedule.put_claim(ttl)).commit();
}

impl std::fmt::Debug for Tick {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tick({} ms, token {})", self.time_ms, self.token)
    }
}
