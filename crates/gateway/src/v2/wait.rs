//! Waiting for events of the v2 store. The headers are sent immediately, the events when they
//! occur.

use std::convert::Infallible;
use std::future::ready;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt, stream};
use quorate::v2::{V2Store, V2Wait};

use super::V2Handler;
use super::response::{self, ErrorJson};

/// The parameters of a wait.
#[derive(PartialEq, Debug)]
pub(super) struct WaitRequest {
    pub(super) path: String,
    pub(super) recursive: bool,
    /// The first index of interest; 0 for the next event.
    pub(super) index: u64,
    /// Whether to stream all further events.
    pub(super) goes_on: bool,
}

/// Returns one event, or streams all events from the index on.
pub(super) async fn respond(
    v2: &V2Handler,
    store: &V2Store,
    asked: WaitRequest,
) -> Result<Response, ErrorJson> {
    let WaitRequest { path, recursive, index, goes_on } = asked;
    let mut wait = V2Wait { path, recursive, index };
    if index == 0 {
        // There are no events at that index; the call only returns the current one.
        let ahead = V2Wait { index: u64::MAX, ..wait.clone() };
        wait.index = store.peek(ahead).await.map_err(ErrorJson::of)?.index + 1;
    }
    let found = store.peek(wait.clone()).await.map_err(ErrorJson::of)?;
    let headers = v2.headers(found.index).await;
    let first = found.event.map(|event| response::event(&event, false));
    if let (Some(first), false) = (&first, goes_on) {
        return Ok((headers, first.clone()).into_response());
    }
    wait.index = found.next;
    // If the watch ends, as it does when the member stops, the response ends without an error,
    // which makes clients repeat the request.
    let later = store.watch_from(wait).map_err(ErrorJson::of)?.stream();
    let later = later.take_while(|event| ready(event.is_ok()));
    let later = later.filter_map(|event| ready(event.ok()));
    let later = later.map(|event| response::event(&event, false));
    let lines = stream::iter(first).chain(later).take(if goes_on { usize::MAX } else { 1 });
    let lines = lines.take_until(v2.closing.clone().begun()).map(Ok::<_, Infallible>);
    Ok((headers, Body::from_stream(lines)).into_response())
}
