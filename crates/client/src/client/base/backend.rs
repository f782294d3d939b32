//! The two traits on which a client stands: where its requests go, and what runs it.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::{
    Caller, Command, Constraint, KeySpan, KvError, Limits, Query, Response, TxnRequest,
};
use quorate_runtime::activity::Activity;
use quorate_runtime::executor::{Executor, TaskFuture};
use quorate_types::Instant;

use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::status::{Consensus, Status};

/// Carries out the requests of a client. No method has a default, so a wrapper cannot forget one.
pub trait Backend: Send + Sync {
    /// Proposes a valid command, which takes effect or fails even if the returned handle is
    /// dropped. It completes at the latest a little after `timeout`.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response>;

    /// Starts a valid query. It completes at the latest a little after `timeout`.
    ///
    /// # Errors
    ///
    /// As [`Self::submit`].
    fn query(&self, query: Query, timeout: Duration) -> Pending<Response>;

    /// Reserves a watch, whose events are then queried. A watch of keys has their span, and also
    /// counts for the limits of its prefixes.
    ///
    /// # Errors
    ///
    /// [`KvError::TooManyWatches`], [`KvError::LimitExceeded`].
    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError>;

    /// Returns the status of the member. With `seen`, it first waits until the leader, the
    /// membership or the health report may differ from that, for at most the duration.
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`] may end a wait. A member that has stopped has a status, too.
    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status>;

    /// Returns a backend whose caller has a further constraint.
    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend>;

    /// Returns the caller of all requests.
    fn caller(&self) -> &Caller;

    /// Returns the limits against which requests are validated.
    fn limits(&self) -> &Limits;

    /// Returns a version that the cluster has for certain. It may have a higher one.
    fn cluster_version(&self) -> u32;
}

/// Gives a client the time, and runs its tasks: on threads, or in a simulation.
pub trait Runtime: Send + Sync {
    /// Returns the time since an arbitrary start. It never goes back.
    fn now(&self) -> Instant;

    /// Blocks the calling thread for at least `duration`.
    fn sleep(&self, duration: Duration);

    /// Runs a task in the background until it ends, its handle is dropped or the runtime stops.
    fn spawn(&self, kind: TaskKind, task: TaskFuture) -> TaskHandle;

    /// Starts a timer. Dropping it cancels it.
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`] if the runtime stops before `at`.
    fn timer(self: Arc<Self>, at: Instant) -> Pending<()>;

    /// Blocks the calling thread until `poll` is ready or the time `until` has come. Returns
    /// whether it was ready.
    fn wait(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool;

    /// Calls a waker of the application in a way that cannot harm the calling task.
    fn wake(&self, waker: Waker);

    /// Creates a promise, which a task fulfills, and the handle that waits for it.
    ///
    /// # Errors
    ///
    /// The result of the task, or [`Error::Stopped`] if the promise is dropped.
    fn promise(&self) -> (ResponsePromise, Pending<Response>);

    /// Returns a unique name: no other call returns it, on any member of the cluster and in any
    /// incarnation.
    fn unique(&self) -> Unique;

    /// Returns where calls report their polls, if the clock is that of a test.
    #[doc(hidden)]
    fn activity(&self) -> Option<&Arc<Activity>> {
        None
    }
}

/// Whose code a task runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum TaskKind {
    /// Only that of this crate, which never blocks.
    Own,
    /// Also that of the application. It does not delay the other kind, however long it runs.
    Foreign,
}

/// The sending end of [`Runtime::promise`].
pub type ResponsePromise = Box<dyn FnOnce(Result<Response, Error>) + Send>;

/// Returns whether a read-only transaction is served from the member's own state, without a quorum:
/// it contains reads, and all of them are `serializable`.
///
/// ```
/// use quorate::api::{RangeRequest, TxnRequest};
/// use quorate::backend::is_local_txn;
/// let read = RangeRequest { serializable: true, ..RangeRequest::key("k") };
/// let txn = TxnRequest { success: vec![read.into()], ..TxnRequest::default() };
/// assert!(is_local_txn(&txn) && !is_local_txn(&TxnRequest::default()));
/// ```
#[cfg_attr(feature = "mutants", quorate_types::seeded(M191))]
pub fn is_local_txn(txn: &TxnRequest) -> bool {
    txn.is_serializable()
}

/// The handle of a task on a member. Dropping it cancels the task.
#[must_use = "dropping this cancels the task"]
pub struct TaskHandle(Option<Box<dyn FnOnce() + Send + Sync>>);

impl std::fmt::Debug for TaskHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TaskHandle").finish_non_exhaustive()
    }
}

impl TaskHandle {
    /// Creates the handle of a task that is cancelled by calling `withdraw`.
    pub fn new(withdraw: impl FnOnce() + Send + Sync + 'static) -> Self {
        Self(Some(Box::new(withdraw)))
    }

    /// Starts a task. Applications must not use this.
    #[doc(hidden)]
    pub fn spawn(executor: &Arc<Executor>, task: TaskFuture) -> Self {
        let number = executor.spawn(task);
        let executor = executor.clone();
        Self::new(move || executor.cancel(number))
    }

    /// Lets the task run to its end.
    pub fn detach(mut self) {
        self.0 = None;
    }
}

impl Drop for TaskHandle {
    fn drop(&mut self) {
        if let Some(withdraw) = self.0.take() {
            withdraw();
        }
    }
}

/// A reservation of one of the watches that a member allows. Dropping it releases the reservation.
pub struct WatchPermit(Box<PermitParts>);

struct PermitParts {
    _held: Box<dyn Send + Sync>,
    /// The verdict of a remote member. The lock only makes the permit `Sync`.
    confirmation: Mutex<Option<Pending<Response>>>,
}

impl std::fmt::Debug for WatchPermit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WatchPermit").finish_non_exhaustive()
    }
}

impl WatchPermit {
    /// Creates a reservation that lasts until `held` is dropped.
    pub fn new(held: impl Send + Sync + 'static) -> Self {
        Self(Box::new(PermitParts { _held: Box::new(held), confirmation: Mutex::new(None) }))
    }

    /// Returns the same reservation, which a member may still refuse.
    pub(crate) fn awaiting(mut self, confirmation: Pending<Response>) -> Self {
        *self.0.confirmation.get_mut() = Some(confirmation);
        self
    }

    /// Takes the member's verdict, if there is one to wait for.
    pub(crate) fn take_confirmation(&mut self) -> Option<Pending<Response>> {
        self.0.confirmation.get_mut().take()
    }
}

/// A name that is never used again. It is displayed as hexadecimal digits and hyphens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Unique {
    /// The member.
    pub member: u64,
    /// The incarnation of the member: drawn at random at each opening, so that names are not reused
    /// after a loss of data.
    pub boot_id: u64,
    /// The number of the name within that incarnation.
    pub number: u64,
}

impl std::fmt::Display for Unique {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}-{:x}-{:x}", self.member, self.boot_id, self.number)
    }
}
