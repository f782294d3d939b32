//! Compares users, roles and permissions: random changes, and requests of random callers.

mod v2;
mod v3;

use std::collections::BTreeSet;

use http::{Method, Request};
use http_body_util::Full;
use quorate::{Config, MemoryData};
use serde_json::Value;

use crate::etcd::{Binary, Etcd, Version};
use crate::exchange::Exchange;
use crate::gateway::TestServer;
use crate::generate::Draw;

/// Runs random requests on both servers, and returns the refusals that occurred.
///
/// # Errors
///
/// The first difference.
pub fn compare(peer: &Binary, operations: u64, seed: u64) -> Result<BTreeSet<String>, String> {
    let has_v2 = peer.version < Version(3, 5, 0);
    let flags = ["--bcrypt-cost=4", "--enable-v2"];
    let start = || {
        let etcd = Etcd::start_with(peer, &flags[..1 + usize::from(has_v2)])?;
        Ok::<_, String>((etcd, TestServer::open_as(Config::in_memory(&MemoryData::new()))?))
    };
    let (etcd, served) = start()?;
    let mut both = Both { urls: [etcd.url(), served.url()], refusals: BTreeSet::new() };
    let mut draw = Draw::new(seed);
    v3::compare(&mut both, &mut draw, operations, peer.version)?;
    if !has_v2 {
        return Ok(both.refusals);
    }
    // Unlike etcd, the gateway closes its v2 API while the v3 API requires users.
    let (etcd, served) = start()?;
    let mut both = Both { urls: [etcd.url(), served.url()], refusals: both.refusals };
    // etcd verifies a password for each of these, at its full cost.
    v2::compare(&mut both, &mut draw, operations / 16)?;
    Ok(both.refusals)
}

/// etcd and the gateway.
struct Both<'a> {
    urls: [&'a str; 2],
    refusals: BTreeSet<String>,
}

/// A request, with its `Authorization` header for each server.
#[derive(Debug)]
struct AuthCall {
    method: Method,
    uri: String,
    body: Value,
    authorization: Option<[String; 2]>,
}

impl Both<'_> {
    /// Returns both bodies if `plain` makes the responses equal.
    fn ask(
        &mut self,
        asked: &AuthCall,
        plain: fn(u16, Value) -> Value,
    ) -> Result<[Value; 2], String> {
        let responses = [self.ask_one(0, asked)?, self.ask_one(1, asked)?];
        let [theirs, ours] = responses.clone().map(|(status, body)| plain(status, body));
        if theirs != ours {
            return Err(format!("{asked:?}\netcd: {theirs}\nhere: {ours}"));
        }
        self.refusals.extend(responses[0].1["message"].as_str().map(str::to_owned));
        Ok(responses.map(|(_, body)| body))
    }

    fn ask_one(&self, side: usize, asked: &AuthCall) -> Result<(u16, Value), String> {
        let mut request = Request::builder().method(&asked.method).uri(&asked.uri);
        if let Some(values) = &asked.authorization {
            request = request.header("authorization", &values[side]);
        }
        let request =
            request.body(Full::from(asked.body.to_string())).map_err(|it| it.to_string())?;
        // A new connection, because the gateway limits the failed logins of each.
        let (status, _, body) = Exchange::new(self.urls[side])?.call(request)?;
        Ok((status.as_u16(), body.parse().unwrap_or(Value::String(body))))
    }
}

/// Removes fields at any depth, and those that are null or empty lists.
fn without(value: Value, names: &[&str]) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(|item| without(item, names)).collect(),
        Value::Object(mut fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields.retain(|_, it| !it.is_null() && !it.as_array().is_some_and(Vec::is_empty));
            fields.into_iter().map(|(name, field)| (name, without(field, names))).collect()
        }
        other => other,
    }
}

fn pick<T: Clone>(draw: &mut Draw, all: &[T]) -> T {
    all[draw.below(all.len())].clone()
}
