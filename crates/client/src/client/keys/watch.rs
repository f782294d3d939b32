//! Watches: all changes since a given revision, in order, without loss or repetition.

mod events;
pub(crate) mod feed;
pub(crate) mod follower;
mod selection;

use std::iter::FusedIterator;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_kv_api::{Event, KvError, Query, Response, ResponseHeader, WatchQuery, WatchUpdate};
use quorate_runtime::time_slice::YieldPoint;

pub use self::events::Events;
pub use self::selection::Watch;
use crate::client::Client;
use crate::client::base::backend::WatchPermit;
use crate::client::base::error::Error;
use crate::client::base::history_losses::HistorySpan;
use crate::client::base::pending::Pending;
use crate::client::base::streamed::Streamed;
use crate::client::keys::request::Range;

impl Client {
    /// Starts a watch of one or more keys. The watcher receives every change after this call has
    /// completed, or every change since [`Watch::from_revision`]. See [`Watcher`].
    ///
    /// A watch without a start revision asks a quorum for the current one: changes that were
    /// acknowledged before the call are not delivered.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(quorate::Watch::prefix("job/")).wait()?;
    /// node.put("job/1", "begun").wait()?;
    /// let response = watcher.next().expect("a watch goes on")?;
    /// assert_eq!(&response.events[0].kv.key[..], b"job/1");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`KvError::EmptyWatchRange`] if the range cannot
    ///   contain any key.
    /// - [`KvError::TooManyWatches`] if the member has as
    ///   many watchers as it allows.
    /// - [`KvError::LimitExceeded`] if a prefix has as many.
    /// - [`KvError::Compacted`] for a negative start revision. If
    ///   a positive start revision was compacted, this call succeeds and the watcher returns the
    ///   error as its first item.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn watch(&self, watch: Watch) -> Pending<Watcher> {
        if let Err(refused) = watch.validate() {
            return Pending::ready(Err(refused.into()));
        }
        let client = self.clone();
        let mut permit = match self.backend.watch(Some(&watch.span())) {
            Ok(permit) => permit,
            Err(refused) => return Pending::ready(Err(refused.into())),
        };
        let first = match watch.start() {
            Some(revision) => Pending::ready(Ok(revision)),
            None => self.range(Range::header_only()).then(|now| Ok(now.header.revision + 1)),
        };
        let first = match permit.take_confirmation() {
            Some(confirmed) => {
                Pending::steps(self.runtime(), async move { confirmed.await.and(first.await) })
            }
            None => first,
        };
        if self.backend.caller().is_application() {
            return first.then(move |first| Ok(Watcher::new(client, permit, &watch, first)));
        }
        Pending::steps(self.runtime(), async move {
            let first = first.await?;
            let probe = || client.query(Query::WatchNow(watch.query(NEVER_REACHED)), Some);
            if probe().await.is_err() {
                // This member may not have applied a grant that another one has acknowledged.
                client.catch_up().await?;
                probe().await?;
            }
            Ok(Watcher::new(client, permit, &watch, first))
        })
    }
}

/// An item of a [`Watcher`]: the events of one or more whole revisions, in order.
#[derive(Clone, Debug, PartialEq)]
pub struct WatchResponse {
    /// The header that every response has. Its revision is that of the store when this was read.
    pub header: ResponseHeader,
    /// The events, by revision, and within a revision in the order of the writes. Empty in a
    /// progress notification: all events up to the header's revision were delivered.
    pub events: Vec<Event>,
    /// Whether the next response has more events of the last revision.
    pub fragment: bool,
}

impl WatchResponse {
    /// Returns whether this is a progress notification, which has no events.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(Watch::all()).wait()?;
    /// node.put("a", "1").wait()?;
    /// assert!(!watcher.next().unwrap()?.is_progress());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_progress(&self) -> bool {
        self.events.is_empty()
    }
}

/// A running watch: a blocking iterator of responses, or a stream through [`Self::stream`].
/// Dropping it ends the watch.
///
/// Every change of the watched keys is delivered exactly once and in order, beginning with the
/// start revision: also to a slow reader, after a change of the leader, and after the member
/// received a snapshot. Undelivered events stay in the store and take no memory. Only a compaction
/// can overtake a slow reader; the watch then ends with
/// [`KvError::Compacted`].
///
/// A watch ends with its first error. To resume it, on this member after a restart or on another
/// member, start a new watch at [`Self::next_revision`].
///
/// ```
/// use quorate::{Config, MemoryData, Node, Watch};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let mut watcher = node.watch(Watch::prefix("color/")).wait()?;
/// node.put("color/sky", "blue").wait()?;
/// node.delete("color/sky").wait()?;
/// let events: Vec<_> = watcher.by_ref().events().take(2).collect::<Result<_, _>>()?;
/// assert!(events[0].is_create() && events[1].is_delete());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// The last item is [`KvError::Compacted`] if the next revision
/// was compacted, [`Error::Stopped`] if the member has stopped, or [`Error::Store`] if its state
/// could not be read.
pub struct Watcher {
    client: Client,
    /// Held only to be dropped with the watch.
    _permit: WatchPermit,
    query: WatchQuery,
    progress_interval: Option<Duration>,
    /// The request for the next events, if it is in flight.
    pending: Option<Pending<Response>>,
    /// The rest of a response that is returned event by event, in reverse order.
    begun: Option<WatchResponse>,
    point: YieldPoint,
    history: HistorySpan,
    ended: bool,
}

impl Watcher {
    /// Creates a watch that starts at `revision`.
    pub(crate) fn new(client: Client, permit: WatchPermit, watch: &Watch, revision: i64) -> Self {
        Self {
            history: client.history_losses().present_span(),
            client,
            _permit: permit,
            query: watch.query(revision),
            progress_interval: watch.progress_interval,
            pending: None,
            begun: None,
            point: YieldPoint::default(),
            ended: false,
        }
    }

    /// Returns the first revision that was not delivered yet, at which a new watch can resume. If
    /// the last response was a fragment, this is its revision; a new watch then repeats the events
    /// of that revision.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(quorate::Watch::all()).wait()?;
    /// let revision = node.put("k", "v").wait()?.header.revision;
    /// watcher.next().expect("a watch goes on")?;
    /// assert_eq!(watcher.next_revision(), revision + 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn next_revision(&self) -> i64 {
        let begun = self.begun.as_ref().and_then(|response| response.events.last());
        begun.map_or(self.query.from.revision, Event::revision)
    }

    /// Blocks until the next response, a progress notification included, for at most `timeout`.
    /// Returns `None` on timeout, and the watch continues; also `None` once the watch has ended.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(quorate::Watch::all()).wait()?;
    /// assert!(watcher.next_timeout(Duration::from_millis(1)).is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The error that ends the watch; see [`Watcher`].
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<Result<WatchResponse, Error>> {
        if let Some(begun) = self.take_begun() {
            return Some(Ok(begun));
        }
        let deadline = self.client.now() + timeout;
        loop {
            let left = deadline.saturating_since(self.client.now());
            let reply = self.pending()?.wait_timeout(left)?;
            if let Some(response) = self.accept(reply) {
                return Some(response);
            }
        }
    }

    /// Checks whether all events were delivered. Returns `Some(revision)` if nothing is undelivered
    /// up to that revision, the newest one of this member. Returns `None` if events are waiting to
    /// be read, or if the watch starts in the future.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("k", "v").wait()?.header.revision;
    /// let mut watcher = node.watch(quorate::Watch::all().from_revision(revision)).wait()?;
    /// assert_eq!(watcher.progress().wait()?, None);
    /// watcher.next().expect("a watch goes on")?;
    /// assert_eq!(watcher.progress().wait()?, Some(revision));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::Compacted`] if the next revision was compacted,
    /// and the [errors of every request](crate::Client#errors).
    pub fn progress(&self) -> Pending<Option<i64>> {
        if self.begun.is_some() {
            return Pending::ready(Ok(None));
        }
        let from = self.query.from.revision;
        let pending =
            self.client.backend.query(Query::WatchNow(self.query.clone()), self.client.timeout);
        pending.then(move |response| {
            let Response::Watch(WatchUpdate { batch, .. }) = response else {
                unreachable!("a request is answered in kind")
            };
            let is_done = batch.events.is_empty() && from <= batch.revision + 1;
            Ok(is_done.then_some(batch.revision))
        })
    }

    /// Returns an iterator of single events, without progress notifications. If it is dropped in
    /// the middle of a response, the watcher returns the rest of that response next.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(quorate::Watch::all()).wait()?;
    /// node.put("k", "v").wait()?;
    /// let event = watcher.events().next().expect("a watch goes on")?;
    /// assert_eq!(&event.kv.value[..], b"v");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn events(&mut self) -> Events<&mut Self> {
        Events(self)
    }

    /// Converts the watcher into an iterator of single events.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut events = node.watch(quorate::Watch::all()).wait()?.into_events();
    /// node.put("k", "v").wait()?;
    /// assert!(events.next().expect("a watch goes on")?.is_create());
    /// let _watcher = events.into_inner();
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn into_events(self) -> Events {
        Events(self)
    }

    /// Looks for the next item without blocking, as [`Stream::poll_next`] does.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(quorate::Watch::all()).wait()?;
    /// node.put("k", "v").wait()?;
    /// let next = std::future::poll_fn(|context| watcher.poll_next(context));
    /// assert_eq!(pollster::block_on(next).expect("a watch goes on")?.events.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The error that ends the watch; see [`Watcher`].
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<WatchResponse, Error>>> {
        if let Some(begun) = self.take_begun() {
            return Poll::Ready(Some(Ok(begun)));
        }
        loop {
            let Some(pending) = self.pending() else { return Poll::Ready(None) };
            let reply = ready!(Pin::new(pending).poll(context));
            if let Some(response) = self.accept(reply) {
                return Poll::Ready(Some(response));
            }
        }
    }

    /// Converts the watcher into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }

    /// Takes the rest of a response that was returned event by event.
    fn take_begun(&mut self) -> Option<WatchResponse> {
        let mut begun = self.begun.take()?;
        begun.events.reverse();
        Some(begun)
    }

    /// Returns the request in flight, after sending it if necessary; `None` if the watch has ended.
    fn pending(&mut self) -> Option<&mut Pending<Response>> {
        if self.ended {
            return None;
        }
        let backend = &self.client.backend;
        let query = &self.query;
        let timeout = self.progress_interval.unwrap_or(IDLE_MAX);
        Some(
            self.pending.get_or_insert_with(|| {
                backend.query(Query::Watch(query.clone()), timeout).yielding()
            }),
        )
    }

    /// Returns the error after a loss of history. The keys must be read again, as after a
    /// compaction.
    fn overtaken(&self) -> Error {
        let requested = self.query.from.revision;
        KvError::Compacted { requested, compact_revision: requested + 1 }.into()
    }

    /// Accepts a response; `None` if there is nothing to deliver.
    fn accept(&mut self, reply: Result<Response, Error>) -> Option<Result<WatchResponse, Error>> {
        self.pending = None;
        let reply = if self.history.is_over() { Err(self.overtaken()) } else { reply };
        let WatchUpdate { header, batch } = match reply {
            Ok(Response::Watch(reply)) => reply,
            Ok(_) => unreachable!("a request is answered in kind"),
            Err(error) if error.is_repairing() => return None,
            // A replica without a route keeps its position.
            Err(Error::TimedOut) => return None,
            Err(error) => {
                self.ended = true;
                return Some(Err(error));
            }
        };
        assert!(batch.next >= self.query.from, "a watch never goes back");
        self.query.from = batch.next;
        let is_wanted = !batch.events.is_empty() || self.progress_interval.is_some();
        let response = WatchResponse { header, events: batch.events, fragment: batch.fragment };
        is_wanted.then_some(Ok(response))
    }
}

impl Iterator for Watcher {
    type Item = Result<WatchResponse, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(begun) = self.take_begun() {
            return Some(Ok(begun));
        }
        loop {
            self.pending()?;
            let reply = self.pending.take()?.wait();
            if let Some(response) = self.accept(reply) {
                return Some(response);
            }
        }
    }
}

impl FusedIterator for Watcher {}

impl std::fmt::Debug for Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watcher").field("query", &self.query).finish_non_exhaustive()
    }
}

/// The timeout of a single request for events. The watcher then sends the next request, unnoticed
/// by its user.
pub(crate) const IDLE_MAX: Duration = Duration::from_hours(1);

/// A watch from this revision reads nothing, and only has its permission checked.
const NEVER_REACHED: i64 = 1 << 62;
