//! Ranges as plain keys and values.

use std::iter::FusedIterator;
use std::task::{Context, Poll, ready};
use std::vec;

use quorate_kv_api::{KeyValue, RangeResponse};
use quorate_runtime::time_slice::YieldPoint;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::streamed::Streamed;
use crate::client::keys::range_parts::RangeParts;
use crate::client::keys::request::Range;

impl Client {
    /// Reads the keys of a range with their values, all at once. The result must fit into memory;
    /// see [`Self::scan`] for larger ranges.
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node, Range};
    /// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.put("hosts/a", "10.0.0.1").wait()?;
    /// for host in node.list(Range::prefix("hosts/")).wait()? {
    ///     assert_eq!(&host.value[..], b"10.0.0.1");
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::range`].
    pub fn list(&self, range: impl Into<Range>) -> Pending<Vec<KeyValue>> {
        self.range(range.into().without_count()).then(|response| Ok(response.kvs))
    }

    /// Reads the keys of a range with their values one after the other, all at one revision and
    /// with bounded memory, however many they are.
    ///
    /// ```
    /// use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("hosts/a", "10.0.0.1").wait()?;
    /// let first = node.scan(Range::all()).next().expect("there is a key")?;
    /// assert_eq!(&first.key[..], b"hosts/a");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Self::range_parts`], as the last item.
    pub fn scan(&self, range: impl Into<Range>) -> Scan {
        Scan {
            parts: self.range_parts(range.into().without_count()),
            begun: Vec::new().into_iter(),
            point: YieldPoint::default(),
        }
    }
}

/// The keys of a range, one after the other: a blocking iterator, or a stream through
/// [`Self::stream`]. See [`Client::scan`]. It ends with its first error.
///
/// ```
/// use quorate::{Config, MemoryData, Node, Range};
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// for i in 0..100 {
///     node.put(format!("row/{i:02}"), "x").wait()?;
/// }
/// let keys = node.scan(Range::prefix("row/")).map(|row| Ok(row?.key));
/// assert_eq!(keys.collect::<Result<Vec<_>, quorate::Error>>()?.len(), 100);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Scan {
    parts: RangeParts,
    point: YieldPoint,
    begun: vec::IntoIter<KeyValue>,
}

impl Scan {
    fn begin(&mut self, part: RangeResponse) {
        self.begun = part.kvs.into_iter();
    }

    /// Looks for the next key without blocking, as [`Stream::poll_next`] does.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let mut rows = node.scan(quorate::Range::all());
    /// let next = std::future::poll_fn(|context| rows.poll_next(context));
    /// assert_eq!(&pollster::block_on(next).expect("there is a key")?.key[..], b"k");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Client::range_parts`].
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<KeyValue, Error>>> {
        if self.begun.len() > 0 {
            ready!(self.point.poll(context));
        }
        loop {
            if let Some(kv) = self.begun.next() {
                return Poll::Ready(Some(Ok(kv)));
            }
            match ready!(self.parts.poll_next(context)) {
                Some(Ok(part)) => self.begin(part),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    ///
    /// ```
    /// use std::pin::Pin;
    /// use futures_core::Stream;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let mut rows = node.scan(quorate::Range::all()).stream();
    /// let next = std::future::poll_fn(|context| Pin::new(&mut rows).poll_next(context));
    /// assert_eq!(&pollster::block_on(next).expect("there is a key")?.key[..], b"k");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }
}

impl Iterator for Scan {
    type Item = Result<KeyValue, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(kv) = self.begun.next() {
                return Some(Ok(kv));
            }
            match self.parts.next()? {
                Ok(part) => self.begin(part),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

impl FusedIterator for Scan {}
