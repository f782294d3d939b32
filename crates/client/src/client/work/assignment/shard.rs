//! The ownership of one shard.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_kv_api::{Compare, KeyValue};
use quorate_types::Instant;

use crate::client::base::pending::Pending;
use crate::client::base::wait_line::WaitLine;
use crate::client::keys::request::create_revision;
use crate::client::keys::txn::{Fence, Txn};
use crate::client::locks::session::Session;

/// A shard that this replica owns, or the lead of a singleton. A [revoked](Self::revoked) one moves
/// when all its clones are dropped, or after the
/// [handover timeout](super::Assignment::handover_timeout). Dropping it earlier does not move it.
#[derive(Clone)]
pub struct Shard(Arc<ShardState>);

struct ShardState {
    number: u32,
    held: Compare,
    token: i64,
    session: Session,
    /// Separate, so that a wait for the revocation does not delay the handover.
    revocation: Arc<Revocation>,
}

#[derive(Default)]
struct Revocation {
    at: OnceLock<Instant>,
    waiters: WaitLine,
}

impl Shard {
    pub(super) fn new(number: u32, owner: &KeyValue, session: Session) -> Self {
        let token = owner.create_revision;
        let held = create_revision(owner.key.to_vec()).equals(token);
        Self(Arc::new(ShardState { number, held, token, session, revocation: Arc::default() }))
    }

    /// Returns the number of the shard, from 0.
    pub fn number(&self) -> u32 {
        self.0.number
    }

    /// Returns the fencing token. Every later owner of the shard has a greater one.
    pub fn token(&self) -> i64 {
        self.0.token
    }

    /// Returns the fence for a transaction: the shard has not moved. It still holds during the
    /// handover, so the owner can save its state.
    pub fn held(&self) -> Fence {
        Fence::of(self.0.session.client(), self.0.held.clone())
    }

    /// Starts a transaction that is [fenced](crate::Txn::fenced) by this shard. It takes effect
    /// only while no other process has become the owner.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M533))]
    pub fn txn(&self) -> Txn {
        self.0.session.client().txn().fenced(self)
    }

    /// Returns whether the work on the shard must end, because it is to move or may be lost.
    pub fn is_revoked(&self) -> bool {
        self.0.revocation.at.get().is_some() || self.0.session.is_lost()
    }

    /// Returns a future that completes when the shard [is revoked](Self::is_revoked).
    ///
    /// # Errors
    ///
    /// None: the revocation is the result.
    pub fn revoked(&self) -> Pending<()> {
        let revocation = self.0.revocation.clone();
        Pending::steps(self.0.session.client().runtime(), async move {
            revocation.waiters.until(|| revocation.at.get().map(|_| Ok(()))).await
        })
    }

    pub(super) fn session(&self) -> &Session {
        &self.0.session
    }

    /// Returns whether there is no other handle.
    pub(super) fn is_unused(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    pub(super) fn revoke(&self) {
        let client = self.0.session.client();
        if self.0.revocation.at.set(client.now()).is_ok() {
            self.0.revocation.waiters.wake_all(&*client.runtime);
        }
    }

    /// Returns whether the shard is revoked, and this is its only handle or the time is over.
    pub(super) fn may_move(&self, timeout: Duration) -> bool {
        self.0
            .revocation
            .at
            .get()
            .is_some_and(|at| self.is_unused() || self.0.session.client().now() >= *at + timeout)
    }
}

impl std::fmt::Debug for Shard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Shard({}, token {})", self.number(), self.token())
    }
}

impl From<&Shard> for Fence {
    fn from(holder: &Shard) -> Self {
        holder.held()
    }
}
