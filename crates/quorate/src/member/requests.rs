//! The production implementation of the seam: a member and its threads.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_kv_api::{
    AlarmResponse, Command, KvError, Limits, MembersResponse, ResponseHeader, TreeWait,
};
use quorate_mvcc::{
    Milestone, Reader, RequestError, Subscription, TreeSubscription, WatchBatch, WatchQuery,
};
use quorate_raft_node::core::ProposeError;
use quorate_raft_node::driver::{Abandoned, Completion, Deadline, Signal, block_on, completion};
use quorate_types::Instant;

use crate::client::Client;
use crate::client::known::Known;
use crate::client::pending::{Pending, Wait};
use crate::client::seam::{
    Promise, Read, Request, Response, Seam, Task, TaskHandle, Unique, WatchAnswer, WatchPermit,
    is_local_txn,
};
use crate::error::Error;
use crate::member::long_reads::{STEP_RECORDS, Stepped};
use crate::member::open_store::Work;
use crate::member::parked::{Attempt, Parked};
use crate::member::space_quota::SpaceQuota;
use crate::member::{Answer, Member};
use crate::status::{Consensus, Status};

/// A reference to a member, which requests in flight can hold.
pub(crate) struct MemberSeam(pub(crate) Arc<Member>);

impl Seam for MemberSeam {
    fn submit(&self, request: Request, timeout: Duration) -> Pending<Response> {
        self.submit_with(Permission::Majority, request, timeout)
    }

    fn submit_known(&self, mut request: Request, timeout: Duration) -> Pending<Known<Response>> {
        if let Request::Range(read) = &mut request {
            read.range.serializable = true;
        }
        let seam = Self(self.0.clone());
        let client = Client::new(Arc::new(Self(self.0.clone())), timeout);
        Pending::steps(client.seam(), async move {
            let is_current = seam.confirmed(&client).await?;
            let answer = seam.submit_with(Permission::Local, request, timeout).await?;
            Ok(Known { value: answer, is_current })
        })
    }

    fn begin_watch(&self) -> Result<WatchPermit, KvError> {
        let limit = self.0.limits.watches_max;
        let place = WatchSlot::take(&self.0, limit).ok_or(KvError::TooManyWatches { limit })?;
        Ok(WatchPermit::new(place))
    }

    fn limits(&self) -> &Limits {
        &self.0.limits
    }

    fn status(&self) -> Pending<Status> {
        Pending::ready(Ok(self.0.status()))
    }

    fn request_health_report(&self) {
        self.0.driver.request_health_report();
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
        Some(Pending::waiting(Box::new(Parked::new(self.0.clone(), timeout, attempt))))
    }

    fn now(&self) -> Instant {
        self.0.driver.now()
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }

    fn spawn(&self, task: Box<dyn Task>) -> TaskHandle {
        let number = self.0.timers.spawn(task);
        let timers = self.0.timers.clone();
        TaskHandle::new(move || timers.withdraw(number))
    }

    fn spawn_foreign(&self, task: Box<dyn Task>) -> TaskHandle {
        let timers = self.0.foreign_tasks.timers(&self.0.timers).clone();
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
            member: self.0.member_id.get(),
            life: self.0.birth,
            number: self.0.uniques.fetch_add(1, Ordering::Relaxed),
        }
    }

    fn promise(&self) -> (Promise, Pending<Response>) {
        let (completer, completion) = completion();
        let promise = Promise::new(move |result| completer.complete(Ok(result)));
        (promise, self.pending(completion, |_, result: Result<Response, Error>| result))
    }
}

impl MemberSeam {
    /// Waits until a quorum confirms that the member's state is current, or until there has been no
    /// leader for a while. Returns whether the state is current.
    async fn confirmed(&self, client: &Client) -> Result<bool, Error> {
        if self.0.is_without_quorum() {
            return Ok(false);
        }
        let mut asked = self.0.driver.read(client.timeout());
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
                Some(Err(Abandoned)) => return Err(self.0.stopped()),
                None if self.0.is_without_quorum() => return Ok(false),
                None => {}
            }
        }
    }

    /// Starts a request. Reads that do not specify a permission use `usual`.
    fn submit_with(
        &self,
        usual: Permission,
        request: Request,
        timeout: Duration,
    ) -> Pending<Response> {
        match request {
            Request::Write(command) => self.write(command, timeout),
            Request::Range(read) => self.range(read, timeout),
            Request::ReadTxn(txn) => {
                let permission = Permission::local_if(is_local_txn(&txn), usual);
                self.stepped(permission, timeout, move |reader| {
                    let mut reading = reader.reading(&txn)?;
                    Ok(move || Ok(reading.step(STEP_RECORDS)?.map(Response::from)))
                })
            }
            Request::Hash(revision) => self.stepped(usual, timeout, move |reader| {
                let mut hashing = reader.hashing(revision)?;
                Ok(move || Ok(hashing.step(STEP_RECORDS)?.map(Response::Hash)))
            }),
            Request::LeaseTimeToLive(request) => {
                let member = self.0.clone();
                self.stepped(usual, timeout, move |reader| {
                    let mut reading = reader.lease_reading(&request, member.driver.now())?;
                    Ok(move || Ok(reading.step(STEP_RECORDS)?.map(Response::LeaseTimeToLive)))
                })
            }
            Request::Leases => self.permitted(usual, timeout, move |reader, now| {
                Ok(Response::Leases(reader.leases(now)))
            }),
            Request::Alarms => self.permitted(usual, timeout, move |reader, _| {
                let header = ResponseHeader::at(reader.revision());
                Ok(AlarmResponse { header, alarms: reader.alarms() }.into())
            }),
            Request::Members => {
                self.permitted(usual, timeout, move |reader, _| Ok(members_response(reader).into()))
            }
            Request::Watch(query) => self.watch(query, timeout),
            Request::WatchNow(mut query) => {
                self.stepped(Permission::Local, timeout, move |reader| {
                    let reader = reader.clone();
                    Ok(move || {
                        let batch = reader.watch_part(&query)?;
                        query.from = batch.next;
                        Ok(batch.is_whole().then(|| watch_response(batch)))
                    })
                })
            }
            Request::Swept(revision) => self.swept(revision, timeout),
            Request::Tree(read) => {
                let permission = Permission::local_if(read.serializable, usual);
                let member = self.0.clone();
                self.stepped(permission, timeout, move |reader| {
                    let mut reading = reader.tree_reading(&read, member.driver.now())?;
                    Ok(move || Ok(reading.step(STEP_RECORDS)?.map(Response::from)))
                })
            }
            Request::TreeWait(wait) => self.tree_wait(wait, timeout),
        }
    }

    fn write(&self, command: Command, timeout: Duration) -> Pending<Response> {
        if self.0.is_disk_full && command.space_cost() > 0 {
            return Pending::ready(Err(KvError::NoSpace.into()));
        }
        if self.0.space_quota.refuses(&command, || self.0.size()) {
            // If it is lost, the next write raises it again.
            let _abandoned = self.0.propose(&SpaceQuota::alarm(self.0.member_id), timeout);
            return Pending::ready(Err(KvError::NoSpace.into()));
        }
        self.pending(self.0.propose(&command, timeout), |member, answer: Answer| {
            let mut response = Response::from(answer?);
            member.sign(&mut response);
            Ok(response)
        })
    }

    /// Reads once `permission` was given.
    fn permitted(
        &self,
        permission: Permission,
        timeout: Duration,
        read: impl FnOnce(&Reader, Instant) -> Result<Response, RequestError> + Send + 'static,
    ) -> Pending<Response> {
        let serve = move |member: &Member| member.serve(|r| read(r, member.driver.now()));
        match self.ask(permission, timeout) {
            Some(completion) => self.pending(completion, move |member, ()| serve(member)),
            None if self.0.driver.stop_cause().is_some() => Pending::ready(Err(self.0.stopped())),
            None => Pending::ready(serve(&self.0)),
        }
    }

    /// Requests the permission for a read; `None` if it needs none.
    fn ask(&self, permission: Permission, timeout: Duration) -> Option<Permitted> {
        match permission {
            Permission::Majority => Some(self.0.driver.read(timeout)),
            Permission::Clock => Some(self.0.driver.read_by_clock(timeout)),
            Permission::Local => None,
        }
    }

    /// Reads a range once its permission was given, or once the state has reached a revision.
    fn range(&self, read: Read, timeout: Duration) -> Pending<Response> {
        let Read { range, at_least, by_clock, is_part } = read;
        let is_ahead = |revision| self.0.reader().is_ok_and(|reader| reader.revision() < revision);
        if let Some(revision) = at_least.filter(|revision| is_ahead(*revision)) {
            let seam = Self(self.0.clone());
            let deadline = seam.now() + timeout;
            let reached = self.reached(Milestone::Revision(revision), timeout);
            return Pending::steps(Arc::new(Self(self.0.clone())), async move {
                reached.await?;
                let later = Read { range, at_least: None, by_clock: false, is_part };
                seam.range(later, deadline.saturating_since(seam.now())).await
            });
        }
        let otherwise = if by_clock { Permission::Clock } else { Permission::Majority };
        let permission = Permission::local_if(range.serializable, otherwise);
        if range.range_end.is_empty() {
            return self.permitted(permission, timeout, move |reader, _| {
                reader.range(&range).map(Response::Range)
            });
        }
        self.stepped(permission, timeout, move |reader| {
            let mut ranging = reader.ranging(&range, is_part)?;
            Ok(move || Ok(ranging.step(STEP_RECORDS)?.map(Response::Range)))
        })
    }

    /// Reads in steps once `permission` was given.
    fn stepped<W>(
        &self,
        permission: Permission,
        timeout: Duration,
        begin: impl FnOnce(&Reader) -> Result<W, RequestError> + Send + 'static,
    ) -> Pending<Response>
    where
        W: FnMut() -> Result<Option<Response>, RequestError> + Send + 'static,
    {
        let permission = self.ask(permission, timeout);
        let begin = Box::new(|reader: &Reader| begin(reader).map(|work| Box::new(work) as Work));
        Pending::waiting(Box::new(Stepped::new(self.0.clone(), permission, timeout, begin)))
    }

    /// Waits for the next events of a watch, or until the timeout.
    fn watch(&self, mut query: WatchQuery, timeout: Duration) -> Pending<Response> {
        let mut subscription: Option<Subscription> = None;
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            // The subscription has advanced with the store during the wait.
            if let Some(subscription) = subscription.take() {
                query.from = subscription.position();
            }
            if let Some(stopped) = member.stop_error() {
                return Attempt::Ended(Err(stopped));
            }
            let signal = signal.clone();
            let wake = Box::new(move || signal.fire());
            match member.reader().map(|reader| next_events(&reader, &mut query, is_over, wake)) {
                Ok(Ok(Next::Waiting(registered))) => {
                    subscription = Some(registered);
                    Attempt::Waiting
                }
                Ok(Ok(Next::More)) => Attempt::Again,
                Ok(Ok(Next::Told(batch))) => {
                    Attempt::Ended(Ok(member.signed(watch_response(batch))))
                }
                Ok(Err(error)) => Attempt::Ended(Err(member.read_error(error))),
                Err(stopped) => Attempt::Ended(Err(stopped)),
            }
        };
        Pending::waiting(Box::new(Parked::new(self.0.clone(), timeout, attempt)))
    }

    /// Waits for the next event of the v2 store, or until the timeout.
    fn tree_wait(&self, mut wait: TreeWait, timeout: Duration) -> Pending<Response> {
        let mut subscription: Option<TreeSubscription> = None;
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            // The subscription has advanced with the store during the wait.
            if let Some(subscription) = subscription.take() {
                wait.index = subscription.next();
            }
            if let Some(stopped) = member.stop_error() {
                return Attempt::Ended(Err(stopped));
            }
            let signal = signal.clone();
            let look = |reader: &Reader| {
                let news = reader.tree_news(&wait, STEP_RECORDS)?;
                let rest = TreeWait { index: news.next, ..wait.clone() };
                let is_told = news.event.is_some() || is_over;
                let waiting = match is_told || !news.is_whole() {
                    true => None,
                    false => reader.wait_for_tree(&rest, Arc::new(move || signal.fire()))?,
                };
                Ok((news, is_told, waiting))
            };
            match member.reader().map(|reader| look(&reader)) {
                Ok(Ok((news, true, _))) => Attempt::Ended(Ok(Response::TreeNews(news))),
                Ok(Ok((news, false, waiting))) => {
                    wait.index = news.next;
                    subscription = waiting;
                    if subscription.is_some() { Attempt::Waiting } else { Attempt::Again }
                }
                Ok(Err(error)) => Attempt::Ended(Err(member.read_error(error))),
                Err(stopped) => Attempt::Ended(Err(stopped)),
            }
        };
        Pending::waiting(Box::new(Parked::new(self.0.clone(), timeout, attempt)))
    }

    /// Waits until the state has reached a milestone.
    fn reached(&self, milestone: Milestone, timeout: Duration) -> Pending<Response> {
        let mut subscription: Option<Subscription> = None;
        let attempt = move |member: &Member, signal: &Arc<Signal>, is_over: bool| {
            if let Some(stopped) = member.stop_error() {
                return Attempt::Ended(Err(stopped));
            }
            let signal = signal.clone();
            let wake = Box::new(move || signal.fire());
            match member.reader().map(|reader| reader.wait_for(milestone, wake)) {
                Ok(Some(_)) if is_over => Attempt::Ended(Err(Error::TimedOut)),
                Ok(Some(registered)) => {
                    subscription.replace(registered);
                    Attempt::Waiting
                }
                Ok(None) => Attempt::Ended(Ok(Response::Done)),
                Err(stopped) => Attempt::Ended(Err(stopped)),
            }
        };
        Pending::waiting(Box::new(Parked::new(self.0.clone(), timeout, attempt)))
    }

    /// Waits until the compacted data was removed from the tables and its space was reclaimed.
    fn swept(&self, revision: i64, timeout: Duration) -> Pending<Response> {
        self.0.timers.nudge();
        let seam = Self(self.0.clone());
        let deadline = self.now() + timeout;
        let client = Client::new(Arc::new(Self(self.0.clone())), timeout);
        let swept = self.reached(Milestone::Swept(revision), timeout);
        Pending::steps(client.seam(), async move {
            swept.await?;
            // Deletions take space themselves until they are merged with the data that they delete.
            seam.0.driver.flush().await.map_err(|Abandoned| seam.0.stopped())?;
            while seam.0.reader()?.is_reclaiming() {
                if seam.now() >= deadline {
                    return Err(Error::TimedOut);
                }
                client.after(RECLAIM_POLL_INTERVAL).await?;
            }
            Ok(Response::Done)
        })
    }

    fn pending<A: Send + 'static>(
        &self,
        completion: Completion<Result<A, ProposeError>>,
        finish: impl FnOnce(&Member, A) -> Result<Response, Error> + Send + 'static,
    ) -> Pending<Response> {
        let step = Step { completion, finish: Some(finish), member: self.0.clone() };
        Pending::waiting(Box::new(step))
    }
}

/// A wait for the permission to read.
type Permitted = Completion<Result<(), ProposeError>>;

/// What must confirm that a read is current.
#[derive(Clone, Copy)]
enum Permission {
    /// A quorum, which is contacted.
    Majority,
    /// The leader lease of this member, or a quorum if it has none.
    Clock,
    /// Nothing: the result may be stale.
    Local,
}

impl Permission {
    fn local_if(local: bool, otherwise: Self) -> Self {
        if local { Self::Local } else { otherwise }
    }
}

/// How often to check whether the space was reclaimed. That takes as long as reading and writing
/// the remaining data.
const RECLAIM_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The next state of a watch.
enum Next {
    Told(WatchBatch),
    /// No events so far, and there are more records to examine.
    More,
    Waiting(Subscription),
}

/// Examines some records for the next events of a watch, and advances it. With `is_over`, does not
/// wait for events and returns the position instead.
fn next_events(
    reader: &Reader,
    query: &mut WatchQuery,
    is_over: bool,
    wake: Box<dyn FnOnce() + Send>,
) -> Result<Next, RequestError> {
    let batch = reader.watch_part(query)?;
    if !batch.events.is_empty() || is_over {
        return Ok(Next::Told(batch.so_far()));
    }
    query.from = batch.next;
    if !batch.is_whole() {
        return Ok(Next::More);
    }
    Ok(reader.wait_for_events(query, wake)?.map_or(Next::More, Next::Waiting))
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

fn watch_response(batch: WatchBatch) -> Response {
    let header = ResponseHeader::at(batch.revision);
    Response::Watch(WatchAnswer { header, batch })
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
