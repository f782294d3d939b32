//! Discovery tokens: `/new` creates a directory through which the bootstrap members of another
//! cluster find each other, like the public service at discovery.etcd.io.

use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse as _, Response};
use http::header::HOST;
use http::request::Parts;
use http::{Method, StatusCode};
use quorate::Error;
use quorate::error::KvError;
use quorate::v2::{V2Action, V2ErrorKind, V2Request};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::form::Form;
use super::{V2Handler, wrong_method};
use crate::settings::TlsMarker;

/// Creates a token for a cluster with `size` members, by default three, and returns the discovery
/// URL for these members.
pub(super) async fn mint(
    State(v2): State<V2Handler>,
    RawQuery(query): RawQuery,
    request: Parts,
) -> Response {
    if let Some(refused) = wrong_method(&request.method, &[Method::GET, Method::PUT]) {
        return refused;
    }
    let size = Form::read(b"", &query.unwrap_or_default()).map(|form| match form.get("size") {
        Some(_) => form.number("size").ok().flatten().filter(|size| *size > 0),
        None => Some(SIZE),
    });
    let Ok(Some(size)) = size else {
        return (StatusCode::BAD_REQUEST, "size must be a number greater than 0\n").into_response();
    };
    match v2.new_token(&request, size).await {
        Some(token) => format!("{}/v2/keys{REGISTRY}/{token}", base(&request)).into_response(),
        None => (StatusCode::BAD_REQUEST, "Unable to generate token\n").into_response(),
    }
}

impl V2Handler {
    async fn new_token(&self, request: &Parts, size: u64) -> Option<String> {
        let client = self.client(request).await.ok()?;
        for _ in 0..ATTEMPTS_MAX {
            let mut random = [0; 16];
            SystemRandom::new().fill(&mut random).ok()?;
            let token: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
            let path = format!("{REGISTRY}/{token}/_config/size");
            let create = V2Request {
                value: size.to_string().into(),
                ..V2Request::new(V2Action::Create, &path)
            };
            match self.write(&client, create).await {
                Ok(_) => return Some(token),
                Err(Error::Refused(KvError::V2(refused)))
                    if refused.kind == V2ErrorKind::Exists => {}
                Err(_) => return None,
            }
        }
        None
    }
}

/// Returns the URL by which the client reached the server.
fn base(request: &Parts) -> String {
    let is_encrypted = request.extensions.get::<TlsMarker>().is_some();
    let scheme = if is_encrypted { "https" } else { "http" };
    let header = request.headers.get(HOST).and_then(|host| host.to_str().ok());
    let authority = request.uri.authority().map(|authority| authority.as_str());
    format!("{scheme}://{}", header.or(authority).unwrap_or("localhost"))
}

/// The directory used by the public service and by clients of the v3 discovery.
const REGISTRY: &str = "/_etcd/registry";

/// The default size of a cluster, as in the public service.
const SIZE: u64 = 3;

/// Random tokens are never equal unless the random number generator is broken.
const ATTEMPTS_MAX: u32 = 3;
