//! Tokens: members register in the keys of an etcd through its v3 API, and wait there for each
//! other.
//!
//! The keys are those of etcd 3.6. Requests are JSON over HTTP, which passes proxies. They are gRPC
//! if an endpoint serves no JSON, or if there are credentials.

mod grpc_calls;

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use ureq::Agent;

use crate::course::SearchRun;
use crate::credentials::Credentials;
use crate::discovery::JoiningMember;
use crate::error::DiscoveryError;
use crate::http::{self, HttpCall, HttpFailure, HttpResponse, WAIT_TIMEOUT};
use crate::registration::{self, RegistryEntry};

/// The location of a token.
#[derive(Clone, Debug)]
pub(crate) struct TokenLocation {
    pub(crate) token: String,
    /// URLs without a path.
    pub(crate) endpoints: Vec<String>,
    pub(crate) credentials: Credentials,
    /// The timeout of each request that does not wait for other members.
    pub(crate) timeout: Duration,
}

impl TokenLocation {
    /// Registers under the token, and waits until all other members have registered.
    pub(crate) fn find(
        &self,
        agent: Agent,
        course: &mut SearchRun,
        joiner: JoiningMember<'_>,
    ) -> Result<String, DiscoveryError> {
        self.check()?;
        let prefix = format!("/_etcd/registry/{}", self.token);
        let mut registry = TokenRegistry {
            token: self,
            prefix,
            agent,
            course,
            api: self.first_api(),
            endpoint: 0,
            json_trouble: String::new(),
        };
        registry.members(&joiner)?;
        // Writing the same value again is harmless, so no record of the registration is needed.
        let value = registration::describe(joiner.name, joiner.urls);
        let own = format!("{}/members/{}", registry.prefix, joiner.id);
        registry.ask(PUT, &own, &value)?;
        let mut listing = registry.members(&joiner)?;
        while listing.members.len() < listing.size {
            let is_written = registry.wait(listing.revision)?;
            let known = listing.members.len();
            listing = registry.members(&joiner)?;
            if is_written && listing.members.len() <= known {
                // The backoff limits the rate of requests if the server reports many changes.
                let trouble = "unexpected change of the registry".to_owned();
                registry.course.back_off(trouble)?;
            }
        }
        registration::cluster(&listing.members)
    }

    /// Returns the index in [`APIS`] with which each endpoint is tried first.
    fn first_api(&self) -> usize {
        if self.credentials == Credentials::default() { 0 } else { GRPC }
    }

    fn check(&self) -> Result<(), DiscoveryError> {
        let invalid =
            |url: &str, expected| Err(DiscoveryError::InvalidUrl { url: url.to_owned(), expected });
        if self.token.is_empty() || self.token.contains('/') {
            return invalid(&self.token, "a token without a slash");
        }
        let expected = "the URL of an etcd, http://host:port";
        let is_url = |url: &&String| url.starts_with("http://") || url.starts_with("https://");
        match self.endpoints.iter().find(|url| !is_url(url)) {
            Some(url) => invalid(url, expected),
            None if self.endpoints.is_empty() => invalid("", expected),
            None => Ok(()),
        }
    }
}

struct TokenRegistry<'a> {
    token: &'a TokenLocation,
    prefix: String,
    agent: Agent,
    course: &'a mut SearchRun,
    /// The index in [`APIS`] of the name that the server supports, as far as known.
    api: usize,
    /// The index of the current endpoint.
    endpoint: usize,
    /// Why JSON has failed at the current endpoint, for the log if gRPC fails, too.
    json_trouble: String,
}

struct TokenListing {
    size: usize,
    members: Vec<RegistryEntry>,
    revision: u64,
}

impl TokenRegistry<'_> {
    /// Requests the size and the members. Fails if the cluster is full.
    fn members(&mut self, joiner: &JoiningMember<'_>) -> Result<TokenListing, DiscoveryError> {
        let key = format!("{}/_config/size", self.prefix);
        let size = self.ask(RANGE, &key, "")?;
        let size = size.kvs.first().ok_or(DiscoveryError::SizeNotFound { key })?;
        let size = registration::read_size(&size.value, joiner.size_max)?;
        let (first, end) = self.span();
        let V3Response { header, kvs } = self.ask(RANGE, &first, &end)?;
        let members = kvs.into_iter().filter(|member| member.value.contains('='));
        let member = |kv: KeyValue| RegistryEntry {
            id: kv.key.rsplit('/').next().unwrap_or_default().to_owned(),
            value: kv.value.trim().to_owned(),
            since: kv.create_revision,
        };
        let mut members: Vec<RegistryEntry> = members.map(member).collect();
        self.course.found(members.len().min(size), size);
        registration::order(&mut members, size, &joiner.id)?;
        Ok(TokenListing { size, members, revision: header.revision })
    }

    /// Returns the key range of the members.
    fn span(&self) -> (String, String) {
        (format!("{}/members/", self.prefix), format!("{}/members0", self.prefix))
    }

    /// Waits until a member's key is written after `revision`. Returns false if that did not happen
    /// within the timeout.
    fn wait(&mut self, revision: u64) -> Result<bool, DiscoveryError> {
        if self.api == GRPC {
            return self.wait_by_grpc(revision);
        }
        let (first, end) = self.span();
        let mut watch = json!({ "key": BASE64.encode(first), "range_end": BASE64.encode(end) });
        watch["start_revision"] = json!(revision.saturating_add(1).to_string());
        let request = HttpCall {
            timeout: WAIT_TIMEOUT,
            is_enough: |response| {
                let text = String::from_utf8_lossy(response);
                text.contains("\"events\"") || text.contains("\"canceled\"")
            },
            ..self.request("watch", &json!({ "create_request": watch }))
        };
        match self.send(request)? {
            Err(HttpFailure::TimedOut) => Ok(false),
            Ok(response) if response.status == 200 && !response.body.is_empty() => Ok(true),
            response => self.try_another(response).map(|()| false),
        }
    }

    /// Repeats the request until a server responds to it.
    fn ask(
        &mut self,
        method: V3Method,
        key: &str,
        second: &str,
    ) -> Result<V3Response, DiscoveryError> {
        let question = json!({ "key": BASE64.encode(key), method.field: BASE64.encode(second) });
        loop {
            if self.api == GRPC {
                match self.ask_by_grpc(method, key, second)? {
                    Some(response) => return Ok(response),
                    None => continue,
                }
            }
            let response = self.send(self.request(method.path, &question))?;
            match response {
                Ok(HttpResponse { status: 200, body, .. }) => {
                    return serde_json::from_slice(&body).map_err(|error| {
                        let detail = format!("not a response of etcd's v3 API: {error}");
                        DiscoveryError::InvalidResponse { detail }
                    });
                }
                response => self.try_another(response)?,
            }
        }
    }

    fn request(&self, method: &str, question: &Value) -> HttpCall {
        let endpoint = self.token.endpoints[self.endpoint].trim_end_matches('/');
        HttpCall {
            method: "POST",
            headers: vec![("content-type", "application/json".to_owned())],
            body: question.to_string(),
            timeout: self.token.timeout,
            ..HttpCall::get(format!("{endpoint}/{}/{method}", APIS[self.api]))
        }
    }

    fn send(&self, request: HttpCall) -> Result<Result<HttpResponse, HttpFailure>, DiscoveryError> {
        let agent = self.agent.clone();
        self.course.run(move || http::send(&agent, request))
    }

    /// Switches to an older name of the API, to gRPC, or to the next endpoint after a failure.
    fn try_another(
        &mut self,
        response: Result<HttpResponse, HttpFailure>,
    ) -> Result<(), DiscoveryError> {
        let trouble = match response {
            Ok(HttpResponse { status: 404, .. }) if self.api + 1 < APIS.len() => {
                self.api += 1;
                return Ok(());
            }
            Ok(response) => {
                let text: String =
                    String::from_utf8_lossy(&response.body).chars().take(200).collect();
                format!("etcd returned status {}: {text}", response.status)
            }
            Err(HttpFailure::TimedOut) => "request timed out".to_owned(),
            Err(HttpFailure::Broken(detail)) => detail,
        };
        if self.agent.config().proxy().is_none() {
            self.api = GRPC;
            self.json_trouble = format!("{trouble}; ");
            return Ok(());
        }
        self.try_next_endpoint(trouble)
    }

    fn try_next_endpoint(&mut self, trouble: String) -> Result<(), DiscoveryError> {
        let trouble = std::mem::take(&mut self.json_trouble) + &trouble;
        self.api = self.token.first_api();
        self.endpoint = (self.endpoint + 1) % self.token.endpoints.len();
        self.course.back_off(trouble)
    }
}

/// The relevant part of etcd's response.
#[derive(Deserialize, prost::Message)]
#[serde(default)]
struct V3Response {
    #[prost(message, required, tag = "1")]
    header: Header,
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Deserialize, prost::Message)]
#[serde(default)]
struct Header {
    #[serde(deserialize_with = "number")]
    #[prost(uint64, tag = "3")]
    revision: u64,
}

#[derive(Deserialize, prost::Message)]
#[serde(default)]
struct KeyValue {
    #[serde(deserialize_with = "text")]
    #[prost(string, tag = "1")]
    key: String,
    #[serde(deserialize_with = "text")]
    #[prost(string, tag = "5")]
    value: String,
    #[serde(deserialize_with = "number")]
    #[prost(uint64, tag = "2")]
    create_revision: u64,
}

/// Parses a 64-bit number, which etcd encodes as a JSON string.
fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map_err(D::Error::custom)
}

fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    let bytes = BASE64.decode(text).map_err(D::Error::custom)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Names of the API, newest first: since 3.4, of 3.3, of 3.0 to 3.2.
const APIS: [&str; 3] = ["v3", "v3beta", "v3alpha"];

/// The index after [`APIS`], which stands for gRPC.
const GRPC: usize = APIS.len();

/// A request with a key and one more field.
#[derive(Clone, Copy)]
struct V3Method {
    path: &'static str,
    field: &'static str,
    grpc: &'static str,
}

const PUT: V3Method = V3Method { path: "kv/put", field: "value", grpc: "KV/Put" };
const RANGE: V3Method = V3Method { path: "kv/range", field: "range_end", grpc: "KV/Range" };
