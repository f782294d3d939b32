//! The repair of a damaged state, as far as it is not part of consensus: which failures begin it,
//! and how reads wait for it.

use std::sync::Arc;
use std::time::Duration;

use quorate_mvcc::{Milestone, Reader, StoreError, Subscription};
use quorate_raft_node::driver::{Signal, StopCause};
use quorate_raft_node::{DamageHandler, MachineError, RepairOrder};
use quorate_storage::StorageError;

use crate::client::base::pending::Pending;
use crate::error::Error;
use crate::member::Member;
use crate::member::parked::{LongPoll, PollResult};

/// Passes the failures that the threads of consensus meet to the store.
pub(crate) struct StoreDamage(pub(crate) Reader);

impl DamageHandler for StoreDamage {
    fn takes(&self, failure: &MachineError) -> bool {
        let of_engine = failure.0.downcast_ref::<StorageError>().cloned().map(StoreError::from);
        let failure = of_engine.as_ref().or(failure.0.downcast_ref());
        // A stranded member has only failed to read a snapshot for a peer.
        let is_stranded = || self.0.members().list().count() > 1 && self.0.is_usable();
        let Some(failure) = failure else { return false };
        begins_repair(&self.0, failure) || (failure.is_damage() && is_stranded())
    }

    fn awaits_repair(&self) -> bool {
        self.0.check_intact().is_err()
    }

    fn is_usable(&self) -> bool {
        self.0.is_usable()
    }

    fn carry_out(&self, order: RepairOrder) {
        match order {
            RepairOrder::Resume => self.0.resume(),
            RepairOrder::Suspend => self.0.suspend(),
        }
    }
}

/// Records a failure of the store. Returns whether a snapshot from a peer is going to repair it.
pub(crate) fn begins_repair(reader: &Reader, failure: &StoreError) -> bool {
    reader.note(failure);
    matches!(failure, StoreError::Repairing { .. })
        || (failure.is_damage() && reader.check_intact().is_err())
}

impl Member {
    /// Returns whether the state waits for a snapshot from a peer.
    pub(crate) fn awaits_repair(&self) -> bool {
        self.reader().is_ok_and(|reader| reader.check_intact().is_err())
    }

    /// Begins the repair after a read of the state has failed, if that is possible. Returns the
    /// error for the caller of the read.
    pub(crate) fn note_failure(&self, failure: StoreError) -> StoreError {
        let Ok(reader) = self.reader() else { return failure };
        if !failure.is_damage() || !begins_repair(&reader, &failure) {
            return failure;
        }
        self.driver.check_damage();
        self.housekeeping.nudge();
        StoreError::Repairing { cause: Arc::new(failure) }
    }

    /// Does the same for a failure of the background maintenance. Returns the cause for which the
    /// member must stop, unless the failure is damage.
    pub(crate) fn survive(&self, failure: StoreError) -> Result<(), StopCause> {
        match self.note_failure(failure) {
            StoreError::Repairing { .. } => Ok(()),
            damage if damage.is_damage() => Ok(()),
            other => Err(StopCause::Machine(MachineError::new(other))),
        }
    }

    /// Waits until the state is intact.
    pub(crate) fn on_repair(self: &Arc<Self>, timeout: Duration) -> Pending<()> {
        let mut subscription: Option<Subscription> = None;
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            let reader = match member.stop_error().map_or_else(|| member.reader(), Err) {
                Ok(reader) => reader,
                Err(stopped) => return PollResult::Ended(Err(stopped)),
            };
            // Only the end of the repair ends this wait. It is registered first, not to miss that.
            let signal = signal.clone();
            let wake = Box::new(move || signal.fire());
            drop(std::mem::replace(&mut subscription, reader.wait_for(NEVER, wake)));
            match reader.check_intact() {
                Err(_) if !is_over => PollResult::Waiting,
                checked => PollResult::Ended(checked.map_err(Error::Store)),
            }
        };
        Pending::waiting(Box::new(LongPoll::new(self.clone(), timeout, attempt)))
    }
}

const NEVER: Milestone = Milestone::Revision(i64::MAX);
