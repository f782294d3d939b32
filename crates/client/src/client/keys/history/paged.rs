//! Items that are read page by page.

use std::iter::FusedIterator;
use std::task::{Context, Poll, ready};
use std::vec;

use quorate_runtime::time_slice::YieldPoint;

use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::streamed::Streamed;

/// Some items, and the way to request those after them.
pub(super) struct Page<T> {
    items: vec::IntoIter<T>,
    next: Option<PageRequest<T>>,
}

type PageRequest<T> = Box<dyn FnOnce() -> Pending<Page<T>> + Send>;

impl<T> Page<T> {
    pub(super) fn new(
        items: Vec<T>,
        next: Option<impl FnOnce() -> Pending<Self> + Send + 'static>,
    ) -> Self {
        Self { items: items.into_iter(), next: next.map(|next| Box::new(next) as PageRequest<T>) }
    }
}

/// Items that are read from the member a page at a time: a blocking iterator, or a stream through
/// [`Self::stream`]. It ends with its first error. A page has about 2 MiB.
#[must_use = "nothing is read until this is iterated"]
pub struct Paged<T> {
    page: Page<T>,
    point: YieldPoint,
    pending: Option<Pending<Page<T>>>,
}

impl<T> Paged<T> {
    pub(super) fn new(first: Pending<Page<T>>) -> Self {
        Self {
            page: Page { items: Vec::new().into_iter(), next: None },
            point: YieldPoint::default(),
            pending: Some(first),
        }
    }

    /// Requests the next page, unless that is in flight or there is none.
    fn request(&mut self) {
        if let Some(next) = self.page.next.take() {
            self.pending = Some(next());
        }
    }

    /// Looks for the next item without blocking, as [`Stream::poll_next`] does.
    ///
    /// # Errors
    ///
    /// The error that ends the items.
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        ready!(self.point.poll(context));
        if let Some(item) = self.page.items.next() {
            return Poll::Ready(Some(Ok(item)));
        }
        self.request();
        let Some(pending) = &mut self.pending else { return Poll::Ready(None) };
        let page = ready!(pending.poll_result(context));
        self.pending = None;
        self.page = page?;
        // Other tasks get their turn between two pages.
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }
}

impl<T> Iterator for Paged<T> {
    type Item = Result<T, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(item) = self.page.items.next() {
                return Some(Ok(item));
            }
            self.request();
            match self.pending.take()?.wait() {
                Ok(page) => self.page = page,
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

impl<T> FusedIterator for Paged<T> {}

impl<T> std::fmt::Debug for Paged<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Paged").finish_non_exhaustive()
    }
}
