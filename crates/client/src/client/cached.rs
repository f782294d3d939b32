//! The keys of a prefix in memory, kept current in the background.

mod follow;
mod view;

use std::convert::Infallible;
use std::fmt::Display;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::follow::{CacheState, CacheTask, ParseEntry};
pub use self::view::CachedView;
use crate::client::Client;
use crate::client::backend::{TaskHandle, TaskKind};
use crate::client::error::Error;
use crate::client::lazy_request::LazyRequest;

impl Client {
    /// Loads the keys with a prefix into memory, and keeps them current; see [`Cached`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("config/color", "red").wait()?;
    /// let config = node.cached("config/").wait()?;
    /// assert_eq!(*config.get("color").expect("it was put"), "red");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Self::range`] and [`Self::watch`].
    pub fn cached(&self, prefix: impl Into<Bytes>) -> LazyRequest<Cached> {
        // Copied, so that a value does not keep the memory of its neighbours.
        self.cached_with(prefix, |value| Ok::<_, Infallible>(Bytes::copy_from_slice(value)))
    }

    /// Does the same as [`Self::cached`], and parses each value once.
    ///
    /// After the first load, `parse` runs on a thread for application code. A value for which it
    /// fails or panics is left out, and listed in [`CachedView::invalid`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("sizes/pool", "8").wait()?;
    /// let parse = |value: &[u8]| String::from_utf8_lossy(value).parse::<u32>();
    /// let sizes = node.cached_with("sizes/", parse).wait()?;
    /// assert_eq!(sizes.get("pool").as_deref(), Some(&8));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::cached`].
    pub fn cached_with<T: Send + Sync + 'static, E: Display>(
        &self,
        prefix: impl Into<Bytes>,
        parse: impl Fn(&[u8]) -> Result<T, E> + Send + 'static,
    ) -> LazyRequest<Cached<T>> {
        let client = self.clone();
        let prefix = prefix.into();
        let parse: ParseEntry<T> = Box::new(move |value| parse(value).map_err(|e| e.to_string()));
        LazyRequest::new(self.runtime(), async move {
            let mut follow = CacheTask::new(client.clone(), prefix, parse);
            poll_fn(|context| follow.poll_loaded(context)).await?;
            let shared = follow.shared();
            let task = Arc::new(client.runtime().spawn(TaskKind::Foreign, Box::new(follow)));
            Ok(Cached { client, shared, _task: task })
        })
    }
}

/// The keys of a prefix in memory. Reading them takes no lock and sends no request. A *name* is a
/// key without the prefix.
///
/// A background task applies the changes about every 10 ms, whole revisions at a time. If a
/// compaction overtakes it, it loads the keys again. Without a quorum the content stays, and its
/// [age](Self::age) grows. Clones share the content; the task ends when the last one is dropped.
///
/// ```
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let config = node.cached("config/").wait()?;
/// let revision = node.put("config/color", "red").wait()?.header.revision;
/// let view = config.at_least(revision).wait()?;
/// assert_eq!(view.iter().count(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Cached<T = Bytes> {
    client: Client,
    shared: Arc<CacheState<T>>,
    /// Held only to be dropped with the last clone.
    _task: Arc<TaskHandle>,
}

impl<T: Send + Sync + 'static> Cached<T> {
    /// Returns the value of a name.
    pub fn get(&self, name: impl AsRef<[u8]>) -> Option<Arc<T>> {
        self.shared.view.load().values.get(name.as_ref()).cloned()
    }

    /// Returns all values as of one revision, in constant time. Later changes do not affect it.
    pub fn view(&self) -> Arc<CachedView<T>> {
        self.shared.view.load_full()
    }

    /// Returns the revision of the store that the content is equal to.
    pub fn revision(&self) -> i64 {
        self.shared.view.load().revision
    }

    /// Returns how stale the content is at most: it has every write that was acknowledged this long
    /// ago. A quorum confirms it twice a second.
    pub fn age(&self) -> Duration {
        let confirmed = self.shared.view.load().confirmed;
        self.client.now().saturating_since(confirmed)
    }

    /// Returns the error that has ended the updates, such as a lost permission or a member that has
    /// stopped; `None` while they go on.
    pub fn failure(&self) -> Option<Error> {
        self.shared.failure.get().cloned()
    }

    /// Waits until the content has reached a revision, for example that of the caller's own write.
    ///
    /// # Errors
    ///
    /// [`Error::TimedOut`] after the [timeout](Client::timeout) of the handle; the
    /// [failure](Self::failure) of the updates.
    pub fn at_least(&self, revision: i64) -> LazyRequest<Arc<CachedView<T>>> {
        let cached = self.clone();
        LazyRequest::new(self.client.runtime(), async move {
            let client = &cached.client;
            let deadline = client.now() + client.timeout();
            while cached.revision() < revision {
                if let Some(failure) = cached.failure() {
                    return Err(failure);
                }
                if client.now() >= deadline {
                    return Err(Error::TimedOut);
                }
                client.after(follow::POLL_INTERVAL / 2).await?;
            }
            Ok(cached.view())
        })
    }
}

impl<T> Clone for Cached<T> {
    fn clone(&self) -> Self {
        Self { client: self.client.clone(), shared: self.shared.clone(), _task: self._task.clone() }
    }
}

impl<T> std::fmt::Debug for Cached<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Cached").field(&self.shared.view.load()).finish()
    }
}
