//! The keys and options of a watch.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{KeySpan, KvError, WatchPosition, WatchQuery, prefix_end};
use quorate_types::ByteSize;

/// The keys to watch, the start revision and the form of the events.
///
/// ```
/// use quorate::Watch;
/// let jobs = Watch::prefix("job/").prev_kv();
/// let again = Watch::key("job/7").from_revision(42).without_deletes();
/// # let _ = (jobs, again);
/// ```
///
/// The effect of the options:
///
/// ```
/// use std::time::Duration;
/// use quorate::{ByteSize, Error, Watch, api::WatchResponse};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let revision = node.put("job/1", "a").wait()?.header.revision;
/// node.delete("job/1").wait()?;
/// let first = |watch: Watch| -> Result<WatchResponse, Error> {
///     let mut watcher = node.watch(watch.from_revision(revision)).wait()?;
///     watcher.next().expect("a watch goes on")
/// };
/// assert!(first(Watch::all().without_deletes())?.events[0].is_create());
/// assert!(first(Watch::between("a", "z").without_puts())?.events[0].is_delete());
/// assert!(first(Watch::all().without_puts().prev_kv())?.events[0].prev_kv.is_some());
/// assert!(!first(Watch::all().fragmented(ByteSize::kib(1)))?.fragment);
/// assert!(first(Watch::key("absent").progress_notify(Duration::from_millis(1)))?.is_progress());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Watch {
    key: Bytes,
    range_end: Bytes,
    from_revision: Option<i64>,
    puts: bool,
    deletes: bool,
    prev_kv: bool,
    fragment_size: Option<ByteSize>,
    pub(super) progress_interval: Option<Duration>,
}

impl Watch {
    /// Watches one key; an empty one stands for the first possible key.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(Watch::key("b")).wait()?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert_eq!(watcher.events().next().unwrap()?.kv.key, "b");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            range_end: Bytes::new(),
            from_revision: None,
            puts: true,
            deletes: true,
            prev_kv: false,
            fragment_size: None,
            progress_interval: None,
        }
    }

    /// Watches all keys that start with `prefix`; an empty prefix means all keys.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(Watch::prefix("jobs/")).wait()?;
    /// node.put("jobs/1", "").wait()?;
    /// assert_eq!(watcher.events().next().unwrap()?.kv.key, "jobs/1");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let prefix = prefix.into();
        let end = prefix_end(&prefix);
        Self::between(prefix, end)
    }

    /// Watches the keys from `start` (included) to `end` (excluded).
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(Watch::between("b", "d")).wait()?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert_eq!(watcher.events().next().unwrap()?.kv.key, "b");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn between(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { range_end: end.into(), ..Self::key(start) }
    }

    /// Watches all keys.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(Watch::all()).wait()?;
    /// node.put("a", "1").wait()?;
    /// assert_eq!(watcher.events().next().unwrap()?.kv.key, "a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn all() -> Self {
        Self::prefix(Bytes::new())
    }

    /// Starts the watch at `revision`, included. It may lie in the future, or in the past unless it
    /// was compacted. Zero means from now on, which is the default; a negative revision counts as
    /// compacted.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("a", "1").wait()?.header.revision;
    /// let mut watcher = node.watch(Watch::all().from_revision(revision)).wait()?;
    /// assert_eq!(watcher.events().next().unwrap()?.kv.key, "a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn from_revision(mut self, revision: i64) -> Self {
        self.from_revision = (revision != 0).then_some(revision);
        self
    }

    /// Omits puts.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(Watch::all().without_puts()).wait()?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// node.delete("b").wait()?;
    /// assert_eq!(watcher.events().next().unwrap()?.kv.key, "b");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn without_puts(mut self) -> Self {
        self.puts = false;
        self
    }

    /// Omits deletions.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// let mut watcher = node.watch(Watch::all().without_deletes()).wait()?;
    /// node.delete("a").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert_eq!(watcher.events().next().unwrap()?.kv.key, "b");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn without_deletes(mut self) -> Self {
        self.deletes = false;
        self
    }

    /// Adds the previous value of the key to each event, unless it was compacted.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// let mut watcher = node.watch(Watch::key("a").prev_kv()).wait()?;
    /// node.delete("a").wait()?;
    /// assert_eq!(watcher.events().next().unwrap()?.prev_kv.unwrap().value, "1");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn prev_kv(mut self) -> Self {
        self.prev_kv = true;
        self
    }

    /// Splits a revision into several responses, between events, if its keys and values take more
    /// than `size`. By default, all events of one revision come in one response, unless there are
    /// more than 100,000 of them or they take more than 64 MiB. In either case,
    /// [`WatchResponse::fragment`](super::WatchResponse::fragment) says that more events follow.
    ///
    /// ```
    /// # use quorate::{ByteSize, Watch, put};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.watch(Watch::all().fragmented(ByteSize::kib(1))).wait()?;
    /// node.txn().then(put("a", "x".repeat(2_000))).then(put("b", "")).commit().wait()?;
    /// assert!(watcher.next().unwrap()?.fragment);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn fragmented(mut self, size: ByteSize) -> Self {
        self.fragment_size = Some(size);
        self
    }

    /// Requests a progress notification, a response without events, whenever nothing was delivered
    /// for `interval`. It says up to which revision all events were delivered.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let watch = Watch::all().progress_notify(Duration::from_millis(100));
    /// assert!(node.watch(watch).wait()?.next().unwrap()?.is_progress());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn progress_notify(mut self, interval: Duration) -> Self {
        self.progress_interval = Some(interval);
        self
    }

    /// The first key. Unlike `key`, it must not be empty in a query.
    fn first_key(&self) -> Bytes {
        if self.key.is_empty() { Bytes::from_static(b"\0") } else { self.key.clone() }
    }

    /// The watched keys.
    pub(crate) fn span(&self) -> KeySpan {
        KeySpan::new(&self.first_key(), &self.range_end)
    }

    pub(crate) fn start(&self) -> Option<i64> {
        self.from_revision
    }

    /// Checks the range and the start revision.
    ///
    /// # Errors
    ///
    /// [`KvError::EmptyWatchRange`]; [`KvError::Compacted`] for a negative revision.
    pub(crate) fn validate(&self) -> Result<(), KvError> {
        if self.span().is_empty() {
            return Err(KvError::EmptyWatchRange);
        }
        match self.from_revision {
            Some(requested) if requested < 0 => {
                Err(KvError::Compacted { requested, compact_revision: 0 })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn query(&self, revision: i64) -> WatchQuery {
        WatchQuery {
            span: self.span(),
            from: WatchPosition { revision, event: 0 },
            puts: self.puts,
            deletes: self.deletes,
            prev_kv: self.prev_kv,
            fragment_bytes: self.fragment_size.map(ByteSize::bytes),
        }
    }
}
