//! The changes of typed values.

use std::marker::PhantomData;
use std::task::{Context, Poll, ready};

use quorate_kv_api::{Event, EventType};
use serde::de::DeserializeOwned;

use super::{Encoding, Entry, Json, ValueDecoder};
use crate::client::base::error::Error;
use crate::client::base::streamed::Streamed;
use crate::client::keys::watch::Events;

/// A change of a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change<T> {
    /// The value was put.
    Put(Entry<T>),
    /// The value was deleted.
    Deleted {
        /// The name of the value.
        name: String,
        /// The revision of the deletion.
        revision: i64,
    },
}

/// All changes of the values of a [`Typed`](super::Typed), each delivered once and in order: a
/// blocking iterator, or a stream through [`Self::stream`].
///
/// A value that cannot be decoded is returned as [`Error::Malformed`], and the changes continue
/// after it. Any other error is the last item.
///
/// ```
/// use quorate::typed::Change;
/// use quorate::{Config, MemoryData, Node};
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let sizes = node.typed::<u64>("sizes/");
/// let mut changes = sizes.watch().wait()?;
/// sizes.put("pool", &8).wait()?;
/// assert!(matches!(changes.next(), Some(Ok(Change::Put(entry))) if entry.value == 8));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Changes<T, E = Json> {
    events: Events,
    reader: ValueDecoder<E>,
    values: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned, E: Encoding> Changes<T, E> {
    pub(super) fn new(events: Events, reader: ValueDecoder<E>) -> Self {
        Self { events, reader, values: PhantomData }
    }

    fn read(&self, event: Result<Event, Error>) -> Result<Change<T>, Error> {
        let event = event?;
        match event.kind() {
            EventType::Put => self.reader.read(event.kv).map(Change::Put),
            EventType::Delete => {
                let revision = event.revision();
                Ok(Change::Deleted { name: self.reader.name(&event.kv.key, revision)?, revision })
            }
        }
    }

    /// Looks for the next change without blocking, as [`Stream::poll_next`] does.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// let mut changes = sizes.watch().wait()?;
    /// sizes.put("pool", &8).wait()?;
    /// let next = std::future::poll_fn(|context| changes.poll_next(context));
    /// assert!(pollster::block_on(next).expect("a watch goes on").is_ok());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] for a value that cannot be decoded, and the errors of a
    /// [`Watcher`](crate::Watcher).
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Change<T>, Error>>> {
        let event = ready!(self.events.poll_next(context));
        Poll::Ready(event.map(|event| self.read(event)))
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }
}

impl<T: DeserializeOwned, E: Encoding> Iterator for Changes<T, E> {
    type Item = Result<Change<T>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let event = self.events.next()?;
        Some(self.read(event))
    }
}

impl<T, E> std::fmt::Debug for Changes<T, E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Changes").field("events", &self.events).finish_non_exhaustive()
    }
}
