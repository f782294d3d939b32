//! Protection against web pages that use a browser to reach a member which only the browser's
//! machine can reach: checks of the host name and of the origin.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::header::{HOST, HeaderName, ORIGIN, UPGRADE};
use http::{HeaderValue, Method, StatusCode};

use crate::settings::TlsMarker;

/// The accepted hosts and origins.
#[derive(Clone, Default, Debug)]
pub(crate) struct BrowserPolicy {
    /// The host names accepted for the server; empty for all.
    pub(crate) hosts: Arc<[String]>,
    /// The origins allowed for web pages; empty for all.
    pub(crate) origins: Arc<[String]>,
}

/// Handles HTTP requests with an accepted host name, and sets the CORS headers.
pub(crate) async fn admit(
    State(browsers): State<BrowserPolicy>,
    request: Request,
    next: Next,
) -> Response {
    let is_encrypted = request.extensions().get::<TlsMarker>().is_some();
    if !is_encrypted && !browsers.knows(host(&request)) {
        return (StatusCode::MISDIRECTED_REQUEST, WRONG_HOST).into_response();
    }
    let origin = browsers.allowed(request.headers().get(ORIGIN));
    // Browsers leave it to the server to refuse the WebSockets of other origins.
    if origin.is_none() && [ORIGIN, UPGRADE].iter().all(|it| request.headers().contains_key(it)) {
        return (StatusCode::FORBIDDEN, "This origin may not open a WebSocket.\n").into_response();
    }
    let mut response = match *request.method() {
        Method::OPTIONS => StatusCode::OK.into_response(),
        _ => next.run(request).await,
    };
    if let Some(origin) = origin {
        let headers = response.headers_mut();
        headers.insert("access-control-allow-origin", origin);
        for (name, value) in ALLOWED {
            headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
    }
    response
}

impl BrowserPolicy {
    pub(crate) fn knows(&self, host: &str) -> bool {
        self.hosts.is_empty() || self.hosts.iter().any(|known| known == host)
    }

    /// Returns the value of the header `access-control-allow-origin`, if the origin is allowed.
    fn allowed(&self, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
        if self.origins.is_empty() {
            return Some(HeaderValue::from_static("*"));
        }
        origin.filter(|origin| self.origins.iter().any(|known| known == *origin)).cloned()
    }
}

/// Returns the host name in a request, without the port.
pub(crate) fn host(request: &Request) -> &str {
    let header = request.headers().get(HOST).and_then(|host| host.to_str().ok());
    let authority = request.uri().authority().map(|authority| authority.as_str());
    let host = header.or(authority).unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name.trim_start_matches('[').trim_end_matches(']')
}

const WRONG_HOST: &str = "\
The header Host contains a name that this server does not accept.

Use HTTPS, which accepts any name, or add the name to the accepted host names.
";

const ALLOWED: [(&str, &str); 2] = [
    ("access-control-allow-methods", "POST, GET, OPTIONS, PUT, DELETE"),
    ("access-control-allow-headers", "accept, content-type, authorization"),
];

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    #[test]
    fn ports_are_removed_from_hosts() {
        for (header, expected) in [
            ("example.org:2379", "example.org"),
            ("example.org", "example.org"),
            ("[::1]:2379", "::1"),
            ("[::1]", "::1"),
            ("127.0.0.1:80", "127.0.0.1"),
        ] {
            let request = Request::builder().header(HOST, header).body(Body::empty());
            assert_eq!(host(&request.expect("it is good")), expected);
        }
    }
}
