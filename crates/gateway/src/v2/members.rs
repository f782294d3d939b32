//! Membership in the v2 API: `/v2/members` and `/v2/machines`.

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
use quorate::error::KvError;
use quorate::members::{Member, MemberChange, NewMember};
use quorate::{Client, Error, MemberId};
use quorate_kv_api::AuthQuery;
use serde::{Deserialize, Serialize};

use super::response::line;
use super::{V2Handler, wrong_method};
use crate::login::require;
use crate::{publication, urls};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MemberJson {
    id: String,
    name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    client_urls: Vec<String>,
}

#[derive(Serialize)]
struct MemberListJson {
    members: Vec<MemberJson>,
}

/// The peer addresses in a request.
#[derive(Deserialize)]
struct Addresses {
    #[serde(rename = "peerURLs", default)]
    peer_urls: Vec<String>,
}

/// The status and message of an error.
pub(super) type HttpError = (StatusCode, String);

/// Handles requests about the list of members.
pub(super) async fn serve(State(v2): State<V2Handler>, request: Request) -> Response {
    if let Some(refused) = wrong_method(request.method(), &METHODS) {
        return refused;
    }
    let result = match *request.method() {
        Method::GET => {
            v2.list().await.map(|members| json(StatusCode::OK, &MemberListJson { members }))
        }
        Method::POST => v2.add(request).await,
        // These methods require a member id.
        _ => Ok((StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n").into_response()),
    };
    v2.finish(result)
}

/// Handles requests about one member.
pub(super) async fn serve_one(
    State(v2): State<V2Handler>,
    Path(id): Path<String>,
    request: Request,
) -> Response {
    if let Some(refused) = wrong_method(request.method(), &METHODS) {
        return refused;
    }
    let result = match *request.method() {
        Method::GET if id == "leader" => v2.leader().await,
        Method::GET => Err((StatusCode::NOT_FOUND, "Not found".to_owned())),
        Method::PUT | Method::DELETE => v2.change(&id, request).await,
        _ => v2.add(request).await,
    };
    v2.finish(result)
}

/// Returns all client addresses.
pub(super) async fn machines(State(v2): State<V2Handler>, method: Method) -> Response {
    if let Some(refused) = wrong_method(&method, &[Method::GET, Method::HEAD]) {
        return refused;
    }
    match v2.list().await {
        Ok(members) => {
            let mut urls: Vec<String> =
                members.into_iter().flat_map(|member| member.client_urls).collect();
            urls.sort_unstable();
            urls.join(", ").into_response()
        }
        refused => v2.finish(refused.map(|_| Response::default())),
    }
}

impl V2Handler {
    /// Returns the handle of a client that has a right of root.
    pub(super) async fn root(&self, head: &Parts, right: AuthQuery) -> Result<Client, HttpError> {
        let client = self.client(head).await.map_err(|_| failed())?;
        require(&client, right).await.map_err(|error| refused(error, ""))?;
        Ok(client)
    }

    async fn list(&self) -> Result<Vec<MemberJson>, HttpError> {
        self.await_bootstrap().await?;
        let all = self.host.members().await.map_err(|_| failed())?;
        Ok(all.members.into_iter().map(MemberJson::of).collect())
    }

    /// Waits until all members have published their addresses after a start.
    async fn await_bootstrap(&self) -> Result<(), HttpError> {
        publication::over(&self.host).await.map_err(|_| failed())
    }

    async fn leader(&self) -> Result<Response, HttpError> {
        let leader = self.consensus().await.and_then(|consensus| consensus.leader);
        let during_election = || (StatusCode::SERVICE_UNAVAILABLE, "During election".to_owned());
        let id = hex(leader.ok_or_else(during_election)?.get());
        let found = self.list().await?.into_iter().find(|member| member.id == id);
        Ok(json(StatusCode::OK, &found.ok_or_else(during_election)?))
    }

    async fn add(&self, request: Request) -> Result<Response, HttpError> {
        let (head, body) = request.into_parts();
        let client = self.root(&head, AuthQuery::MayAdminister).await?;
        let addresses = self.addresses(&head, body).await?;
        self.await_bootstrap().await?;
        let added = client.add_member(NewMember::at(addresses.join(","))).await;
        let added = added.map_err(|error| refused(error, ""))?;
        Ok(json(StatusCode::CREATED, &MemberJson::of(added)))
    }

    /// Changes the addresses of a member to those in a request, or removes the member.
    async fn change(&self, id: &str, request: Request) -> Result<Response, HttpError> {
        let (head, body) = request.into_parts();
        let client = self.root(&head, AuthQuery::MayAdminister).await?;
        let member = u64::from_str_radix(id, 16).ok().and_then(MemberId::from_u64);
        let member =
            member.ok_or_else(|| (StatusCode::NOT_FOUND, format!("No such member: {id}")))?;
        let change = match head.method {
            Method::PUT => MemberChange::Move(member, self.addresses(&head, body).await?),
            _ if self.host.figures().await.is_ok_and(|it| it.removed.contains(&member.get())) => {
                return Err((StatusCode::GONE, format!("Member permanently removed: {id}")));
            }
            _ => MemberChange::Remove(member),
        };
        self.await_bootstrap().await?;
        let changed = client.change_members([change]).await;
        changed.map_err(|error| refused(error, id))?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }

    async fn addresses(&self, head: &Parts, body: Body) -> Result<Vec<String>, HttpError> {
        let kind = content_type(&head.headers);
        if kind != "application/json" {
            let text = format!("Bad Content-Type {kind}, accept application/json");
            return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
        }
        let bad = |text: String| (StatusCode::BAD_REQUEST, text);
        let body = self.body(body).await.map_err(|text| bad(text.to_owned()))?;
        let addresses: Addresses =
            serde_json::from_slice(&body).map_err(|error| bad(error.to_string()))?;
        urls::check(&addresses.peer_urls).map_err(bad)?;
        Ok(addresses.peer_urls)
    }

    pub(super) fn finish(&self, result: Result<Response, HttpError>) -> Response {
        let mut response = match result {
            Ok(response) => response,
            Err((status, message)) => refusal(status, &message),
        };
        response.headers_mut().extend([self.cluster_id()]);
        response
    }
}

impl MemberJson {
    fn of(member: Member) -> Self {
        let Member { id, name, peer_urls, client_urls, .. } = member;
        Self { id: hex(id), name, peer_urls, client_urls }
    }
}

/// Formats an id as etcd does.
pub(super) fn hex(id: u64) -> String {
    format!("{id:x}")
}

pub(super) fn json(status: StatusCode, value: &impl Serialize) -> Response {
    (status, [(CONTENT_TYPE, "application/json")], line(value)).into_response()
}

/// Returns an error of the requests outside of `/v2/keys`, without a newline at the end.
pub(super) fn refusal(status: StatusCode, message: &str) -> Response {
    let text = serde_json::json!({ "message": message }).to_string();
    (status, [(CONTENT_TYPE, "application/json")], text).into_response()
}

pub(super) fn refused(error: Error, id: &str) -> HttpError {
    match error {
        Error::Refused(KvError::MemberNotFound { .. }) => {
            (StatusCode::NOT_FOUND, format!("No such member: {id}"))
        }
        Error::Refused(KvError::PeerAddressExists { .. }) => {
            (StatusCode::CONFLICT, "membership: peerURL exists".to_owned())
        }
        Error::Refused(KvError::InvalidMember) => {
            (StatusCode::BAD_REQUEST, KvError::InvalidMember.to_string())
        }
        error if error.is_permission_denied() => {
            (StatusCode::UNAUTHORIZED, "Insufficient credentials".to_owned())
        }
        Error::Refused(
            cause @ (KvError::Auth(_)
            | KvError::MemberNotUpdated { .. }
            | KvError::RequestTooLarge { .. }),
        ) => (StatusCode::CONFLICT, format!("auth: {cause}")),
        _ => failed(),
    }
}

fn failed() -> HttpError {
    (StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error".to_owned())
}

fn content_type(headers: &HeaderMap) -> String {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

const METHODS: [Method; 4] = [Method::GET, Method::POST, Method::PUT, Method::DELETE];
