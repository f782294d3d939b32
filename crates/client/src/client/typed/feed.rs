//! All values of a collection, and then each of their changes.

use std::marker::PhantomData;
use std::task::{Context, Poll, ready};

use serde::de::DeserializeOwned;

use super::{Encoding, Entry, Json, Typed, ValueDecoder};
#[cfg(doc)]
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::streamed::Streamed;
use crate::client::keys::watch::feed::KeyFeed;
use crate::client::keys::watch::follower::KeyUpdate;

/// An item of a [`Feed`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedUpdate<T> {
    /// The feed begins, or begins again: forget all values. A `Put` of each value follows.
    Reset,
    /// The value exists, or was put.
    Put(Entry<T>),
    /// The value was deleted, or has expired.
    Deleted {
        /// The name of the value.
        name: String,
        /// The revision of the deletion.
        revision: i64,
    },
    /// The updates since the last `Reset` give exactly the values of this revision. It follows all
    /// values, and then each batch of changes. No transaction is split by it.
    Reached {
        /// The revision.
        revision: i64,
    },
}

/// All values of a collection, and then each change once and in order, without a gap: a blocking
/// iterator, or a stream through [`Self::stream`]. See [`Typed::follow`].
///
/// It waits while the cluster cannot be reached. If it has fallen behind the history that is kept,
/// it begins again with [`FeedUpdate::Reset`]. It holds one part of the values in memory at a time.
///
/// A value that cannot be decoded is returned as [`Error::Malformed`] in place of its `Put`, and
/// the feed continues after it. Any other error is the last item.
pub struct Feed<T, E = Json> {
    keys: KeyFeed,
    reader: ValueDecoder<E>,
    values: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned + 'static, E: Encoding> Typed<T, E> {
    /// Returns all values, sorted by name, and then each change; see [`Feed`].
    ///
    /// ```
    /// use quorate::typed::FeedUpdate;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let scores = node.typed::<u32>("scores/");
    /// scores.put("red", &3).wait()?;
    /// let mut view = std::collections::BTreeMap::new();
    /// for update in scores.follow() {
    ///     match update? {
    ///         FeedUpdate::Reset => view.clear(),
    ///         FeedUpdate::Put(entry) => drop(view.insert(entry.name, entry.value)),
    ///         FeedUpdate::Deleted { name, .. } => drop(view.remove(&name)),
    ///         FeedUpdate::Reached { .. } => break,
    ///     }
    /// }
    /// assert_eq!(view["red"], 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As items: [`Error::Malformed`], the limits of watches, and the other errors of
    /// [`Client::watch`] that do not pass.
    pub fn follow(&self) -> Feed<T, E> {
        self.follow_prefix("")
    }

    /// Does the same for the values whose names begin with `prefix`.
    ///
    /// # Errors
    ///
    /// As [`Self::follow`].
    pub fn follow_prefix(&self, prefix: &str) -> Feed<T, E> {
        let keys = KeyFeed::new(&self.client, self.key(prefix));
        Feed { keys, reader: self.reader(), values: PhantomData }
    }
}

impl<T: DeserializeOwned, E: Encoding> Feed<T, E> {
    /// Looks for the next update without blocking, as [`Stream::poll_next`] does.
    ///
    /// # Errors
    ///
    /// As [`Typed::follow`].
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<FeedUpdate<T>, Error>>> {
        let update = ready!(self.keys.poll_next(context));
        Poll::Ready(update.map(|update| self.read(update?)))
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }

    fn read(&self, update: KeyUpdate) -> Result<FeedUpdate<T>, Error> {
        Ok(match update {
            KeyUpdate::Reset(_) => FeedUpdate::Reset,
            KeyUpdate::Put(kv) => FeedUpdate::Put(self.reader.read(kv)?),
            KeyUpdate::Delete(kv) => {
                let revision = kv.mod_revision;
                FeedUpdate::Deleted { name: self.reader.name(&kv.key, revision)?, revision }
            }
            KeyUpdate::Reached(revision) => FeedUpdate::Reached { revision },
        })
    }
}

impl<T: DeserializeOwned, E: Encoding> Iterator for Feed<T, E> {
    type Item = Result<FeedUpdate<T>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let update = self.keys.wait()?;
        Some(update.and_then(|update| self.read(update)))
    }
}

impl<T, E> std::fmt::Debug for Feed<T, E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Feed").finish_non_exhaustive()
    }
}
