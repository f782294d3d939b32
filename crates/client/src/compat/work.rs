//! The released forms of jobs, schedules, deliveries and shards.

use std::fmt::Display;
use std::future::ready;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::sessions::duration_of;
use crate::api::TxnOp;
use crate::client::work::delivery::consumer::{Consumer, EventHandler};
use crate::recipes::{
    Assignment, AsyncTransaction, Delivery, Job, JobOptions, Jobs, Schedule, Tick,
};
use crate::{Error, Event, LazyCall, LazyRequest, Pending};

impl<T> Jobs<T> {
    /// The former name of [`Self::claim_ttl`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `claim_ttl`")]
    #[must_use]
    pub fn visibility_timeout(self, timeout: Duration) -> Self {
        self.claim_ttl(timeout)
    }

    /// Adds a job that becomes ready after `delay`, and returns its id.
    ///
    /// # Errors
    ///
    /// As [`Self::enqueue`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `enqueue_with` and `JobOptions::delay`")]
    pub fn enqueue_after(&self, payload: &T, delay: Duration) -> Pending<String> {
        self.enqueue_with(payload, &JobOptions::default().delay(delay)).then(|job| Ok(job.id))
    }

    /// Returns an operation that adds a job, for a transaction in the same namespace.
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the payload cannot be encoded.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `Txn::then_enqueue`")]
    pub fn enqueuing(&self, payload: &T, delay: Duration) -> Result<TxnOp, Error> {
        self.operation(payload, &JobOptions::default().delay(delay))
    }

    /// Returns such an operation with options.
    ///
    /// # Errors
    ///
    /// As [`Self::enqueuing`], and one for an invalid option.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `Txn::then_enqueue_with`")]
    pub fn enqueuing_with(&self, payload: &T, options: &JobOptions) -> Result<TxnOp, Error> {
        self.operation(payload, options)
    }
}

impl<T: Send + Unpin + 'static> Jobs<T> {
    /// The former name of [`Self::claim_within`].
    ///
    /// # Errors
    ///
    /// As [`Self::claim`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `claim_within`")]
    pub fn claim_timeout(&self, timeout: Duration) -> LazyRequest<Option<Job<T>>> {
        self.claim_within(timeout)
    }

    /// Works on one job after the other as a [runner](Self::runner) does, but never drops a
    /// handler. If one still runs for the time of a claim after it has lost that, the next one
    /// starts beside it.
    ///
    /// It returns only an error that does not end by itself: the member has stopped, a permission
    /// is missing, or a setting is invalid.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `runner().run(handler)`")]
    pub fn work<E, F>(&self, handler: F) -> LazyCall<impl Future<Output = Error> + use<T, E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&Job<T>) -> Result<(), E> + Clone,
    {
        self.runner().run_for_good(handler)
    }
}

impl AsyncTransaction {
    /// Adds a job that becomes ready `delay` after the commit.
    ///
    /// # Errors
    ///
    /// As [`Self::enqueue`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `enqueue_with` and `JobOptions::delay`")]
    pub fn enqueue_after<T>(
        &mut self,
        jobs: &Jobs<T>,
        payload: &T,
        delay: Duration,
    ) -> Result<(), Error> {
        let options = JobOptions::default().delay(delay);
        let operation = jobs.operation_for(&self.client, payload, &options)?;
        self.write(operation);
        Ok(())
    }
}

impl Schedule {
    /// The former name of [`Self::claim_ttl`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `claim_ttl`")]
    #[must_use]
    pub fn claim_timeout(self, claim_timeout: Duration) -> Self {
        self.claim_ttl(claim_timeout)
    }

    /// Runs each tick that this caller claims, as [`Jobs::work`] runs jobs.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `runner().run(handler)`")]
    pub fn run<E, F>(&self, task: F) -> LazyCall<impl Future<Output = Error> + use<E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&Tick) -> Result<(), E> + Clone,
    {
        self.runner().run_for_good(task)
    }
}

impl Delivery {
    /// Calls [`Self::session_ttl`] with seconds.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `session_ttl`")]
    #[must_use]
    pub fn session_seconds(self, session_seconds: i64) -> Self {
        self.session_ttl(duration_of(session_seconds))
    }

    /// Sets the timeout for the handlers of [`Self::run_async`] and of runners.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `runner().timeout(timeout)`")]
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Does the same as [`Self::run_async`], with a handler that blocks.
    ///
    /// # Errors
    ///
    /// As [`Self::run_async`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `runner().run(handler)`")]
    pub fn run<E: Display>(
        &self,
        mut handler: impl FnMut(&Event) -> Result<(), E> + Send + 'static,
    ) -> LazyRequest<()> {
        self.run_async(move |event| ready(handler(&event).map_err(|error| format!("{error:#}"))))
    }

    /// Delivers the changes as a [runner](Self::runner) does, until [`Self::stop`].
    ///
    /// # Errors
    ///
    /// Those of a runner, and [`Error::Stopped`] after a shutdown.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `runner().run(handler)`")]
    pub fn run_async<E: Display, F: Future<Output = Result<(), E>> + Send + 'static>(
        &self,
        mut handler: impl FnMut(Event) -> F + Send + 'static,
    ) -> LazyRequest<()> {
        let handler: EventHandler = Box::new(move |event| {
            let handled = handler(event);
            Box::pin(async move { handled.await.map_err(|error| format!("{error:#}")) })
        });
        Consumer::request(self, handler)
    }

    /// Ends the consumers of this handle and its clones for good. Each finishes its call of the
    /// handler, stores its position, and lets another one take over.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `runner().until(signal)`")]
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

impl Assignment {
    /// Calls [`Self::session_ttl`] with seconds.
    #[doc(hidden)]
    #[deprecated(since = "0.1.4", note = "use `session_ttl`")]
    #[must_use]
    pub fn ttl_seconds(self, ttl_seconds: i64) -> Self {
        self.session_ttl(duration_of(ttl_seconds))
    }
}
