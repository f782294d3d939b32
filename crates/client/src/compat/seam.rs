//! The released interface between handles and a member. Applications do not need this module.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_kv_api::protocol::{self, Query};
use quorate_kv_api::{
    AuthChange, AuthInfo, AuthQuery, Caller, Command, CommandResponse, Constraint, KeySpan,
    KvError, LeaseLeasesResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Limits,
    NativeCommand, NativeQuery, NativeResponse, Operation, RangeResponse, Read, ResponseHeader,
    StoreHash, TxnRequest, V2Read, V2Update, V2Wait, WatchQuery, WatchUpdate,
};
use quorate_types::{Instant, Task};

use crate::client::base::backend::{TaskHandle, Unique, WatchPermit};
use crate::client::base::error::Error;
use crate::client::base::known::Known;
use crate::client::base::pending::Pending;
use crate::client::base::status::{Consensus, Status};

/// A request that was validated against the limits of its member.
#[derive(Clone, Debug, PartialEq)]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `Client`")]
pub enum Request {
    /// A change to be replicated.
    Write(Command),
    /// A read of a range of keys.
    Range(Read),
    /// A read-only transaction; it reads the member's own state if all are `serializable`.
    ReadTxn(TxnRequest),
    /// The hash of the history up to a revision.
    Hash(i64),
    /// The remaining time to live of a lease.
    LeaseTimeToLive(LeaseTimeToLiveRequest),
    /// All leases.
    Leases,
    /// All alarms.
    Alarms,
    /// The members of the cluster.
    Members,
    /// The next events of a watch. If there are none within the timeout, the response is empty and
    /// says up to which revision there are none.
    Watch(WatchQuery),
    /// The events of a watch that are available now, possibly none.
    WatchNow(WatchQuery),
    /// Waits until the member has removed the data that was compacted up to a revision.
    Swept(i64),
    /// A read of the v2 store, which has the same response as a command about it.
    Tree(V2Read),
    /// The next event of the v2 store. If there is none within the timeout, the response has none.
    TreeWait(V2Wait),
}

impl Request {
    /// Returns what the caller must be permitted to do.
    #[doc(hidden)]
    pub fn operation(&self) -> Operation<'_> {
        match self {
            Self::Write(Command { kind: Some(kind), .. }) => Operation::Command(kind),
            Self::Range(read) => Operation::Range(&read.range),
            Self::ReadTxn(txn) => Operation::Txn(txn),
            Self::LeaseTimeToLive(request) => Operation::TimeToLive(request),
            Self::Leases => Operation::Leases,
            Self::Alarms | Self::Members => Operation::Inspect,
            Self::Write(_) | Self::Hash(_) | Self::Swept(_) => Operation::Administer,
            Self::Watch(query) | Self::WatchNow(query) => Operation::Watch(&query.span),
            Self::Tree(V2Read { path, recursive, .. })
            | Self::TreeWait(V2Wait { path, recursive, .. }) => {
                Operation::Nodes { path, recursive: *recursive }
            }
        }
    }
}

/// The response to a [`Request`], of the corresponding kind.
#[derive(Clone, Debug, PartialEq)]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `Client`")]
pub enum Response {
    /// The response to a command, or to a read-only transaction or a list of alarms.
    Command(CommandResponse),
    /// The response to a range.
    Range(RangeResponse),
    /// The response to a hash.
    Hash(StoreHash),
    /// The remaining time to live of a lease.
    LeaseTimeToLive(LeaseTimeToLiveResponse),
    /// All leases.
    Leases(LeaseLeasesResponse),
    /// The response to a watch.
    Watch(WatchUpdate),
    /// The response to a wait for an event of the v2 store.
    TreeNews(V2Update),
    /// The awaited condition holds.
    Done,
}

impl Response {
    /// Returns the header, which nearly every response has.
    pub fn header(&self) -> Option<&ResponseHeader> {
        match self {
            Self::Command(response) => Some(response.header()),
            Self::Range(range) => Some(&range.header),
            Self::LeaseTimeToLive(found) => Some(&found.header),
            Self::Leases(leases) => Some(&leases.header),
            Self::Watch(reply) => Some(&reply.header),
            Self::Hash(_) | Self::TreeNews(_) | Self::Done => None,
        }
    }

    /// Returns the header to be completed.
    pub fn header_mut(&mut self) -> Option<&mut ResponseHeader> {
        match self {
            Self::Command(response) => Some(response.header_mut()),
            Self::Range(range) => Some(&mut range.header),
            Self::LeaseTimeToLive(found) => Some(&mut found.header),
            Self::Leases(leases) => Some(&mut leases.header),
            Self::Watch(reply) => Some(&mut reply.header),
            Self::Hash(_) | Self::TreeNews(_) | Self::Done => None,
        }
    }

    /// Returns the response to a command, if it is of this kind.
    pub fn into_command<T: TryFrom<CommandResponse>>(self) -> Option<T> {
        match self {
            Self::Command(response) => T::try_from(response).ok(),
            _ => None,
        }
    }
}

impl<T: Into<CommandResponse>> From<T> for Response {
    fn from(response: T) -> Self {
        Self::Command(response.into())
    }
}

/// The interface of a member for its handles.
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `Client`")]
pub trait Seam: Send + Sync {
    /// Starts a request, which takes effect or fails even if the returned handle is dropped. It
    /// completes at the latest a little after `timeout`.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    fn submit(&self, request: Request, timeout: Duration) -> Pending<Response>;

    /// Starts a read as [`Self::submit`] does. If there is no leader, it may be served from the
    /// member's own state; the response says so. Use it for questions about the cluster, which are
    /// most urgent when there is no quorum.
    ///
    /// # Errors
    ///
    /// As [`Self::submit`].
    fn submit_known(&self, request: Request, timeout: Duration) -> Pending<Known<Response>> {
        self.submit(request, timeout).then(|response| Ok(Known::current(response)))
    }

    /// Returns the caller of all requests through this seam.
    fn caller(&self) -> &Caller {
        Caller::application()
    }

    /// Returns a seam whose caller has a further constraint; by default `None`, for a seam that
    /// cannot enforce one.
    fn narrowed(&self, _constraint: Constraint) -> Option<Arc<dyn Seam>> {
        None
    }

    /// Starts a change of users and roles, as [`Self::submit`] starts a write.
    ///
    /// # Errors
    ///
    /// As [`Self::submit`]; by default [`KvError::NotKnownToAll`].
    fn change_auth(&self, _change: &AuthChange, _timeout: Duration) -> Pending<Response> {
        Pending::ready(Err(KvError::NotKnownToAll.into()))
    }

    /// Reads users and roles from the member's own state.
    ///
    /// # Errors
    ///
    /// As [`Self::change_auth`].
    fn query_auth(&self, _query: &AuthQuery) -> Pending<AuthInfo> {
        Pending::ready(Err(KvError::NotKnownToAll.into()))
    }

    /// Starts a native command, as [`Self::submit`] starts a write.
    ///
    /// # Errors
    ///
    /// As [`Self::submit`]; by default [`KvError::NotKnownToAll`].
    fn submit_native(&self, _command: &NativeCommand, _timeout: Duration) -> Pending<Response> {
        Pending::ready(Err(KvError::NotKnownToAll.into()))
    }

    /// Answers a native query from the member's own state.
    ///
    /// # Errors
    ///
    /// As [`Self::submit_native`].
    fn query_native(&self, _query: &NativeQuery) -> Pending<NativeResponse> {
        Pending::ready(Err(KvError::NotKnownToAll.into()))
    }

    /// Reserves a watch of `span`, which also counts for the limits of its prefixes.
    ///
    /// # Errors
    ///
    /// [`KvError::LimitExceeded`], and as [`Self::begin_watch`].
    fn begin_watch_of(&self, _span: &KeySpan) -> Result<WatchPermit, KvError> {
        self.begin_watch()
    }

    /// Reserves one of the watches that the member allows.
    ///
    /// # Errors
    ///
    /// [`KvError::TooManyWatches`].
    fn begin_watch(&self) -> Result<WatchPermit, KvError>;

    /// Returns the cluster version as this member knows it; by default the newest one.
    #[doc(hidden)]
    fn cluster_version(&self) -> u32 {
        quorate_kv_api::COMMANDS_VERSION
    }

    /// Returns the limits against which requests are validated before they are submitted.
    fn limits(&self) -> &Limits;

    /// Returns the status of the member.
    ///
    /// # Errors
    ///
    /// None: a member that has stopped has a status, too.
    fn status(&self) -> Pending<Status>;

    /// Makes the leader contact all members now and send a new health report, which
    /// [`Self::status`] includes a moment later. By default, a leader does so every half second.
    fn request_health_report(&self) {}

    /// Returns a future that completes when the leader, the membership or the health report in
    /// [`Self::status`] differs from that in `seen`, or after `timeout`. By default, it returns
    /// `None`, and callers read the status at short intervals.
    fn on_cluster_change(&self, _seen: &Consensus, _timeout: Duration) -> Option<Pending<()>> {
        None
    }

    /// Returns the time since an arbitrary start. It never goes back.
    fn now(&self) -> Instant;

    /// Blocks the calling thread for at least `duration`.
    fn sleep(&self, duration: Duration);

    /// Starts a task on the member. It runs in the background until it ends, its handle is dropped
    /// or the member stops.
    fn spawn(&self, task: Box<dyn Task>) -> TaskHandle;

    /// Starts a task that calls application code. It does not delay other tasks of the member,
    /// however long it runs.
    fn spawn_foreign(&self, task: Box<dyn Task>) -> TaskHandle {
        self.spawn(task)
    }

    /// Blocks the calling thread until `poll` is ready or the time `until` has come. Returns
    /// whether it was ready.
    fn block_on(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool;

    /// Returns a unique name: no other call returns it, on any member of the cluster and in any
    /// incarnation.
    fn unique(&self) -> Unique;

    /// Creates a promise, which a task fulfills, and the handle that waits for it.
    ///
    /// # Errors
    ///
    /// The result of the task, or [`Error::Stopped`] if the promise is dropped.
    fn promise(&self) -> (Promise, Pending<Response>);
}

/// The sending end of [`Seam::promise`]. If it is dropped, the receiver gets [`Error::Stopped`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `Client`")]
pub struct Promise(Box<dyn FnOnce(Result<Response, Error>) + Send>);

impl std::fmt::Debug for Promise {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Promise").finish_non_exhaustive()
    }
}

impl Promise {
    /// Creates a promise that is fulfilled by calling `keep`; for implementations of [`Seam`].
    pub fn new(keep: impl FnOnce(Result<Response, Error>) + Send + 'static) -> Self {
        Self(Box::new(keep))
    }

    /// Fulfills the promise with `result`.
    pub fn keep(self, result: Result<Response, Error>) {
        (self.0)(result);
    }
}

/// Returns the command as the error if the request is a write.
impl TryFrom<Request> for Query {
    type Error = Command;

    fn try_from(request: Request) -> Result<Self, Command> {
        Ok(match request {
            Request::Write(command) => return Err(command),
            Request::Swept(revision) => Self::GarbageCollection(revision),
            Request::Range(read) => Self::Range(read),
            Request::ReadTxn(txn) => Self::ReadTxn(txn),
            Request::Hash(revision) => Self::Hash(revision),
            Request::LeaseTimeToLive(request) => Self::LeaseTimeToLive(request),
            Request::Leases => Self::Leases,
            Request::Alarms => Self::Alarms,
            Request::Members => Self::Members,
            Request::Watch(query) => Self::Watch(query),
            Request::WatchNow(query) => Self::WatchNow(query),
            Request::Tree(read) => Self::V2(read),
            Request::TreeWait(wait) => Self::V2Wait(wait),
        })
    }
}

/// Returns the query unchanged as the error if no request stands for it.
impl TryFrom<Query> for Request {
    type Error = Query;

    fn try_from(query: Query) -> Result<Self, Query> {
        Ok(match query {
            Query::GarbageCollection(revision) => Self::Swept(revision),
            Query::Range(read) => Self::Range(read),
            Query::ReadTxn(txn) => Self::ReadTxn(txn),
            Query::Hash(revision) => Self::Hash(revision),
            Query::LeaseTimeToLive(request) => Self::LeaseTimeToLive(request),
            Query::Leases => Self::Leases,
            Query::Alarms => Self::Alarms,
            Query::Members => Self::Members,
            Query::Watch(query) => Self::Watch(query),
            Query::WatchNow(query) => Self::WatchNow(query),
            Query::V2(read) => Self::Tree(read),
            Query::V2Wait(wait) => Self::TreeWait(wait),
            other => return Err(other),
        })
    }
}

impl Response {
    /// Converts the response to a request. Applications must not use this.
    #[doc(hidden)]
    pub fn from_present(response: protocol::Response) -> Self {
        match response {
            protocol::Response::Command(response) => Self::Command(response.into()),
            protocol::Response::Range(range) => Self::Range(range),
            protocol::Response::Hash(hash) => Self::Hash(hash),
            protocol::Response::LeaseTimeToLive(found) => Self::LeaseTimeToLive(found),
            protocol::Response::Leases(leases) => Self::Leases(leases),
            protocol::Response::Watch(batch) => Self::Watch(batch),
            protocol::Response::V2Update(news) => Self::TreeNews(*news),
            _ => Self::Done,
        }
    }

    pub(super) fn into_present(self) -> protocol::Response {
        match self {
            Self::Command(response) => protocol::Response::Command(response.into()),
            Self::Range(range) => protocol::Response::Range(range),
            Self::Hash(hash) => protocol::Response::Hash(hash),
            Self::LeaseTimeToLive(found) => protocol::Response::LeaseTimeToLive(found),
            Self::Leases(leases) => protocol::Response::Leases(leases),
            Self::Watch(batch) => protocol::Response::Watch(batch),
            Self::TreeNews(news) => protocol::Response::V2Update(news.into()),
            Self::Done => protocol::Response::Done,
        }
    }
}
