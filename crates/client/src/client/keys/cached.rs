//! The keys of a prefix in memory, kept current in the background.

mod view;

use std::convert::Infallible;
use std::fmt::Display;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::generation::may_be_lost;
use quorate_types::Backoff;

pub use self::view::CachedView;
use crate::client::Client;
use crate::client::base::background::before;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
#[cfg(doc)]
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::confirmation::Confirmations;
use crate::client::keys::mirror::content::{MirrorContent, typed};
use crate::client::keys::mirror::{Mirror, MirrorUpdater, ValueParser, parser};
use crate::client::keys::request::Range;
use crate::client::keys::watch::follower::ProgressDemand;

impl Client {
    /// Returns a copy in memory of the keys with a prefix; see [`Cached`]. It needs no cluster yet.
    ///
    /// The keys are loaded in the background, however long an outage lasts. Until then reads fail
    /// with [`RecipeError::CacheNotLoaded`], and a replica that starts is not ready.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("config/color", "red").wait()?;
    /// let config = node.cache("config/");
    /// config.changed(0).wait()?;
    /// assert_eq!(*config.get("color")?.expect("it was put"), "red");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn cache(&self, prefix: impl Into<Bytes>) -> Cached {
        self.cache_with(prefix, copy_of)
    }

    /// Does the same as [`Self::cache`], and parses each value once, on a thread for application
    /// code. A panic counts as a value that cannot be parsed.
    pub fn cache_with<T: Send + Sync + 'static, E: Display>(
        &self,
        prefix: impl Into<Bytes>,
        parse: impl Fn(&[u8]) -> Result<T, E> + Send + 'static,
    ) -> Cached<T> {
        let (updater, demand) = updater_of(self, prefix.into(), parser(parse));
        Cached::of(Mirror::start(updater), demand)
    }

    /// Returns a copy as [`Self::cache`] does, once it is loaded.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("config/color", "red").wait()?;
    /// let config = node.cached("config/").wait()?;
    /// assert_eq!(*config.get("color")?.expect("it was put"), "red");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Self::range`] and [`Self::watch`].
    pub fn cached(&self, prefix: impl Into<Bytes>) -> LazyRequest<Cached> {
        self.cached_with(prefix, copy_of)
    }

    /// Returns a copy as [`Self::cache_with`] does, once it is loaded.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("sizes/pool", "8").wait()?;
    /// let parse = |value: &[u8]| String::from_utf8_lossy(value).parse::<u32>();
    /// let sizes = node.cached_with("sizes/", parse).wait()?;
    /// assert_eq!(sizes.get("pool")?.as_deref(), Some(&8));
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
        let parse = parser(parse);
        LazyRequest::new(self.runtime(), async move {
            let (updater, demand) = updater_of(&client, prefix, parse);
            Ok(Cached::of(Mirror::open(updater).await?, demand))
        })
    }
}

/// The keys of a prefix in memory. Reading them takes no lock and sends no request. A *name* is a
/// key without the prefix.
///
/// A background task applies the changes as they arrive, whole revisions at a time. If a
/// compaction overtakes it, it loads the keys again. Without a quorum the content stays, and its
/// [age](Self::age) grows. Clones share the content; the task ends when the last one is dropped.
///
/// A value that cannot be parsed raises the problem `bad_values`, and the last valid one of its key
/// stays. A new cache finds that in the history. Without one, reads of the key fail.
///
/// ```
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let config = node.cache("config/");
/// let revision = node.put("config/color", "red").wait()?.header.revision;
/// let view = config.at_least(revision).wait()?;
/// assert_eq!(view.iter().count(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Cached<T = Bytes> {
    mirror: Arc<Mirror>,
    confirmations: Arc<Confirmations>,
    demand: Arc<ProgressDemand>,
    values: PhantomData<Arc<T>>,
}

impl<T: Send + Sync + 'static> Cached<T> {
    fn of(mirror: Arc<Mirror>, demand: Arc<ProgressDemand>) -> Self {
        let confirmations = Confirmations::of(&mirror.client);
        Self { mirror, confirmations, demand, values: PhantomData }
    }

    /// Returns the last valid value of a name; `None` if there is no such key.
    ///
    /// # Errors
    ///
    /// Those of [`Self::view`] and [`CachedView::get`].
    pub fn get(&self, name: impl AsRef<[u8]>) -> Result<Option<Arc<T>>, Error> {
        Ok(self.mirror.current()?.get(name.as_ref())?.map(typed))
    }

    /// Returns all values as of one revision, in constant time. Later changes do not affect it.
    ///
    /// # Errors
    ///
    /// [`RecipeError::CacheNotLoaded`], and the [failure](Self::failure) of the updates.
    pub fn view(&self) -> Result<CachedView<T>, Error> {
        Ok(CachedView::new(Arc::clone(&*self.mirror.current()?)))
    }

    /// Returns the revision of the store that the content is equal to; 0 until it is loaded.
    pub fn revision(&self) -> i64 {
        self.mirror.last().revision
    }

    /// Returns how stale the content is at most: it has every write that was acknowledged this long
    /// ago. A quorum confirms all caches of a client together, twice a second. Until the content is
    /// loaded, it is [`Duration::MAX`].
    pub fn age(&self) -> Duration {
        let content = self.mirror.last();
        if !content.is_loaded() {
            return Duration::MAX;
        }
        let shared = self.confirmations.time_of(content.revision);
        self.mirror.client.now().saturating_since(content.confirmed.max(shared))
    }

    /// Returns the error that has ended the updates, such as a lost permission or a member that has
    /// stopped; `None` while they go on. From then on, reads fail with it.
    pub fn failure(&self) -> Option<Error> {
        self.mirror.failure()
    }

    /// Waits until a key has changed after a revision, such as that of an earlier view. With 0 it
    /// waits for the load. It also returns when the keys were loaded again. It has no timeout.
    ///
    /// ```
    /// # async fn example(routes: quorate::Cached) -> Result<(), quorate::Error> {
    /// let mut seen = 0;
    /// loop {
    ///     let view = routes.changed(seen).await?;
    ///     println!("{} routes", view.len());
    ///     seen = view.revision();
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The [failure](Self::failure) of the updates.
    pub fn changed(&self, after: i64) -> LazyRequest<CachedView<T>> {
        let mirror = self.mirror.clone();
        LazyRequest::new(mirror.client.runtime(), async move {
            mirror.until(&|content| content.changed > after).await.map(CachedView::new)
        })
    }

    /// Waits until the content has reached a revision, for example that of the caller's own write.
    ///
    /// # Errors
    ///
    /// [`Error::TimedOut`] after the [timeout](Client::timeout) of the handle; the
    /// [failure](Self::failure) of the updates; the error of [`Range::at_least`] for a revision
    /// that was lost.
    pub fn at_least(&self, revision: i64) -> LazyRequest<CachedView<T>> {
        let Self { mirror, demand, .. } = self.clone();
        LazyRequest::new(mirror.client.runtime(), async move {
            reach(&mirror, &demand, revision).await.map(CachedView::new)
        })
    }
}

fn updater_of(
    client: &Client,
    prefix: Bytes,
    parse: ValueParser,
) -> (MirrorUpdater, Arc<ProgressDemand>) {
    let demand = Arc::<ProgressDemand>::default();
    (MirrorUpdater::of_prefix(client, prefix, parse, demand.clone()), demand)
}

/// Copies a value, so that it does not keep the memory of its neighbours.
fn copy_of(value: &[u8]) -> Result<Bytes, Infallible> {
    Ok(Bytes::copy_from_slice(value))
}

async fn reach(
    mirror: &Mirror,
    demand: &ProgressDemand,
    revision: i64,
) -> Result<Arc<MirrorContent>, Error> {
    let client = &mirror.client;
    let deadline = client.now() + client.timeout();
    let mut backoff = Backoff::new(DEMAND_PAUSE_FIRST, Duration::MAX);
    let has_reached = |content: &MirrorContent| content.revision >= revision;
    loop {
        let until = deadline.min(client.now() + backoff.next_pause());
        match before(client, until, mirror.until(&has_reached)).await? {
            Some(Ok(content)) if may_be_lost(revision, content.revision) => {
                client.range(Range::header_only().at_least(revision)).await?;
                return Ok(content);
            }
            Some(result) => return result,
            None if client.now() >= deadline => return Err(Error::TimedOut),
            // The revision may be that of another key.
            None => demand.raise(client),
        }
    }
}

impl<T> Clone for Cached<T> {
    fn clone(&self) -> Self {
        Self {
            mirror: self.mirror.clone(),
            confirmations: self.confirmations.clone(),
            demand: self.demand.clone(),
            values: PhantomData,
        }
    }
}

impl<T> std::fmt::Debug for Cached<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let revision = self.mirror.last().revision;
        f.debug_struct("Cached").field("revision", &revision).finish_non_exhaustive()
    }
}

/// A change of the prefix usually arrives within this time, and then needs no request.
const DEMAND_PAUSE_FIRST: Duration = Duration::from_millis(5);
