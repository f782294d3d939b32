//! Queues shared by all members.

use std::time::Duration;

use bytes::Bytes;

use super::items::QueueItems;
use crate::client::Client;
use crate::client::base::lazy_request::LazyRequest;

/// A named queue: each added item is delivered once, the oldest first. The order is that in which
/// the additions took effect.
///
/// Taking an item removes it. If the consumer crashes before it has processed the item, the item is
/// lost: this queue has no acknowledgements. [`Jobs`](crate::recipes::Jobs) has them.
///
/// Each take is one write, however many consumers there are. If they outnumber the items, those
/// that have come too late pause before their next write, for a random time of at most a second.
///
/// ```
/// use quorate::recipes::Queue;
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let jobs = Queue::new(&node, "queues/jobs");
/// jobs.add("first").wait()?;
/// jobs.add("second").wait()?;
/// assert_eq!(&jobs.take().wait()?[..], b"first");
/// assert_eq!(jobs.try_take().wait()?.as_deref(), Some(&b"second"[..]));
/// assert!(jobs.try_take().wait()?.is_none());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Queue {
    items: QueueItems,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queue").finish_non_exhaustive()
    }
}

impl Queue {
    /// Creates a handle to the queue with this name. Nothing is sent yet.
    ///
    /// ```
    /// # use quorate::recipes::Queue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// Queue::new(&node, "jobs").add("resize").wait()?;
    /// assert_eq!(Queue::new(&node, "jobs").take().wait()?, "resize");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(client: &Client, name: impl Into<String>) -> Self {
        Self { items: QueueItems::new(client, name.into(), 0) }
    }

    /// Appends an item.
    ///
    /// The item is added once, even if a response is lost: the call then finds out whether it was
    /// added, which may take several times the request timeout. If the handle is dropped halfway,
    /// the item may or may not be added.
    ///
    /// ```
    /// # use quorate::recipes::Queue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let queue = Queue::new(&node, "jobs");
    /// queue.add("resize").wait()?;
    /// assert_eq!(queue.count().wait()?, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`Error::TimedOut`](crate::Error::TimedOut) if the item was not added and will not be; the
    ///   caller can try again.
    /// - [`Error::OutcomeUnknown`](crate::Error::OutcomeUnknown) only if no quorum could be reached
    ///   the whole time.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn add(&self, item: impl Into<Bytes>) -> LazyRequest<()> {
        self.add_ranked(String::new(), item.into())
    }

    fn add_ranked(&self, rank: String, item: Bytes) -> LazyRequest<()> {
        let items = self.items.clone();
        LazyRequest::new(items.client().runtime(), async move { items.add(rank, item).await })
    }

    /// Takes the oldest item, and waits for one as long as necessary. If the handle is dropped
    /// halfway, an item that was taken already is put back, at the end of the queue.
    ///
    /// ```
    /// # use quorate::recipes::Queue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let queue = Queue::new(&node, "jobs");
    /// queue.add("first").wait()?;
    /// queue.add("second").wait()?;
    /// assert_eq!(queue.take().wait()?, "first");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::OutcomeUnknown`](crate::Error::OutcomeUnknown) or
    /// [`Error::Stopped`](crate::Error::Stopped) if an item that was being taken may be lost, and
    /// the [errors of every request](crate::Client#errors).
    pub fn take(&self) -> LazyRequest<Bytes> {
        let items = self.items.clone();
        LazyRequest::new(items.client().runtime(), async move { items.take(None).await })
            .then(|item| Ok(item.expect("there is no time limit")))
    }

    /// Takes the oldest item, or returns `None` if there is none within `timeout`. The call may
    /// take longer by its requests and by such a [pause](Queue). When it returns `None`, no item
    /// was removed.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::Queue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let jobs = Queue::new(&node, "queues/jobs");
    /// assert!(jobs.take_timeout(Duration::from_millis(1)).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::take`].
    pub fn take_timeout(&self, timeout: Duration) -> LazyRequest<Option<Bytes>> {
        let items = self.items.clone();
        LazyRequest::new(items.client().runtime(), async move { items.take(Some(timeout)).await })
    }

    /// Takes the oldest item if there is one; otherwise returns `None`.
    ///
    /// ```
    /// # use quorate::recipes::Queue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let queue = Queue::new(&node, "jobs");
    /// assert_eq!(queue.try_take().wait()?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::take`].
    pub fn try_take(&self) -> LazyRequest<Option<Bytes>> {
        self.take_timeout(Duration::ZERO)
    }

    /// Returns the number of items in the queue.
    ///
    /// ```
    /// use quorate::recipes::Queue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let jobs = Queue::new(&node, "queues/jobs");
    /// jobs.add("first").wait()?;
    /// assert_eq!(jobs.count().wait()?, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn count(&self) -> LazyRequest<u64> {
        let items = self.items.clone();
        LazyRequest::new(items.client().runtime(), async move { items.count().await })
    }
}

/// A named queue with priorities: the item with the smallest priority value is delivered first, and
/// the oldest first among equals. In all other respects it works as [`Queue`].
///
/// ```
/// use quorate::recipes::PriorityQueue;
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let jobs = PriorityQueue::new(&node, "queues/jobs");
/// jobs.add(7, "later").wait()?;
/// jobs.add(1, "soon").wait()?;
/// assert_eq!(&jobs.take().wait()?[..], b"soon");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct PriorityQueue {
    queue: Queue,
}

impl std::fmt::Debug for PriorityQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PriorityQueue").finish_non_exhaustive()
    }
}

impl PriorityQueue {
    /// Creates a handle to the queue with this name. Nothing is sent yet.
    ///
    /// ```
    /// # use quorate::recipes::PriorityQueue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert_eq!(PriorityQueue::new(&node, "tasks").count().wait()?, 0);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(client: &Client, name: impl Into<String>) -> Self {
        Self { queue: Queue { items: QueueItems::new(client, name.into(), rank(0).len()) } }
    }

    /// Adds an item after those of the same priority; see [`Queue::add`].
    ///
    /// ```
    /// # use quorate::recipes::PriorityQueue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let tasks = PriorityQueue::new(&node, "tasks");
    /// tasks.add(5, "resize").wait()?;
    /// assert_eq!(tasks.take().wait()?, "resize");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Queue::add`].
    pub fn add(&self, priority: u32, item: impl Into<Bytes>) -> LazyRequest<()> {
        self.queue.add_ranked(rank(priority), item.into())
    }

    /// Takes the first item, and waits for one as long as necessary; see [`Queue::take`].
    ///
    /// ```
    /// # use quorate::recipes::PriorityQueue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let tasks = PriorityQueue::new(&node, "tasks");
    /// tasks.add(9, "later").wait()?;
    /// tasks.add(1, "urgent").wait()?;
    /// assert_eq!(tasks.take().wait()?, "urgent");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Queue::take`].
    pub fn take(&self) -> LazyRequest<Bytes> {
        self.queue.take()
    }

    /// Takes the first item, or returns `None` if there is none within `timeout`; see
    /// [`Queue::take_timeout`].
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::PriorityQueue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let jobs = PriorityQueue::new(&node, "queues/jobs");
    /// assert!(jobs.take_timeout(Duration::from_millis(1)).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Queue::take`].
    pub fn take_timeout(&self, timeout: Duration) -> LazyRequest<Option<Bytes>> {
        self.queue.take_timeout(timeout)
    }

    /// Takes the first item if there is one; otherwise returns `None`.
    ///
    /// ```
    /// use quorate::recipes::PriorityQueue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let jobs = PriorityQueue::new(&node, "queues/jobs");
    /// jobs.add(1, "soon").wait()?;
    /// assert_eq!(jobs.count().wait()?, 1);
    /// assert!(jobs.try_take().wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Queue::take`].
    pub fn try_take(&self) -> LazyRequest<Option<Bytes>> {
        self.queue.try_take()
    }

    /// Returns the number of items in the queue.
    ///
    /// ```
    /// # use quorate::recipes::PriorityQueue;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let tasks = PriorityQueue::new(&node, "tasks");
    /// tasks.add(5, "resize").wait()?;
    /// assert_eq!(tasks.count().wait()?, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn count(&self) -> LazyRequest<u64> {
        self.queue.count()
    }
}

/// Returns the text that represents a priority in a key.
fn rank(priority: u32) -> String {
    format!("{priority:08x}/")
}
