//! Decides which requests reach the console, and sets the headers that restrict the browser.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::header::{CONTENT_SECURITY_POLICY, FORWARDED, ORIGIN, REFERER};
use http::request::Parts;
use http::{HeaderName, HeaderValue, StatusCode};

use super::Console;
use super::failure::Failure;
use crate::browsers;
use crate::settings::LocalMarker;

/// Refuses the requests that the console does not serve, and identifies the visitor of the others.
pub(super) async fn admit(
    State(console): State<Arc<Console>>,
    mut request: Request,
    next: Next,
) -> Response {
    let host = &console.gateway.host;
    let users = match host.unreadiness().filter(|_| host.member().is_none()) {
        Some(_) => Err(Failure::unavailable("this replica is not ready; its readiness says why")),
        None => host.users().await.map_err(Failure::from),
    };
    let admission = users.map(|users| console.identify(&users, request.headers()));
    // A failure shows no data, and the advice for a console without users could be wrong.
    let has_users = admission.as_ref().map_or(true, |it| it.has_users);
    let is_open = has_users || console.settings.is_remote_without_users;
    let mut response = if !is_open && !is_local(&request) {
        (StatusCode::FORBIDDEN, NOT_LOCAL).into_response()
    } else if !console.gateway.browsers.accepts_host(&request, has_users) {
        (StatusCode::MISDIRECTED_REQUEST, WRONG_HOST).into_response()
    } else {
        match admission {
            Ok(admission) => {
                request.extensions_mut().insert(admission);
                next.run(request).await
            }
            Err(failure) => failure.into_response(),
        }
    };
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.entry(HeaderName::from_static(name)).or_insert(HeaderValue::from_static(value));
    }
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(HeaderValue::from_static(POLICY));
    response
}

/// Refuses a call that a page of another origin has caused (cross-site request forgery).
///
/// Such a page can set the console's own header only after a CORS preflight, which always fails.
/// Browsers also name the origin, and the session cookie is `SameSite`.
pub(super) fn check_origin(request: &Parts) -> Result<(), Failure> {
    let is_own = browsers::is_own_origin(&request.headers, &request.uri, ORIGIN) != Some(false);
    match is_own && request.headers.contains_key("x-quorate-console") {
        true => Ok(()),
        false => Err(Failure::denied("only the pages of this console may make its calls")),
    }
}

/// Refuses a download that no link of the console has started.
pub(super) fn check_link(request: &Parts) -> Result<(), Failure> {
    match browsers::is_own_origin(&request.headers, &request.uri, REFERER) {
        Some(true) => Ok(()),
        _ => Err(Failure::denied("only a link of this console may start its downloads")),
    }
}

/// Returns whether a request comes from the machine of the member, and not through a proxy there.
fn is_local(request: &Request) -> bool {
    let extensions = request.extensions();
    // The server of an application can report the address in this way.
    let peer = extensions.get::<ConnectInfo<SocketAddr>>();
    let is_loopback = extensions.get::<LocalMarker>().is_some()
        || peer.is_some_and(|peer| peer.ip().to_canonical().is_loopback());
    let proxy_headers = [FORWARDED.as_str(), "x-forwarded-for", "x-real-ip"];
    is_loopback && !proxy_headers.iter().any(|name| request.headers().contains_key(*name))
}

/// Allows only the console's own files and calls. With trusted types and no policy for them, the
/// browser refuses to parse any string as HTML. The sources of images are last, so that the page
/// can append others.
pub(super) const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'; img-src 'self'";

const HEADERS: [(&str, &str); 5] = [
    ("cache-control", "no-store"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

const NOT_LOCAL: &str = "\
While authentication is disabled, the console serves only browsers on the machine of the member.

Enable authentication, use an SSH tunnel, or allow remote access without users.
";

const WRONG_HOST: &str = "\
The header Host contains a name that the console does not accept.

Add it to the accepted host names. If none are set, use an IP address, localhost or HTTPS.
";

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    #[test]
    fn only_loopback_addresses_are_local() {
        let from = |address: &str| {
            let peer = ConnectInfo::<SocketAddr>(address.parse().unwrap());
            is_local(&Request::builder().extension(peer).body(Body::empty()).unwrap())
        };
        assert!(from("127.0.0.1:1") && from("[::1]:1") && from("[::ffff:127.0.0.1]:1"));
        assert!(!from("192.0.2.1:1") && !from("[2001:db8::1]:1"));
        assert!(!is_local(&Request::new(Body::empty())));
    }
}
