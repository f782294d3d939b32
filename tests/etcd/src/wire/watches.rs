//! All watches of a client, on one stream.

use std::collections::{BTreeMap, VecDeque};

use quorate_kv_api::Event;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use super::{Wire, connect};
use crate::watch::{
    WatchCancelRequest, WatchCreateRequest, WatchLog, WatchRequest, WatchResponse, over,
};

/// An open stream.
pub(super) struct Watches {
    requests: UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    /// Responses for other watches, received while waiting for one.
    held: VecDeque<WatchResponse>,
    /// Ids of the server, by our numbers.
    ids: BTreeMap<u64, i64>,
}

impl Watches {
    /// Opens a stream with its first watch.
    pub(super) fn open(wire: &Wire, request: WatchRequest) -> Result<Self, Status> {
        let channel = match &wire.endpoint {
            // Watches that are not read would block the other calls of their connection.
            Some(endpoint) => connect(endpoint, &wire.runtime),
            None => wire.calls.clone(),
        };
        let (requests, sent) = unbounded_channel();
        // The server only responds after the first request.
        requests.send(request).map_err(|_| ended())?;
        let sent = UnboundedReceiverStream::new(sent);
        let responses = wire.stream(channel, "Watch/Watch", sent)?;
        Ok(Self { requests, responses, held: VecDeque::new(), ids: BTreeMap::new() })
    }

    pub(super) fn ask(&self, request: WatchRequest) -> Result<(), Status> {
        self.requests.send(request).map_err(|_| ended())
    }

    /// Returns the outcome of the last requested watch.
    pub(super) fn begun(&mut self, wire: &Wire, number: u64) -> Result<WatchLog, Status> {
        let first = self.next(wire, |response| response.created)?;
        if first.canceled {
            return Ok(over(&first));
        }
        if self.ids.values().any(|id| *id == first.watch_id) {
            return Err(Status::internal(format!("two watches are called {}", first.watch_id)));
        }
        self.ids.insert(number, first.watch_id);
        Ok(WatchLog::Began)
    }

    /// Ends a watch once it has received an event of `revision`.
    pub(super) fn end(
        &mut self,
        wire: &Wire,
        number: u64,
        revision: i64,
    ) -> Result<WatchLog, Status> {
        let id = self.ids.remove(&number).ok_or_else(|| Status::internal("no such watch"))?;
        let mut events: Vec<Event> = Vec::new();
        while events.last().is_none_or(|event| event.revision() < revision) {
            let response = self.next(wire, |response| response.watch_id == id)?;
            if response.canceled {
                return Ok(over(&response));
            }
            events.extend(response.events);
        }
        let cancel_request = Some(WatchCancelRequest { watch_id: id });
        self.ask(WatchRequest { cancel_request, ..Default::default() })?;
        let last = self.next(wire, |response| response.watch_id == id)?;
        if !last.canceled || !last.events.is_empty() || last.compact_revision != 0 {
            return Err(Status::internal(format!("a watch that is cancelled says {last:?}")));
        }
        Ok(WatchLog::Events(events))
    }

    /// Returns the next response that is `wanted`; earlier ones are kept.
    fn next(
        &mut self,
        wire: &Wire,
        wanted: impl Fn(&WatchResponse) -> bool,
    ) -> Result<WatchResponse, Status> {
        if let Some(index) = self.held.iter().position(&wanted) {
            return Ok(self.held.remove(index).expect("it is there"));
        }
        loop {
            let response = wire.next(&mut self.responses)?;
            if wanted(&response) {
                return Ok(response);
            }
            self.held.push_back(response);
        }
    }
}

/// Returns the request that begins a watch.
pub(super) fn create(request: &WatchCreateRequest) -> WatchRequest {
    WatchRequest { create_request: Some(request.clone()), ..Default::default() }
}

fn ended() -> Status {
    Status::cancelled("the stream ended")
}
