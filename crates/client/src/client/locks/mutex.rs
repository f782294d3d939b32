//! A lock that one session holds at a time.

use std::time::Duration;

use bytes::Bytes;

use super::guard::Guard;
use super::limit::TimeLimit;
use super::mutex_line::MutexTurn;
use super::queue_entry::QueueEntry;
use super::session::Session;
use crate::client::base::lazy_request::{BlockedThread, LazyRequest};

/// A lock that one session holds at a time. Waiting sessions acquire it in the order of their
/// calls. Its keys are those of etcd's clients: the name, a slash, and the lease in hexadecimal
/// digits. Tasks that share a session queue within their process first.
///
/// ```
/// use quorate::recipes::{Mutex, Session};
/// use quorate::{Config, MemoryData, Node, put};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let session = Session::start(&node, std::time::Duration::from_secs(5)).wait()?;
/// let guard = Mutex::new(&session, "locks/report").lock().wait()?;
/// // This fails unless the lock is still held.
/// node.txn().fenced(&guard).then(put("report", "done")).commit().wait()?;
/// guard.unlock().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Mutex {
    session: Session,
    name: String,
}

impl Mutex {
    /// Creates a lock with this name. Nothing is sent yet.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let mutex = Mutex::new(&session, "locks/report");
    /// assert!(mutex.try_lock().wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(session: &Session, name: impl Into<String>) -> Self {
        Self { session: session.clone(), name: name.into() }
    }

    /// Acquires the lock, and waits for it as long as necessary. Dropping the handle halfway leaves
    /// no keys behind.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let guard = Mutex::new(&session, "locks/report").lock().wait()?;
    /// guard.unlock().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The lock is not held after an error, and no keys are left behind.
    ///
    /// - [`RecipeError::SessionLost`](crate::recipes::RecipeError::SessionLost) if the session has
    ///   ended, or if another caller has deleted the waiting key.
    /// - [`RecipeError::AlreadyHeld`](crate::recipes::RecipeError::AlreadyHeld) if a thread blocks
    ///   for a lock that it has acquired by blocking with the same session, and so would wait for
    ///   itself.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn lock(&self) -> LazyRequest<Guard> {
        self.take(None).then(|guard| Ok(guard.expect("there is no time limit")))
    }

    /// Acquires the lock, or returns `None` if that takes longer than `timeout`. The call may take
    /// longer by the duration of its requests: when it returns `None`, its entry in the queue was
    /// removed.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let mutex = Mutex::new(&session, "locks/report");
    /// assert!(mutex.lock_timeout(Duration::from_secs(1)).wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::lock`].
    pub fn lock_timeout(&self, timeout: Duration) -> LazyRequest<Option<Guard>> {
        self.take(Some(timeout))
    }

    /// Acquires the lock if no session holds it or waits for it; otherwise returns `None`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use quorate::recipes::{Mutex, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let one = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let other = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let _guard = Mutex::new(&one, "locks/report").lock().wait()?;
    /// assert!(Mutex::new(&other, "locks/report").try_lock().wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::lock`].
    pub fn try_lock(&self) -> LazyRequest<Option<Guard>> {
        self.lock_timeout(Duration::ZERO)
    }

    fn take(&self, timeout: Option<Duration>) -> LazyRequest<Option<Guard>> {
        let Self { session, name } = self.clone();
        let thread = BlockedThread::default();
        LazyRequest::noting_thread(session.client().runtime(), thread.clone(), async move {
            let limit = TimeLimit::new(session.client(), timeout);
            let Some(turn) = MutexTurn::take(&session, &name, &thread, limit).await? else {
                return Ok(None);
            };
            let prefix = format!("{name}/");
            let mut entry = QueueEntry::take_only(&session, &prefix, Bytes::new()).await?;
            entry.turn = Some(turn);
            Ok(entry.served(&prefix, 1, limit).await?.map(Guard::new))
        })
    }
}
