//! Compares etcd's v2 API with the same API here: random requests over plain HTTP, with the status,
//! headers and body of every response.

mod draw;
mod plain;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use http_body_util::Full;
use quorate::settings::V2History;
use quorate::{Config, MemoryData};
use serde_json::Value;

use self::draw::{V2Call, WAITED};
use crate::etcd::{Binary, Etcd};
use crate::exchange::{Exchange, Lines};
use crate::gateway::TestServer;
use crate::generate::Draw;

/// A server of the v2 API.
struct Side {
    exchange: Exchange,
}

/// The parts of a response that are compared.
#[derive(PartialEq, Debug)]
struct V2Reply {
    status: StatusCode,
    index: Option<String>,
    body: Value,
}

/// Makes random requests to an etcd and to a member, and fails at the first response that differs.
/// After every few thousand requests both start with empty stores.
///
/// # Errors
///
/// Returns the difference with everything that led to it, or the reason why a server does not
/// respond.
pub fn compare(peer: &Binary, operations: u64, seed: u64) -> Result<(), String> {
    let mut left = operations;
    for round in 0.. {
        if left == 0 {
            break;
        }
        let count = left.min(ROUND);
        compare_round(peer, count, seed + round)?;
        left -= count;
    }
    Ok(())
}

fn compare_round(peer: &Binary, operations: u64, seed: u64) -> Result<(), String> {
    let etcd = Etcd::start_with(peer, &["--enable-v2"])?;
    let theirs = Side { exchange: Exchange::new(etcd.url())? };
    theirs.wait_until_settled()?;
    let config = Config::in_memory(&MemoryData::new());
    let history = V2History { events_max: EVENTS_OF_ETCD, ..V2History::default() };
    let served = TestServer::open_as(config.v2_history(history))?;
    let ours = Side { exchange: Exchange::new(served.url())? };
    // An etcd writes to its v2 store when it is asked about users.
    for asked in draw::others() {
        compare_one(&theirs, &ours, &asked)?;
    }
    let first = theirs.index()?;
    ours.come_to(first)?;
    let mut draw = Draw::new(seed);
    for number in 0..operations {
        let asked = draw::asked(&mut draw, theirs.index()?, first);
        compare_one(&theirs, &ours, &asked)
            .map_err(|difference| format!("seed {seed}, request {number}: {difference}"))?;
    }
    Ok(())
}

fn compare_one(theirs: &Side, ours: &Side, asked: &V2Call) -> Result<(), String> {
    let carry_out =
        |side: &Side| side.carry_out(asked).map_err(|cause| format!("{asked:?}: {cause}"));
    let theirs = carry_out(theirs)?;
    let ours = carry_out(ours)?;
    if theirs == ours {
        return Ok(());
    }
    Err(format!("{asked:?}\netcd: {theirs:#?}\nhere: {ours:#?}"))
}

impl Side {
    /// Waits until an etcd has written its own name and version to its v2 store, which takes a few
    /// indexes.
    fn wait_until_settled(&self) -> Result<(), String> {
        for _ in 0..SETTLED_WITHIN {
            let (_, _, body) = self.exchange.call(request(Method::GET, "/version", None)?)?;
            if !body.contains("not_decided") {
                return Ok(());
            }
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
        Err("its version is not decided".to_owned())
    }

    fn index(&self) -> Result<u64, String> {
        let (_, headers, _) = self.exchange.call(request(Method::HEAD, "/v2/keys/none", None)?)?;
        header(&headers, "x-etcd-index").and_then(|it| it.parse().ok()).ok_or("no index".to_owned())
    }

    /// Writes until the v2 store has reached an index, and leaves no nodes behind.
    fn come_to(&self, index: u64) -> Result<(), String> {
        let left = index - self.index()?;
        for number in 1..=left {
            let (method, body) = match number == left {
                true => (Method::DELETE, None),
                false => (Method::PUT, Some("value=x".to_owned())),
            };
            self.exchange.call(request(method, "/v2/keys/first", body)?)?;
        }
        if self.index()? == index { Ok(()) } else { Err("the indexes differ".to_owned()) }
    }

    fn carry_out(&self, asked: &V2Call) -> Result<Vec<V2Reply>, String> {
        match asked {
            V2Call::Once { method, uri, body } => {
                let request = request(method.clone(), uri, body.clone())?;
                let (status, headers, body) = self.exchange.call(request)?;
                let index = header(&headers, "x-etcd-index");
                Ok(vec![V2Reply { status, index, body: plain::read(&body)? }])
            }
            V2Call::Json { method, uri, body } => {
                let mut request = request(method.clone(), uri, Some((*body).to_owned()))?;
                let json = HeaderValue::from_static("application/json");
                request.headers_mut().insert(CONTENT_TYPE, json);
                let (status, _, body) = self.exchange.call(request)?;
                Ok(vec![V2Reply { status, index: None, body: plain::read(&body)? }])
            }
            // At the latest there is an event when the watched node changes.
            V2Call::Wait { uri, lines } => {
                let waiting = self.exchange.open(request(Method::GET, uri, None)?)?;
                let change = |value| request(Method::PUT, WAITED, Some(format!("value={value}")));
                let mut responses = Vec::new();
                for value in 0..*lines {
                    let (status, ..) = self.exchange.call(change(value)?)?;
                    responses.push(V2Reply { status, index: None, body: Value::Null });
                }
                responses.extend(self.lines(waiting, *lines)?);
                Ok(responses)
            }
        }
    }

    fn lines(&self, mut waiting: Lines, count: u32) -> Result<Vec<V2Reply>, String> {
        let status = waiting.status();
        let index = header(waiting.headers(), "x-etcd-index");
        let mut responses = Vec::new();
        for _ in 0..count {
            let Some(line) = self.exchange.next(&mut waiting)? else { break };
            responses.push(V2Reply { status, index: index.clone(), body: plain::of(line) });
        }
        Ok(responses)
    }
}

fn request(
    method: Method,
    uri: &str,
    body: Option<String>,
) -> Result<Request<Full<bytes::Bytes>>, String> {
    let mut request = Request::builder().method(method).uri(uri);
    if body.is_some() {
        request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    }
    request.body(Full::from(body.unwrap_or_default())).map_err(|error| error.to_string())
}

fn header(headers: &HeaderMap, name: &str) -> Option<String> {
    headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
}

/// More than the length of etcd's history.
const ROUND: u64 = 2_500;
const EVENTS_OF_ETCD: u64 = 1_000;

/// Time limit in tenths of a second.
const SETTLED_WITHIN: u32 = 1_200;
