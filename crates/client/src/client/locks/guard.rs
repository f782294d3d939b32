//! Guards of locks and permits.

use super::queue_entry::QueueEntry;
use super::session::Session;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::keys::txn::Fence;

/// A lock or permit that is held. Dropping it releases it in the background.
#[must_use = "dropping this releases it"]
pub struct Guard {
    entry: QueueEntry,
}

impl Guard {
    pub(super) fn new(entry: QueueEntry) -> Self {
        Self { entry }
    }

    /// Returns the fencing token. Every later holder has a greater one. A service that remembers
    /// the greatest token it has seen can reject a holder that has lost the lock without knowing
    /// it.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let mutex = Mutex::new(&session, "report");
    /// let guard = mutex.lock().wait()?;
    /// let first = guard.token();
    /// guard.unlock().wait()?;
    /// assert!(mutex.lock().wait()?.token() > first);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn token(&self) -> i64 {
        self.entry.revision()
    }

    /// Returns the key that represents the lock or permit.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let mutex = Mutex::new(&session, "report");
    /// let guard = mutex.lock().wait()?;
    /// assert!(guard.key().starts_with("report/"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn key(&self) -> &str {
        self.entry.key()
    }

    /// Returns the fence for a transaction: the lock or permit is still held.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::put;
    /// # use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let mutex = Mutex::new(&session, "report");
    /// let guard = mutex.lock().wait()?;
    /// node.txn().fenced(guard.held()).then(put("total", "7")).commit().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn held(&self) -> Fence {
        Fence::of(self.session().client(), self.entry.held())
    }

    /// Returns the session that holds it.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let mutex = Mutex::new(&session, "report");
    /// let guard = mutex.lock().wait()?;
    /// assert_eq!(guard.session().lease(), session.lease());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn session(&self) -> &Session {
        self.entry.session()
    }

    /// Returns whether it may be lost because the session ended (see [`Session::is_lost`]), or
    /// because another caller has deleted its key. It reads the state of this member, which takes
    /// a round trip for a remote client.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let mutex = Mutex::new(&session, "report");
    /// let guard = mutex.lock().wait()?;
    /// assert!(!guard.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// At a worker or a replica without data, this blocks for a round trip. In a task, await
    /// [`Self::check_lost`].
    pub fn is_lost(&self) -> bool {
        self.check_lost().wait().unwrap_or(true)
    }

    /// Returns what [`Self::is_lost`] does, as a request that can be awaited.
    ///
    /// # Errors
    ///
    /// None: without a response within a second, only the session counts.
    pub fn check_lost(&self) -> Pending<bool> {
        self.entry.check_lost()
    }

    /// Returns a future that completes when it [is lost](Self::is_lost). While it is awaited, it
    /// has a watch. Releasing the guard is no loss.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let guard = Mutex::new(&session, "locks/report").lock().wait()?;
    /// assert_eq!(guard.session().lease(), session.lease());
    /// assert!(guard.lost().wait_timeout(Duration::ZERO).is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None: the loss is the result.
    pub fn lost(&self) -> Pending<()> {
        self.entry.lost()
    }

    /// Releases it and waits until that is done. If the request fails or the handle is dropped, the
    /// release is retried in the background until the session ends.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let guard = Mutex::new(&session, "locks/report").lock().wait()?;
    /// assert!(!guard.is_lost() && guard.key().starts_with("locks/report/"));
    /// println!("holding lock {} with token {}", guard.key(), guard.token());
    /// guard.unlock().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn unlock(self) -> LazyRequest<()> {
        self.entry.give_up()
    }
}

impl std::fmt::Debug for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Guard({}, {})", self.key(), self.token())
    }
}

impl From<&Guard> for Fence {
    fn from(holder: &Guard) -> Self {
        holder.held()
    }
}
