//! The requests of one remote client.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_client::protocol::{
    ClientMessage, FrameError, FrameQueue, Lane, MemberMessage, RequestHead, WriteBody,
};
use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::{
    Caller, Command, Constraint, KvError, Proposal, Query, ROOT, RangeRequest, Read, Response,
};

use super::ClientHost;
use super::reservations::Reservations;
use super::slots::{RequestSlots, SlotNumber};
use crate::client::Client;
use crate::client::base::backend::{Backend, WatchPermit};
use crate::client::base::pending::Pending;
use crate::client::base::status::Status;
use crate::error::Error;
use crate::member::memory::pool::UnsentResponses;

pub(super) struct InFlight {
    host: Arc<ClientHost>,
    /// A handle with the rights of the connection.
    client: Client,
    client_id: u128,
    /// The constraints of the last restricted request, and the backend that has them.
    narrowed: Option<(Caller, Arc<dyn Backend>)>,
    open: RequestSlots<OpenRequest>,
    /// The queries that wait until the client has taken earlier replies.
    postponed: VecDeque<SlotNumber>,
    /// The number of open requests of each [`RequestClass`].
    counts: [u32; 3],
    size: usize,
    pub(super) writes_size: usize,
    reservations: Reservations,
}

struct OpenRequest {
    stage: RequestStage,
    class: RequestClass,
    size: usize,
    is_postponed: bool,
    _permit: Option<WatchPermit>,
}

enum RequestStage {
    Write(Pending<Response>),
    /// The query has not begun. It may wait for the member to reach a revision.
    Waiting(Box<WaitingQuery>),
    Query(Pending<Response>),
    Status(Box<Pending<Status>>),
}

struct WaitingQuery {
    barrier: Option<Pending<Response>>,
    backend: Arc<dyn Backend>,
    query: Option<Query>,
    deadline: quorate_types::Instant,
}

/// Each class has its own limit, so that a client at its limit keeps its sessions and watches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestClass {
    Ordinary,
    Renewal,
    LongPoll,
}

impl InFlight {
    pub(super) fn new(
        host: Arc<ClientHost>,
        client: Client,
        client_id: u128,
        waker: Waker,
    ) -> Self {
        Self {
            host,
            client,
            client_id,
            narrowed: None,
            open: RequestSlots::new(waker),
            postponed: VecDeque::new(),
            counts: [0; 3],
            size: 0,
            writes_size: 0,
            reservations: Reservations::default(),
        }
    }

    /// Starts or cancels a request, given its message and the size of that.
    pub(super) fn accept(
        &mut self,
        (message, size): (ClientMessage, usize),
        queue: &mut FrameQueue,
    ) -> Result<(), FrameError> {
        let (id, started) = match message {
            ClientMessage::Hello(_) => return Err(FrameError::Malformed),
            ClientMessage::Ping | ClientMessage::Seen(_) | ClientMessage::Unrecognized(0) => {
                return Ok(());
            }
            ClientMessage::Unrecognized(id) => (id, Err(KvError::NotKnownToAll.into())),
            ClientMessage::Cancel(id) => {
                self.remove(id);
                self.reservations.remove(id);
                return Ok(());
            }
            ClientMessage::Reserve(id, span) => {
                let backend = &**self.client.backend();
                let added = self.reservations.add(id, &span, backend, &self.host.options.limits);
                let result = added.map(|()| Response::Done).map_err(Error::from);
                queue.push(Lane::Quick, &MemberMessage::Reply(id, result));
                return Ok(());
            }
            ClientMessage::Write(head, body) => (head.id, self.write(head, &body)),
            ClientMessage::Query(head, revision, query) => {
                (head.id, self.query(head, (revision, query), size, queue))
            }
            ClientMessage::Status(id) => {
                let admitted = self.admit(RequestClass::Ordinary, 0);
                let stage = admitted.map(|()| RequestStage::Status(self.client.status().into()));
                (id, stage.map(|stage| OpenRequest::new(stage, RequestClass::Ordinary, 0)))
            }
        };
        match started {
            Ok(mut request) => {
                self.remove(id);
                // Most gets end here.
                let is_polled = !request.is_write() && self.has_room(queue);
                let waker = self.open.next_waker();
                if is_polled && let Poll::Ready(reply) = request.poll(id, waker, &self.host) {
                    queue.push_reply(reply);
                    return Ok(());
                }
                self.counts[request.class as usize] += 1;
                self.size += request.size;
                self.writes_size += if request.is_write() { request.size } else { 0 };
                if request.class != RequestClass::LongPoll {
                    self.host.requests.fetch_add(1, Ordering::SeqCst);
                }
                let slot = self.open.insert(id, request);
                if !is_polled {
                    self.poll_or_postpone(slot, queue);
                }
            }
            Err(error) => queue.push(Lane::Quick, &MemberMessage::Reply(id, Err(error))),
        }
        Ok(())
    }

    /// Polls each request once that was woken, or that can go on after a pause.
    pub(super) fn poll(&mut self, queue: &mut FrameQueue) {
        self.resume(queue);
        self.open.take_woken().into_iter().for_each(|slot| self.poll_or_postpone(slot, queue));
        self.resume(queue);
    }

    fn resume(&mut self, queue: &mut FrameQueue) {
        while self.has_room(queue)
            && let Some(slot) = self.postponed.pop_front()
        {
            self.poll_one(slot, queue);
        }
    }

    /// Returns whether few replies are unsent.
    fn has_room(&self, queue: &FrameQueue) -> bool {
        queue.backlog() < UnsentResponses::SIZE_MIN
            || (queue.backlog() < QUERY_BACKLOG_MAX && !self.host.memory.responses.is_tight())
    }

    /// Frees memory that is kept for further requests.
    pub(super) fn shrink(&mut self) {
        self.open.shrink();
    }

    fn poll_or_postpone(&mut self, slot: SlotNumber, queue: &mut FrameQueue) {
        let has_room = self.has_room(queue);
        let open = self.open.get_mut(slot).map(|(_, request, _)| request);
        let Some(request) = open.filter(|request| !request.is_postponed) else { return };
        // The response to a write exists whether it is polled or not.
        if has_room || request.is_write() {
            return self.poll_one(slot, queue);
        }
        request.is_postponed = true;
        self.postponed.push_back(slot);
    }

    fn poll_one(&mut self, slot: SlotNumber, queue: &mut FrameQueue) {
        let Some((id, request, waker)) = self.open.get_mut(slot) else { return };
        request.is_postponed = false;
        let Poll::Ready(reply) = request.poll(id, waker, &self.host) else { return };
        self.remove(id);
        queue.push_reply(reply);
    }

    fn remove(&mut self, id: u64) {
        let Some((slot, request)) = self.open.remove(id) else { return };
        self.counts[request.class as usize] -= 1;
        self.size -= request.size;
        self.writes_size -= if request.is_write() { request.size } else { 0 };
        if request.class != RequestClass::LongPoll {
            self.host.requests.fetch_sub(1, Ordering::SeqCst);
        }
        if request.is_postponed {
            self.postponed.retain(|other| *other != slot);
        }
    }

    fn write(&mut self, head: RequestHead, body: &WriteBody) -> Result<OpenRequest, Error> {
        let Proposal { command, since, .. } = Proposal::from_payload(&body.payload)?;
        if since > quorate_kv_api::COMMANDS_VERSION {
            return Err(KvError::NotKnownToAll.into());
        }
        let command = command.filter(is_for_clients).ok_or(KvError::MalformedCommand)?;
        let is_renewal = command.renews();
        let class = if is_renewal { RequestClass::Renewal } else { RequestClass::Ordinary };
        let size = if is_renewal { 0 } else { body.payload.len() };
        self.admit(class, size)?;
        let backend = self.backend(head.caller)?;
        command.validate(backend.limits())?;
        let tag = body.tag.map(|(sequence, floor, after_index)| {
            WriteTag { sequence, floor, after_index, ..WriteTag::default() }
                .of_client(self.client_id)
        });
        let timeout = head.timeout.min(TIMEOUT_MAX);
        let pending = self.host.writes.submit(backend.caller(), command, tag, timeout);
        Ok(OpenRequest::new(RequestStage::Write(pending), class, size))
    }

    fn query(
        &mut self,
        head: RequestHead,
        (revision, query): (i64, Query),
        size: usize,
        queue: &FrameQueue,
    ) -> Result<OpenRequest, Error> {
        let is_long_poll = matches!(query, Query::Watch(_) | Query::V2Wait(_));
        let class = if is_long_poll { RequestClass::LongPoll } else { RequestClass::Ordinary };
        self.admit(class, size)?;
        let backend = self.backend(head.caller)?;
        query.validate(backend.limits())?;
        let permit = match &query {
            Query::Watch(watch) if self.reservations.covers(&watch.span) => None,
            Query::Watch(watch) => Some(backend.watch(Some(&watch.span))?),
            Query::V2Wait(_) => Some(backend.watch(None)?),
            _ => None,
        };
        let timeout = head.timeout.min(TIMEOUT_MAX);
        let is_behind = self.host.revision.load(Ordering::Relaxed) < revision;
        let barrier = (is_behind && may_be_stale(&query)).then(|| {
            let range = RangeRequest { serializable: true, ..RangeRequest::header_only() };
            let read = Read { at_least: Some(revision), ..range.into() };
            self.host.client.backend().query(Query::Range(read), timeout)
        });
        let stage = if barrier.is_none() && self.has_room(queue) {
            RequestStage::Query(backend.query(query, timeout))
        } else {
            let deadline = self.client.now() + timeout;
            let waiting = WaitingQuery { barrier, backend, query: Some(query), deadline };
            RequestStage::Waiting(Box::new(waiting))
        };
        let request = OpenRequest::new(stage, class, size);
        Ok(OpenRequest { _permit: permit, ..request })
    }

    fn admit(&self, class: RequestClass, size: usize) -> Result<(), Error> {
        let limits = &self.host.options.limits;
        let count = self.counts[class as usize];
        // A long poll of the client may arrive before the cancellation of its predecessor.
        if class == RequestClass::LongPoll && count > limits.watches_max.saturating_mul(2) {
            return Err(KvError::TooManyWatches { limit: limits.watches_max }.into());
        }
        let has_room = match class {
            RequestClass::Ordinary => count < limits.requests_max,
            RequestClass::Renewal => count < RENEWALS_MAX,
            RequestClass::LongPoll => true,
        };
        let fits = size == 0
            || self.size == 0
            || (self.size + size) as u64 <= limits.request_bytes_max.bytes();
        if has_room && fits { Ok(()) } else { Err(Error::Overloaded) }
    }

    /// Returns the backend with the rights of the connection and these further constraints.
    fn backend(&mut self, caller: Option<Caller>) -> Result<Arc<dyn Backend>, Error> {
        let Some(caller) = caller else { return Ok(self.client.backend().clone()) };
        if let Some((_, backend)) = self.narrowed.as_ref().filter(|(last, _)| *last == caller) {
            return Ok(backend.clone());
        }
        caller.validate()?;
        if caller.constraints().count() > CONSTRAINTS_MAX {
            return Err(KvError::MalformedCommand.into());
        }
        let narrow = |backend: Arc<dyn Backend>, constraint| backend.narrowed(constraint);
        let connection = self.client.backend().caller();
        // The history names the first user. If root runs a gateway, the gateway's client is first.
        let is_of_gateway = connection.user() == Some(ROOT)
            && matches!(caller.constraints().next(), Some(Constraint::Client(_)));
        let backend = match is_of_gateway {
            true => {
                let all = caller.constraints().chain(connection.constraints());
                all.cloned().fold(self.host.client.backend().clone(), narrow)
            }
            false => caller.constraints().cloned().fold(self.client.backend().clone(), narrow),
        };
        self.narrowed = Some((caller, backend.clone()));
        Ok(backend)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let open = self.open.count() - self.counts[RequestClass::LongPoll as usize] as usize;
        self.host.requests.fetch_sub(open, Ordering::SeqCst);
    }
}

impl OpenRequest {
    fn new(stage: RequestStage, class: RequestClass, size: usize) -> Self {
        Self { stage, class, size, is_postponed: false, _permit: None }
    }

    fn is_write(&self) -> bool {
        matches!(self.stage, RequestStage::Write(_))
    }

    fn poll(&mut self, id: u64, waker: &Waker, host: &ClientHost) -> Poll<MemberMessage> {
        let context = &mut Context::from_waker(waker);
        // Another member may respond to a renewal, with a revision that this one has not reached.
        let is_own = self.class != RequestClass::Renewal;
        let mut poll = |pending: &mut Pending<Response>| {
            Pin::new(pending).poll(context).map_ok(|response| {
                let revision = response.header().filter(|_| is_own).map_or(0, |it| it.revision);
                host.revision.fetch_max(revision, Ordering::Relaxed);
                response
            })
        };
        if let RequestStage::Waiting(waiting) = &mut self.stage {
            match waiting.barrier.as_mut().map(&mut poll) {
                Some(Poll::Pending) => return Poll::Pending,
                Some(Poll::Ready(Err(error))) => {
                    return Poll::Ready(MemberMessage::Reply(id, Err(error)));
                }
                Some(Poll::Ready(Ok(_))) | None => {}
            }
            let query = waiting.query.take().expect("a query begins once");
            let timeout = waiting.deadline.saturating_since(host.client.now());
            self.stage = RequestStage::Query(waiting.backend.query(query, timeout));
        }
        match &mut self.stage {
            RequestStage::Write(pending) | RequestStage::Query(pending) => {
                poll(pending).map(|result| MemberMessage::Reply(id, result))
            }
            RequestStage::Status(pending) => Pin::new(pending).poll(context).map(|it| match it {
                Ok(status) => {
                    MemberMessage::Status(id, host.client.now().as_nanos(), status.into())
                }
                Err(error) => MemberMessage::Reply(id, Err(error)),
            }),
            RequestStage::Waiting(_) => unreachable!("the query has begun"),
        }
    }
}

/// Returns whether no quorum confirms the state that serves a query.
fn may_be_stale(query: &Query) -> bool {
    match query {
        Query::Range(read) => read.range.serializable,
        Query::HealthReport | Query::TimeOfDay => false,
        _ => true,
    }
}

/// Returns whether a method of `Client` sends this command. The others are for members alone,
/// or only replayed.
fn is_for_clients(command: &Command) -> bool {
    match command {
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Txn(_)
        | Command::Extended(_)
        | Command::Group(_)
        | Command::Job(_)
        | Command::Renew(_)
        | Command::Compaction(_)
        | Command::LeaseGrant(_)
        | Command::SessionGrant(_)
        | Command::LeaseRevoke(_)
        | Command::LeaseKeepAlive(_)
        | Command::Alarm(_)
        | Command::MembersChange(_)
        | Command::V2(_)
        | Command::Auth(_)
        | Command::GuardedRestore(_)
        | Command::SetLimits(_)
        | Command::Delivery(_)
        | Command::Withdraw(_) => true,
        Command::Restore(_)
        | Command::HoldHistory(_)
        | Command::LeaseCheckpoint(_)
        | Command::LeaseExpire(_)
        | Command::HashMark(_)
        | Command::HashReport(_)
        | Command::MembersFound(_)
        | Command::MemberPublish(_)
        | Command::Generation(_)
        | Command::Jump(_)
        | Command::Version(_)
        | Command::MarkTime(_)
        | Command::Tick(_)
        | Command::ReleaseHistory(_)
        | Command::ForgetClients(_) => false,
    }
}

const QUERY_BACKLOG_MAX: usize = 4 << 20;

/// A client has at most four renewals in flight for each of its leases.
const RENEWALS_MAX: u32 = 65_536;

/// Each constraint copies the earlier ones.
const CONSTRAINTS_MAX: usize = 64;

/// Keeps the arithmetic of deadlines far from its limits.
const TIMEOUT_MAX: Duration = Duration::from_hours(24);
