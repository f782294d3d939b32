//! Semaphores.

use std::time::Duration;

use super::agreement::CountAgreement;
use super::guard::Guard;
use super::limit::TimeLimit;
use super::queue_entry::QueueEntry;
use super::session::Session;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::recipe_error::RecipeError;

/// A semaphore. Permits are granted in the order of the calls. Each is held until its guard is
/// dropped or its session ends. A session may hold several permits.
///
/// All users of a semaphore must give the same number of permits. A different number is rejected
/// with [`RecipeError::CountsDiffer`] while a permit is held or waited for. An unused semaphore
/// accepts a new number.
///
/// When a permit is released, every member with waiters notices it without a request; only the next
/// waiter sends requests.
///
/// ```
/// # use std::time::Duration;
/// use quorate::recipes::{Semaphore, Session};
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
/// let uploads = Semaphore::new(&session, "uploads", 2);
/// let (_one, _other) = (uploads.acquire().wait()?, uploads.acquire().wait()?);
/// assert!(uploads.try_acquire().wait()?.is_none());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Semaphore {
    session: Session,
    name: String,
    permits: u32,
}

impl Semaphore {
    /// Creates a semaphore with this name. Nothing is sent yet.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Semaphore, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let uploads = Semaphore::new(&session, "uploads", 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(session: &Session, name: impl Into<String>, permits: u32) -> Self {
        Self { session: session.clone(), name: name.into(), permits }
    }

    /// Acquires a permit, and waits for it as long as necessary. Dropping the handle halfway leaves
    /// no keys behind.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Semaphore, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let uploads = Semaphore::new(&session, "uploads", 3);
    /// let permit = uploads.acquire().wait()?;
    /// permit.unlock().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// No permit is held after an error, and no keys are left behind.
    ///
    /// - [`RecipeError::SessionLost`] if the session has ended.
    /// - [`RecipeError::CountsDiffer`] if the semaphore is in use with another number of permits.
    /// - [`RecipeError::ZeroCount`] if the number of permits is 0.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn acquire(&self) -> LazyRequest<Guard> {
        self.take(None).then(|guard| Ok(guard.expect("there is no time limit")))
    }

    /// Acquires a permit, or returns `None` if that takes longer than `timeout`. The call may take
    /// longer by the duration of its requests: when it returns `None`, its entry in the queue was
    /// removed.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::{Semaphore, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let uploads = Semaphore::new(&session, "uploads", 2);
    /// assert!(uploads.acquire_timeout(Duration::from_secs(1)).wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::acquire`].
    pub fn acquire_timeout(&self, timeout: Duration) -> LazyRequest<Option<Guard>> {
        self.take(Some(timeout))
    }

    /// Acquires a permit if one is free and has no waiters; otherwise returns `None`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Semaphore, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let uploads = Semaphore::new(&session, "uploads", 3);
    /// assert!(uploads.try_acquire().wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::acquire`].
    pub fn try_acquire(&self) -> LazyRequest<Option<Guard>> {
        self.acquire_timeout(Duration::ZERO)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M104))]
    fn take(&self, timeout: Option<Duration>) -> LazyRequest<Option<Guard>> {
        let semaphore = self.clone();
        LazyRequest::new(self.session.client().runtime(), async move {
            let limit = TimeLimit::new(semaphore.session.client(), timeout);
            let (entry, prefix) = semaphore.enqueue().await?;
            let permits = semaphore.permits as usize;
            let served = entry.served(&prefix, permits, limit).await?;
            Ok(served.map(Guard::new))
        })
    }

    /// Takes an entry in the queue, and returns it with the prefix of the queue's keys.
    async fn enqueue(&self) -> Result<(QueueEntry, String), Error> {
        if self.permits == 0 {
            return Err(RecipeError::ZeroCount { name: self.name.clone() }.into());
        }
        let agreement = CountAgreement::new(&format!("{}/", self.name), self.permits);
        let prefix = agreement.prefix();
        let entry = agreement.enter(&self.session).await?;
        let entry = entry.ok_or_else(|| RecipeError::CountsDiffer {
            name: self.name.clone(),
            count: self.permits,
        })?;
        Ok((entry, prefix))
    }
}
