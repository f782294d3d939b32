//! Lease requests, and the keeper that renews a lease in the background.

mod handle;

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_kv_api::{
    KvError, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, Query, Response,
};
use quorate_types::Instant;

pub use handle::Lease;

use crate::client::Client;
use crate::client::base::backend::{Runtime, TaskHandle, TaskKind};
use crate::client::base::background::{before, unless};
use crate::client::base::error::Error;
use crate::client::base::history_losses::HistorySpan;
use crate::client::base::pending::Pending;
use crate::client::base::remote_error::RemoteError;
use crate::client::base::wait_line::WaitLine;

impl Client {
    /// Grants a lease as [`Self::lease`] does, with etcd's request: the caller chooses the id, or 0
    /// lets the cluster choose.
    ///
    /// ```
    /// use quorate::api::LeaseGrantRequest;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let granted = node.lease_grant_with(LeaseGrantRequest { id: 7, ttl: 10 }).wait()?;
    /// assert_eq!(granted.id, 7);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::lease`], and [`KvError::LeaseExists`]
    /// if there is a lease with that id.
    pub fn lease_grant_with(&self, mut request: LeaseGrantRequest) -> Pending<LeaseGrantResponse> {
        request.ttl = request.ttl.max(self.backend.limits().lease_ttl_min);
        self.write(request)
    }

    /// Revokes a lease and deletes all keys attached to it, in one revision.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(10)).wait()?.id();
    /// node.lease_revoke(lease).wait()?;
    /// assert!(node.lease_revoke(lease).wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::LeaseNotFound`] if there is no such lease,
    /// and the [errors of every request](crate::Client#errors).
    pub fn lease_revoke(&self, lease: i64) -> Pending<LeaseRevokeResponse> {
        self.write(LeaseRevokeRequest { id: lease })
    }

    /// Renews a lease once, for its full time to live. [`Lease::keep`] renews a lease in the
    /// background. A renewal does not wait for long commands, so the revision in its header may be
    /// outdated.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(10)).wait()?.id();
    /// assert_eq!(node.lease_keep_alive(lease).wait()?.ttl, 10);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::LeaseNotFound`] if the lease has ended, and the
    /// [errors of every request](crate::Client#errors).
    pub fn lease_keep_alive(&self, lease: i64) -> Pending<LeaseKeepAliveResponse> {
        self.lease_keep_alive_as_etcd(lease).then(move |renewed| match renewed.ttl {
            ..=0 => Err(KvError::LeaseNotFound { lease }.into()),
            _ => Ok(renewed),
        })
    }

    /// Renews a lease, and responds with a time to live of 0 if it has ended. Applications must not
    /// use it.
    ///
    /// # Errors
    ///
    /// The [errors of every request](Client#errors).
    #[doc(hidden)]
    pub fn lease_keep_alive_as_etcd(&self, lease: i64) -> Pending<LeaseKeepAliveResponse> {
        self.write(LeaseKeepAliveRequest { id: lease })
    }

    /// Renews a lease that was requested at `since`.
    pub(crate) fn lease_keeper_since(
        &self,
        lease: i64,
        ttl_seconds: i64,
        since: Instant,
    ) -> LeaseKeeper {
        let ttl = Duration::from_secs(ttl_seconds.max(1).unsigned_abs());
        let now = self.now();
        let shared = Arc::new(LeaseState {
            runtime: self.runtime(),
            lost: AtomicBool::new(false),
            alive_until: AtomicU64::new((since + ttl).as_nanos()),
            history: self.history_losses().present_span(),
            waiting: WaitLine::default(),
        });
        let keeping = KeeperTask {
            client: self.clone(),
            lease,
            ttl,
            pending: Vec::new(),
            next: now,
            shared: shared.clone(),
        };
        let history = shared.history.clone();
        let keeping = async move { _ = unless(history.over(), keeping.run()).await };
        let task = self.runtime().spawn(TaskKind::Own, Box::pin(keeping));
        LeaseKeeper { lease, shared, _task: task }
    }

    /// Returns the remaining time to live of a lease in seconds, as measured by this member; -1 if
    /// there is no such lease. With `keys`, the response also lists the keys attached to it.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(10)).wait()?.id();
    /// assert!(node.lease_time_to_live(lease, false).wait()?.ttl <= 10);
    /// assert_eq!(node.lease_time_to_live(lease + 1, false).wait()?.ttl, -1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn lease_time_to_live(&self, lease: i64, keys: bool) -> Pending<LeaseTimeToLiveResponse> {
        let request = LeaseTimeToLiveRequest { id: lease, keys };
        self.query(Query::LeaseTimeToLive(request), |response| match response {
            Response::LeaseTimeToLive(found) => Some(found),
            _ => None,
        })
    }

    /// Returns all leases, sorted by expiry, the next one to expire first.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(10)).wait()?.id();
    /// assert_eq!(node.leases().wait()?.leases[0].id, lease);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn leases(&self) -> Pending<LeaseLeasesResponse> {
        self.query(Query::Leases, |response| match response {
            Response::Leases(leases) => Some(leases),
            _ => None,
        })
    }
}

/// Converts a time to live into the seconds of a lease, and rounds it up.
pub(crate) fn whole_seconds(ttl: Duration) -> i64 {
    let seconds = ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0));
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

/// Renews a lease in the background; see [`Lease::keep`]. Dropping the keeper stops the
/// renewals and does not revoke the lease.
///
/// ```
/// use std::time::Duration;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let lease = node.lease(Duration::from_secs(30)).wait()?;
/// let keeper = lease.keep();
/// assert_eq!(keeper.lease(), lease.id());
/// assert!(!keeper.is_lost());
/// assert!(keeper.lost().wait_timeout(Duration::ZERO).is_none());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "dropping this stops the renewals"]
pub struct LeaseKeeper {
    lease: i64,
    shared: Arc<LeaseState>,
    /// Renews the lease until it is dropped.
    _task: TaskHandle,
}

struct LeaseState {
    runtime: Arc<dyn Runtime>,
    lost: AtomicBool,
    /// The earliest time at which the lease may expire, in nanoseconds. The time to live counts
    /// from the moment when the last acknowledged renewal was sent, or later.
    alive_until: AtomicU64,
    /// After a loss of history, the keys of the lease may be missing although it exists.
    history: HistorySpan,
    waiting: WaitLine,
}

impl LeaseState {
    fn lose(&self) {
        self.lost.store(true, Ordering::SeqCst);
        self.waiting.wake_all(&*self.runtime);
    }

    /// Returns whether the lease may be lost. It does not rely on the background task: in a process
    /// that was suspended, this may run before that task does.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M90))]
    fn is_lost_at(&self, now: Instant) -> bool {
        let is_over = now >= self.alive_until();
        if (is_over || self.history.is_over()) && !self.lost.load(Ordering::SeqCst) {
            self.lose();
        }
        self.lost.load(Ordering::SeqCst)
    }

    fn alive_until(&self) -> Instant {
        Instant::from_nanos(self.alive_until.load(Ordering::SeqCst))
    }

    fn set_alive_until(&self, until: Instant) {
        self.alive_until.store(until.as_nanos(), Ordering::SeqCst);
    }
}

impl LeaseKeeper {
    /// Returns the id of the lease.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let keeper = node.lease(std::time::Duration::from_secs(60)).wait()?.keep();
    /// node.lease_revoke(keeper.lease()).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn lease(&self) -> i64 {
        self.lease
    }

    /// Returns whether the lease may be lost: it was revoked or has expired, it could not be
    /// renewed in time, or the member has stopped. This becomes `true` before the cluster may end
    /// the lease. A caller that checks it before an action is therefore late by at most the time
    /// between the check and the action.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let keeper = node.lease(std::time::Duration::from_secs(60)).wait()?.keep();
    /// assert!(!keeper.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_lost(&self) -> bool {
        self.shared.is_lost_at(self.shared.runtime.now())
    }

    /// Marks the lease as lost, because it is about to be revoked.
    pub(crate) fn lose(&self) {
        self.shared.lose();
    }

    /// Returns a future that completes when the lease is lost; see [`Self::is_lost`]. Dropping the
    /// future leaves nothing behind.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(60)).wait()?;
    /// node.lease_revoke(lease.id()).wait()?;
    /// let unknown = lease.keep();
    /// unknown.lost().wait()?;
    /// assert!(unknown.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None: the loss is the result.
    pub fn lost(&self) -> Pending<()> {
        let shared = self.shared.clone();
        Pending::steps(shared.runtime.clone(), async move {
            let is_lost = || shared.is_lost_at(shared.runtime.now()).then_some(Ok(()));
            shared.waiting.until(is_lost).await
        })
    }
}

impl std::fmt::Debug for LeaseKeeper {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeaseKeeper")
            .field("lease", &self.lease)
            .field("is_lost", &self.is_lost())
            .finish()
    }
}

/// The background task of a [`LeaseKeeper`].
struct KeeperTask {
    client: Client,
    lease: i64,
    ttl: Duration,
    /// Renewals in flight, in the order in which they were sent, with the time of sending.
    pending: Vec<(Instant, Pending<LeaseKeepAliveResponse>)>,
    /// The time of the next renewal, whether earlier ones were acknowledged or not.
    next: Instant,
    shared: Arc<LeaseState>,
}

impl KeeperTask {
    /// Accepts the response to the renewal sent at `asked`. Returns whether the lease is lost.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M156, M103))]
    fn take(
        &mut self,
        asked: Instant,
        now: Instant,
        response: Result<LeaseKeepAliveResponse, Error>,
    ) -> bool {
        match response {
            Ok(renewed) => {
                self.ttl = Duration::from_secs(renewed.ttl.unsigned_abs());
                let until = (asked + self.ttl).max(self.shared.alive_until());
                self.shared.set_alive_until(until);
            }
            Err(Error::Stopped(_) | Error::Refused(_)) => return true,
            Err(Error::Remote(RemoteError::HistoryLost)) => return true,
            Err(_) => {
                self.next = self.next.min(now + RETRY_INTERVAL);
            }
        }
        false
    }

    /// Accepts all responses that have arrived. With any, returns whether the lease is lost.
    fn poll_responses(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        let count = self.pending.len();
        let mut is_lost = false;
        for (asked, mut pending) in std::mem::take(&mut self.pending) {
            match pending.poll_result(context) {
                Poll::Pending => self.pending.push((asked, pending)),
                Poll::Ready(response) => is_lost |= self.take(asked, self.client.now(), response),
            }
        }
        if self.pending.len() < count { Poll::Ready(is_lost) } else { Poll::Pending }
    }

    async fn run(mut self) {
        let client = self.client.clone();
        while !self.shared.lost.load(Ordering::SeqCst) {
            let now = client.now();
            // A late response still extends the lease, counted from when the renewal was sent. So
            // renewals stay in flight until then, and the next one does not wait for them.
            if now >= self.next && self.pending.len() < RENEWALS_MAX {
                self.pending
                    .push((now, client.with_timeout(self.ttl).lease_keep_alive(self.lease)));
                self.next = now + self.ttl / 3;
            }
            let next = if self.pending.len() < RENEWALS_MAX { self.next } else { Instant::MAX };
            let due = next.min(self.shared.alive_until());
            let is_lost = before(&client, due, poll_fn(|it| self.poll_responses(it))).await;
            if matches!(is_lost, Ok(Some(true)) | Err(_))
                || client.now() >= self.shared.alive_until()
            {
                return;
            }
        }
    }
}

impl Drop for KeeperTask {
    fn drop(&mut self) {
        // This also runs when the keeper is dropped or the member stops: the renewals have ended.
        self.shared.lose();
    }
}

/// The maximum number of renewals in flight: one for each third of the time to live, and one more.
const RENEWALS_MAX: usize = 4;

/// The delay before the next renewal after a failed one.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
