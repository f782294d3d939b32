//! Waiting for events of the v2 store. The headers are sent immediately, the events when they
//! occur.

use std::convert::Infallible;
use std::future::ready;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt, stream};
use quorate::tree::{Tree, TreeWait};

use super::V2;
use super::answer::{self, Refusal};

/// The parameters of a wait.
#[derive(PartialEq, Debug)]
pub(super) struct Asked {
    pub(super) path: String,
    pub(super) recursive: bool,
    /// The first index of interest; 0 for the next event.
    pub(super) index: u64,
    /// Whether to stream all further events.
    pub(super) goes_on: bool,
}

/// Returns one event, or streams all events from the index on.
pub(super) async fn answer(v2: &V2, tree: &Tree, asked: Asked) -> Result<Response, Refusal> {
    let Asked { path, recursive, index, goes_on } = asked;
    let mut wait = TreeWait { path, recursive, index };
    if index == 0 {
        // There are no events at that index; the call only returns the current one.
        let ahead = TreeWait { index: u64::MAX, ..wait.clone() };
        wait.index = tree.peek(ahead).await.map_err(Refusal::of)?.index + 1;
    }
    let found = tree.peek(wait.clone()).await.map_err(Refusal::of)?;
    let headers = v2.headers(found.index).await;
    let first = found.event.map(|event| answer::event(&event, false));
    if let (Some(first), false) = (&first, goes_on) {
        return Ok((headers, first.clone()).into_response());
    }
    wait.index = found.next;
    // If the watch ends, as it does when the member stops, the response ends without an error,
    // which makes clients repeat the request.
    let later = tree.watch_from(wait).map_err(Refusal::of)?.stream();
    let later = later.take_while(|event| ready(event.is_ok()));
    let later = later.filter_map(|event| ready(event.ok()));
    let later = later.map(|event| answer::event(&event, false));
    let lines = stream::iter(first).chain(later).take(if goes_on { usize::MAX } else { 1 });
    let lines = lines.take_until(v2.closing.clone().begun()).map(Ok::<_, Infallible>);
    Ok((headers, Body::from_stream(lines)).into_response())
}
