//! HTTP requests with limits for time, size and redirects.

use std::io::Read as _;
use std::time::Duration;

use ureq::Agent;
use ureq::http::Request as HttpRequest;
use ureq::tls::{RootCerts, TlsConfig};

use crate::error::DiscoveryError;

/// A request that can be sent several times.
#[derive(Clone, Debug)]
pub(crate) struct HttpCall {
    pub(crate) method: &'static str,
    pub(crate) url: String,
    /// Names and values.
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: String,
    /// The timeout of the complete request.
    pub(crate) timeout: Duration,
    /// Returns whether the received part of the body is sufficient, even if more follows.
    pub(crate) is_enough: fn(&[u8]) -> bool,
}

/// The response to a request.
#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    /// The header `X-Etcd-Index`, if it is a number.
    pub(crate) etcd_index: Option<u64>,
    pub(crate) body: Vec<u8>,
}

/// Why there is no response.
#[derive(Debug)]
pub(crate) enum HttpFailure {
    /// The request timed out.
    TimedOut,
    /// The connection failed, or the response was incomplete or too long.
    Broken(String),
}

impl HttpCall {
    pub(crate) fn get(url: String) -> Self {
        let headers = Vec::new();
        let body = String::new();
        Self { method: "GET", url, headers, body, timeout: TIMEOUT, is_enough: |_| false }
    }
}

/// Returns an HTTP client that trusts the machine's certificate authorities.
pub(crate) fn agent(proxy: Option<&str>) -> Result<Agent, DiscoveryError> {
    let invalid = |url: &str| DiscoveryError::InvalidUrl {
        url: url.to_owned(),
        expected: "the URL of an HTTP proxy",
    };
    let proxy = proxy.map(|url| ureq::Proxy::new(url).map_err(|_| invalid(url))).transpose()?;
    let mut tls = TlsConfig::builder().root_certs(RootCerts::PlatformVerifier);
    if let Ok(provider) = quorate_pki::crypto_provider() {
        tls = tls.unversioned_rustls_crypto_provider(provider);
    }
    let config = Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(proxy)
        .tls_config(tls.build())
        .user_agent(concat!("quorate/", env!("CARGO_PKG_VERSION")))
        .build();
    Ok(config.new_agent())
}

/// Sends a request, and follows redirects with the same method and body.
pub(crate) fn send(agent: &Agent, mut request: HttpCall) -> Result<HttpResponse, HttpFailure> {
    for _ in 0..=REDIRECTS_MAX {
        match send_once(agent, &request)? {
            HttpStep::Response(response) => return Ok(response),
            HttpStep::Redirected(url) => {
                if !is_as_safe(&request.url, &url) {
                    return Err(HttpFailure::Broken(format!("refused the redirect to {url:?}")));
                }
                request.url = url;
            }
        }
    }
    Err(HttpFailure::Broken(format!("redirected more than {REDIRECTS_MAX} times")))
}

enum HttpStep {
    Response(HttpResponse),
    Redirected(String),
}

fn send_once(agent: &Agent, request: &HttpCall) -> Result<HttpStep, HttpFailure> {
    let broken =
        |error: &dyn std::fmt::Display| HttpFailure::Broken(format!("{}: {error}", request.url));
    let mut http = HttpRequest::builder().method(request.method).uri(&request.url);
    let mut hops = http.uri_ref().into_iter().chain(agent.config().proxy().map(ureq::Proxy::uri));
    if hops.any(|uri| uri.scheme_str() == Some("https")) {
        // Without a provider, `ureq` would panic.
        quorate_pki::crypto_provider().map_err(|error| broken(&error))?;
    }
    for (name, value) in &request.headers {
        http = http.header(*name, value);
    }
    let failed = |error: ureq::Error| match error {
        ureq::Error::Timeout(_) => HttpFailure::TimedOut,
        error => broken(&error),
    };
    let response = if request.body.is_empty() {
        let http = http.body(()).map_err(|error| broken(&error))?;
        let http = agent.configure_request(http).timeout_global(Some(request.timeout)).build();
        agent.run(http)
    } else {
        let http = http.body(request.body.as_str()).map_err(|error| broken(&error))?;
        let http = agent.configure_request(http).timeout_global(Some(request.timeout)).build();
        agent.run(http)
    };
    let mut response = response.map_err(failed)?;
    let header = |name| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
    let status = response.status().as_u16();
    if let Some(url) = header("location").filter(|_| (300..400).contains(&status)) {
        return Ok(HttpStep::Redirected(url));
    }
    let etcd_index = header("x-etcd-index").and_then(|index| index.parse().ok());
    let mut reader = response.body_mut().as_reader();
    let mut body = Vec::new();
    let mut part = vec![0; PART_SIZE];
    while !(request.is_enough)(&body) {
        let count = reader.read(&mut part).map_err(|error| failed(ureq::Error::from(error)))?;
        if count == 0 {
            break;
        }
        body.extend_from_slice(&part[..count]);
        if body.len() > BODY_SIZE_MAX {
            return Err(broken(&format!("the answer has more than {BODY_SIZE_MAX} bytes")));
        }
    }
    Ok(HttpStep::Response(HttpResponse { status, etcd_index, body }))
}

/// Returns whether a redirect stays with HTTP and does not drop encryption.
fn is_as_safe(from: &str, to: &str) -> bool {
    to.starts_with("https://") || (to.starts_with("http://") && !from.starts_with("https://"))
}

/// The timeout of requests that are served at once, as in etcd.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of long polls, which are then sent again. An abandoned request stays open for this
/// long at most.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The limit of etcd's client.
const REDIRECTS_MAX: u32 = 10;

/// The largest response. A registry of 7 members has a few hundred bytes for each.
pub(crate) const BODY_SIZE_MAX: usize = 1 << 20;

const PART_SIZE: usize = 16 << 10;
