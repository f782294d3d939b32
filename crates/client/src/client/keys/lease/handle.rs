//! A handle to a lease.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
#[cfg(doc)]
use quorate_kv_api::KvError;
use quorate_kv_api::LeaseGrantRequest;
use quorate_types::Instant;

use super::{LeaseKeeper, whole_seconds};
use crate::client::Client;
use crate::client::base::pending::Pending;

/// A handle to a lease that was granted. When the lease ends, all keys attached to it are deleted
/// in one revision.
///
/// The handle does not keep the lease alive: the lease expires if it is not renewed within its time
/// to live, and dropping the handle does not revoke it. [`Self::keep`] renews it in the background.
///
/// ```
/// use std::time::Duration;
/// use quorate::{Config, MemoryData, Node, put};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let lease = node.lease(Duration::from_secs(30)).wait()?;
/// node.put_with(put("hosts/a", "10.0.0.1").lease(&lease)).wait()?;
/// assert!(lease.time_left().wait()?.unwrap() <= lease.ttl());
/// lease.revoke().wait()?;
/// assert!(node.get("hosts/a").wait()?.is_none());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Lease {
    client: Client,
    id: i64,
    ttl: Duration,
    /// The nanoseconds at which it was requested, or its last renewal through any clone.
    since: Arc<AtomicU64>,
}

impl Client {
    /// Grants a lease that expires `ttl` after it was granted or last renewed: never earlier, and
    /// about half a second later at most. When it ends, all keys attached to it are deleted in one
    /// revision.
    ///
    /// The time is rounded up to whole seconds, and to at least
    /// [`Limits::lease_ttl_min`](crate::settings::Limits::lease_ttl_min). The first change of
    /// leader after a renewal restarts it and adds an election timeout; further ones add nothing.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(Duration::from_millis(9_500)).wait()?;
    /// assert_eq!(lease.ttl(), Duration::from_secs(10));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::LeaseTtlTooLarge`], and the [errors of every request](crate::Client#errors).
    /// After an unknown outcome, there may be a lease with an unknown id; it expires.
    #[doc(alias = "lease_grant")]
    pub fn lease(&self, ttl: Duration) -> Pending<Lease> {
        let client = self.clone();
        let since = Arc::new(AtomicU64::new(self.now().as_nanos()));
        let granted = self.lease_grant_with(LeaseGrantRequest { ttl: whole_seconds(ttl), id: 0 });
        granted.then(move |granted| {
            let ttl = Duration::from_secs(granted.ttl.unsigned_abs());
            Ok(Lease { client, id: granted.id, ttl, since })
        })
    }
}

impl Lease {
    /// Returns the id of the lease, which is valid on all members.
    ///
    /// ```
    /// # use quorate::put;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(60)).wait()?;
    /// node.put_with(put("k", "v").lease(&lease)).wait()?;
    /// assert_eq!(node.get("k").wait()?.unwrap().lease, lease.id());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Returns the time to live after each renewal: the requested one, or more.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(60)).wait()?;
    /// assert_eq!(lease.ttl().as_secs(), 60);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Renews the lease once.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(Duration::from_secs(10)).wait()?;
    /// lease.renew().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::LeaseNotFound`] if the lease has ended, and the [errors of every
    /// request](crate::Client#errors).
    pub fn renew(&self) -> Pending<()> {
        let since = self.since.clone();
        let sent = self.client.now().as_nanos();
        self.client.lease_keep_alive(self.id).then(move |_| {
            since.fetch_max(sent, Ordering::Relaxed);
            Ok(())
        })
    }

    /// Renews the lease in the background until the keeper is dropped or the lease is lost. The
    /// first renewal is sent at once, and further ones after each third of the time to live.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(60)).wait()?;
    /// let keeper = lease.keep();
    /// assert!(!keeper.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keep(&self) -> LeaseKeeper {
        let ttl = i64::try_from(self.ttl.as_secs()).unwrap_or(i64::MAX);
        self.client.lease_keeper_since(
            self.id,
            ttl,
            Instant::from_nanos(self.since.load(Ordering::Relaxed)),
        )
    }

    /// Returns the remaining time to live in whole seconds, rounded down; `None` if the lease has
    /// ended.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(60)).wait()?;
    /// assert!(lease.time_left().wait()?.is_some());
    /// lease.revoke().wait()?;
    /// assert_eq!(lease.time_left().wait()?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn time_left(&self) -> Pending<Option<Duration>> {
        let found = self.client.lease_time_to_live(self.id, false);
        found.then(|found| Ok(u64::try_from(found.ttl).ok().map(Duration::from_secs)))
    }

    /// Returns the keys attached to the lease, in ascending order.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::put;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(Duration::from_secs(10)).wait()?;
    /// node.put_with(put("hosts/a", "10.0.0.1").lease(&lease)).wait()?;
    /// assert_eq!(lease.keys().wait()?, ["hosts/a"]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn keys(&self) -> Pending<Vec<Bytes>> {
        self.client.lease_time_to_live(self.id, true).then(|found| Ok(found.keys))
    }

    /// Revokes the lease and deletes the keys attached to it.
    ///
    /// ```
    /// # use quorate::put;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_secs(60)).wait()?;
    /// node.put_with(put("k", "v").lease(&lease)).wait()?;
    /// lease.revoke().wait()?;
    /// assert!(node.get("k").wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::LeaseNotFound`] if the lease has ended already, and the [errors of every
    /// request](crate::Client#errors).
    pub fn revoke(&self) -> Pending<()> {
        self.client.lease_revoke(self.id).then(|_| Ok(()))
    }
}

impl From<&Lease> for i64 {
    fn from(lease: &Lease) -> Self {
        lease.id
    }
}

impl From<&LeaseKeeper> for i64 {
    fn from(keeper: &LeaseKeeper) -> Self {
        keeper.lease()
    }
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lease").field("id", &self.id).field("ttl", &self.ttl).finish()
    }
}
