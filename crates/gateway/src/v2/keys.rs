//! Keys of the v2 API: `/v2/keys/…`.

use std::time::SystemTime;

use axum::extract::{Request, State};
use axum::response::{Html, IntoResponse as _, Response};
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, LOCATION};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use quorate::Error;
use quorate::v2::{V2Action, V2Read, V2Request, V2Response, v2_path};

use super::form::Form;
use super::response::{self, ErrorJson};
use super::{TOO_LARGE, V2Handler, wait, wrong_method};
use crate::calls::large_read::ReadTurn;
use crate::calls::large_request::{ReceiveFailure, ReceivedRequest};

/// A parsed request.
#[derive(PartialEq, Debug)]
enum KeysRequest {
    Read(V2Read),
    Wait(wait::WaitRequest),
    Change(V2Request),
}

/// Handles a request.
pub(super) async fn serve(State(v2): State<V2Handler>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let path = path(&head);
    let cleaned = cleaned(&path);
    if path != cleaned {
        return moved(&head.method, &cleaned, head.uri.query());
    }
    if let Some(refused) = wrong_method(&head.method, &METHODS) {
        return refused;
    }
    let mut response = match v2.respond(&head, &path, body).await {
        Ok(response) => response,
        Err(refused) => refused.into_response(),
    };
    response.headers_mut().extend([v2.cluster_id()]);
    response
}

impl V2Handler {
    async fn respond(
        &self,
        head: &Parts,
        path: &str,
        body: axum::body::Body,
    ) -> Result<Response, ErrorJson> {
        let invalid = |cause: String| ErrorJson::of_form(210, cause);
        let body = if has_form(head) { body } else { axum::body::Body::empty() };
        let received = ReceivedRequest::read_all(body, self.body_size_max, head, &self.host);
        let received = received.await.map_err(|failure| match failure {
            ReceiveFailure::Overloaded => ErrorJson::of(Error::Overloaded),
            ReceiveFailure::Broken(_) => invalid(TOO_LARGE.to_owned()),
        })?;
        let (body, turn) = received.into_write(&self.host).await.map_err(ErrorJson::of)?;
        let form = Form::read(&body, head.uri.query().unwrap_or_default()).map_err(invalid)?;
        let (asked, is_short) = asked(&head.method, path, &form)?;
        let client = self.client(head).await.map_err(ErrorJson::of)?;
        let client = turn.take(client).await.map_err(ErrorJson::of)?;
        let reads_many = matches!(&asked, KeysRequest::Read(read) if read.recursive);
        let (client, read_turn) =
            ReadTurn::take(&self.host, client, reads_many).await.map_err(ErrorJson::of)?;
        let store = client.v2();
        let result = match asked {
            KeysRequest::Wait(asked) => return wait::respond(self, &store, asked).await,
            KeysRequest::Read(read) => read_turn.during(store.read(read)).await,
            KeysRequest::Change(request) => self.write(&client, request).await,
        };
        let V2Response { event, index, .. } = result.map_err(ErrorJson::of)?;
        let status = match response::is_creation(&event) {
            true => StatusCode::CREATED,
            false => StatusCode::OK,
        };
        let line = response::event(&event, is_short);
        let mut response = (status, self.headers(index).await, line).into_response();
        read_turn.pass_on(response.extensions_mut());
        Ok(response)
    }

    /// Returns the headers with the v2 index and the state of consensus.
    pub(super) async fn headers(&self, index: u64) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert("x-etcd-index", index.into());
        if let Some(consensus) = self.consensus().await {
            headers.insert("x-raft-index", consensus.commit.get().into());
            headers.insert("x-raft-term", consensus.term.get().into());
        }
        headers
    }
}

/// Parses a request, and returns whether the response is to be short. Errors are reported for the
/// first invalid parameter in this order.
fn asked(method: &Method, path: &str, form: &Form) -> Result<(KeysRequest, bool), ErrorJson> {
    let path = v2_path(path.strip_prefix("/v2/keys").unwrap_or(path));
    let number = |code, name: &str| {
        let invalid = |_| ErrorJson::of_form(code, format!("invalid value for \"{name}\""));
        form.number(name).map_err(invalid)
    };
    let quoted = |name: &str| flag(form, name, &format!("\"{name}\""));
    let prev_index = number(203, "prevIndex")?.unwrap_or(0);
    let wait_index = number(203, "waitIndex")?.unwrap_or(0);
    let recursive = quoted("recursive")?;
    quoted("sorted")?;
    let waits = quoted("wait")?;
    let is_dir = quoted("dir")?;
    let quorum = quoted("quorum")?;
    let goes_on = quoted("stream")?;
    if waits && method != Method::GET {
        return Err(ErrorJson::of_form(209, "\"wait\" can only be used with GET requests"));
    }
    let prev_value = form.bytes("prevValue");
    if prev_value.is_empty() && form.get("prevValue").is_some() {
        return Err(ErrorJson::of_form(201, "\"prevValue\" cannot be empty"));
    }
    let is_short = quoted("noValueOnSuccess")?;
    let has_ttl = form.get("ttl").is_some_and(|ttl| !ttl.is_empty());
    let ttl = if has_ttl { number(202, "ttl")? } else { None };
    let prev_exist = form.get("prevExist").map(|_| flag(form, "prevExist", "prevExist"));
    let prev_exist = prev_exist.transpose()?;
    let refresh = flag(form, "refresh", "refresh")?;
    let value = form.bytes("value");
    if refresh && !value.is_empty() {
        return Err(ErrorJson::of_form(211, "A value was provided on a refresh"));
    }
    if refresh && ttl.is_none() {
        return Err(ErrorJson::of_form(212, "No TTL value set"));
    }
    if waits {
        let asked = wait::WaitRequest { path, recursive, index: wait_index, goes_on };
        return Ok((KeysRequest::Wait(asked), false));
    }
    let compares = prev_index > 0 || !prev_value.is_empty();
    let action = match (method, prev_exist) {
        (&Method::POST, _) => V2Action::Create,
        (&Method::PUT, Some(false)) => V2Action::Create,
        (&Method::PUT, _) if compares => V2Action::CompareAndSwap,
        (&Method::PUT, Some(true)) => V2Action::Update,
        (&Method::PUT, None) => V2Action::Set,
        (&Method::DELETE, _) if compares => V2Action::CompareAndDelete,
        (&Method::DELETE, _) => V2Action::Delete,
        _ => {
            let serializable = !(quorum && method == Method::GET);
            return Ok((KeysRequest::Read(V2Read { path, recursive, serializable }), false));
        }
    };
    let makes = action == V2Action::Create;
    let request = V2Request {
        action: action.into(),
        path,
        value,
        is_dir,
        in_order: method == Method::POST,
        ttl,
        refresh: refresh && !makes,
        prev_value: if makes { Bytes::new() } else { prev_value },
        prev_index: if makes { 0 } else { prev_index },
        recursive,
        time: now(),
    };
    Ok((KeysRequest::Change(request), is_short))
}

/// Returns the value of an optional flag; `shown` is its name in an error.
fn flag(form: &Form, name: &str, shown: &str) -> Result<bool, ErrorJson> {
    let flag = form.flag(name);
    let flag = flag.map_err(|_| ErrorJson::of_form(209, format!("invalid value for {shown}")))?;
    Ok(flag.unwrap_or(false))
}

/// Returns whether the body is a form.
fn has_form(head: &Parts) -> bool {
    let kind = head.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let kind = kind.unwrap_or_default().split(';').next().unwrap_or_default().trim();
    let may_have = matches!(head.method, Method::POST | Method::PUT);
    may_have && kind.eq_ignore_ascii_case("application/x-www-form-urlencoded")
}

/// Returns the path of a request. Invalid UTF-8 is replaced.
fn path(head: &Parts) -> String {
    percent_decode_str(head.uri.path()).decode_utf8_lossy().into_owned()
}

/// Returns the path without empty parts, `.` and `..`, but with its trailing slash.
fn cleaned(path: &str) -> String {
    let cleaned = v2_path(path);
    if path.ends_with('/') && cleaned != "/" { cleaned + "/" } else { cleaned }
}

/// Redirects the client to the normalized path.
fn moved(method: &Method, path: &str, query: Option<&str>) -> Response {
    let path = utf8_percent_encode(path, NOT_IN_PATHS);
    let query = query.map_or(String::new(), |query| format!("?{query}"));
    let url = format!("{path}{query}");
    // A link for users of a browser.
    let link = format!("<a href=\"{}\">Moved Permanently</a>.\n\n", url.replace('&', "&amp;"));
    let page =
        if *method == Method::GET { Html(link).into_response() } else { Response::default() };
    (StatusCode::MOVED_PERMANENTLY, [(LOCATION, url)], page).into_response()
}

/// Returns the current time in nanoseconds since 1970.
fn now() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}

const METHODS: [Method; 5] = [Method::HEAD, Method::GET, Method::PUT, Method::POST, Method::DELETE];

/// The characters that are escaped in a path.
const NOT_IN_PATHS: &AsciiSet =
    &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'%').add(b'<').add(b'>').add(b'?').add(b'`');

#[cfg(test)]
mod tests {
    use super::*;

    fn action(method: &Method, query: &str) -> V2Action {
        match asked(method, "/v2/keys/a/b", &Form::read(b"", query).unwrap()) {
            Ok((KeysRequest::Change(request), _)) => request.action(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn requests_become_actions() {
        use V2Action::{CompareAndDelete, CompareAndSwap, Create, Delete, Set, Update};
        for (query, expected) in [
            ("", Set),
            ("prevExist=false&prevValue=x", Create),
            ("prevExist=true", Update),
            ("prevExist=true&prevIndex=0", Update),
            ("prevExist=true&prevValue=x", CompareAndSwap),
            ("prevIndex=7", CompareAndSwap),
        ] {
            assert_eq!(action(&Method::PUT, query), expected, "{query}");
        }
        assert_eq!(action(&Method::POST, "prevValue=x"), Create);
        assert_eq!(action(&Method::DELETE, "prevExist=false"), Delete);
        assert_eq!(action(&Method::DELETE, "prevIndex=3"), CompareAndDelete);
        let get = asked(&Method::GET, "/v2/keys/", &Form::read(b"", "quorum=1").unwrap());
        let read = V2Read { path: "/".into(), recursive: false, serializable: false };
        assert_eq!(get.unwrap(), (KeysRequest::Read(read), false));
    }

    #[test]
    fn first_invalid_parameter_is_reported() {
        for (query, code, cause) in [
            ("recursive=x&prevIndex=x", 203, "invalid value for \"prevIndex\""),
            ("waitIndex=-1", 203, "invalid value for \"waitIndex\""),
            ("sorted=&wait=true", 209, "invalid value for \"sorted\""),
            ("wait=true", 209, "\"wait\" can only be used with GET requests"),
            ("prevValue=&ttl=x", 201, "\"prevValue\" cannot be empty"),
            ("ttl=-1", 202, "invalid value for \"ttl\""),
            ("prevExist=x", 209, "invalid value for prevExist"),
            ("refresh=true&value=x", 211, "A value was provided on a refresh"),
            ("refresh=true&ttl=", 212, "No TTL value set"),
        ] {
            let refused = asked(&Method::PUT, "/v2/keys/a", &Form::read(b"", query).unwrap());
            let expected = format!("{:?}", ErrorJson::of_form(code, cause));
            assert_eq!(format!("{:?}", refused.unwrap_err()), expected);
        }
    }

    #[test]
    fn requests_are_redirected_to_normalized_paths() {
        assert_eq!(cleaned("/v2/keys//a/./b/../c/"), "/v2/keys/a/c/");
        assert_eq!(cleaned("/v2/keys/a"), "/v2/keys/a");
        let moved = moved(&Method::PUT, "/v2/keys/a b", Some("wait=true"));
        assert_eq!(moved.headers()[LOCATION], "/v2/keys/a%20b?wait=true");
    }
}
