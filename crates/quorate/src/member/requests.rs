//! The production implementation of the seam: a member and its threads.

mod native;
mod waits;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{
    AUTH_VERSION, AlarmResponse, AuthChange, AuthInfo, AuthQuery, Caller, Command, CommandKind,
    Constraint, KeySpan, KvError, LeaseTimeToLiveRequest, Limits, MembersResponse, NativeCommand,
    Proposal, ResponseHeader,
};
use quorate_mvcc::{Milestone, NativeQuery, NativeResponse, Operation, Reader, RequestError};
use quorate_raft_node::core::ProposeError;
use quorate_raft_node::driver::{Abandoned, Completion, Deadline, Signal, block_on, completion};
use quorate_types::Instant;

use crate::client::Client;
use crate::client::known::Known;
use crate::client::pending::{Pending, Wait};
use crate::client::seam::{
    Promise, Read, Request, Response, Seam, Task, TaskHandle, Unique, WatchPermit, is_local_txn,
};
use crate::error::Error;
use crate::member::gate::{Gate, Guard};
use crate::member::long_reads::{STEP_RECORDS, Stepped, YIELDING_PART};
use crate::member::open_store::Work;
use crate::member::parked::{Attempt, Parked};
use crate::member::space_quota::SpaceQuota;
use crate::member::{Answer, Member};
use crate::status::{Consensus, Status};

/// A reference to a member, which requests in flight can hold.
#[derive(Clone)]
pub(crate) struct MemberSeam {
    member: Arc<Member>,
    gate: Gate,
}

impl Seam for MemberSeam {
    fn submit(&self, request: Request, timeout: Duration) -> Pending<Response> {
        self.submit_with(Freshness::Quorum, request, timeout)
    }

    fn submit_known(&self, mut request: Request, timeout: Duration) -> Pending<Known<Response>> {
        if let Request::Range(read) = &mut request {
            read.range.serializable = true;
        }
        let seam = self.clone();
        let client = Client::new(Arc::new(self.clone()), timeout);
        Pending::steps(client.seam(), async move {
            let is_current = seam.confirmed(&client).await?;
            let answer = seam.submit_with(Freshness::Local, request, timeout).await?;
            Ok(Known { value: answer, is_current })
        })
    }

    fn caller(&self) -> &Caller {
        self.gate.caller()
    }

    fn narrowed(&self, constraint: Constraint) -> Option<Arc<dyn Seam>> {
        let gate = Gate::new(self.caller().narrowed(constraint), self.member.audit.clone());
        Some(Arc::new(Self { member: self.member.clone(), gate }))
    }

    fn change_auth(&self, change: &AuthChange, timeout: Duration) -> Pending<Response> {
        self.propose("Auth", Proposal::of_auth(change, self.caller()), timeout)
    }

    fn query_auth(&self, query: &AuthQuery) -> Pending<AuthInfo> {
        Pending::ready(self.member.reader().and_then(|reader| {
            let info = reader.query_auth(self.caller(), query);
            Ok(info
                .inspect_err(|error| self.gate.record(&reader, Operation::Query(query), error))?)
        }))
    }

    fn submit_native(&self, command: &NativeCommand, timeout: Duration) -> Pending<Response> {
        self.write_native(command, timeout).unwrap_or_else(|refused| Pending::ready(Err(refused)))
    }

    fn query_native(&self, query: &NativeQuery) -> Pending<NativeResponse> {
        Pending::ready(self.read_native(query))
    }

    fn begin_watch_of(&self, span: &KeySpan) -> Result<WatchPermit, KvError> {
        self.admit_watch(span)
    }

    fn begin_watch(&self) -> Result<WatchPermit, KvError> {
        let limit = self.member.limits.watches_max;
        let place =
            WatchSlot::take(&self.member, limit).ok_or(KvError::TooManyWatches { limit })?;
        Ok(WatchPermit::new(place))
    }

    fn cluster_version(&self) -> u32 {
        self.member.reader().map_or(0, |reader| reader.members().version())
    }

    fn limits(&self) -> &Limits {
        &self.member.limits
    }

    fn status(&self) -> Pending<Status> {
        Pending::ready(Ok(self.member.status()))
    }

    fn request_health_report(&self) {
        self.member.driver.request_health_report();
    }

    fn on_cluster_change(&self, seen: &Consensus, timeout: Duration) -> Option<Pending<()>> {
        let seen = (seen.leader, seen.membership.clone(), seen.survey.clone());
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            // Registered first, so that no change is missed.
            member.driver.wake_on_cluster_change(signal);
            let now = member.driver.probe();
            let has_changed = seen != (now.leader, now.membership, now.survey);
            if has_changed || is_over || member.stop_error().is_some() {
                return Attempt::Ended(Ok(()));
            }
            Attempt::Waiting
        };
        Some(Pending::waiting(Box::new(Parked::new(self.member.clone(), timeout, attempt))))
    }

    fn now(&self) -> Instant {
        self.member.driver.now()
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }

    fn spawn(&self, task: Box<dyn Task>) -> TaskHandle {
        let number = self.member.timers.spawn(task);
        let timers = self.member.timers.clone();
        TaskHandle::new(move || timers.withdraw(number))
    }

    fn spawn_foreign(&self, task: Box<dyn Task>) -> TaskHandle {
        let timers = self.member.foreign_tasks.timers(&self.member.timers).clone();
        let number = timers.spawn(task);
        TaskHandle::new(move || timers.withdraw(number))
    }

    fn block_on(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        let now = self.now();
        let deadline =
            until.map_or(Deadline::NEVER, |until| Deadline::after(until.saturating_since(now)));
        block_on(deadline, poll)
    }

    fn unique(&self) -> Unique {
        Unique {
            member: self.member.member_id.get(),
            life: self.member.birth,
            number: self.member.uniques.fetch_add(1, Ordering::Relaxed),
        }
    }

    fn promise(&self) -> (Promise, Pending<Response>) {
        let (completer, completion) = completion();
        let promise = Promise::new(move |result| completer.complete(Ok(result)));
        (promise, self.pending(completion, |_, result: Result<Response, Error>| result))
    }
}

impl MemberSeam {
    /// Returns the seam of the application.
    pub(crate) fn of(member: &Arc<Member>) -> Arc<Self> {
        Arc::new(Self { member: member.clone(), gate: Gate::default() })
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
            let answered = poll_fn(|context| match Pin::new(&mut asked).poll(context) {
                Poll::Ready(answer) => Poll::Ready(Some(answer)),
                Poll::Pending => pause.poll_result(context).map(|_| None),
            });
            match answered.await {
                Some(Ok(Ok(()))) => return Ok(true),
                Some(Ok(Err(ProposeError::TimedOut))) => return Ok(false),
                Some(Ok(Err(cause))) => return Err(cause.into()),
                Some(Err(Abandoned)) => return Err(self.member.stopped()),
                None if self.member.is_without_quorum() => return Ok(false),
                None => {}
            }
        }
    }

    /// Starts a request. Reads that do not specify a freshness use `usual`.
    fn submit_with(
        &self,
        usual: Freshness,
        request: Request,
        timeout: Duration,
    ) -> Pending<Response> {
        let request = match request {
            Request::Write(command) => return self.write(&command, timeout),
            _ if self.member.awaits_repair() => return self.after_repair(usual, request, timeout),
            Request::Range(read) => return self.range(read, timeout),
            other => other,
        };
        let guard = self.gate.guard(&request);
        let member = self.member.clone();
        match request {
            Request::Write(_) | Request::Range(_) => unreachable!("they have returned"),
            Request::ReadTxn(txn) => {
                let freshness = Freshness::local_if(is_local_txn(&txn), usual);
                self.stepped(freshness, timeout, move |reader| {
                    let mut reading = guard.pass(reader, || reader.reading(&txn))?;
                    Ok(move || Ok(reading.step(STEP_RECORDS)?.map(Response::from)))
                })
            }
            Request::Hash(revision) => self.hash(guard, usual, revision, timeout),
            Request::LeaseTimeToLive(request) => self.time_to_live(usual, request, timeout),
            Request::Leases => self.at_once(usual, timeout, move |reader| {
                guard.pass(reader, || Ok(Response::Leases(reader.leases(member.driver.now()))))
            }),
            Request::Alarms => self.at_once(usual, timeout, move |reader| {
                let header = ResponseHeader::at(reader.revision());
                guard.pass(reader, || Ok(AlarmResponse { header, alarms: reader.alarms() }.into()))
            }),
            Request::Members => self.at_once(usual, timeout, move |reader| {
                guard.pass(reader, || Ok(members_response(reader).into()))
            }),
            Request::Watch(query) => self.watch(guard, query, timeout),
            Request::WatchNow(query) => self.watch_now(guard, query, timeout),
            Request::Swept(revision) => self.swept(guard, revision, timeout),
            Request::Tree(read) => {
                let freshness = Freshness::local_if(read.serializable, usual);
                self.stepped(freshness, timeout, move |reader| {
                    let now = member.driver.now();
                    let mut reading = guard.pass(reader, || reader.tree_reading(&read, now))?;
                    Ok(move || Ok(reading.step(STEP_RECORDS)?.map(Response::from)))
                })
            }
            Request::TreeWait(wait) => self.tree_wait(guard, wait, timeout),
        }
    }

    /// Hashes the store in steps, which yield to writes.
    fn hash(
        &self,
        guard: Guard,
        freshness: Freshness,
        revision: i64,
        timeout: Duration,
    ) -> Pending<Response> {
        let mut hashing = self.stepped(freshness, timeout, move |reader| {
            let mut hashing = guard.pass(reader, || reader.hashing(revision))?;
            Ok(move || Ok(hashing.step(STEP_RECORDS)?.map(Response::Hash)))
        });
        let client = Client::new(Arc::new(self.clone()), timeout);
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
        let seam = self.clone();
        self.stepped(freshness, timeout, move |reader| {
            let operation = Operation::TimeToLive(&request);
            let reading = reader.lease_reading_as(seam.caller(), &request, seam.now());
            let mut reading = reading.inspect_err(|it| seam.gate.record(reader, operation, it))?;
            Ok(move || Ok(reading.step(STEP_RECORDS)?.map(Response::LeaseTimeToLive)))
        })
    }

    fn write(&self, command: &Command, timeout: Duration) -> Pending<Response> {
        if let Err(refused) = self.check_write(command, timeout) {
            return Pending::ready(Err(refused));
        }
        let name = command.kind.as_ref().map_or("nothing", CommandKind::name);
        self.propose(name, Proposal::of_command(command, self.caller()), timeout)
    }

    fn check_write(&self, command: &Command, timeout: Duration) -> Result<(), Error> {
        let member = &self.member;
        if !member.has_room_for(command.space_cost()) || !member.has_room_for_copies(command)? {
            return Err(KvError::NoSpace.into());
        }
        let is_full = member.space_quota.refuses(command, || member.size_for_quota());
        if let Some(kind) = command.kind.as_ref().filter(|_| !self.caller().is_application()) {
            self.caller().validate()?;
            // The state machine decides, once all members support that. A caller without the
            // permission raises no alarm.
            let reader = member.reader()?;
            if is_full || reader.members().version() < AUTH_VERSION {
                self.gate.pass(&reader, Operation::Command(kind), || Ok(()))?;
            }
        }
        if is_full {
            // If it is lost, the next write raises it again.
            let _abandoned = member.propose(&SpaceQuota::alarm(member.member_id), timeout);
            return Err(KvError::NoSpace.into());
        }
        command.kind.as_ref().map_or(Ok(()), |kind| self.check_prefixes(kind))
    }

    fn propose(&self, name: &'static str, payload: Bytes, timeout: Duration) -> Pending<Response> {
        let proposed = self.member.driver.propose(name, payload, timeout);
        self.pending(proposed, |member, answer: Answer| Ok(member.signed(answer?.into())))
    }

    /// Reads once `freshness` is confirmed.
    fn at_once(
        &self,
        freshness: Freshness,
        timeout: Duration,
        read: impl FnOnce(&Reader) -> Result<Response, RequestError> + Send + 'static,
    ) -> Pending<Response> {
        let serve = move |member: &Member| member.serve(read);
        match self.ask(freshness, timeout) {
            Some(completion) => self.pending(completion, move |member, ()| serve(member)),
            None if self.member.driver.stop_cause().is_some() => {
                Pending::ready(Err(self.member.stopped()))
            }
            None => Pending::ready(serve(&self.member)),
        }
    }

    /// Requests the confirmation of a read; `None` if it needs none.
    fn ask(&self, freshness: Freshness, timeout: Duration) -> Option<Confirmation> {
        match freshness {
            Freshness::Quorum => Some(self.member.driver.read(timeout)),
            Freshness::Clock => Some(self.member.driver.read_by_clock(timeout)),
            Freshness::Local => None,
        }
    }

    /// Reads a range once it is confirmed, or once the state has reached a revision.
    fn range(&self, read: Read, timeout: Duration) -> Pending<Response> {
        let Read { range, at_least, by_clock, is_part } = read;
        let is_ahead =
            |revision| self.member.reader().is_ok_and(|reader| reader.revision() < revision);
        if let Some(revision) = at_least.filter(|revision| is_ahead(*revision)) {
            let seam = self.clone();
            let deadline = seam.now() + timeout;
            let reached = self.reached(Milestone::Revision(revision), timeout);
            return Pending::steps(Arc::new(self.clone()), async move {
                reached.await?;
                let later = Read { range, at_least: None, by_clock: false, is_part };
                seam.range(later, deadline.saturating_since(seam.now())).await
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
            Ok(move || Ok(ranging.step(STEP_RECORDS)?.map(Response::Range)))
        })
    }

    /// Reads in steps once `freshness` is confirmed.
    fn stepped<W>(
        &self,
        freshness: Freshness,
        timeout: Duration,
        begin: impl FnOnce(&Reader) -> Result<W, RequestError> + Send + 'static,
    ) -> Pending<Response>
    where
        W: FnMut() -> Result<Option<Response>, RequestError> + Send + 'static,
    {
        let confirmation = self.ask(freshness, timeout);
        let begin = Box::new(|reader: &Reader| begin(reader).map(|work| Box::new(work) as Work));
        Pending::waiting(Box::new(Stepped::new(self.member.clone(), confirmation, timeout, begin)))
    }

    fn pending<A: Send + 'static>(
        &self,
        completion: Completion<Result<A, ProposeError>>,
        finish: impl FnOnce(&Member, A) -> Result<Response, Error> + Send + 'static,
    ) -> Pending<Response> {
        let step = Step { completion, finish: Some(finish), member: self.member.clone() };
        Pending::waiting(Box::new(step))
    }
}

/// A wait for the confirmation of a read.
type Confirmation = Completion<Result<(), ProposeError>>;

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
    fn local_if(local: bool, otherwise: Self) -> Self {
        if local { Self::Local } else { otherwise }
    }
}

/// Returns the members as of the last applied entry.
pub(crate) fn members_response(reader: &Reader) -> MembersResponse {
    let members = reader.members();
    MembersResponse {
        header: ResponseHeader::at(reader.revision()),
        members: members.list().cloned().collect(),
        changed: members.changed(),
        version: members.version(),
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
struct Step<A, F> {
    completion: Completion<Result<A, ProposeError>>,
    finish: Option<F>,
    member: Arc<Member>,
}

impl<A, F> Step<A, F>
where
    F: FnOnce(&Member, A) -> Result<Response, Error>,
{
    fn finish(
        &mut self,
        answer: Result<Result<A, ProposeError>, Abandoned>,
    ) -> Result<Response, Error> {
        let finish = self.finish.take().expect("an answer comes once");
        match answer {
            Ok(Ok(answer)) => finish(&self.member, answer),
            Ok(Err(cause)) => Err(cause.into()),
            Err(Abandoned) => Err(self.member.stopped()),
        }
    }
}

impl<A, F> Wait<Response> for Step<A, F>
where
    A: Send,
    F: FnOnce(&Member, A) -> Result<Response, Error> + Send,
{
    fn wait(mut self: Box<Self>) -> Result<Response, Error> {
        let answer = self.completion.wait();
        self.finish(answer)
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        let answer = self.completion.wait_timeout(timeout)?;
        Some(self.finish(answer))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        Pin::new(&mut self.completion).poll(context).map(|answer| self.finish(answer))
    }
}

/// How often a waiting read checks whether there is still a leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);
