//! etcd's v2 store: a tree of directories and files beside the keys.

use std::iter::FusedIterator;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{Query, Response, check_v2_path};
pub use quorate_kv_api::{
    V2Action, V2Error, V2ErrorKind, V2Event, V2Node, V2Read, V2Request, V2Response, V2Ttl,
    V2Update, V2Wait, v2_path,
};

use crate::client::Client;
use crate::client::base::backend::WatchPermit;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::streamed::Streamed;
use crate::client::keys::request::Range;
use crate::client::keys::watch::IDLE_MAX;
#[cfg(doc)]
use quorate_kv_api::KvError;

impl Client {
    /// Returns a handle to the v2 store, a tree of directories and files beside the keys.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().set("/hosts/a", "up").wait()?;
    /// assert!(node.get("/hosts/a").wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn v2(&self) -> V2Store {
        V2Store { client: self.clone() }
    }
}

/// A tree of directories and files with the semantics of etcd's v2 API. It is replicated, durable
/// and included in backups, as the keys are, but separate from them. It has its own index, which
/// grows by one with each change.
///
/// New applications should use keys, which have transactions, leases and a readable history. The
/// v2 store is for applications written for etcd's v2 API and for those that share data with them.
///
/// Paths are normalized as by [`v2_path`]. Nodes with a name that begins with `_` are hidden from
/// listings. The v2 store is not available in a [namespace](Client::namespaced).
///
/// ```
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let v2 = node.v2();
/// v2.set("/hosts/a", "10.0.0.1").wait()?;
/// v2.set("/hosts/b", "10.0.0.2").wait()?;
/// let hosts = v2.list("/hosts").wait()?.event.node.nodes;
/// assert_eq!(hosts.len(), 2);
///
/// let swap = v2.compare_and_swap("/hosts/a", "10.0.0.9", "10.0.0.3").wait();
/// assert_eq!(swap.unwrap_err().to_string(), "Compare failed: [10.0.0.9 != 10.0.0.1]");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// Requests fail with [`KvError::V2`] and a [`V2ErrorKind`], which is etcd's error code, or
/// with the [errors of every request](crate::Client#errors). The methods name the most important
/// kinds.
#[derive(Clone)]
pub struct V2Store {
    client: Client,
}

impl std::fmt::Debug for V2Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("V2Store").finish_non_exhaustive()
    }
}

impl V2Store {
    /// Reads a node. For a directory, the response includes its direct children.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().set("/hosts/a", "10.0.0.1").wait()?;
    /// assert_eq!(node.v2().get("/hosts").wait()?.event.node.nodes.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`V2ErrorKind::NotFound`] if the node does not exist, and the [errors of the
    /// v2 store](V2Store#errors).
    pub fn get(&self, path: &str) -> Pending<V2Response> {
        self.read(V2Read { path: v2_path(path), recursive: false, serializable: false })
    }

    /// Reads a node with all its descendants.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let v2 = node.v2();
    /// v2.set("/hosts/a", "up").wait()?;
    /// assert_eq!(v2.list("/hosts").wait()?.event.node.nodes[0].path, "/hosts/a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub fn list(&self, path: &str) -> Pending<V2Response> {
        self.read(V2Read { path: v2_path(path), recursive: true, serializable: false })
    }

    /// Reads a node with all options of a read request.
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub fn read(&self, read: V2Read) -> Pending<V2Response> {
        if let Err(refused) = check_v2_path(&read.path) {
            return Pending::ready(Err(refused.into()));
        }
        self.client.query(Query::V2(read), Response::into_command)
    }

    /// Creates or replaces a file. Missing parent directories are created. The file does not
    /// expire, even if an existing one did.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let v2 = node.v2();
    /// assert_eq!(v2.set("/hosts/a", "up").wait()?.event.node.path, "/hosts/a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of the v2 store](V2Store#errors), for example if there is a directory at the
    /// path.
    pub fn set(&self, path: &str, value: impl Into<Bytes>) -> Pending<V2Response> {
        self.change(V2Request { value: value.into(), ..request(V2Action::Set, path) })
    }

    /// Creates or replaces a file as [`Self::set`] does. It expires after `ttl_seconds` unless it
    /// is set again: never earlier, and about half a second later at most, or more while there is
    /// no leader.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().set_for("/hosts/a", "10.0.0.1", 60).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::set`].
    pub fn set_for(
        &self,
        path: &str,
        value: impl Into<Bytes>,
        ttl_seconds: u64,
    ) -> Pending<V2Response> {
        let ttl = Some(ttl_seconds);
        self.change(V2Request { value: value.into(), ttl, ..request(V2Action::Set, path) })
    }

    /// Creates a file if there is nothing at its path.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().create("/hosts/a", "10.0.0.1").wait()?;
    /// assert!(node.v2().create("/hosts/a", "10.0.0.2").wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of the v2 store](V2Store#errors), for example if the path exists.
    pub fn create(&self, path: &str, value: impl Into<Bytes>) -> Pending<V2Response> {
        self.change(V2Request { value: value.into(), ..request(V2Action::Create, path) })
    }

    /// Creates a file in `directory` with a generated name, which sorts after all names generated
    /// before.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().create_in_order("/jobs", "first").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of the v2 store](V2Store#errors).
    pub fn create_in_order(&self, directory: &str, value: impl Into<Bytes>) -> Pending<V2Response> {
        let create = request(V2Action::Create, directory);
        self.change(V2Request { value: value.into(), in_order: true, ..create })
    }

    /// Creates a directory if there is nothing at its path.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().create_directory("/jobs").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::create`].
    pub fn create_directory(&self, path: &str) -> Pending<V2Response> {
        self.change(V2Request { is_dir: true, ..request(V2Action::Create, path) })
    }

    /// Replaces the value of a file if it is `expected`, which must not be empty.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let v2 = node.v2();
    /// v2.set("/a", "up").wait()?;
    /// v2.compare_and_swap("/a", "up", "down").wait()?;
    /// assert!(v2.compare_and_swap("/a", "up", "down").wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of the v2 store](V2Store#errors), for example if the file has another value or
    /// does not exist.
    pub fn compare_and_swap(
        &self,
        path: &str,
        expected: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Pending<V2Response> {
        let swap = request(V2Action::CompareAndSwap, path);
        self.change(V2Request { prev_value: expected.into(), value: value.into(), ..swap })
    }

    /// Deletes a file.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().set("/hosts/a", "10.0.0.1").wait()?;
    /// node.v2().delete("/hosts/a").wait()?;
    /// node.v2().delete_all("/hosts").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`V2ErrorKind::NotFound`] if the file does not exist, and the [errors of the
    /// v2 store](V2Store#errors).
    pub fn delete(&self, path: &str) -> Pending<V2Response> {
        self.change(request(V2Action::Delete, path))
    }

    /// Deletes a file, or a directory with all its descendants.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let v2 = node.v2();
    /// v2.set("/hosts/a", "up").wait()?;
    /// v2.delete_all("/hosts").wait()?;
    /// assert!(v2.list("/hosts").wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::delete`].
    pub fn delete_all(&self, path: &str) -> Pending<V2Response> {
        self.change(V2Request { recursive: true, ..request(V2Action::Delete, path) })
    }

    /// Changes the v2 store with all options of a change request.
    ///
    /// ```
    /// use quorate::v2::{V2Action, V2Request};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let set = V2Request::new(V2Action::Set, "/hosts/a");
    /// node.v2().change(V2Request { value: "10.0.0.1".into(), ..set }).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of the v2 store](V2Store#errors).
    pub fn change(&self, request: V2Request) -> Pending<V2Response> {
        self.client.write(request)
    }

    /// Watches a node and all its descendants from now on. See [`V2Watcher`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let v2 = node.v2();
    /// let mut watcher = v2.watch("/a").wait()?;
    /// v2.set("/a", "up").wait()?;
    /// assert_eq!(watcher.next().unwrap()?.node.path, "/a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::watch_from`], and the [errors of every request](crate::Client#errors).
    pub fn watch(&self, path: &str) -> Pending<V2Watcher> {
        let v2 = self.clone();
        let path = v2_path(path);
        // Changes that were acknowledged before the call must not be delivered.
        let now = self.client.range(Range::header_only());
        Pending::steps(self.client.runtime(), async move {
            now.await?;
            let ahead = V2Wait { path: path.clone(), recursive: false, index: u64::MAX };
            let index = v2.peek(ahead).await?.index + 1;
            v2.watch_from(V2Wait { path, recursive: true, index })
        })
    }

    /// Returns what is available to a watcher without waiting: the first event, if there is one
    /// among the next few thousand, the index at which to continue, and the newest index of this
    /// member.
    ///
    /// ```
    /// use quorate::v2::V2Wait;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().set("/hosts/a", "10.0.0.1").wait()?;
    /// let wait = V2Wait { path: "/hosts".to_owned(), recursive: true, index: 1 };
    /// assert!(node.v2().peek(wait).wait()?.event.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`V2ErrorKind::HistoryCleared`] if events since that index may have been dropped, and the
    /// [errors of the v2 store](V2Store#errors).
    pub fn peek(&self, wait: V2Wait) -> Pending<V2Update> {
        if let Err(refused) = check_v2_path(&wait.path) {
            return Pending::ready(Err(refused.into()));
        }
        let client = self.client.with_timeout(Duration::ZERO);
        client.query(Query::V2Wait(wait), |response| match response {
            Response::V2Update(news) => Some(*news),
            _ => None,
        })
    }

    /// Watches with all options of a wait request.
    ///
    /// ```
    /// use quorate::v2::V2Wait;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.v2().set("/hosts/a", "10.0.0.1").wait()?;
    /// let wait = V2Wait { path: "/hosts".to_owned(), recursive: true, index: 1 };
    /// let mut watcher = node.v2().watch_from(wait)?;
    /// watcher.next().expect("a watch goes on")?;
    /// assert!(watcher.next_index() > 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::V2`] for a path that is not normalized, and [`KvError::TooManyWatches`].
    pub fn watch_from(&self, wait: V2Wait) -> Result<V2Watcher, Error> {
        check_v2_path(&wait.path)?;
        let client = self.client.clone();
        let permit = client.backend.watch(None)?;
        Ok(V2Watcher { client, _permit: permit, wait, pending: None, has_ended: false })
    }
}

fn request(action: V2Action, path: &str) -> V2Request {
    V2Request::new(action, path)
}

/// A running watch of the v2 store: a blocking iterator of events, or a stream through
/// [`Self::stream`]. Dropping it ends the watch.
///
/// Every event is delivered exactly once and in order. The deletion of a directory is one event,
/// which is also delivered to watchers of its descendants. Undelivered events stay in the history
/// of the v2 store. If they are dropped from there (see
/// `Config::v2_history`), the watch ends with
/// [`V2ErrorKind::HistoryCleared`]. It also ends with any other error.
///
/// ```
/// use quorate::{Config, MemoryData, Node, v2::V2Action};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let v2 = node.v2();
/// let mut watcher = v2.watch("/hosts").wait()?;
/// v2.set_for("/hosts/a", "10.0.0.1", 1).wait()?;
/// let actions: Vec<_> = watcher.by_ref().take(2).map(|event| event.unwrap().action()).collect();
/// assert_eq!(actions, [V2Action::Set, V2Action::Expire]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct V2Watcher {
    client: Client,
    /// Held only to be dropped with the watch.
    _permit: WatchPermit,
    wait: V2Wait,
    pending: Option<Pending<Response>>,
    has_ended: bool,
}

impl V2Watcher {
    /// Returns the first index that was not delivered yet, at which another watch can resume.
    pub fn next_index(&self) -> u64 {
        self.wait.index
    }

    /// Blocks until the next event, for at most `timeout`. Returns `None` on timeout, and the watch
    /// continues; also `None` once the watch has ended.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.v2().watch("/hosts").wait()?;
    /// assert!(watcher.next_timeout(Duration::from_millis(1)).is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The error that ends the watch; see [`V2Watcher`].
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<Result<V2Event, Error>> {
        let deadline = self.client.now() + timeout;
        loop {
            let left = deadline.saturating_since(self.client.now());
            let response = self.pending()?.wait_timeout(left)?;
            if let Some(event) = self.accept(response) {
                return Some(event);
            }
        }
    }

    /// Looks for the next item without blocking, as [`Stream::poll_next`] does.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut watcher = node.v2().watch("/hosts").wait()?;
    /// node.v2().set("/hosts/a", "10.0.0.1").wait()?;
    /// let next = std::future::poll_fn(|context| watcher.poll_next(context));
    /// pollster::block_on(next).expect("a watch goes on")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The error that ends the watch; see [`V2Watcher`].
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<V2Event, Error>>> {
        loop {
            let Some(pending) = self.pending() else { return Poll::Ready(None) };
            let response = ready!(Pin::new(pending).poll(context));
            if let Some(event) = self.accept(response) {
                return Poll::Ready(Some(event));
            }
        }
    }

    /// Converts the watcher into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }

    /// Returns the request in flight, after sending it if necessary; `None` if the watch has ended.
    fn pending(&mut self) -> Option<&mut Pending<Response>> {
        if self.has_ended {
            return None;
        }
        let backend = &self.client.backend;
        let wait = &self.wait;
        let submit = || backend.query(Query::V2Wait(wait.clone()), IDLE_MAX);
        Some(self.pending.get_or_insert_with(submit))
    }

    /// Accepts a response; `None` if it has no event.
    fn accept(&mut self, response: Result<Response, Error>) -> Option<Result<V2Event, Error>> {
        self.pending = None;
        match response {
            Ok(Response::V2Update(news)) => {
                assert!(news.next >= self.wait.index, "a watch never goes back");
                self.wait.index = news.next;
                news.event.map(Ok)
            }
            Ok(_) => unreachable!("a request is answered in kind"),
            Err(error) if error.is_repairing() => None,
            // A replica without a route keeps its position.
            Err(Error::TimedOut) => None,
            Err(error) => {
                self.has_ended = true;
                Some(Err(error))
            }
        }
    }
}

impl Iterator for V2Watcher {
    type Item = Result<V2Event, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            self.pending()?;
            let response = self.pending.take()?.wait();
            if let Some(event) = self.accept(response) {
                return Some(event);
            }
        }
    }
}

impl FusedIterator for V2Watcher {}

impl std::fmt::Debug for V2Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("V2Watcher").field("wait", &self.wait).finish_non_exhaustive()
    }
}
