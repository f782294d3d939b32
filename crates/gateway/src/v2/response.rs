//! The JSON format of nodes and errors in etcd's v2 API.

use axum::response::{IntoResponse as _, Response};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use quorate::Error;
use quorate::error::KvError;
use quorate::v2::{V2Action, V2Error, V2ErrorKind, V2Event, V2Node};
use serde::Serialize;

use crate::refusal;

/// An event in JSON.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EventJson<'a> {
    action: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<NodeJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev_node: Option<NodeJson<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeJson<'a> {
    /// Missing for the root.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<std::borrow::Cow<'a, str>>,
    #[serde(skip_serializing_if = "is_false")]
    dir: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiration: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nodes: Vec<NodeJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    modified_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_index: Option<u64>,
}

impl<'a> NodeJson<'a> {
    fn of(node: &'a V2Node) -> Self {
        let expiration = node.ttl.as_ref().and_then(|ttl| ttl.expiration());
        let is_known = |index: &u64| *index > 0;
        Self {
            key: Some(&node.path[..]).filter(|path| *path != "/"),
            value: node.value.as_ref().map(|value| String::from_utf8_lossy(value)),
            dir: node.is_dir,
            expiration: expiration.map(time),
            ttl: node.ttl.map(|ttl| ttl.left).filter(|left| *left > 0),
            nodes: node.nodes.iter().map(Self::of).collect(),
            modified_index: Some(node.modified_index).filter(is_known),
            created_index: Some(node.created_index).filter(is_known),
        }
    }
}

/// Formats an event. With `short`, a change contains only its action.
pub(super) fn event(event: &V2Event, short: bool) -> String {
    let action = event.action();
    let is_short = short && !action.removes() && action != V2Action::Get;
    let node = |node: Option<_>| node.filter(|_| !is_short).map(NodeJson::of);
    line(&EventJson {
        action: action.name(),
        node: node(Some(&event.node)),
        prev_node: node(event.prev_node.as_ref()),
    })
}

/// Returns whether an event has the status "created".
pub(super) fn is_creation(event: &V2Event) -> bool {
    match event.action() {
        V2Action::Create => true,
        V2Action::Set => event.prev_node.is_none(),
        _ => false,
    }
}

/// Formats JSON as Go does: with HTML characters escaped and a newline at the end.
pub(super) fn line(value: &impl Serialize) -> String {
    let mut text = serde_json::to_string(value).expect("it has names and plain values alone");
    // These characters occur only within strings.
    for (character, escaped) in [
        ('<', "\\u003c"),
        ('>', "\\u003e"),
        ('&', "\\u0026"),
        ('\u{2028}', "\\u2028"),
        ('\u{2029}', "\\u2029"),
    ] {
        if text.contains(character) {
            text = text.replace(character, escaped);
        }
    }
    text.push('\n');
    text
}

/// Formats a time as Go does: without trailing zeros in the seconds.
pub(super) fn time(time: std::time::SystemTime) -> String {
    let since = time.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    format!("{}Z", jiff::civil::date(1970, 1, 1).at(0, 0, 0, 0).saturating_add(since))
}

/// An error of the v2 API: code, message, cause and index.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct ErrorJson {
    error_code: u16,
    message: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    cause: String,
    index: u64,
}

impl ErrorJson {
    /// Creates an error for an invalid parameter.
    pub(super) fn of_form(error_code: u16, cause: impl Into<String>) -> Self {
        let message = match error_code {
            201 => "PrevValue is Required in POST form",
            202 => "The given TTL in POST form is not a number",
            203 => "The given index in POST form is not a number",
            209 => "Invalid field",
            211 => "Value provided on refresh",
            212 => "A TTL must be provided on refresh",
            _ => "Invalid POST form",
        };
        Self { error_code, message, cause: cause.into(), index: 0 }
    }

    pub(super) fn of(error: Error) -> Self {
        match error {
            Error::Refused(KvError::V2(V2Error { kind, cause, index })) => {
                // etcd omits the name of the root, except in the error that only concerns the root.
                let is_named = cause != "/" || kind == V2ErrorKind::RootReadOnly;
                let cause = if is_named { cause } else { String::new() };
                Self { error_code: kind.code(), message: kind.message(), cause, index }
            }
            error if error.is_permission_denied() => Self {
                error_code: 110,
                message: "The request requires user authentication",
                cause: "Insufficient credentials".to_owned(),
                index: 0,
            },
            error => {
                let cause = refusal::status(error).message().to_owned();
                Self { error_code: 300, message: "Raft Internal Error", cause, index: 0 }
            }
        }
    }

    fn status(&self) -> StatusCode {
        let is = |kind: V2ErrorKind| kind.code() == self.error_code;
        match self.error_code {
            110 => StatusCode::UNAUTHORIZED,
            300 => StatusCode::INTERNAL_SERVER_ERROR,
            _ if is(V2ErrorKind::NotFound) => StatusCode::NOT_FOUND,
            _ if is(V2ErrorKind::NotFile) || is(V2ErrorKind::NotEmpty) => StatusCode::FORBIDDEN,
            _ if is(V2ErrorKind::CompareFailed) || is(V2ErrorKind::Exists) => {
                StatusCode::PRECONDITION_FAILED
            }
            _ => StatusCode::BAD_REQUEST,
        }
    }

    pub(super) fn into_response(self) -> Response {
        let mut response = (self.status(), line(&self)).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert("x-etcd-index", self.index.into());
        response
    }
}

fn is_false(value: &bool) -> bool {
    !value
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use quorate::v2::V2Ttl;

    use super::*;

    #[test]
    fn nodes() {
        let since = 1_500_000_000;
        let ttl = V2Ttl { granted: 5, left: 4, since, index: 8 };
        let file = V2Node {
            path: "/a/<b>".into(),
            value: Some("v&\"w\"".into()),
            created_index: 7,
            modified_index: 8,
            ttl: Some(ttl),
            ..V2Node::default()
        };
        let root = V2Node {
            path: "/".into(),
            is_dir: true,
            nodes: vec![file.clone()],
            ..V2Node::default()
        };
        let get = V2Event { node: root, ..V2Event::default() };
        let value = r#""key":"/a/\u003cb\u003e","value":"v\u0026\"w\"""#;
        let times = r#""expiration":"1970-01-01T00:00:06.5Z","ttl":4"#;
        let file_line = format!(r#"{{{value},{times},"modifiedIndex":8,"createdIndex":7}}"#);
        let expected = format!(r#"{{"dir":true,"nodes":[{file_line}]}}"#);
        let expected = format!("{{\"action\":\"get\",\"node\":{expected}}}\n");
        assert_eq!(event(&get, true), expected);
        let set = V2Event {
            action: V2Action::Set.into(),
            node: file,
            prev_node: Some(V2Node::default()),
            ..V2Event::default()
        };
        assert_eq!(event(&set, true), "{\"action\":\"set\"}\n");
        assert!(!is_creation(&set) && is_creation(&V2Event { prev_node: None, ..set }));
    }

    #[test]
    fn times_have_no_trailing_zeros() {
        let at = |nanos| time(SystemTime::UNIX_EPOCH + Duration::from_nanos(nanos));
        assert_eq!(at(0), "1970-01-01T00:00:00Z");
        assert_eq!(at(10_000_000_000), "1970-01-01T00:00:10Z");
        assert_eq!(at(1_230_000_000), "1970-01-01T00:00:01.23Z");
    }
}
