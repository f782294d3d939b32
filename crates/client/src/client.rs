//! What an application holds: the client handle, its requests, and the recipes built on them.
//!
//! This part reaches a member only through [`base::backend`], so it runs unchanged in the
//! simulator. Its modules are layers. Each uses only those above it:
//!
//! | layer | content |
//! |---|---|
//! | `base` | the backend and the runtime, results in flight, errors |
//! | `keys` | reads, writes, watches, leases, history |
//! | `cluster` | users, members, alarms, health |
//! | `locks` | sessions, locks, elections, barriers, queues, registries |
//! | `transactions` | read, decide, write |
//! | `typed` | values of the application's types, and their indexes |
//! | `work` | jobs, ticks, shards, deliveries |
//! | `recipes` | the public names of the locks, the transactions and the work |

// The page of `Client` lists its methods in the order of these modules.
pub mod keys;

#[cfg(feature = "serde")]
pub mod typed;

pub(crate) mod transactions;

pub(crate) mod locks;

pub(crate) mod work;

pub mod cluster;

pub mod base;
pub mod recipes;

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, SystemTime};

use quorate_kv_api::{CommandRow, Query, Response, ViewQuery};
use quorate_types::errors::StopCause;
use quorate_types::{Instant, SplitMix64};

use crate::client::base::backend::{Backend, Runtime};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::status::Status;
use crate::client::keys::staleness::LastQuorumRead;

/// A handle to the store, from a `Replica`, a `Node` or [`connect`](crate::connect). It is cheap to
/// clone and can be used from any thread. Every member accepts every call: a follower forwards
/// requests to the leader.
///
/// `Node` dereferences to `Client`, so it has all of these methods. Most of them
/// send a request and immediately return a [`Pending`]. A write is durable on a quorum before it is
/// acknowledged. A read sees every write that was acknowledged before it, on any member, unless
/// [`Range::local`](crate::Range::local), [`Range::at_least`](crate::Range::at_least) or
/// [`Range::max_staleness`](crate::Range::max_staleness) relaxes that.
///
/// ```
/// use quorate::{Config, MemoryData, Node, Range, put, value};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// node.put("color", "red").wait()?;
/// let swap = node.txn().when(value("color").equals("red")).then(put("color", "blue"));
/// assert!(swap.commit().wait()?.succeeded);
/// let all = node.range(Range::prefix("co")).wait()?;
/// assert_eq!(&all.kvs[0].value[..], b"blue");
/// assert_eq!(all.kvs[0].version, 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// Every request can fail with the following errors. The methods list the errors that they add.
///
/// - [`Error::Refused`]: the store rejected the request; its cause says why.
///   A request that breaks a [limit](crate::settings::Limits) of the member is rejected before it
///   is sent. A [restricted handle](crate::auth) may lack a permission.
///   A write gets [`KvError::MemberNotUpdated`](crate::error::KvError::MemberNotUpdated) after its
///   timeout while a member runs a release before 0.1.4.
/// - [`Error::Overloaded`]: too many requests are pending on this member.
/// - [`Error::TimedOut`]: no quorum responded within [`Self::timeout`]. If
///   the request was a write, it was not applied and never will be.
/// - [`Error::OutcomeUnknown`] and
///   [`Error::ResponseLost`], writes only: the write may have been carried
///   out.
/// - [`Error::Stopped`]: the member has stopped. A pending write may have
///   been carried out.
/// - [`Error::Store`]: the member's state could not be read.
#[derive(Clone)]
pub struct Client {
    backend: Arc<dyn Backend>,
    runtime: Arc<dyn Runtime>,
    timeout: Duration,
    confirmed: Arc<LastQuorumRead>,
    local: Arc<base::local::LocalState>,
    /// The prefix that the backend adds to all keys.
    namespace: Option<Arc<[u8]>>,
    /// Whether it sends the requests of a write for which later ones wait.
    has_turn: bool,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a handle with a request timeout. Applications call
    /// `Node::client` instead.
    #[doc(hidden)]
    pub fn over(backend: Arc<dyn Backend>, runtime: Arc<dyn Runtime>, timeout: Duration) -> Self {
        Self {
            backend,
            runtime,
            timeout,
            confirmed: Arc::default(),
            local: Arc::default(),
            namespace: None,
            has_turn: false,
        }
    }

    /// Creates a handle as of another process, whose backend leads into the namespace of this one.
    /// Applications must not use it.
    #[doc(hidden)]
    #[must_use]
    pub fn apart(&self, backend: Arc<dyn Backend>) -> Self {
        let namespace = self.namespace.clone();
        Self { namespace, ..Self::over(backend, self.runtime(), self.timeout) }
    }

    /// Returns where the requests of this handle go. Applications must not use it.
    #[doc(hidden)]
    pub fn backend(&self) -> &Arc<dyn Backend> {
        &self.backend
    }

    /// Returns what runs the tasks of this handle. Applications must not use it.
    #[doc(hidden)]
    pub fn runtime(&self) -> Arc<dyn Runtime> {
        self.runtime.clone()
    }

    /// Returns the request timeout of this handle; see [`Self::with_timeout`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert_eq!(node.timeout().as_secs(), 7);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the same handle with another request timeout. The timeouts of other handles stay as
    /// they are.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let waiting = node.with_timeout(Duration::from_secs(60));
    /// waiting.put("k", "v").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Returns the same handle on another backend.
    pub(crate) fn with_backend(&self, backend: Arc<dyn Backend>) -> Self {
        Self { backend, ..self.clone() }
    }

    /// Returns a future that completes after `duration`, measured by [`Self::now`]. Dropping it
    /// cancels the timer.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let begun = node.now();
    /// node.after(Duration::from_millis(1)).wait()?;
    /// assert!(node.now() - begun >= Duration::from_millis(1));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`] if the member stops before that.
    pub fn after(&self, duration: Duration) -> Pending<()> {
        self.runtime().timer(self.now() + duration)
    }

    /// Puts the member's cause into the error that a dropped task has left. Such a task knows only
    /// that it has ended; the timers of its runtime know why.
    pub(crate) fn with_stop_cause(&self, error: Error) -> Error {
        if !matches!(error, Error::Stopped(StopCause::Closed)) {
            return error;
        }
        match self.after(Duration::ZERO).poll_result(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Err(stopped)) => stopped,
            _ => error,
        }
    }

    /// Returns the status of this member, such as its revision and whether it is the leader. The
    /// status reflects every write that this member has acknowledged.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let status = node.status().wait()?;
    /// assert!(status.is_leader() && status.revision > 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None. A member that is busy reports its previous state, and a member that has stopped
    /// reports the cause in [`Status::consensus`].
    pub fn status(&self) -> Pending<Status> {
        self.backend.status(None)
    }

    /// Returns the current time of this member. It is monotonic, counts from an arbitrary start,
    /// and is virtual in a simulation. Code that runs both in production and in simulations uses
    /// this and [`Self::sleep`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(node.now() <= node.now());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn now(&self) -> Instant {
        self.runtime.now()
    }

    /// Blocks the calling thread for at least `duration`, measured by [`Self::now`].
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.sleep(Duration::from_millis(1));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn sleep(&self, duration: Duration) {
        self.runtime.sleep(duration);
    }

    /// Returns the time of day of the member. If that differs from most members' by more than ten
    /// seconds, it returns theirs. In a simulation it is the virtual time, counted from 1970.
    ///
    /// # Errors
    ///
    /// The [errors of every request](Self#errors).
    pub fn time_of_day(&self) -> Pending<SystemTime> {
        self.query(Query::TimeOfDay, |response| match response {
            Response::TimeOfDay(time) => Some(time),
            _ => None,
        })
    }

    /// Returns a number that looks random, and that a simulation repeats.
    pub(crate) fn random(&self) -> u64 {
        let name = self.runtime.unique();
        let parts = [name.member, name.boot_id, name.number];
        parts.into_iter().fold(0, |mixed, part| SplitMix64::new(mixed ^ part).draw())
    }

    /// Validates and proposes a command.
    pub(crate) fn write<R: CommandRow>(&self, request: R) -> Pending<R::Response> {
        let command = request.into();
        if let Err(refused) = command.validate(self.backend.limits()) {
            return Pending::ready(Err(refused.into()));
        }
        self.local.owner.check();
        self.submit(command).pick(|response| response.into_command().expect(IN_KIND))
    }

    /// Reads from one view of the member's own state.
    pub(crate) fn view(&self, query: ViewQuery) -> Pending<Response> {
        self.backend.query(Query::View(query), self.timeout).yielding()
    }

    /// Starts a query, and picks the result from its response.
    pub(crate) fn query<T: 'static>(
        &self,
        query: Query,
        pick: impl FnOnce(Response) -> Option<T> + Send + 'static,
    ) -> Pending<T> {
        self.local.owner.check();
        self.backend
            .query(query, self.timeout)
            .yielding()
            .then(|response| Ok(pick(response).expect(IN_KIND)))
    }
}

pub(crate) const IN_KIND: &str = "a request is answered in kind";
