//! A lock for many readers or one writer.

use std::time::Duration;

use super::guard::Guard;
use super::limit::TimeLimit;
use super::queue_entry::QueueEntry;
use super::session::Session;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;

/// A lock that many readers or one writer hold at a time, acquired in the order of the calls: a
/// reader waits for the writers before it, a writer waits for all readers and writers before it. So
/// neither can starve the other.
///
/// Each call acquires the lock independently, even within one session: a session may hold the lock
/// several times for reading, and a writer also waits for the readers of its own session.
///
/// ```
/// # use std::time::Duration;
/// use quorate::recipes::{RwLock, Session};
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let lock = RwLock::new(&Session::start(&node, Duration::from_secs(5)).wait()?, "locks/catalog");
/// let (one, other) = (lock.read().wait()?, lock.read().wait()?);
/// assert!(lock.try_write().wait()?.is_none());
/// one.unlock().wait()?;
/// other.unlock().wait()?;
/// assert!(lock.try_write().wait()?.is_some());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct RwLock {
    session: Session,
    name: String,
}

impl RwLock {
    /// Creates a lock with this name. Nothing is sent yet.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{RwLock, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let lock = RwLock::new(&session, "index");
    /// let reader = lock.read().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(session: &Session, name: impl Into<String>) -> Self {
        Self { session: session.clone(), name: name.into() }
    }

    /// Acquires the lock for reading, and waits for it as long as necessary. Dropping the handle
    /// halfway leaves no keys behind.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{RwLock, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let lock = RwLock::new(&session, "index");
    /// let other = RwLock::new(&Session::start(&node, Duration::from_secs(60)).wait()?, "index");
    /// let reader = lock.read().wait()?;
    /// let second_reader = other.read().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::SessionLost`](crate::recipes::RecipeError::SessionLost) if the session has
    /// ended, and the [errors of every request](crate::Client#errors). The lock is not held then,
    /// and no keys are left behind.
    pub fn read(&self) -> LazyRequest<Guard> {
        self.wait_for(LockMode::Read)
    }

    /// Acquires the lock for writing, and waits for it as long as necessary.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use quorate::recipes::{RwLock, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let lock = RwLock::new(&session, "locks/catalog");
    /// let guard = lock.write().wait()?;
    /// assert!(lock.try_read().wait()?.is_none());
    /// guard.unlock().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub fn write(&self) -> LazyRequest<Guard> {
        self.wait_for(LockMode::Write)
    }

    /// Acquires the lock for reading, or returns `None` if that takes longer than `timeout`. The
    /// call may take longer by the duration of its requests: when it returns `None`, its entry in
    /// the queue was removed.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::{RwLock, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let lock = RwLock::new(&session, "locks/catalog");
    /// let _reader = lock.read_timeout(Duration::from_secs(1)).wait()?.expect("it is free");
    /// assert!(lock.write_timeout(Duration::from_millis(1)).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub fn read_timeout(&self, timeout: Duration) -> LazyRequest<Option<Guard>> {
        self.take(LockMode::Read, Some(timeout))
    }

    /// Acquires the lock for writing, or returns `None` if that takes longer than `timeout`; see
    /// [`Self::read_timeout`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{RwLock, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let lock = RwLock::new(&session, "index");
    /// let other = RwLock::new(&Session::start(&node, Duration::from_secs(60)).wait()?, "index");
    /// let reader = other.read().wait()?;
    /// assert!(lock.write_timeout(Duration::from_millis(10)).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub fn write_timeout(&self, timeout: Duration) -> LazyRequest<Option<Guard>> {
        self.take(LockMode::Write, Some(timeout))
    }

    /// Acquires the lock for reading if no writer holds it or waits for it; otherwise returns
    /// `None`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{RwLock, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let lock = RwLock::new(&session, "index");
    /// let other = RwLock::new(&Session::start(&node, Duration::from_secs(60)).wait()?, "index");
    /// let writer = other.write().wait()?;
    /// assert!(lock.try_read().wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub fn try_read(&self) -> LazyRequest<Option<Guard>> {
        self.read_timeout(Duration::ZERO)
    }

    /// Acquires the lock for writing if it is free and has no waiters; otherwise returns `None`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{RwLock, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let lock = RwLock::new(&session, "index");
    /// let other = RwLock::new(&Session::start(&node, Duration::from_secs(60)).wait()?, "index");
    /// let reader = other.read().wait()?;
    /// assert!(lock.try_write().wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub fn try_write(&self) -> LazyRequest<Option<Guard>> {
        self.write_timeout(Duration::ZERO)
    }

    fn wait_for(&self, access: LockMode) -> LazyRequest<Guard> {
        self.take(access, None).then(|guard| Ok(guard.expect("there is no time limit")))
    }

    fn take(&self, access: LockMode, timeout: Option<Duration>) -> LazyRequest<Option<Guard>> {
        let lock = self.clone();
        LazyRequest::new(self.session.client().runtime(), async move {
            let limit = TimeLimit::new(lock.session.client(), timeout);
            let entry = lock.enqueue(access).await?;
            let served = entry.served(&lock.in_the_way(access), 1, limit).await?;
            Ok(served.map(Guard::new))
        })
    }

    async fn enqueue(&self, access: LockMode) -> Result<QueueEntry, Error> {
        let prefix = match access {
            LockMode::Read => format!("{}/read/", self.name),
            LockMode::Write => format!("{}/write/", self.name),
        };
        let entry = QueueEntry::take_another(&self.session, &prefix, Vec::new()).await?;
        Ok(entry.expect("there is no condition"))
    }

    /// Returns the prefix of the keys that take precedence.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M157, M105))]
    fn in_the_way(&self, access: LockMode) -> String {
        match access {
            LockMode::Read => format!("{}/write/", self.name),
            LockMode::Write => format!("{}/", self.name),
        }
    }
}

#[derive(Clone, Copy)]
enum LockMode {
    Read,
    Write,
}
