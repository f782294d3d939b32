//! Users and roles of the v2 API: `/v2/auth`. The texts are etcd's, which are not consistent.

mod roles;
mod users;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{Method, StatusCode};
use quorate::auth::AuthState;
use quorate::auth::Realm;
use quorate::{Client, Error};
use quorate_kv_api::{
    Access, Api, AuthAction, AuthChange, AuthError, AuthQuery, AuthStep, Constraint, GUEST,
    KvError, Permission, ROOT,
};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::members::{HttpError, json, refused};
use super::{V2Handler, wrong_method};

/// The steps of a change, and the status of its response.
type ChangePlan = Result<(Vec<AuthStep>, StatusCode), HttpError>;

/// Handles requests about users, roles and the state of authentication.
pub(super) async fn serve(
    State(v2): State<V2Handler>,
    Path(path): Path<String>,
    head: Parts,
    body: Body,
) -> Response {
    let path = path.trim_end_matches('/');
    let (what, name) = path.split_once('/').unwrap_or((path, ""));
    let methods: &[Method] = match (what, name) {
        ("users" | "roles", "") => &[Method::GET],
        ("guests", "") => &[Method::PUT, Method::DELETE],
        ("enable", "") | ("users" | "roles", _) => &[Method::GET, Method::PUT, Method::DELETE],
        _ => return (StatusCode::NOT_FOUND, "404 page not found\n").into_response(),
    };
    if name.contains('/') {
        return v2.finish(Err(bad("Invalid path")));
    }
    match wrong_method(&head.method, methods) {
        Some(refused) => refused,
        None => v2.finish(v2.manage(what, name, &head, body).await),
    }
}

impl V2Handler {
    async fn manage(
        &self,
        what: &str,
        name: &str,
        head: &Parts,
        body: Body,
    ) -> Result<Response, HttpError> {
        let state = || self.users();
        if what == "enable" && head.method == Method::GET {
            let enabled = state().await?.realm(Api::V2).is_enabled();
            return Ok(json(StatusCode::OK, &json!({ "enabled": enabled })));
        }
        let of_v3 = self.root_of_v3(head).await?;
        if what == "guests" {
            let client =
                of_v3.ok_or_else(|| refused(KvError::Auth(AuthError::NoUser).into(), ""))?;
            let changed = client.auth().admit_v2_guests(head.method == Method::PUT).await;
            return changed.map(|()| StatusCode::OK.into_response()).map_err(|it| refused(it, ""));
        }
        let client = match of_v3 {
            Some(client) => client,
            None => self.root(head, AuthQuery::MayManage(Api::V2)).await?,
        };
        let status = match (what, &head.method) {
            ("users", &Method::GET) => return users::get(state().await?.realm(Api::V2), name),
            (_, &Method::GET) => return roles::get(state().await?.realm(Api::V2), name),
            ("users", &Method::PUT) => {
                let mut wanted: users::UserBody = self.parse(body).await?;
                if let Some(password) = wanted.password.take().filter(|it| !it.is_empty()) {
                    let hash = self.authenticator.hash(password).await;
                    wanted.hash = Some(hash.map_err(|cause| bad(cause.message()))?);
                }
                let status = self.apply(&client, |realm| wanted.plan(realm, name)).await?;
                return Ok(users::changed(state().await?.realm(Api::V2), name, status));
            }
            ("roles", &Method::PUT) => {
                let wanted: roles::RoleBody = self.parse(body).await?;
                let status = self.apply(&client, |realm| wanted.plan(realm, name)).await?;
                return Ok(json(status, &roles::describe(state().await?.realm(Api::V2), name)?));
            }
            ("users", _) => self.apply(&client, |realm| users::delete(realm, name)).await?,
            ("roles", _) => self.apply(&client, |realm| roles::delete(realm, name)).await?,
            (_, &Method::PUT) => self.apply(&client, enable).await?,
            _ => self.apply(&client, disable).await?,
        };
        Ok(status.into_response())
    }

    /// Returns the handle of a client that has sent the password of the root of the v3 API.
    async fn root_of_v3(&self, head: &Parts) -> Result<Option<Client>, HttpError> {
        let found = self.authenticator.identify_v3_root(&head.headers, &head.extensions).await;
        let credentials = found.map_err(|error| refused(error, ""))?;
        Ok(credentials.map(|root| self.host.narrowed(Constraint::Client(root))))
    }

    async fn users(&self) -> Result<AuthState, HttpError> {
        self.host.users().await.map_err(|error| refused(error, ""))
    }

    /// Applies the steps that `plan` derives from the current state.
    async fn apply(
        &self,
        client: &Client,
        plan: impl Fn(&Realm) -> ChangePlan,
    ) -> Result<StatusCode, HttpError> {
        let deadline = client.now() + client.timeout();
        loop {
            let state = self.users().await?;
            let (steps, status) = plan(state.realm(Api::V2))?;
            let mut change = AuthChange::new(Api::V2, steps);
            change.after = state.realm(Api::V2).revision();
            match client.auth().change(change).await {
                Err(Error::Refused(KvError::Auth(AuthError::Changed)))
                    if client.now() < deadline => {}
                changed => return changed.map(|_| status).map_err(|error| refused(error, "")),
            }
        }
    }

    async fn parse<T: DeserializeOwned>(&self, body: Body) -> Result<T, HttpError> {
        let body = self.body(body).await.map_err(bad)?;
        serde_json::from_slice(&body).map_err(|_| bad("Invalid JSON in request body."))
    }
}

fn enable(realm: &Realm) -> ChangePlan {
    if realm.is_enabled() {
        return Err(conflict("already enabled"));
    }
    realm.user(ROOT).ok_or_else(|| conflict("No root user available, please create one"))?;
    let mut steps = vec![AuthStep::new(AuthAction::Enable)];
    if realm.permissions(GUEST).is_none() {
        let all = Permission::key("/*", Access::ReadWrite);
        steps.push(AuthStep::new(AuthAction::AddRole).role(GUEST));
        steps.push(AuthStep::new(AuthAction::GrantPermission).role(GUEST).permission(all));
    }
    Ok((steps, StatusCode::OK))
}

fn disable(realm: &Realm) -> ChangePlan {
    if !realm.is_enabled() {
        return Err(conflict("already disabled"));
    }
    Ok((vec![AuthStep::new(AuthAction::Disable)], StatusCode::OK))
}

fn bad(text: &str) -> HttpError {
    (StatusCode::BAD_REQUEST, text.to_owned())
}

fn conflict(text: &str) -> HttpError {
    (StatusCode::CONFLICT, format!("auth: {text}"))
}

fn missing(text: &str) -> HttpError {
    (StatusCode::NOT_FOUND, format!("auth: {text}"))
}

fn forbidden(text: &str) -> HttpError {
    (StatusCode::FORBIDDEN, format!("auth: {text}"))
}
