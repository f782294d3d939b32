//! Conversion of blocking iterators into streams.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;

/// The method with which an iterator of this crate looks for its next item without blocking.
type PollNext<I> = fn(&mut I, &mut Context<'_>) -> Poll<Option<<I as Iterator>::Item>>;

/// An iterator of this crate as a [`Stream`], which can be awaited on any runtime. Every blocking
/// iterator has a method `stream` that returns one. Iterator and stream are different types, so
/// that `next` is never ambiguous, whatever traits are in scope.
///
/// ```
/// use std::pin::Pin;
/// use futures_core::Stream;
/// use quorate::{Config, MemoryData, Node, Watch};
///
/// async fn next<S: Stream + Unpin>(stream: &mut S) -> Option<S::Item> {
///     std::future::poll_fn(|context| Pin::new(&mut *stream).poll_next(context)).await
/// } // that of `futures` or `tokio-stream` in an application
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let first = pollster::block_on(async {
///     let mut events = node.watch(Watch::prefix("job/")).await?.into_events().stream();
///     node.put("job/1", "begun").await?;
///     next(&mut events).await.expect("a watch goes on")
/// })?;
/// assert_eq!(&first.kv.key[..], b"job/1");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Streamed<I: Iterator> {
    iterator: I,
    poll_next: PollNext<I>,
}

impl<I: Iterator> Streamed<I> {
    #[doc(hidden)]
    pub fn new(iterator: I, poll_next: PollNext<I>) -> Self {
        Self { iterator, poll_next }
    }

    /// Returns the underlying iterator, for its query methods.
    ///
    /// ```
    /// use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let stream = node.watch(Watch::all().from_revision(2)).wait()?.stream();
    /// assert_eq!(stream.get_ref().next_revision(), 2);
    /// assert_eq!(stream.into_inner().next_revision(), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn get_ref(&self) -> &I {
        &self.iterator
    }

    /// Converts the stream back into the iterator. No items are lost. See the example of
    /// [`Self::get_ref`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let stream = node.leader_changes().stream();
    /// assert!(stream.into_inner().next().is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn into_inner(self) -> I {
        self.iterator
    }
}

impl<I: Iterator + Unpin> Stream for Streamed<I> {
    type Item = I::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<I::Item>> {
        let poll_next = self.poll_next;
        poll_next(&mut self.iterator, context)
    }
}

impl<I: Iterator + std::fmt::Debug> std::fmt::Debug for Streamed<I> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Streamed").field(&self.iterator).finish()
    }
}
