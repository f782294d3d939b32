//! The backend of a member in this process: its queries.

mod commands;
mod runtime;
mod waits;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{
    AlarmResponse, AuthQuery, Caller, Command, Constraint, KeySpan, KvError,
    LeaseTimeToLiveRequest, Limits, Query, Read, Response, ResponseHeader, ViewQuery,
};
use quorate_mvcc::{Milestone, Operation, Reader, RequestError};
use quorate_raft_node::core::ProposeError;
use quorate_raft_node::driver::{Abandoned, Completion, Signal};

use crate::client::Client;
use crate::client::base::backend::{Backend, Runtime as _, WatchPermit, is_local_txn};
use crate::client::base::pending::{Pending, Wait};
use crate::client::base::status::{Consensus, Status};
use crate::error::Error;
use crate::member::gate::{AuthGate, GatedRequest};
use crate::member::long_reads::{ReadStep, SteppedRead, Work, YIELDING_PART};
use crate::member::monitoring::clocks;
use crate::member::operator::Operator;
use crate::member::parked::{LongPoll, PollResult};
use crate::member::{Member, gateway_calls};

/// A reference to a member, which requests in flight can hold.
#[derive(Clone)]
pub(crate) struct MemberBackend {
    member: Arc<Member>,
    gate: AuthGate,
}

impl Backend for MemberBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        self.write(command, None, timeout).unwrap_or_else(|refused| Pending::ready(Err(refused)))
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        if self.member.startup.is_open() || !reads_keys_with_quorum(&query) {
            return self.query_with(Freshness::Quorum, query, timeout);
        }
        self.after_startup(timeout, 0, |backend, left| {
            backend.query_with(Freshness::Quorum, query, left)
        })
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        let limit = self.member.limits.watches_max;
        let slot = WatchSlot::take(&self.member, limit).ok_or(KvError::TooManyWatches { limit })?;
        let prefixes = self.member.reader().ok().and_then(|reader| reader.limited_prefixes());
        let admit = |(prefixes, span)| self.member.admission.admit_watch(&prefixes, span);
        Ok(WatchPermit::new((slot, prefixes.zip(span).map(admit).transpose()?)))
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        let Some((seen, timeout)) = seen else { return Pending::ready(Ok(self.member.status())) };
        let seen = (seen.leader, seen.membership.clone(), seen.health_report.clone());
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            // Registered first, so that no change is missed.
            member.driver.wake_on_cluster_change(signal);
            let now = member.driver.probe();
            let has_changed = seen != (now.leader, now.membership, now.health_report);
            if has_changed || is_over || member.stop_error().is_some() {
                return PollResult::Ended(Ok(member.status()));
            }
            PollResult::Waiting
        };
        Pending::waiting(Box::new(LongPoll::new(self.member.clone(), timeout, attempt)))
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        let gate = AuthGate::new(self.caller().narrowed(constraint), self.member.audit.clone());
        Arc::new(Self { member: self.member.clone(), gate })
    }

    fn caller(&self) -> &Caller {
        self.gate.caller()
    }

    fn limits(&self) -> &Limits {
        &self.member.limits
    }

    fn cluster_version(&self) -> u32 {
        self.member.reader().map_or(0, |reader| reader.members().version())
    }
}

impl MemberBackend {
    /// Returns a handle of the application.
    pub(crate) fn client(member: &Arc<Member>, timeout: Duration) -> Client {
        let backend = Arc::new(Self { member: member.clone(), gate: AuthGate::default() });
        Client::over(backend.clone(), backend, timeout)
    }

    /// Returns the backend of a caller.
    pub(crate) fn of(member: &Arc<Member>, caller: &Caller) -> Self {
        let gate = match caller.is_application() {
            true => AuthGate::default(),
            false => AuthGate::new(caller.clone(), member.audit.clone()),
        };
        Self { member: member.clone(), gate }
    }

    /// Serves a query from the member's own state, once that is confirmed or cannot be.
    fn known(&self, mut query: Query, timeout: Duration) -> Pending<Response> {
        if let Query::Range(read) = &mut query {
            read.range.serializable = true;
        }
        let backend = self.clone();
        let client = Self::client(&self.member, timeout);
        Pending::steps(client.runtime(), async move {
            let is_current = backend.confirmed(&client).await?;
            let response = backend.query_with(Freshness::Local, query, timeout).await?;
            Ok(if is_current { response } else { Response::Unconfirmed(Box::new(response)) })
        })
    }

    fn read_users(&self, query: &AuthQuery) -> Result<Response, Error> {
        let reader = self.member.reader()?;
        let info = reader.query_auth(self.caller(), query);
        let record =
            |error: &RequestError| self.gate.record(&reader, Operation::Query(query), error);
        Ok(Response::Auth(info.inspect_err(record)?))
    }

    fn read_view(&self, query: &ViewQuery) -> Result<Response, Error> {
        if let Some(stopped) = self.member.stop_error() {
            return Err(stopped);
        }
        let reader = self.member.reader()?;
        let view = self.gate.pass(&reader, Operation::View(query), || Ok(reader.query_view()?));
        view.and_then(|view| view.read(query)).map_err(|error| self.member.read_error(error))
    }

    /// Waits until a quorum confirms that the member's state is current, or until there has been no
    /// leader for a while. Returns whether the state is current.
    async fn confirmed(&self, client: &Client) -> Result<bool, Error> {
        if self.member.is_without_quorum() {
            return Ok(false);
        }
        let mut asked = self.member.driver.read(client.timeout());
        loop {
            let mut pause = client.after(LEADER_POLL_INTERVAL);
            let result = poll_fn(|context| match Pin::new(&mut asked).poll(context) {
                Poll::Ready(response) => Poll::Ready(Ok(Some(response))),
                Poll::Pending => pause.poll_result(context).map_ok(|()| None),
            });
            match result.await? {
                Some(Ok(Ok(()))) => {
                    return Ok(!self.member.may_be_outdated(&*self.member.reader()?));
                }
                Some(Ok(Err(ProposeError::TimedOut))) => return Ok(false),
                Some(Ok(Err(cause))) => return Err(cause.into()),
                Some(Err(Abandoned)) => return Err(self.member.abandoned()),
                None if self.member.is_without_quorum() => return Ok(false),
                None => {}
            }
        }
    }

    /// Starts a query. Reads that do not specify a freshness use `usual`.
    fn query_with(&self, usual: Freshness, query: Query, timeout: Duration) -> Pending<Response> {
        // A range checks its caller itself, which saves a copy of the most frequent query.
        let guard = if matches!(query, Query::Range(_)) {
            GatedRequest::default()
        } else {
            self.gate.guard(&query)
        };
        match query {
            Query::Known(query) => self.known(*query, timeout),
            Query::Auth(query) => Pending::ready(self.read_users(&query)),
            Query::View(query) => Pending::ready(self.read_view(&query)),
            Query::Gateway(call) => self.for_gateway(guard, call, timeout),
            Query::TimeOfDay => {
                let others: Vec<_> = self.member.other_clocks().iter().map(|it| it.1).collect();
                let agreed = clocks::agreed(self.member.time_of_day(), &others);
                Pending::ready(Ok(Response::TimeOfDay(agreed)))
            }
            Query::HealthReport => {
                self.member.driver.request_health_report();
                Pending::ready(Ok(Response::Done))
            }
            query if self.member.awaits_repair() => self.after_repair(usual, query, timeout),
            Query::Range(read) => self.range(read, timeout),
            Query::ReadTxn(txn) => {
                let freshness = Freshness::local_if(is_local_txn(&txn), usual);
                self.stepped(freshness, timeout, move |reader| {
                    let mut reading = guard.pass(reader, || reader.reading(&txn))?;
                    Ok(move |records| {
                        Ok((reading.step(records)?.map(Response::from), reading.response_size()))
                    })
                })
            }
            Query::Hash(revision) => self.hash(guard, usual, revision, timeout),
            Query::LeaseTimeToLive(request) => self.time_to_live(usual, request, timeout),
            Query::Leases => {
                let backend = self.clone();
                self.at_once(usual, timeout, move |reader| {
                    let mut list =
                        guard.pass(reader, || Ok(reader.leases(backend.member.now())))?;
                    reader.hide_leases(backend.caller(), &mut list)?;
                    Ok(Response::Leases(list))
                })
            }
            Query::Alarms => self.at_once(usual, timeout, move |reader| {
                let header = ResponseHeader::at(reader.revision());
                guard.pass(reader, || Ok(AlarmResponse { header, alarms: reader.alarms() }.into()))
            }),
            Query::Members => self.at_once(usual, timeout, move |reader| {
                let header = ResponseHeader::at(reader.revision());
                guard.pass(reader, || Ok(reader.members().response(header).into()))
            }),
            Query::Watch(query) => self.next_events(guard, query, timeout),
            Query::WatchNow(query) => self.watch_now(guard, query, timeout),
            Query::GarbageCollection(revision) => self.collected(guard, revision, timeout),
            Query::V2(read) => {
                let member = self.member.clone();
                let freshness = Freshness::local_if(read.serializable, usual);
                self.stepped(freshness, timeout, move |reader| {
                    let now = member.now();
                    let mut reading = guard.pass(reader, || reader.v2_reading(&read, now))?;
                    Ok(estimated(move |records| Ok(reading.step(records)?.map(Response::from))))
                })
            }
            Query::V2Wait(wait) => self.v2_wait(guard, wait, timeout),
        }
    }

    fn for_gateway(
        &self,
        guard: GatedRequest,
        call: Bytes,
        timeout: Duration,
    ) -> Pending<Response> {
        let operator =
            Operator { member: self.member.clone(), client: Self::client(&self.member, timeout) };
        Pending::steps(operator.runtime(), async move {
            guard.pass(&*operator.member.reader()?, || Ok(()))?;
            gateway_calls::serve(operator, call).await
        })
    }

    /// Hashes the store in steps, which yield to writes.
    fn hash(
        &self,
        guard: GatedRequest,
        freshness: Freshness,
        revision: i64,
        timeout: Duration,
    ) -> Pending<Response> {
        let mut hashing = self.stepped(freshness, timeout, move |reader| {
            let mut hashing = guard.pass(reader, || reader.hashing(revision))?;
            Ok(move |records| Ok((hashing.step(records)?.map(Response::Hash), 0)))
        });
        let client = Self::client(&self.member, timeout);
        let due = self.now() + timeout / YIELDING_PART;
        let mut pacer = self.member.driver.pacer();
        let mut pause: Option<Pending<()>> = None;
        // Each poll of `hashing` is one step.
        let paced = poll_fn(move |context| {
            loop {
                if let Some(pause) = &mut pause {
                    ready!(pause.poll_result(context))?;
                }
                let end = pacer.paused_until().filter(|end| *end < due);
                pause = end.map(|end| client.after(end.saturating_since(client.now())));
                if pause.is_none() {
                    return hashing.poll_result(context);
                }
            }
        });
        Pending::steps(Arc::new(self.clone()), paced)
    }

    fn time_to_live(
        &self,
        freshness: Freshness,
        request: LeaseTimeToLiveRequest,
        timeout: Duration,
    ) -> Pending<Response> {
        let backend = self.clone();
        self.stepped(freshness, timeout, move |reader| {
            let operation = Operation::TimeToLive(&request);
            let reading = reader.lease_reading_as(backend.caller(), &request, backend.member.now());
            let mut reading =
                reading.inspect_err(|it| backend.gate.record(reader, operation, it))?;
            Ok(estimated(move |records| Ok(reading.step(records)?.map(Response::LeaseTimeToLive))))
        })
    }

    /// Reads once `freshness` is confirmed.
    fn at_once(
        &self,
        freshness: Freshness,
        timeout: Duration,
        read: impl FnOnce(&Reader) -> Result<Response, RequestError> + Send + 'static,
    ) -> Pending<Response> {
        let serve = move |member: &Member| {
            member.serve(|reader| freshness.check(member, reader).and_then(|()| read(reader)))
        };
        match self.ask(freshness, timeout) {
            Some(completion) => self.pending(completion, move |member, ()| serve(member)),
            None if self.member.driver.stop_cause().is_some() => {
                Pending::ready(Err(self.member.stopped()))
            }
            None => Pending::ready(serve(&self.member)),
        }
    }

    /// Requests the confirmation of a read; `None` if it needs none.
    fn ask(&self, freshness: Freshness, timeout: Duration) -> Option<ReadBarrier> {
        match freshness {
            Freshness::Quorum => self.member.driver.ask_to_read(timeout, false),
            Freshness::Clock => self.member.driver.ask_to_read(timeout, true),
            Freshness::Local => None,
        }
    }

    /// Reads a range once it is confirmed, or once the state has reached a revision.
    fn range(&self, read: Read, timeout: Duration) -> Pending<Response> {
        let Read { range, at_least, by_clock, is_part } = read;
        if let Some(revision) = at_least
            && let Ok(Err(lost)) = self.member.reader().map(|it| it.check_not_lost(revision))
        {
            return Pending::ready(Err(self.member.read_error(lost)));
        }
        let is_ahead =
            |revision| self.member.reader().is_ok_and(|reader| reader.revision() < revision);
        if let Some(revision) = at_least.filter(|revision| is_ahead(*revision)) {
            let backend = self.clone();
            let deadline = backend.now() + timeout;
            let reached = self.reached(Milestone::Revision(revision), timeout);
            return Pending::steps(Arc::new(self.clone()), async move {
                reached.await?;
                let later = Read { range, at_least: None, by_clock: false, is_part };
                backend.range(later, deadline.saturating_since(backend.now())).await
            });
        }
        let otherwise = if by_clock { Freshness::Clock } else { Freshness::Quorum };
        let freshness = Freshness::local_if(range.serializable, otherwise);
        let gate = self.gate.clone();
        if range.range_end.is_empty() || range.is_header_only() {
            return self.at_once(freshness, timeout, move |reader| {
                let found = gate.pass(reader, Operation::Range(&range), || reader.range(&range));
                found.map(Response::Range)
            });
        }
        self.stepped(freshness, timeout, move |reader| {
            let begin = || reader.ranging(&range, is_part);
            let mut ranging = gate.pass(reader, Operation::Range(&range), begin)?;
            Ok(move |records| {
                Ok((ranging.step(records)?.map(Response::Range), ranging.response_size()))
            })
        })
    }

    /// Reads in steps once `freshness` is confirmed.
    fn stepped<W>(
        &self,
        freshness: Freshness,
        timeout: Duration,
        begin: impl Fn(&Reader) -> Result<W, RequestError> + Send + 'static,
    ) -> Pending<Response>
    where
        W: FnMut(usize) -> Result<ReadStep, RequestError> + Send + 'static,
    {
        let confirmation = self.ask(freshness, timeout);
        let member = self.member.clone();
        let begin = Box::new(move |reader: &Reader| {
            freshness.check(&member, reader)?;
            begin(reader).map(|work| Box::new(work) as Work)
        });
        Pending::waiting(Box::new(SteppedRead::new(
            self.member.clone(),
            confirmation,
            timeout,
            begin,
        )))
    }

    fn pending<A: Send + 'static>(
        &self,
        completion: Completion<Result<A, ProposeError>>,
        finish: impl FnOnce(&Member, A) -> Result<Response, Error> + Send + 'static,
    ) -> Pending<Response> {
        let step = ConsensusStep { completion, finish: Some(finish), member: self.member.clone() };
        Pending::waiting(Box::new(step))
    }
}

fn reads_keys_with_quorum(query: &Query) -> bool {
    match query {
        Query::Range(read) => !read.range.serializable,
        Query::ReadTxn(txn) => !is_local_txn(txn),
        _ => false,
    }
}

/// Adds a bound to a read that does not count its bytes: a record stands for up to a KiB.
fn estimated(
    mut step: impl FnMut(usize) -> Result<Option<Response>, RequestError>,
) -> impl FnMut(usize) -> Result<ReadStep, RequestError> {
    let mut size = 0;
    move |records| {
        size += records as u64 * 1024;
        Ok((step(records)?, size))
    }
}

/// A wait for the confirmation of a read.
type ReadBarrier = Completion<Result<(), ProposeError>>;

/// What must confirm that a read is current.
#[derive(Clone, Copy)]
enum Freshness {
    /// A quorum, which is contacted.
    Quorum,
    /// The leader lease of this member, or a quorum if it has none.
    Clock,
    /// Nothing: the result may be stale.
    Local,
}

impl Freshness {
    /// Refuses to call a state current that another cluster may have continued.
    fn check(self, member: &Member, reader: &Reader) -> Result<(), RequestError> {
        let is_unsure = !matches!(self, Self::Local) && member.may_be_outdated(reader);
        if is_unsure { Err(KvError::Frozen.into()) } else { Ok(()) }
    }

    fn local_if(local: bool, otherwise: Self) -> Self {
        if local { Self::Local } else { otherwise }
    }
}

/// One of the watches that a member allows.
struct WatchSlot(Arc<Member>);

impl WatchSlot {
    fn take(member: &Arc<Member>, limit: u32) -> Option<Self> {
        let slot = Self(member.clone());
        let before = member.watches.fetch_add(1, Ordering::Relaxed);
        (before < limit).then_some(slot)
    }
}

impl Drop for WatchSlot {
    fn drop(&mut self) {
        self.0.watches.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A result `A` of consensus, and the function that converts it into the response.
struct ConsensusStep<A, F> {
    completion: Completion<Result<A, ProposeError>>,
    finish: Option<F>,
    member: Arc<Member>,
}

impl<A, F> ConsensusStep<A, F>
where
    F: FnOnce(&Member, A) -> Result<Response, Error>,
{
    fn finish(
        &mut self,
        response: Result<Result<A, ProposeError>, Abandoned>,
    ) -> Result<Response, Error> {
        let finish = self.finish.take().expect("an answer comes once");
        match response {
            Ok(Ok(response)) => finish(&self.member, response),
            Ok(Err(cause)) => Err(cause.into()),
            Err(Abandoned) => Err(self.member.abandoned()),
        }
    }
}

impl<A, F> Wait<Response> for ConsensusStep<A, F>
where
    A: Send,
    F: FnOnce(&Member, A) -> Result<Response, Error> + Send,
{
    fn wait(mut self: Box<Self>) -> Result<Response, Error> {
        let response = self.completion.wait();
        self.finish(response)
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        let response = self.completion.wait_timeout(timeout)?;
        Some(self.finish(response))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        Pin::new(&mut self.completion).poll(context).map(|response| self.finish(response))
    }
}

/// How often a waiting read checks whether there is still a leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);
