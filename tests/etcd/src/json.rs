//! Calls a server with JSON over HTTP, as `curl` does.
//!
//! Every response is parsed with the descriptions of the messages and formatted again: if the
//! result is another text, its format is not that of etcd. So two responses that are equal after
//! parsing were equal as JSON.

mod form;

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Request;
use http::header::CONTENT_TYPE;
use http_body_util::Full;
use prost::Message;
use quorate_kv_api::{Event, LeaseKeepAliveResponse};
use serde_json::Value;

use self::form::Form;
use crate::exchange::{Exchange, Lines};
use crate::operation::{OpResult, Operation, Responder};
use crate::watch::{WatchCreateRequest, WatchLog, WatchRequest, WatchResponse, over};

/// A client that only uses HTTP. Every call has a timeout.
pub struct Json {
    exchange: Exchange,
    watches: BTreeMap<u64, Lines>,
}

/// Reason for a missing response.
enum Failure {
    /// The server returned an error with this gRPC code and this text.
    Refused(i32, String),
    /// The server did not respond, or not like a working server.
    Broken(String),
}

type Outcome<T> = Result<T, Failure>;

impl Json {
    /// Creates a client of the server at this address; it connects with the first call.
    ///
    /// # Errors
    ///
    /// Returns an error if no runtime can be created.
    pub fn new(url: &str) -> Result<Self, String> {
        Ok(Self { exchange: Exchange::new(url)?, watches: BTreeMap::new() })
    }

    /// Makes a call with one response.
    fn call<Response: Message + Default>(
        &mut self,
        path: &str,
        method: &str,
        request: &impl Message,
    ) -> Outcome<Response> {
        let form = Form::of(method);
        let (status, _, text) = self.exchange.call(post(path, form.write(request))?)?;
        let body: Value =
            serde_json::from_str(&text).map_err(|error| format!("{text}: {error}"))?;
        if !status.is_success() {
            return Err(form::refused(status, &body));
        }
        form.check_order(&text)?;
        form.read(&body)
    }

    /// Makes a call with a stream of responses.
    fn begin(&mut self, path: &str, form: &Form, request: &impl Message) -> Outcome<Lines> {
        Ok(self.exchange.open(post(path, form.write(request))?)?)
    }

    fn next<Response: Message + Default>(
        &mut self,
        form: &Form,
        lines: &mut Lines,
    ) -> Outcome<Response> {
        let line = self.exchange.next(lines)?.ok_or_else(|| "the stream ended".to_owned())?;
        match line.get("result") {
            Some(result) => form.read(result),
            None => Err(form::refused(lines.status(), line.get("error").unwrap_or(&line))),
        }
    }

    fn keep_alive(&mut self, request: &impl Message) -> Outcome<LeaseKeepAliveResponse> {
        let form = Form::of("Lease/LeaseKeepAlive");
        let mut lines = self.begin("lease/keepalive", &form, request)?;
        self.next(&form, &mut lines)
    }

    fn watch_start(&mut self, number: u64, request: &WatchCreateRequest) -> Outcome<OpResult> {
        let form = Form::of(WATCH);
        let request = WatchRequest { create_request: Some(request.clone()), ..Default::default() };
        let mut lines = self.begin("watch", &form, &request)?;
        let first: WatchResponse = self.next(&form, &mut lines)?;
        if !first.created {
            return Err(format!("a watch begins with {first:?}").into());
        }
        if first.canceled {
            return Ok(OpResult::Watched(over(&first)));
        }
        self.watches.insert(number, lines);
        Ok(OpResult::Watched(WatchLog::Began))
    }

    fn watch_end(&mut self, number: u64, revision: i64) -> Outcome<OpResult> {
        let form = Form::of(WATCH);
        let mut lines = self.watches.remove(&number).ok_or_else(|| "no such watch".to_owned())?;
        let mut events: Vec<Event> = Vec::new();
        while events.last().is_none_or(|event| event.revision() < revision) {
            let response: WatchResponse = self.next(&form, &mut lines)?;
            if response.canceled {
                return Ok(OpResult::Watched(over(&response)));
            }
            events.extend(response.events);
        }
        Ok(OpResult::Watched(WatchLog::Events(events)))
    }

    fn carry_out(&mut self, operation: &Operation) -> Outcome<OpResult> {
        match operation {
            Operation::Put(request) => self.call("kv/put", "KV/Put", request).map(OpResult::Put),
            Operation::DeleteRange(request) => {
                self.call("kv/deleterange", "KV/DeleteRange", request).map(OpResult::DeleteRange)
            }
            Operation::Range(request) => {
                self.call("kv/range", "KV/Range", request).map(OpResult::Range)
            }
            Operation::Txn(request) => self.call("kv/txn", "KV/Txn", request).map(OpResult::Txn),
            Operation::HashKv(request) => {
                self.call("maintenance/hashkv", "Maintenance/HashKV", request).map(OpResult::HashKv)
            }
            Operation::Compact(request) => {
                self.call("kv/compaction", "KV/Compact", request).map(OpResult::Compact)
            }
            Operation::LeaseGrant(request) => {
                self.call("lease/grant", "Lease/LeaseGrant", request).map(OpResult::LeaseGrant)
            }
            Operation::LeaseRevoke(request) => {
                self.call("lease/revoke", "Lease/LeaseRevoke", request).map(OpResult::LeaseRevoke)
            }
            Operation::LeaseKeepAlive(request) => {
                self.keep_alive(request).map(OpResult::LeaseKeepAlive)
            }
            Operation::LeaseTimeToLive(request) => self
                .call("lease/timetolive", "Lease/LeaseTimeToLive", request)
                .map(OpResult::LeaseTimeToLive),
            Operation::Leases => {
                self.call("lease/leases", "Lease/LeaseLeases", &()).map(OpResult::Leases)
            }
            Operation::WatchStart { number, request } => self.watch_start(*number, request),
            Operation::WatchEnd { number, revision } => self.watch_end(*number, *revision),
        }
    }
}

impl Responder for Json {
    fn respond(&mut self, operation: &Operation) -> Result<OpResult, String> {
        match self.carry_out(operation) {
            Ok(response) => Ok(response),
            Err(Failure::Refused(code, message)) => Ok(OpResult::Refused { code, message }),
            Err(Failure::Broken(cause)) => Err(format!("by JSON: {cause}")),
        }
    }
}

impl From<String> for Failure {
    fn from(cause: String) -> Self {
        Self::Broken(cause)
    }
}

/// Returns a request for a path below `/v3/`.
fn post(path: &str, body: String) -> Result<Request<Full<Bytes>>, String> {
    let request = Request::post(format!("/v3/{path}")).header(CONTENT_TYPE, "application/json");
    request.body(Full::from(body)).map_err(|error| error.to_string())
}

const WATCH: &str = "Watch/Watch";
