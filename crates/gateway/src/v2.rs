//! etcd's v2 API: a tree of files and directories over plain HTTP, with the related requests of its
//! clients. etcd has removed it in version 3.6.

mod auth;
mod form;
mod keys;
mod members;
mod response;
mod stats;
mod tokens;
mod wait;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use bytes::Bytes;
use http::header::{ALLOW, HeaderName};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use quorate::auth::Constraint;
use quorate::gateway::GatewayHost;
use quorate::{Client, Error};
use quorate_kv_api::{Command, V2Request, V2Response};

use crate::calls::ShutdownSignal;
use crate::login::Authenticator;
use crate::publication;
use stats::TermStart;

/// The handler of v2 requests.
#[derive(Clone)]
pub(crate) struct V2Handler {
    /// It has all rights. Keys and changes go through [`Self::client`].
    host: GatewayHost,
    authenticator: Arc<Authenticator>,
    closing: ShutdownSignal,
    /// The largest size of a request body in bytes.
    body_size_max: usize,
    terms: Arc<TermStart>,
}

/// Returns all paths of the v2 API, and the one that creates discovery tokens.
pub(crate) fn router(
    host: GatewayHost,
    authenticator: Arc<Authenticator>,
    closing: ShutdownSignal,
    message_size_max: usize,
) -> Router {
    // In a form, bytes other than letters are encoded with three characters.
    let body_size_max = message_size_max.saturating_mul(3);
    let v2 = V2Handler { host, authenticator, closing, body_size_max, terms: Arc::default() };
    Router::new()
        .route("/v2/keys", any(keys::serve))
        .route("/v2/keys/", any(keys::serve))
        .route("/v2/keys/{*path}", any(keys::serve))
        .route("/v2/members", any(members::serve))
        .route("/v2/members/", any(members::serve))
        .route("/v2/members/{id}", any(members::serve_one))
        .route("/v2/machines", any(members::machines))
        .route("/v2/stats/self", any(stats::own))
        .route("/v2/stats/leader", any(stats::followers))
        .route("/v2/stats/store", any(stats::store))
        .route("/v2/auth/{*path}", any(auth::serve))
        .route("/new", any(tokens::mint))
        .layer(axum::middleware::from_fn_with_state(v2.host.clone(), begin))
        .with_state(v2)
}

/// Delays requests until the member's client addresses are published.
async fn begin(State(host): State<GatewayHost>, request: Request, next: Next) -> Response {
    if !host.is_published() {
        publication::published(&host).await;
    }
    next.run(request).await
}

impl V2Handler {
    /// Returns a handle with the rights of the sender of a request.
    async fn client(&self, head: &Parts) -> Result<Client, Error> {
        let mut client = self.authenticator.identify_v2(&head.headers, &head.extensions).await?;
        client.has_trailing_slash = head.uri.path().ends_with('/');
        Ok(self.host.narrowed(Constraint::Client(client)))
    }

    /// Changes the v2 store. A client without the permission cannot write to the log.
    async fn write(&self, client: &Client, request: V2Request) -> Result<V2Response, Error> {
        self.host.check_command(client.backend().caller(), &Command::V2(request.clone())).await?;
        client.v2().change(request).await
    }

    /// Returns the header with the cluster id.
    fn cluster_id(&self) -> (HeaderName, HeaderValue) {
        let id = format!("{:x}", self.host.cluster_id().map_or(0, |id| id.get()));
        let id = HeaderValue::try_from(id).expect("digits are fit for a header");
        (HeaderName::from_static("x-etcd-cluster-id"), id)
    }

    async fn body(&self, body: Body) -> Result<Bytes, &'static str> {
        to_bytes(body, self.body_size_max).await.map_err(|_| TOO_LARGE)
    }
}

/// Returns the refusal of a request if its method is not allowed.
fn wrong_method(method: &Method, allowed: &'static [Method]) -> Option<Response> {
    if allowed.contains(method) {
        return None;
    }
    let names = allowed.iter().map(Method::as_str).collect::<Vec<_>>().join(",");
    let refused = (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, names)], "Method Not Allowed\n");
    Some(refused.into_response())
}

const TOO_LARGE: &str = "http: request body too large";
