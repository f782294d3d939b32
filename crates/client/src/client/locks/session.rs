//! Sessions: leases that are kept alive, to which the other recipes attach their keys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::room::SessionGrantRequest;
use quorate_kv_api::{KvError, LeaseGrantRequest, LeaseGrantResponse};
use quorate_types::Instant;

use super::making::{CreationWait, TakeBack};
use super::mutex_line::MutexLine;
use super::queue_key::QueueKey;
use crate::client::Client;
use crate::client::base::backend::Runtime;
use crate::client::base::background::{in_background, persist};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::local::WeakTable;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::wait_line::WaitLine;
use crate::client::keys::lease::{LeaseKeeper, whole_seconds};

/// A lease that is renewed in the background. Everything that is held with it is released when the
/// last clone of the session is dropped. If the process crashes, it is released when the time to
/// live is over.
///
/// ```
/// use quorate::recipes::Session;
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let session = Session::start(&node, std::time::Duration::from_secs(5)).wait()?;
/// assert!(!session.is_lost());
/// session.close().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use = "dropping the last clone ends the session"]
pub struct Session {
    shared: Arc<OpenSession>,
}

struct OpenSession {
    client: Client,
    keeper: LeaseKeeper,
    /// The keys of everything that the session holds or waits for.
    held: Mutex<BTreeSet<String>>,
    /// Keys with a deletion in flight, which may take effect at any time.
    doubtful: Arc<DoubtfulKeys>,
    /// The tasks that hold or want each mutex.
    mutexes: WeakTable<String, MutexLine>,
    /// Whether the lease is revoked at the end.
    revokes: bool,
}

impl Session {
    /// Grants a lease of `ttl` and keeps it alive. The time is rounded up, as [`Client::lease`]
    /// describes; 10 s suits most uses. If the handle is dropped halfway, the lease is revoked in
    /// the background.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let guard = Mutex::new(&session, "locks/report").lock().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Client::lease`].
    #[doc(alias = "open")]
    pub fn start(client: &Client, ttl: Duration) -> LazyRequest<Self> {
        let ttl_seconds = whole_seconds(ttl);
        let client = client.clone();
        LazyRequest::new(client.runtime(), async move {
            let mut asked = client.now();
            let granted = Self::grant(&client, ttl_seconds).await?;
            // Behind a long command, a grant takes so long that it proves little time to live.
            let now = client.now();
            if now - asked > Duration::from_secs(granted.ttl.unsigned_abs()) / 2
                && client.lease_keep_alive(granted.id).await.is_ok()
            {
                asked = now;
            }
            Ok(Self::keeping(client, &granted, asked))
        })
    }

    /// Grants the lease of a session. A full store takes it from its reserve.
    async fn grant(client: &Client, ttl_seconds: i64) -> Result<LeaseGrantResponse, Error> {
        let request = LeaseGrantRequest { ttl: ttl_seconds, id: 0 };
        let ordinary = Self::granted(client, client.lease_grant_with(request)).await;
        if !matches!(ordinary, Err(Error::Refused(KvError::NoSpace))) {
            return ordinary;
        }
        let ttl = ttl_seconds.max(client.backend().limits().lease_ttl_min);
        Self::granted(client, client.write(SessionGrantRequest { ttl })).await
    }

    /// Waits for a grant. If this is dropped halfway, the lease is revoked in the background.
    pub(crate) async fn granted(
        client: &Client,
        grant: Pending<LeaseGrantResponse>,
    ) -> Result<LeaseGrantResponse, Error> {
        Ok(CreationWait::new(PendingGrant(client.clone()), grant).await?.1)
    }

    /// Creates the session of a new lease, whose grant was requested at the time `asked`.
    pub(crate) fn keeping(client: Client, granted: &LeaseGrantResponse, asked: Instant) -> Self {
        let keeper = client.lease_keeper_since(granted.id, granted.ttl, asked);
        Self::of(client, keeper, true)
    }

    /// Keeps an existing lease alive, whose time to live is `ttl`. The lease is not revoked at the
    /// end of the session.
    ///
    /// ```
    /// use quorate::recipes::Session;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(60)).wait()?;
    /// let session = Session::resume(&node, lease.id(), lease.ttl());
    /// assert_eq!(session.lease(), lease.id());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None. If the lease does not exist, [`Self::is_lost`] returns `true` shortly afterwards.
    pub fn resume(client: &Client, lease: i64, ttl: Duration) -> Self {
        let keeper = client.lease_keeper_since(lease, whole_seconds(ttl), client.now());
        Self::of(client.clone(), keeper, false)
    }

    fn of(client: Client, keeper: LeaseKeeper, revokes: bool) -> Self {
        let held = Mutex::default();
        let mutexes = WeakTable::default();
        let doubtful = Arc::default();
        Self { shared: Arc::new(OpenSession { client, keeper, held, doubtful, mutexes, revokes }) }
    }

    /// Returns the handle with which the session sends its requests.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::Session;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// session.client().put("k", "v").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn client(&self) -> &Client {
        &self.shared.client
    }

    /// Returns the id of the lease.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::put;
    /// # use quorate::recipes::Session;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// node.put_with(put("online/a", "").lease(session.lease())).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn lease(&self) -> i64 {
        self.shared.keeper.lease()
    }

    /// Returns whether the session may have ended, and with it everything that it holds; see
    /// [`LeaseKeeper::is_lost`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::Session;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// assert!(!session.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_lost(&self) -> bool {
        self.shared.keeper.is_lost()
    }

    /// Returns a future that completes when the session is lost.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::Session;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// assert!(session.lost().wait_timeout(Duration::ZERO).is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None: the loss is the result.
    pub fn lost(&self) -> Pending<()> {
        self.shared.keeper.lost()
    }

    /// Ends the session for all its clones: revokes the lease, which deletes all keys attached to
    /// it. [`Self::is_lost`] returns `true` before that. If the request fails or the handle is
    /// dropped, the revocation is retried in the background until the lease has expired.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::put;
    /// # use quorate::recipes::Session;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// node.put_with(put("online/a", "").lease(session.lease())).wait()?;
    /// session.close().wait()?;
    /// assert!(node.get("online/a").wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::LeaseNotFound`](crate::error::KvError::LeaseNotFound) if the lease has ended
    /// already, and the [errors of every request](crate::Client#errors).
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M108))]
    pub fn close(self) -> Pending<()> {
        self.shared.keeper.lose();
        let mut lease = RevokeGuard { client: self.client().clone(), lease: Some(self.lease()) };
        let revoked = self.client().lease_revoke(self.lease());
        Pending::steps(self.client().runtime(), async move {
            revoked.await?;
            lease.spare();
            Ok(())
        })
    }

    pub(super) fn mutex_line(&self, name: &str) -> Arc<MutexLine> {
        self.shared.mutexes.get(name.to_owned())
    }

    /// Returns the key of the session under a prefix.
    pub(crate) fn key_under(&self, prefix: &str) -> String {
        prefix.to_owned() + &QueueKey::suffix(self.lease())
    }

    /// Returns the same key, or one with a number appended if that key is being deleted: a late
    /// deletion would also remove what the key stands for by then.
    pub(super) fn free_key_under(&self, prefix: &str) -> String {
        let first = self.key_under(prefix);
        let doubtful = self.shared.doubtful.keys.lock();
        let others = (1..).map(|number: u64| format!("{first}-{number}"));
        let mut keys = std::iter::once(first.clone()).chain(others);
        keys.find(|key| !doubtful.contains(key)).expect("there are always more numbers")
    }

    /// Waits until no deletion of a key is in flight.
    pub(super) async fn without_doubt(&self, key: &str) {
        let DoubtfulKeys { keys, removed } = &*self.shared.doubtful;
        removed.until(|| (!keys.lock().contains(key)).then_some(())).await;
    }

    /// Marks the deletion of a key as in flight until the returned note is dropped.
    pub(super) fn doubt(&self, key: &str) -> PendingDelete {
        let doubtful = self.shared.doubtful.clone();
        doubtful.keys.lock().insert(key.to_owned());
        PendingDelete { runtime: self.client().runtime(), doubtful, key: key.to_owned() }
    }

    /// Checks that the session is not lost.
    ///
    /// # Errors
    ///
    /// [`RecipeError::SessionLost`].
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.is_lost() { Err(self.lost_error()) } else { Ok(()) }
    }

    pub(super) fn lost_error(&self) -> Error {
        RecipeError::SessionLost { lease: self.lease() }.into()
    }

    /// Marks something as held or waited for by the session until the returned note is dropped.
    ///
    /// # Errors
    ///
    /// [`RecipeError::AlreadyHeld`].
    pub(super) fn hold(&self, name: &str) -> Result<HoldGuard, Error> {
        if !self.shared.held.lock().insert(name.to_owned()) {
            let name = name.to_owned();
            let lease = self.lease();
            return Err(RecipeError::AlreadyHeld { name, lease }.into());
        }
        Ok(HoldGuard { session: self.clone(), name: name.to_owned() })
    }
}

impl Drop for OpenSession {
    fn drop(&mut self) {
        if self.revokes && !self.keeper.is_lost() {
            drop(RevokeGuard { client: self.client.clone(), lease: Some(self.keeper.lease()) });
        }
    }
}

/// A lease that is to be revoked. Unless it is known to have ended, it is revoked in the background
/// when this is dropped; if that fails for too long, it expires.
struct RevokeGuard {
    client: Client,
    lease: Option<i64>,
}

impl RevokeGuard {
    /// Leaves the lease as it is.
    fn spare(&mut self) {
        self.lease = None;
    }
}

impl Drop for RevokeGuard {
    fn drop(&mut self) {
        let Some(lease) = self.lease else { return };
        let client = self.client.clone();
        in_background(&self.client, async move {
            persist(&client, || client.lease_revoke(lease)).await;
        });
    }
}

/// A lease with a grant in flight, before it has a session.
struct PendingGrant(Client);

impl TakeBack<LeaseGrantResponse> for PendingGrant {
    fn take_back(&mut self, making: Option<Pending<LeaseGrantResponse>>) {
        let Some(making) = making else { return };
        let client = self.0.clone();
        in_background(&self.0, async move {
            // Without a response the id of the lease is unknown, and the lease expires.
            if let Ok(granted) = making.await {
                persist(&client, || client.lease_revoke(granted.id)).await;
            }
        });
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("keeper", &self.shared.keeper).finish_non_exhaustive()
    }
}

/// A note that a session holds something.
pub(super) struct HoldGuard {
    session: Session,
    name: String,
}

impl Drop for HoldGuard {
    fn drop(&mut self) {
        self.session.shared.held.lock().remove(&self.name);
    }
}

#[derive(Default)]
struct DoubtfulKeys {
    keys: Mutex<BTreeSet<String>>,
    removed: WaitLine,
}

/// A note that the deletion of a key is in flight. It does not keep the session alive.
pub(super) struct PendingDelete {
    runtime: Arc<dyn Runtime>,
    doubtful: Arc<DoubtfulKeys>,
    key: String,
}

impl Drop for PendingDelete {
    fn drop(&mut self) {
        self.doubtful.keys.lock().remove(&self.key);
        self.doubtful.removed.wake_all(&*self.runtime);
    }
}
