//! Objects created by a request, which are removed again if the caller gives up.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use crate::client::base::error::Error;
use crate::client::base::pending::Pending;

/// An object that can be removed again.
pub(crate) trait TakeBack<A> {
    /// Removes the object in the background, after the request that creates it has completed: an
    /// earlier deletion would have no effect. With `None`, that request has completed already.
    fn take_back(&mut self, making: Option<Pending<A>>);
}

/// Waits for the request that creates an object, and returns the object with the response. If the
/// request fails, or if this is dropped halfway, the object is removed, because it may have been
/// created nevertheless.
pub(crate) struct CreationWait<T: TakeBack<A>, A> {
    thing: Option<T>,
    request: Option<Pending<A>>,
}

impl<T: TakeBack<A>, A> CreationWait<T, A> {
    pub(crate) fn new(thing: T, request: Pending<A>) -> Self {
        Self { thing: Some(thing), request: Some(request) }
    }
}

impl<T: TakeBack<A> + Unpin, A: Unpin> Future for CreationWait<T, A> {
    type Output = Result<(T, A), Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let request = self.request.as_mut().expect("not polled after its end");
        let response = ready!(request.poll_result(context));
        self.request = None;
        Poll::Ready(response.map(|response| {
            let thing = self.thing.take().expect("not polled after its end");
            (thing, response)
        }))
    }
}

impl<T: TakeBack<A>, A> Drop for CreationWait<T, A> {
    fn drop(&mut self) {
        if let Some(mut thing) = self.thing.take() {
            thing.take_back(self.request.take());
        }
    }
}
