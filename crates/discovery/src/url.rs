//! Discovery URLs: members register in a directory of etcd's v2 keys, and wait there for each
//! other.
//!
//! The requests are those of etcd 3.4, in the same order.

use serde::Deserialize;
use ureq::Agent;

use crate::course::SearchRun;
use crate::discovery::JoiningMember;
use crate::error::DiscoveryError;
use crate::http::{self, HttpCall, HttpFailure, HttpResponse, WAIT_TIMEOUT};
use crate::registration::{self, RegistryEntry};

/// Registers in the directory at `url`, and waits until all other members have registered.
pub(crate) fn find(
    url: &str,
    agent: Agent,
    course: &mut SearchRun,
    mut joiner: JoiningMember<'_>,
) -> Result<String, DiscoveryError> {
    let is_url = ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme));
    if !is_url || url.contains(['?', '#', ' ']) {
        let expected = "the HTTP URL of a directory of keys";
        return Err(DiscoveryError::InvalidUrl { url: url.to_owned(), expected });
    }
    let directory = url.trim_end_matches('/').to_owned();
    let mut registry = UrlRegistry { directory, agent, course, joiner: &mut joiner };
    let before = registry.check()?;
    registry.register(&before)?;
    loop {
        let listing = registry.check()?;
        if let Some(members) = registry.wait(listing)? {
            return registration::cluster(&members);
        }
    }
}

struct UrlRegistry<'a, 'b> {
    directory: String,
    agent: Agent,
    course: &'a mut SearchRun,
    joiner: &'a mut JoiningMember<'b>,
}

/// The registered members at one moment.
struct UrlListing {
    size: usize,
    members: Vec<RegistryEntry>,
    /// The index of the last change that is included.
    index: u64,
}

/// Why a request failed.
enum UrlFailure {
    /// A temporary failure; the request may be sent again.
    Passing(String),
    /// A permanent failure.
    Final(DiscoveryError),
    /// An error response of the server: its code and its text.
    Refused(u32, String),
}

impl UrlRegistry<'_, '_> {
    /// Requests the size and the members until both have a response. Fails if the cluster is full.
    fn check(&mut self) -> Result<UrlListing, DiscoveryError> {
        loop {
            match self.list() {
                Ok(mut listing) => {
                    self.course.found(listing.members.len().min(listing.size), listing.size);
                    registration::order(&mut listing.members, listing.size, &self.joiner.id)?;
                    return Ok(listing);
                }
                Err(UrlFailure::Passing(trouble)) => self.course.back_off(trouble)?,
                Err(problem) => return Err(problem.into_error()),
            }
        }
    }

    fn list(&mut self) -> Result<UrlListing, UrlFailure> {
        let key = format!("{}/_config/size", self.directory);
        let size = match self.ask(HttpCall::get(format!("{key}{PLAIN}"))) {
            Err(UrlFailure::Refused(KEY_NOT_FOUND, _)) => {
                return Err(UrlFailure::Final(DiscoveryError::SizeNotFound { key }));
            }
            response => response?.0.value,
        };
        let size =
            registration::read_size(&size, self.joiner.size_max).map_err(UrlFailure::Final)?;
        let (directory, index) = self.ask(HttpCall::get(format!("{}{PLAIN}", self.directory)))?;
        let members = directory.nodes.into_iter().filter(Node::is_member);
        Ok(UrlListing { size, members: members.map(Node::into_member).collect(), index })
    }

    /// Registers this member, unless an earlier attempt did that.
    fn register(&mut self, before: &UrlListing) -> Result<(), DiscoveryError> {
        let JoiningMember { name, urls, id, registration, .. } = &mut self.joiner;
        let key = format!("{}/{id}", self.directory);
        let value = registration::describe(name, urls);
        let put = HttpCall {
            method: "PUT",
            headers: vec![("content-type", "application/x-www-form-urlencoded".to_owned())],
            body: format!("value={}", form_encoded(&value)),
            ..HttpCall::get(format!("{key}?prevExist=false"))
        };
        let is_listed = before.members.iter().any(|member| member.id == *id);
        let mut may_be_own = registration.is_begun(id);
        if !may_be_own && !is_listed {
            note(&mut **registration, id, true)?;
        }
        loop {
            match self.ask(put.clone()) {
                Ok((node, _)) => return self.see(&key, node.created_index),
                // The request may have succeeded, so a later `NODE_EXISTS` may refer to it.
                Err(UrlFailure::Passing(trouble)) => {
                    may_be_own |= !is_listed;
                    self.course.back_off(trouble)?;
                }
                Err(UrlFailure::Refused(NODE_EXISTS, _)) if may_be_own => {
                    return self.recognize(&key, &value);
                }
                Err(UrlFailure::Refused(NODE_EXISTS, _)) => return self.give_up(),
                Err(problem) => return Err(problem.into_error()),
            }
        }
    }

    /// Waits until the server shows the registration.
    fn see(&mut self, key: &str, created: u64) -> Result<(), DiscoveryError> {
        let url = format!("{key}?recursive=false&wait=true&waitIndex={created}");
        match self.ask(HttpCall { timeout: WAIT_TIMEOUT, ..HttpCall::get(url) }) {
            // The list of members is requested next in any case.
            Ok(_) | Err(UrlFailure::Passing(_) | UrlFailure::Refused(..)) => Ok(()),
            Err(problem) => Err(problem.into_error()),
        }
    }

    /// Accepts the existing registration if it is the one that this member would write.
    fn recognize(&mut self, key: &str, value: &str) -> Result<(), DiscoveryError> {
        loop {
            match self.ask(HttpCall::get(format!("{key}{PLAIN}"))) {
                Ok((node, _)) if node.value == value => return Ok(()),
                Err(UrlFailure::Passing(trouble)) => self.course.back_off(trouble)?,
                Err(UrlFailure::Final(error)) => return Err(error),
                _ => return self.give_up(),
            }
        }
    }

    /// Leaves the registration to the member that created it.
    fn give_up(&mut self) -> Result<(), DiscoveryError> {
        note(self.joiner.registration, &self.joiner.id, false)?;
        Err(DiscoveryError::DuplicateId { id: self.joiner.id.clone() })
    }

    /// Waits for the missing members. Returns `None` after an unexpected change, which requires a
    /// new listing.
    fn wait(&mut self, listing: UrlListing) -> Result<Option<Vec<RegistryEntry>>, DiscoveryError> {
        let UrlListing { size, mut members, mut index } = listing;
        while members.len() < size {
            let after = index.saturating_add(1);
            let url = format!("{}?recursive=true&wait=true&waitIndex={after}", self.directory);
            let request = HttpCall { timeout: WAIT_TIMEOUT, ..HttpCall::get(url) };
            let trouble = match self.wait_once(request) {
                Ok(None) => continue,
                Ok(Some(node)) if node.is_new_among(&members) => {
                    index = node.modified_index.max(after);
                    members.push(node.into_member());
                    self.course.found(members.len(), size);
                    continue;
                }
                Ok(Some(_)) => "unexpected change of the registry".to_owned(),
                Err(UrlFailure::Passing(trouble) | UrlFailure::Refused(INDEX_CLEARED, trouble)) => {
                    trouble
                }
                Err(problem) => return Err(problem.into_error()),
            };
            // The backoff limits the rate of requests if the server reports many changes.
            self.course.back_off(trouble)?;
            return Ok(None);
        }
        Ok(Some(members))
    }

    /// Returns the next change, or `None` if there was none within the timeout.
    fn wait_once(&mut self, request: HttpCall) -> Result<Option<Node>, UrlFailure> {
        let agent = self.agent.clone();
        let response =
            self.course.run(move || http::send(&agent, request)).map_err(UrlFailure::Final)?;
        match response {
            Err(HttpFailure::TimedOut) => Ok(None),
            response => read(response).map(|(node, _)| Some(node)),
        }
    }

    fn ask(&mut self, request: HttpCall) -> Result<(Node, u64), UrlFailure> {
        let agent = self.agent.clone();
        read(self.course.run(move || http::send(&agent, request)).map_err(UrlFailure::Final)?)
    }
}

impl UrlFailure {
    fn into_error(self) -> DiscoveryError {
        match self {
            Self::Final(error) => error,
            Self::Passing(response) | Self::Refused(_, response) => {
                DiscoveryError::Refused { response }
            }
        }
    }
}

fn note(
    registration: &mut dyn crate::Registration,
    id: &str,
    begins: bool,
) -> Result<(), DiscoveryError> {
    let failed = |error: std::io::Error| DiscoveryError::Failed { detail: error.to_string() };
    registration.note(id, begins).map_err(failed)
}

/// The relevant part of a response of etcd's v2 API.
#[derive(Deserialize)]
struct V2Reply {
    node: Node,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Node {
    key: String,
    value: String,
    nodes: Vec<Node>,
    created_index: u64,
    modified_index: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Refusal {
    error_code: u32,
    #[serde(default)]
    message: String,
    #[serde(default)]
    cause: String,
}

impl Node {
    /// Returns the last component of the key. Services in front of etcd change the directory.
    fn name(&self) -> &str {
        self.key.rsplit('/').next().unwrap_or_default()
    }

    /// Returns whether this is a member, and not a setting of the directory.
    fn is_member(&self) -> bool {
        !self.key.contains("/_config") && !self.name().is_empty()
    }

    fn is_new_among(&self, members: &[RegistryEntry]) -> bool {
        self.is_member()
            && self.created_index == self.modified_index
            && !self.value.is_empty()
            && members.iter().all(|member| member.id != self.name())
    }

    fn into_member(self) -> RegistryEntry {
        let id = self.name().to_owned();
        RegistryEntry { id, value: self.value, since: self.created_index }
    }
}

fn read(response: Result<HttpResponse, HttpFailure>) -> Result<(Node, u64), UrlFailure> {
    let response = response.map_err(|failure| match failure {
        HttpFailure::TimedOut => UrlFailure::Passing("request timed out".to_owned()),
        HttpFailure::Broken(detail) => UrlFailure::Passing(detail),
    })?;
    if response.status >= 500 || response.body.is_empty() {
        let status = response.status;
        let size = response.body.len();
        let text = format!("the discovery service returned status {status} with {size} bytes");
        return Err(UrlFailure::Passing(text));
    }
    if response.status < 300 {
        let found: Result<V2Reply, _> = serde_json::from_slice(&response.body);
        let found = found.map_err(|error| not_etcd(&error))?;
        return Ok((found.node, response.etcd_index.unwrap_or_default()));
    }
    let refusal: Refusal =
        serde_json::from_slice(&response.body).map_err(|error| not_etcd(&error))?;
    let Refusal { error_code, message, cause } = refusal;
    Err(UrlFailure::Refused(error_code, format!("{error_code}: {message} ({cause})")))
}

fn not_etcd(error: &serde_json::Error) -> UrlFailure {
    let detail = format!("not a response of etcd's v2 API: {error}");
    UrlFailure::Final(DiscoveryError::InvalidResponse { detail })
}

/// Encodes the text as a value in a form body.
fn form_encoded(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                encoded.push(char::from(byte));
            }
            b' ' => encoded.push('+'),
            _ => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}

/// The parameters that etcd's own client adds to requests without waiting.
const PLAIN: &str = "?quorum=false&recursive=false&sorted=false";

/// Error codes of etcd.
const KEY_NOT_FOUND: u32 = 100;
const NODE_EXISTS: u32 = 105;
const INDEX_CLEARED: u32 = 401;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_encoded_as_in_etcd() {
        assert_eq!(
            form_encoded("a b=http://[::1]:1,ü"),
            "a+b%3Dhttp%3A%2F%2F%5B%3A%3A1%5D%3A1%2C%C3%BC"
        );
    }
}
