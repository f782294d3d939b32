//! The shared handle to the expiry times of leases.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::Command;
use quorate_types::{Instant, Term};

use crate::lease::record::Lease;
use crate::lease::timing::{ExpirySchedule, LessorTiming, TtlKind};

/// Measures the remaining time of a [`Store`]'s leases with this member's clock. Clones share their
/// state.
///
/// Every member has one. The store notifies it when leases are granted, renewed and removed; it
/// learns the time only from ticks: calls of `due_commands`. A lease is measured from the first
/// tick after its
/// grant or renewal, so it may expire late by up to the time between two ticks, and never early.
///
/// ```
/// use std::sync::Arc;
/// use std::time::Duration;
/// use quorate_kv_api::Command;
/// use quorate_kv_api::{LeaseExpireRequest, LeaseGrantRequest};
/// use quorate_mvcc::{Store, TABLES};
/// use quorate_storage::memory::MemoryEngine;
/// use quorate_types::{CommandId, CommittedEntry, Instant, LogIndex, LogPosition, LoggedCommand};
/// use quorate_types::{MemberId, Term};
///
/// let term = Term::new(1);
/// let mut store = Store::open(Arc::new(MemoryEngine::new(TABLES)))?;
/// let lessor = store.lessor();
/// assert_eq!(lessor.due_commands(Instant::ZERO, term, true), []);
///
/// let grant = Command::from(LeaseGrantRequest { id: 7, ttl: 5 }).to_payload();
/// let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: 1 };
/// let position = LogPosition::new(term, LogIndex::new(1));
/// let commands = vec![LoggedCommand { id, floor: 1, payload: grant }];
/// let entry = CommittedEntry { position, commands, membership: None };
/// store.apply_entries(&[entry], &mut Vec::new())?;
///
/// let granted = Instant::ZERO + Duration::from_secs(1);
/// assert_eq!(lessor.due_commands(granted, term, true), []);
/// let end = granted + Duration::from_secs(5);
/// assert_eq!(lessor.next(), Some(end));
/// let expire = Command::from(LeaseExpireRequest { id: 7, renewed_at: 1, of_node: false });
/// assert_eq!(lessor.due_commands(end, term, true), [expire]);
/// # Ok::<(), quorate_mvcc::StoreError>(())
/// ```
///
/// [`Store`]: crate::Store
#[derive(Clone)]
pub struct Lessor {
    timing: Arc<Mutex<ExpirySchedule>>,
}

impl Lessor {
    pub(crate) fn new(leases: impl Iterator<Item = (i64, Lease)>) -> Self {
        Self { timing: Arc::new(Mutex::new(ExpirySchedule::new(TtlKind::Leases, leases))) }
    }

    /// Creates a lessor for nodes of the v2 store.
    pub(crate) fn of_nodes(times: impl Iterator<Item = (i64, Lease)>) -> Self {
        Self { timing: Arc::new(Mutex::new(ExpirySchedule::new(TtlKind::Nodes, times))) }
    }

    /// Changes the timing settings.
    pub fn configure(&self, settings: LessorTiming) {
        self.timing.lock().configure(settings);
    }

    /// Starts the time of new and renewed leases at `now`. If `leads`, returns the commands to
    /// propose: expired leases ([`LeaseExpireRequest`], at most [`LessorTiming::expiries_max`]),
    /// and remaining times ([`LeaseCheckpointRequest`], at most one with 1000 of them). Call it
    /// about twice a second, and again soon if [`Self::next`] shows that more is due. `now` must
    /// not decrease.
    ///
    /// `term` is the current Raft term known to this member. In the first tick after the store was
    /// opened or a snapshot was installed, every lease gets its full time to live again, or the
    /// rest recorded by its last checkpoint, plus the election timeout. The same happens in the
    /// first new term after that or after a renewal, and not in further ones.
    ///
    /// Proposals may be lost or arrive late. The expiry of a lease that was renewed earlier in the
    /// log has no effect.
    ///
    /// Except for those first ticks, a tick costs nothing for leases that are not due.
    ///
    /// [`LeaseExpireRequest`]: quorate_kv_api::LeaseExpireRequest
    /// [`LeaseCheckpointRequest`]: quorate_kv_api::LeaseCheckpointRequest
    pub fn due_commands(&self, now: Instant, term: Term, leads: bool) -> Vec<Command> {
        self.timing.lock().tick(now, term, leads)
    }

    /// Returns the commands that a member proposes before it closes. Applications must not use it.
    pub fn commands_at_close(&self, now: Instant) -> Vec<Command> {
        self.timing.lock().at_close(now)
    }

    /// Returns the earliest time at which a tick of the leader has something to do;
    /// [`Instant::ZERO`] if there are new or renewed leases, `None` if there is nothing to wait
    /// for. Changes of leadership are not taken into account.
    pub fn next(&self) -> Option<Instant> {
        self.timing.lock().next()
    }

    /// Returns the number of leases.
    pub(crate) fn count(&self) -> usize {
        self.timing.lock().count()
    }

    /// Reports changed leases, with `None` for removed ones. `count` is the resulting number of
    /// leases.
    pub(crate) fn notify(&self, changes: &[(i64, Option<Lease>)], count: usize) {
        if changes.is_empty() {
            return;
        }
        let mut timing = self.timing.lock();
        for &(id, lease) in changes {
            match lease {
                Some(lease) => timing.set(id, lease),
                None => timing.remove(id),
            }
        }
        assert!(timing.count() == count, "{} leases are timed of {count}", timing.count());
    }

    /// Proposes no expiry of a lease for its time to live, because a renewal waits to be applied.
    pub(crate) fn postpone(&self, id: i64, now: Instant) {
        self.timing.lock().postpone(id, now);
    }

    /// Replaces all leases.
    pub(crate) fn replace(&self, leases: impl Iterator<Item = (i64, Lease)>) {
        self.timing.lock().replace(leases);
    }

    /// Returns the remaining time of a lease that the tables contain in this form. A lease that is
    /// not measured yet has its full time.
    pub(crate) fn remaining(&self, id: i64, lease: &Lease, now: Instant) -> Duration {
        self.timing.lock().remaining(id, lease, now)
    }

    /// Returns the remaining time of a lease or node; `None` if it is unknown.
    pub(crate) fn left(&self, id: i64, now: Instant) -> Option<Duration> {
        self.timing.lock().left(id, now)
    }

    /// Returns the ids of all leases, sorted by expiry, the earliest first.
    pub(crate) fn by_expiry(&self, now: Instant) -> Vec<i64> {
        let mut leases = self.timing.lock().expiries(now);
        // Sorted after releasing the lock, which the writer needs.
        leases.sort_unstable();
        leases.into_iter().map(|(_, _, id)| id).collect()
    }
}
