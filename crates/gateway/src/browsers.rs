//! Protection against web pages that use a browser to reach a member which only the browser's
//! machine can reach: checks of the host name and of the origin.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::header::{HOST, HeaderName, ORIGIN};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use quorate::gateway::GatewayHost;
use quorate_kv_api::Api;

use crate::settings::TlsMarker;

/// The accepted hosts and origins.
#[derive(Clone, Default, Debug)]
pub(crate) struct BrowserPolicy {
    /// The host names accepted for the server; empty for all.
    pub(crate) hosts: Arc<[String]>,
    /// The origins allowed for web pages, with `*` for all; empty if none were given.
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

/// Keeps the pages of other origins away from etcd's APIs. A browser sends some of their requests
/// without asking first, and leaves it to the server to refuse their WebSockets.
pub(crate) async fn refuse_pages(
    State((browsers, host)): State<(BrowserPolicy, GatewayHost)>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    let api = if path.starts_with("/v2") || path == "/new" { Api::V2 } else { Api::V3 };
    let is_monitoring =
        request.method() == Method::GET && api == Api::V3 && !path.starts_with("/v3");
    let is_allowed = match is_own_origin(request.headers(), request.uri(), ORIGIN) {
        Some(is_own) if !is_monitoring && !path.starts_with("/console") => {
            let origin = request.headers().get(ORIGIN);
            let has_users = async || {
                let users = host.users().await;
                users.is_ok_and(|it| it.realm(api).is_enabled() || it.is_v2_closed())
            };
            browsers.allowed(origin).is_some()
                || (is_own && browsers.accepts_host(&request, false))
                || (is_own && browsers.hosts.is_empty() && has_users().await)
        }
        _ => true,
    };
    match is_allowed {
        true => next.run(request).await,
        false => (StatusCode::FORBIDDEN, WRONG_ORIGIN).into_response(),
    }
}

/// Returns whether a page of the server's own origin has caused a request; `None` if no page has.
/// The header `source` names that page for older browsers, and over plain HTTP.
pub(crate) fn is_own_origin(headers: &HeaderMap, uri: &Uri, source: HeaderName) -> Option<bool> {
    let header = |name| headers.get(name).map(|it| it.to_str().unwrap_or_default());
    let host = header(HOST.as_str()).or(uri.authority().map(|it| it.as_str()));
    match (header("sec-fetch-site"), header(source.as_str())) {
        (Some("none") | None, None) => None,
        // This also holds behind a proxy that replaces the host.
        (Some(site), _) => Some(site == "same-origin"),
        (None, Some(page)) => Some(host.is_some() && page.split('/').nth(2) == host),
    }
}

impl BrowserPolicy {
    /// Refuses a domain name that another site may have pointed at this member (DNS rebinding).
    /// Such a site has no session cookie, and no certificate that matches.
    pub(crate) fn accepts_host(&self, request: &Request, has_users: bool) -> bool {
        let host = host(request);
        if request.extensions().get::<TlsMarker>().is_some() {
            return true;
        }
        if !self.hosts.is_empty() {
            return self.knows(host);
        }
        has_users || host == "localhost" || host.parse::<IpAddr>().is_ok()
    }

    fn knows(&self, host: &str) -> bool {
        self.hosts.is_empty() || self.hosts.iter().any(|known| known == host)
    }

    /// Returns the value of the header `access-control-allow-origin`, if the origin is allowed.
    fn allowed(&self, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
        if self.origins.iter().any(|known| known == "*") {
            return Some(HeaderValue::from_static("*"));
        }
        origin.filter(|origin| self.origins.iter().any(|known| known == *origin)).cloned()
    }
}

/// Returns the host name in a request, without the port.
fn host(request: &Request) -> &str {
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

const WRONG_ORIGIN: &str = "\
This server refuses the requests of web pages of other origins.

Add the page to the allowed origins (--cors), or the name of this server to the accepted host names.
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
