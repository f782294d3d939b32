//! Large ranges in parts.

use std::iter::FusedIterator;
use std::task::{Context, Poll, ready};

use quorate_kv_api::{KvError, RangeResponse, key_after};

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::streamed::Streamed;
use crate::client::keys::request::Range;
use crate::client::keys::span::KeyOrder;

impl Client {
    /// Reads a large range in parts, all at one revision and with bounded memory.
    ///
    /// The range may have a limit and a revision, and may be sorted by descending keys.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("row/1", "x").wait()?;
    /// let mut parts = node.range_parts(Range::prefix("row/"));
    /// assert_eq!(parts.next().unwrap()?.kvs.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returned as the last item:
    ///
    /// - [`KvError::UnorderedStream`] if the range is sorted by something else than its keys, or
    ///   filters by revision.
    /// - [`KvError::Compacted`] if the revision was compacted before all parts were read.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn range_parts(&self, range: impl Into<Range>) -> RangeParts {
        RangeParts::new(self.clone(), range.into())
    }
}

/// A large range in parts: a blocking iterator of responses, or a stream through [`Self::stream`].
/// See [`Client::range_parts`].
///
/// All parts are read at the revision of the first, and the keys are sorted over all parts. In each
/// response, `more` says whether another part follows; only the last response has the `count` of
/// all keys. The iterator ends with its first error, for example [`KvError::Compacted`] if the
/// revision was compacted in the meantime.
///
/// ```
/// use quorate::{Config, MemoryData, Node, Range};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// for i in 0..2_500 {
///     node.put(format!("row/{i:05}"), "x").wait()?;
/// }
/// let mut count = 0;
/// for part in node.range_parts(Range::prefix("row/")) {
///     count += part?.kvs.len();
/// }
/// assert_eq!(count, 2_500);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct RangeParts {
    client: Client,
    /// The part of the range that was not read yet.
    range: Range,
    /// The number of keys left until the limit; `None` without a limit.
    left: Option<i64>,
    /// The number of keys read so far.
    given: i64,
    part: i64,
    pending: Option<Pending<RangeResponse>>,
    ended: bool,
}

impl RangeParts {
    /// Looks for the next item without blocking, as [`Stream::poll_next`] does.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let mut parts = node.range_parts(quorate::Range::all());
    /// let next = std::future::poll_fn(|context| parts.poll_next(context));
    /// assert_eq!(pollster::block_on(next).expect("there is a part")?.kvs.len(), 1);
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
    ) -> Poll<Option<Result<RangeResponse, Error>>> {
        let Some(pending) = self.pending() else { return Poll::Ready(None) };
        let response = ready!(pending.poll_result(context));
        Poll::Ready(Some(self.accept(response)))
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    ///
    /// ```
    /// use std::pin::Pin;
    /// use futures_core::Stream;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let mut parts = node.range_parts(quorate::Range::all()).stream();
    /// let next = std::future::poll_fn(|context| Pin::new(&mut parts).poll_next(context));
    /// assert_eq!(pollster::block_on(next).expect("there is a part")?.count, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }

    pub(crate) fn new(client: Client, range: Range) -> Self {
        let left = (range.request.limit > 0).then_some(range.request.limit);
        let refused = refusal(&range);
        let pending = refused.map(|cause| Pending::ready(Err(cause.into())));
        Self { client, range, left, given: 0, part: PART_FIRST, pending, ended: false }
    }

    /// Returns the request for the next part, after sending it if necessary; `None` at the end.
    pub(crate) fn pending(&mut self) -> Option<&mut Pending<RangeResponse>> {
        if self.ended {
            return None;
        }
        let client = &self.client;
        let range = &mut self.range;
        range.request.limit = self.left.map_or(self.part, |left| left.min(self.part));
        // Only the part that reaches the limit has to count the keys beyond it.
        let is_counted = self.left.is_some_and(|left| left <= self.part);
        Some(self.pending.get_or_insert_with(|| {
            if is_counted || range.request.count_only {
                client.range(range.clone())
            } else {
                client.range(range.clone().without_count())
            }
        }))
    }

    /// Prepares the request for the part after this one.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M114, M106))]
    fn accept(&mut self, reply: Result<RangeResponse, Error>) -> Result<RangeResponse, Error> {
        self.pending = None;
        let mut response = reply.inspect_err(|_| self.ended = true)?;
        let order = KeyOrder::of(&self.range).expect("other ranges are refused");
        let request = &mut self.range.request;
        if request.count_only {
            self.ended = true;
            return Ok(response);
        }
        let size: usize = response.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        self.part = next_part(self.part, size);
        let came = response.kvs.len() as i64;
        self.left = self.left.map(|left| left - came);
        let count = self.given + response.count;
        self.given += came;
        let wants_more = self.left != Some(0);
        match response.kvs.last() {
            Some(last) if response.more && wants_more => {
                request.revision = match request.revision {
                    ..=0 => response.header.revision,
                    pinned => pinned,
                };
                // This member has reached that revision, so its own state suffices.
                request.serializable = true;
                self.range.at_least = None;
                self.range.by_clock = false;
                match order {
                    KeyOrder::Ascending => request.key = key_after(&last.key),
                    // A smaller key follows, so this one is not the range end that means "no end".
                    KeyOrder::Descending => request.range_end = last.key.clone(),
                }
                response.count = 0;
            }
            _ => {
                self.ended = true;
                response.count = count;
            }
        }
        Ok(response)
    }
}

/// Returns the error for a range that cannot be read in parts.
fn refusal(range: &Range) -> Option<KvError> {
    (KeyOrder::of(range).is_none() || range.is_filtered()).then_some(KvError::UnorderedStream)
}

/// Returns the number of keys of the next part, after a part of `part` keys took `size` bytes.
fn next_part(part: i64, size: usize) -> i64 {
    if size < PART_SIZE / 2 {
        (part * 2).min(PART_MAX)
    } else if size > PART_SIZE * 2 {
        (part / 2).max(1)
    } else {
        part
    }
}

impl Iterator for RangeParts {
    type Item = Result<RangeResponse, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.pending()?;
        let response = self.pending.take()?.wait();
        Some(self.accept(response))
    }
}

impl FusedIterator for RangeParts {}

impl std::fmt::Debug for RangeParts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RangeParts").field("range", &self.range).finish_non_exhaustive()
    }
}

/// The number of keys in the first part. Parts grow while they are small.
const PART_FIRST: i64 = 10;

/// The maximum number of keys in a part, even if they are tiny.
const PART_MAX: i64 = 10_000;

/// The approximate size of the keys and values of a part, in bytes.
const PART_SIZE: usize = 1 << 20;
