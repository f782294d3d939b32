//! Leader election among sessions.

use std::collections::VecDeque;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{KeyValue, RangeResponse, ResponseHeader};

use super::limit::TimeLimit;
use super::queue_entry::QueueEntry;
use super::queue_key::QueueKey;
use super::queue_scope::QueueScope;
use super::session::Session;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::streamed::Streamed;
use crate::client::keys::txn::Fence;
use crate::client::keys::watch::{Watch, WatchResponse, Watcher};

/// An election with a name. The session with the oldest key is the leader; the others succeed it in
/// the order in which they became candidates. The keys are those of etcd's clients: the name, a
/// slash, and the lease in hexadecimal digits. The value of a key is what its leader proclaims.
///
/// ```
/// use quorate::recipes::{Election, Session};
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let session = Session::start(&node, std::time::Duration::from_secs(5)).wait()?;
/// let election = Election::new("scheduler");
/// let leads = election.campaign(&session, "host-a").wait()?;
/// let leader = election.leader(&node).wait()?.expect("there is a leader");
/// assert_eq!(&leader.value[..], b"host-a");
/// leads.resign().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Election {
    name: String,
}

impl Election {
    /// Creates an election with this name. Nothing is sent yet.
    ///
    /// ```
    /// # use quorate::recipes::Election;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(Election::new("scheduler").leader(&node).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into() }
    }

    /// Becomes a candidate and waits until it is elected, as long as necessary. Dropping the handle
    /// halfway withdraws the candidacy.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// assert!(!leadership.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The session is not a candidate after an error.
    ///
    /// - [`RecipeError::SessionLost`] if the session has ended.
    /// - [`RecipeError::AlreadyHeld`] if the same session is the leader or a candidate already.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn campaign(&self, session: &Session, value: impl Into<Bytes>) -> LazyRequest<Leadership> {
        let elected = self.stand(session, value.into(), None);
        elected.then(|leadership| Ok(leadership.expect("there is no time limit")))
    }

    /// Becomes a candidate, or returns `None` if it is not elected within `timeout`. The call may
    /// take longer by the duration of its requests: when it returns `None`, the candidacy was
    /// withdrawn.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let election = Election::new("scheduler");
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let elected = election.campaign_timeout(&session, "host-a", Duration::from_secs(1)).wait()?;
    /// assert!(elected.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::campaign`].
    pub fn campaign_timeout(
        &self,
        session: &Session,
        value: impl Into<Bytes>,
        timeout: Duration,
    ) -> LazyRequest<Option<Leadership>> {
        self.stand(session, value.into(), Some(timeout))
    }

    fn stand(
        &self,
        session: &Session,
        value: Bytes,
        timeout: Option<Duration>,
    ) -> LazyRequest<Option<Leadership>> {
        let election = self.clone();
        let session = session.clone();
        LazyRequest::new(session.client().runtime(), async move {
            let limit = TimeLimit::new(session.client(), timeout);
            let entry = QueueEntry::take_only(&session, &election.prefix(), value).await?;
            let served = entry.served(&election.prefix(), 1, limit).await?;
            Ok(served.map(|entry| Leadership { election, entry }))
        })
    }

    /// Returns the key of the current leader, with its proclamation as the value; `None` if there
    /// is no leader.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// assert_eq!(election.leader(&node).wait()?.unwrap().value, "host-a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn leader(&self, client: &Client) -> Pending<Option<KeyValue>> {
        QueueScope::OwnName
            .read(client, QueueKey::first(self.prefix()))
            .then(|found| Ok(found.kvs.into_iter().next()))
    }

    /// Observes the leader and its proclamations: returns the current one, then every change; see
    /// [`Observer`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// assert_eq!(election.observe(&node).next().unwrap()?.value, "host-a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Client::watch`], as the last item.
    pub fn observe(&self, client: &Client) -> Observer {
        Observer::below(client, self.prefix().into(), QueueScope::OwnName)
    }

    fn prefix(&self) -> String {
        format!("{}/", self.name)
    }
}

/// Leadership in an [`Election`]. Dropping it resigns in the background.
#[must_use = "dropping this resigns"]
pub struct Leadership {
    election: Election,
    entry: QueueEntry,
}

impl Leadership {
    /// Returns the fencing token. Every later leader has a greater one.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// let first = leadership.token();
    /// leadership.resign().wait()?;
    /// assert!(election.campaign(&session, "host-b").wait()?.token() > first);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn token(&self) -> i64 {
        self.entry.revision()
    }

    /// Returns the key of the leader.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// assert!(leadership.key().starts_with("scheduler/"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn key(&self) -> &str {
        self.entry.key()
    }

    /// Returns the fence for a transaction: this candidate is still the leader.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::put;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// node.txn().fenced(leadership.held()).then(put("plan", "new")).commit().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn held(&self) -> Fence {
        Fence::of(self.entry.session().client(), self.entry.held())
    }

    /// Returns whether leadership may be lost with the session or its key; see
    /// [`Guard::is_lost`](crate::recipes::Guard::is_lost).
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// assert!(!leadership.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// At a worker or a replica without data, this blocks for a round trip. In a task, await
    /// [`Self::check_lost`].
    pub fn is_lost(&self) -> bool {
        self.check_lost().wait().unwrap_or(true)
    }

    /// Returns what [`Self::is_lost`] does, as a request that can be awaited.
    ///
    /// # Errors
    ///
    /// None: without a response within a second, only the session counts.
    pub fn check_lost(&self) -> Pending<bool> {
        self.entry.check_lost()
    }

    /// Returns a future that completes when leadership [is lost](Self::is_lost).
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::put;
    /// use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let leads = Election::new("scheduler").campaign(&session, "host-a").wait()?;
    /// assert!(!leads.is_lost() && leads.lost().wait_timeout(Duration::ZERO).is_none());
    /// node.txn().fenced(&leads).then(put("written/by", leads.key().to_owned())).commit().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None: the loss is the result.
    pub fn lost(&self) -> Pending<()> {
        self.entry.lost()
    }

    /// Changes the proclaimed value, which observers receive.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let election = Election::new("scheduler");
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let leads = election.campaign(&session, "starting").wait()?;
    /// leads.proclaim("ready").wait()?;
    /// assert_eq!(&election.leader(&node).wait()?.unwrap().value[..], b"ready");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::NotLeader`] if another session is the leader by now, and the [errors of every
    /// request](crate::Client#errors).
    pub fn proclaim(&self, value: impl Into<Bytes>) -> Pending<()> {
        let name = self.election.name.clone();
        self.entry.set(value.into()).then(move |was_held| {
            if was_held { Ok(()) } else { Err(RecipeError::NotLeader { name }.into()) }
        })
    }

    /// Resigns, and waits until the key of the leader is deleted. If that fails or the handle is
    /// dropped, the deletion is retried in the background until the session ends.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// leadership.resign().wait()?;
    /// assert!(election.leader(&node).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn resign(self) -> LazyRequest<()> {
        self.entry.give_up()
    }
}

impl std::fmt::Debug for Leadership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Leadership({}, {})", self.key(), self.token())
    }
}

/// Observes the leader of an [`Election`] and its proclamations: a blocking iterator of keys, or a
/// stream through [`Self::stream`].
///
/// While the leader changes, intermediate leaders may be skipped. The proclamations of one leader
/// are delivered completely. The iterator ends with its first error.
///
/// ```
/// # use std::time::Duration;
/// use quorate::recipes::{Election, Session};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let election = Election::new("scheduler");
/// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
/// let mut observer = election.observe(&node);
/// let _leads = election.campaign(&session, "host-a").wait()?;
/// assert_eq!(&observer.next().expect("it goes on")?.value[..], b"host-a");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Observer {
    client: Client,
    prefix: Bytes,
    scope: QueueScope,
    state: ObserverState,
    /// Values that are known and were not delivered yet.
    undelivered: VecDeque<LeaderValue>,
}

impl std::fmt::Debug for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Observer").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

/// The key of a leader, and the header of the response that had it.
type LeaderValue = (ResponseHeader, KeyValue);

enum ObserverState {
    /// Reads the oldest key.
    Looking(Pending<RangeResponse>),
    /// Opens the watch of this leader, or that of all candidates.
    Opening(Pending<Watcher>, Option<LeaderValue>),
    /// There is no leader: waits for a candidate.
    Waiting(Watcher),
    /// Watches the key of the leader.
    Following(Watcher),
    /// The iterator has ended, after an error.
    Ended,
}

impl Observer {
    /// Follows the leader among the keys below `prefix`. Applications must not use it.
    #[doc(hidden)]
    pub fn below(client: &Client, prefix: Bytes, scope: QueueScope) -> Self {
        let state = ObserverState::Looking(scope.read(client, QueueKey::first(prefix.clone())));
        Self { client: client.clone(), prefix, scope, state, undelivered: VecDeque::new() }
    }

    /// Continues until there is something to deliver. Applications must not use it.
    #[doc(hidden)]
    pub fn poll_with_header(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<LeaderValue, Error>>> {
        loop {
            if let Some(leader) = self.undelivered.pop_front() {
                return Poll::Ready(Some(Ok(leader)));
            }
            let next = match &mut self.state {
                ObserverState::Looking(pending) => {
                    ready!(pending.poll_result(context)).map(|found| self.follow(found))
                }
                ObserverState::Opening(pending, leader) => {
                    let watcher = ready!(pending.poll_result(context));
                    match leader.take() {
                        Some(leader) => {
                            self.undelivered.push_back(leader);
                            watcher.map(ObserverState::Following)
                        }
                        None => watcher.map(ObserverState::Waiting),
                    }
                }
                ObserverState::Waiting(watcher) => match ready!(watcher.poll_next(context)) {
                    Some(response) => response.map(|_| self.look()),
                    None => Ok(ObserverState::Ended),
                },
                ObserverState::Following(watcher) => match ready!(watcher.poll_next(context)) {
                    Some(Ok(response)) => {
                        if !self.take(response) {
                            continue;
                        }
                        Ok(self.look())
                    }
                    Some(Err(error)) => Err(error),
                    None => Ok(ObserverState::Ended),
                },
                ObserverState::Ended => return Poll::Ready(None),
            };
            match next {
                Ok(state) => self.state = state,
                Err(error) => {
                    self.state = ObserverState::Ended;
                    return Poll::Ready(Some(Err(error)));
                }
            }
        }
    }

    /// Looks for the next item without blocking, as [`Stream::poll_next`] does.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Election, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let election = Election::new("scheduler");
    /// let leadership = election.campaign(&session, "host-a").wait()?;
    /// let mut leaders = election.observe(&node);
    /// let next = std::future::poll_fn(|context| leaders.poll_next(context));
    /// assert!(pollster::block_on(next).is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The error that ends the iterator; see [`Client::watch`].
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<KeyValue, Error>>> {
        self.poll_with_header(context).map_ok(|(_, leader)| leader)
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }

    fn look(&self) -> ObserverState {
        ObserverState::Looking(self.scope.read(&self.client, QueueKey::first(self.prefix.clone())))
    }

    /// Watches the key of the leader, or waits for a candidate.
    fn follow(&self, found: RangeResponse) -> ObserverState {
        let leader = found.kvs.into_iter().next();
        let watch = match &leader {
            Some(leader) => Watch::key(leader.key.clone()),
            None => Watch::prefix(self.prefix.clone()).without_deletes(),
        };
        let opening = self.client.watch(watch.from_revision(found.header.revision + 1));
        ObserverState::Opening(opening, leader.map(|leader| (found.header, leader)))
    }

    /// Accepts the proclamations of the leader. Returns whether its leadership has ended.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M100))]
    fn take(&mut self, response: WatchResponse) -> bool {
        for event in response.events {
            if event.is_delete() {
                return true;
            }
            self.undelivered.push_back((response.header, event.kv));
        }
        false
    }
}

impl Iterator for Observer {
    type Item = Result<KeyValue, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let runtime = self.client.runtime();
        let mut delivered = None;
        runtime.wait(None, &mut |context| self.poll_next(context).map(|next| delivered = next));
        delivered
    }
}

impl From<&Leadership> for Fence {
    fn from(holder: &Leadership) -> Self {
        holder.held()
    }
}
