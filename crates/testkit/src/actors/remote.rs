//! The remote client of an actor, and the record of what it was told.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};
use std::time::Duration;

use quorate::backend::dispatch::{DispatchOptions, Dispatcher};
use quorate::backend::{Backend, ResponsePromise, WatchPermit};
use quorate::error::KvError;
use quorate::monitoring::{Consensus, Status};
use quorate::settings::Limits;
use quorate::{Client, Error, Pending};
use quorate_kv_api::{Caller, Command, Constraint, KeySpan, Query, Response};
use quorate_types::Instant;

use super::actor::{Actor, ActorError};
use super::backend::SimulatedMember;
use super::stage::{ActorHub, ActorOp, CallKind};
use crate::rng::{Purpose, rng};

/// Stands for the member of an actor or a task that runs in a process of its own.
pub(crate) const NO_MEMBER: usize = 1 << 20;

/// The only address that a remote client is given: a name for all present members.
pub(crate) const CLUSTER_NAME: &str = "cluster";

/// A state machine of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Endpoint {
    /// The dispatcher of the actor at this position.
    Client(usize),
    /// The member's end of a connection.
    Member(Connection),
}

/// The position of an actor, and the number of one of its links.
pub(crate) type Connection = (usize, u64);

/// A request of a remote client.
pub(crate) struct RemoteCall {
    pub(crate) client: u128,
    pub(crate) request: CallKind,
    pub(crate) called: Instant,
    pub(crate) timeout: Duration,
    /// The number of calls of all clients that had ended before this one began.
    pub(crate) ended_before: usize,
    pub(crate) ended: Option<(Instant, Result<Response, Error>)>,
}

/// What the remote clients of a run share with the simulator.
#[derive(Default)]
pub(crate) struct RemoteLog(Mutex<RemoteRecords>);

#[derive(Default)]
pub(crate) struct RemoteRecords {
    pub(crate) calls: Vec<RemoteCall>,
    /// The calls in the order of their ends.
    pub(crate) ends: Vec<usize>,
    pub(crate) woken: BTreeSet<Endpoint>,
    /// The call that the next promise belongs to.
    beginning: Option<usize>,
}

impl RemoteLog {
    pub(crate) fn lock(&self) -> MutexGuard<'_, RemoteRecords> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn waker(self: &Arc<Self>, endpoint: Endpoint) -> Waker {
        Arc::new(EndpointWaker(self.clone(), endpoint)).into()
    }
}

struct EndpointWaker(Arc<RemoteLog>, Endpoint);

impl Wake for EndpointWaker {
    fn wake(self: Arc<Self>) {
        self.0.lock().woken.insert(self.1);
    }
}

/// Lets the promise of a remote call record its result, even if its caller no longer waits.
pub(super) fn observed(stage: &Arc<ActorHub>, promise: ResponsePromise) -> ResponsePromise {
    let Some(call) = stage.remote.lock().beginning.take() else { return promise };
    let stage = Arc::downgrade(stage);
    Box::new(move |result| {
        if let Some(stage) = stage.upgrade() {
            let now = stage.seen(|seen| seen.now);
            let mut records = stage.remote.lock();
            records.calls[call].ended = Some((now, result.clone()));
            records.ends.push(call);
        }
        promise(result);
    })
}

/// Creates the remote client of the actor at `position`, and passes its dispatcher to the world.
pub(super) fn connect(stage: &Arc<ActorHub>, position: usize, seed: u64) -> Client {
    let random = rng(seed, Purpose::Actor, u64::MAX, position as u64);
    let client = u128::from(random) << 64 | position as u128;
    let mut options = DispatchOptions::new(vec![CLUSTER_NAME.to_owned()], client);
    options.timeout = super::actor::REQUEST_TIMEOUT;
    options.zone = random.is_multiple_of(2).then(|| zone_of(position));
    let runtime = Arc::new(SimulatedMember::new(stage.clone(), NO_MEMBER, 0));
    let notify = stage.remote.waker(Endpoint::Client(position));
    let dispatcher = Dispatcher::new(options, runtime.clone(), notify);
    let backend = dispatcher.client().backend().clone();
    stage.ask(ActorOp::Connect { actor: position, dispatcher });
    let observed = ObservedBackend { backend, stage: stage.clone(), client };
    Client::over(Arc::new(observed), runtime, super::actor::REQUEST_TIMEOUT)
}

/// Returns the zone of a member or an actor.
pub(crate) fn zone_of(position: usize) -> String {
    format!("zone {}", position % 3)
}

/// Checks that the client of an actor can write again after the faults.
pub(super) fn check_progress(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        me.sleep(PROBE_INTERVAL);
    }
    let deadline = me.now() + WORKS_WITHIN;
    // The key does not exist, so this passes through the log and changes nothing.
    while let Err(error) = me.through(|db| db).db().delete("\0remote").wait() {
        crate::ensure!(me.now() < deadline, "its remote client does not work again: {error}");
        me.sleep(PROBE_INTERVAL);
    }
    Ok(())
}

#[derive(Clone)]
struct ObservedBackend {
    backend: Arc<dyn Backend>,
    stage: Arc<ActorHub>,
    client: u128,
}

impl ObservedBackend {
    fn begin(&self, request: CallKind, timeout: Duration) {
        let called = self.stage.seen(|seen| seen.now);
        let mut records = self.stage.remote.lock();
        records.beginning = Some(records.calls.len());
        let ended_before = records.ends.len();
        let client = self.client;
        let call = RemoteCall { client, request, called, timeout, ended_before, ended: None };
        records.calls.push(call);
    }
}

impl Backend for ObservedBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        self.begin(CallKind::Command(command.clone()), timeout);
        let pending = self.backend.submit(command, timeout);
        // A write that the client refuses by itself gets no promise, and no sequence number.
        let mut records = self.stage.remote.lock();
        if let Some(unsent) = records.beginning.take() {
            records.calls.truncate(unsent);
        }
        pending
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        self.begin(CallKind::Query(query.clone()), timeout);
        self.backend.query(query, timeout)
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        self.backend.watch(span)
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        self.backend.status(seen)
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        Arc::new(Self { backend: self.backend.narrowed(constraint), ..self.clone() })
    }

    fn caller(&self) -> &Caller {
        self.backend.caller()
    }

    fn limits(&self) -> &Limits {
        self.backend.limits()
    }

    fn cluster_version(&self) -> u32 {
        self.backend.cluster_version()
    }
}

const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// As long as all members may take to agree.
const WORKS_WITHIN: Duration = Duration::from_secs(30);
