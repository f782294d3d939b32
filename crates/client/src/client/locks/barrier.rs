//! Barriers that are opened and closed explicitly.

use std::time::Duration;

use quorate_kv_api::bookkeeping::marked;

use super::changes::ChangeFeed;
use super::limit::TimeLimit;
use super::session::Session;
use crate::client::Client;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::keys::request::{Range, create_revision, put};
use crate::client::keys::watch::Watch;

/// A barrier as in etcd's clients: it is closed while the key with its name exists.
///
/// ```
/// use quorate::recipes::Barrier;
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let migration = Barrier::new(&node, "barriers/migration");
/// migration.hold().wait()?;
/// let waiting = std::thread::spawn({
///     let migration = migration.clone();
///     move || migration.wait().wait()
/// });
/// migration.release().wait()?;
/// waiting.join().expect("no panic")?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Barrier {
    client: Client,
    name: String,
}

/// The result of [`Barrier::wait_timeout`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[must_use = "the barrier may still be closed"]
pub struct BarrierVerdict {
    /// Whether the barrier was open within the time.
    pub is_open: bool,
}

impl Barrier {
    /// Creates a handle to the barrier with this name, which must not be empty. Nothing is sent
    /// yet.
    ///
    /// ```
    /// # use quorate::recipes::Barrier;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let barrier = Barrier::new(&node, "start");
    /// barrier.hold().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(client: &Client, name: impl Into<String>) -> Self {
        Self { client: client.clone(), name: name.into() }
    }

    /// Closes the barrier until it is released, by any client, even if the caller crashes. Returns
    /// whether it was open; a closed barrier stays as it is. The call may be repeated if its
    /// outcome is unknown.
    ///
    /// ```
    /// # use quorate::recipes::Barrier;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let barrier = Barrier::new(&node, "start");
    /// assert!(barrier.hold().wait()?);
    /// assert!(!barrier.hold().wait()?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn hold(&self) -> Pending<bool> {
        self.close(&self.client, 0)
    }

    /// Closes the barrier until it is released or the session ends. Otherwise it works as
    /// [`Self::hold`]. A barrier that was closed already stays as it is: it does not open when this
    /// session ends.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use quorate::recipes::{Barrier, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// assert!(Barrier::new(&node, "barriers/migration").hold_with(&session).wait()?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::LeaseNotFound`](crate::error::KvError::LeaseNotFound) if the session has ended,
    /// and the [errors of every request](crate::Client#errors).
    pub fn hold_with(&self, session: &Session) -> Pending<bool> {
        self.close(session.client(), session.lease())
    }

    fn close(&self, client: &Client, lease: i64) -> Pending<bool> {
        let is_open = create_revision(self.name.clone()).equals(0);
        let put = put(self.name.clone(), marked("")).lease(lease);
        client.txn().comparing(is_open).then(put).commit().then(|txn| Ok(txn.succeeded))
    }

    /// Opens the barrier, even if another client closed it. Returns whether it was closed.
    ///
    /// ```
    /// # use quorate::recipes::Barrier;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let barrier = Barrier::new(&node, "start");
    /// barrier.hold().wait()?;
    /// assert!(barrier.release().wait()?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn release(&self) -> Pending<bool> {
        self.client.delete(self.name.clone()).then(|deleted| Ok(deleted.deleted > 0))
    }

    /// Waits until the barrier is open, as long as necessary. Returns immediately if it is open.
    ///
    /// If the barrier is opened and closed again, everything that waited before passes.
    ///
    /// ```
    /// # use quorate::recipes::Barrier;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let barrier = Barrier::new(&node, "start");
    /// barrier.hold().wait()?;
    /// let released = barrier.wait();
    /// barrier.release().wait()?;
    /// released.wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn wait(&self) -> LazyRequest<()> {
        self.pass(None).then(|_| Ok(()))
    }

    /// Waits until the barrier is open, for at most `timeout`.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::Barrier;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let migration = Barrier::new(&node, "barriers/migration");
    /// migration.hold().wait()?;
    /// assert!(!migration.wait_timeout(Duration::from_millis(1)).wait()?.is_open);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::wait`].
    pub fn wait_timeout(&self, timeout: Duration) -> LazyRequest<BarrierVerdict> {
        self.pass(Some(timeout)).then(|is_open| Ok(BarrierVerdict { is_open }))
    }

    fn pass(&self, timeout: Option<Duration>) -> LazyRequest<bool> {
        let barrier = self.clone();
        LazyRequest::new(self.client.runtime(), async move {
            let limit = TimeLimit::new(&barrier.client, timeout);
            let mut closed = None;
            loop {
                let key = Range::key(barrier.name.clone()).keys_only();
                let found = barrier.client.range(key).await?;
                // After a gap in the watch, only a new key shows that it was open.
                let created = found.kvs.first().map(|it| it.create_revision);
                if created.is_none_or(|created| *closed.get_or_insert(created) != created) {
                    return Ok(true);
                }
                let from = found.header.revision + 1;
                let watch = Watch::key(barrier.name.clone()).from_revision(from).without_puts();
                let mut changes = ChangeFeed::of(&barrier.client, watch).await?;
                match limit.wait(&barrier.client, changes.next()).await? {
                    // It was opened, whatever happened afterwards.
                    Some(Some(_)) => return Ok(true),
                    Some(None) => {}
                    None => return Ok(false),
                }
            }
        })
    }
}

impl std::fmt::Debug for Barrier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Barrier").field("name", &self.name).finish_non_exhaustive()
    }
}
