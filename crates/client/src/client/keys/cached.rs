//! The keys of a prefix in memory, kept current in the background.

mod view;

use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::generation::may_be_lost;
use quorate_types::{Backoff, Instant};

pub use self::view::CachedView;
use crate::client::Client;
use crate::client::base::background::before;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::keys::confirmation::Confirmations;
use crate::client::keys::mirror::{Mirror, ValueParser, parser};
use crate::client::keys::request::Range;
use crate::client::keys::watch::follower::{
    KeyFollower, KeyUpdate, ProgressDemand, ProgressTracker,
};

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
        let parse = parser(parse);
        LazyRequest::new(self.runtime(), async move {
            let confirmations = Confirmations::of(&client);
            let demand = Arc::<ProgressDemand>::default();
            let mut follower = KeyFollower::of_prefix(&client, prefix.clone());
            follower.progress = Some(ProgressTracker::new(confirmations.clone(), demand.clone()));
            let derive = derive_views(prefix.len(), confirmations.clone(), parse);
            let views = Arc::new(Mirror::open(client, follower, derive).await?);
            Ok(Cached { views, confirmations, demand })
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
/// ```
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let config = node.cached("config/").wait()?;
/// let revision = node.put("config/color", "red").wait()?.header.revision;
/// let view = config.at_least(revision).wait()?;
/// assert_eq!(view.iter().count(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Cached<T = Bytes> {
    views: Arc<Mirror<CachedView<T>>>,
    confirmations: Arc<Confirmations>,
    demand: Arc<ProgressDemand>,
}

impl<T: Send + Sync + 'static> Cached<T> {
    /// Returns the value of a name.
    pub fn get(&self, name: impl AsRef<[u8]>) -> Option<Arc<T>> {
        self.views.value().values.get(name.as_ref()).cloned()
    }

    /// Returns all values as of one revision, in constant time. Later changes do not affect it.
    pub fn view(&self) -> Arc<CachedView<T>> {
        Arc::clone(&self.views.value())
    }

    /// Returns the revision of the store that the content is equal to.
    pub fn revision(&self) -> i64 {
        self.views.value().revision
    }

    /// Returns how stale the content is at most: it has every write that was acknowledged this long
    /// ago. A quorum confirms all caches of a client together, twice a second.
    pub fn age(&self) -> Duration {
        let view = self.views.value();
        let shared = self.confirmations.time_of(view.revision);
        self.views.client.now().saturating_since(view.confirmed.max(shared))
    }

    /// Returns the error that has ended the updates, such as a lost permission or a member that has
    /// stopped; `None` while they go on.
    pub fn failure(&self) -> Option<Error> {
        self.views.failure()
    }

    /// Waits until the content has reached a revision, for example that of the caller's own write.
    ///
    /// # Errors
    ///
    /// [`Error::TimedOut`] after the [timeout](Client::timeout) of the handle; the
    /// [failure](Self::failure) of the updates; the error of [`Range::at_least`] for a revision
    /// that was lost.
    pub fn at_least(&self, revision: i64) -> LazyRequest<Arc<CachedView<T>>> {
        let Self { views, demand, .. } = self.clone();
        LazyRequest::new(views.client.runtime(), async move {
            let client = &views.client;
            let deadline = client.now() + client.timeout();
            let mut backoff = Backoff::new(DEMAND_PAUSE_FIRST, Duration::MAX);
            loop {
                let pause = backoff.next_pause();
                let reached = views.until(|view| view.revision >= revision);
                match before(client, deadline.min(client.now() + pause), reached).await? {
                    Some(Ok(view)) if may_be_lost(revision, view.revision) => {
                        client.range(Range::header_only().at_least(revision)).await?;
                        return Ok(view);
                    }
                    Some(result) => return result,
                    None if client.now() >= deadline => return Err(Error::TimedOut),
                    // The revision may be that of another key.
                    None => demand.raise(client),
                }
            }
        })
    }
}

/// Returns a function that builds a view, and returns it at the end of each revision.
fn derive_views<T>(
    prefix_size: usize,
    confirmations: Arc<Confirmations>,
    parse: ValueParser<T>,
) -> impl FnMut(KeyUpdate) -> Option<CachedView<T>> {
    let mut draft = CachedView::empty(Instant::ZERO);
    move |update| {
        match update {
            KeyUpdate::Reset(asked) => draft = CachedView::empty(asked),
            KeyUpdate::Put(kv) => draft.set(&kv.key[prefix_size..], Some(parse(&kv.value))),
            KeyUpdate::Delete(kv) => draft.set(&kv.key[prefix_size..], None),
            KeyUpdate::Reached(revision) => {
                draft.revision = revision;
                draft.confirmed = draft.confirmed.max(confirmations.time_of(revision));
                return Some(draft.copy());
            }
        }
        None
    }
}

impl<T> Clone for Cached<T> {
    fn clone(&self) -> Self {
        Self {
            views: self.views.clone(),
            confirmations: self.confirmations.clone(),
            demand: self.demand.clone(),
        }
    }
}

impl<T> std::fmt::Debug for Cached<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Cached").field(&self.views.value()).finish()
    }
}

/// A change of the prefix usually arrives within this time, and then needs no request.
const DEMAND_PAUSE_FIRST: Duration = Duration::from_millis(5);
