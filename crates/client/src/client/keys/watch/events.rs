//! The events of a watch, one by one.

use std::borrow::BorrowMut;
use std::iter::FusedIterator;
use std::task::{Context, Poll, ready};

use quorate_kv_api::Event;

use super::{WatchResponse, Watcher};
use crate::client::base::error::Error;
use crate::client::base::streamed::Streamed;

/// The single events of a [`Watcher`]: a blocking iterator, or a stream through [`Self::stream`].
/// See [`Watcher::events`] and [`Watcher::into_events`].
#[derive(Debug)]
pub struct Events<W = Watcher>(pub(super) W);

impl<W: BorrowMut<Watcher>> Events<W> {
    /// Takes the next event of the current response; `None` if there is none.
    fn of_begun(&mut self) -> Option<Event> {
        let begun = &mut self.0.borrow_mut().begun;
        let response = begun.as_mut()?;
        let event = response.events.pop();
        if response.events.is_empty() {
            *begun = None;
        }
        event
    }

    /// Accepts the next response, to be returned event by event.
    fn begin(&mut self, mut response: WatchResponse) {
        response.events.reverse();
        self.0.borrow_mut().begun = (!response.events.is_empty()).then_some(response);
    }

    /// Looks for the next event without blocking, as [`Stream::poll_next`] does.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut events = node.watch(Watch::all()).wait()?.into_events();
    /// node.put("a", "1").wait()?;
    /// let next = std::future::poll_fn(|context| events.poll_next(context));
    /// assert!(pollster::block_on(next).is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The error that ends the watch; see [`Watcher`].
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Event, Error>>> {
        if self.0.borrow_mut().begun.is_some() {
            ready!(self.0.borrow_mut().point.poll(context));
        }
        loop {
            if let Some(event) = self.of_begun() {
                return Poll::Ready(Some(Ok(event)));
            }
            match ready!(self.0.borrow_mut().poll_next(context)) {
                Some(Ok(response)) => self.begin(response),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }
}

impl Events {
    /// Converts this back into a watcher of whole responses, which continues with the next event.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let events = node.watch(Watch::all().from_revision(7)).wait()?.into_events();
    /// assert_eq!(events.into_inner().next_revision(), 7);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn into_inner(self) -> Watcher {
        self.0
    }
}

impl<W: BorrowMut<Watcher>> Iterator for Events<W> {
    type Item = Result<Event, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(event) = self.of_begun() {
                return Some(Ok(event));
            }
            match self.0.borrow_mut().next()? {
                Ok(response) => self.begin(response),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

impl<W: BorrowMut<Watcher>> FusedIterator for Events<W> {}
