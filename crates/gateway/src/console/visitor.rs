//! Identifies the user of a browser: login, logout and the session cookie.

use std::time::Instant;

use axum::extract::NestedPath;
use axum::response::{IntoResponse as _, Response};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::HeaderMap;
use http::header::{COOKIE, ORIGIN, SET_COOKIE};
use http::request::Parts;
use quorate::Client;
use quorate::auth::{Access, AuthState, Permission, Realm};
use quorate_kv_api::{Api, Constraint, Credentials, ROOT};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::Deserialize;
use serde_json::{Value, json};

use super::failure::Failure;
use super::{Console, wire};
use crate::settings::TlsMarker;

/// What the guard has found out about a request.
#[derive(Clone)]
pub(super) struct GuardVerdict {
    /// Whether authentication is enabled.
    pub(super) has_users: bool,
    /// `None` if the browser has to log in.
    pub(super) visitor: Option<Visitor>,
}

/// A browser that has logged in, or need not.
#[derive(Clone)]
pub(super) struct Visitor {
    /// A handle with its rights.
    pub(super) client: Client,
    pub(super) user: Option<String>,
    /// Its permissions to read; `None` if it has all rights. They only select what the pages
    /// ask for: the member checks each read.
    pub(super) readable: Option<Vec<Permission>>,
}

#[derive(Deserialize)]
pub(super) struct Login {
    user: String,
    password: String,
}

impl Visitor {
    /// Creates a visitor whose calls ask for all that they name.
    pub(super) fn of(client: Client) -> Self {
        Self { client, user: None, readable: None }
    }
}

impl GuardVerdict {
    pub(super) fn of(request: &Parts) -> &Self {
        request.extensions.get().expect("the guard has admitted the request")
    }
}

impl Console {
    /// Finds the session of a request. It ends when its user is deleted or gets a new password.
    pub(super) fn identify(&self, state: &AuthState, headers: &HeaderMap) -> GuardVerdict {
        let host = &self.gateway.host;

        let realm = state.realm(Api::V3);
        if !realm.is_enabled() {
            let client = host.narrowed(Constraint::Client(Credentials::anonymous(Api::V3)));
            let visitor = Visitor::of(client);
            return GuardVerdict { has_users: false, visitor: Some(visitor) };
        }
        let session = self.secret(headers).and_then(|it| self.sessions.resume(it, Instant::now()));
        let visitor = session.and_then(|credentials| {
            let user = realm.verified_user(&credentials.user, credentials.verified_at?)?;
            Some(Visitor {
                user: Some(credentials.user.clone()),
                readable: (!user.has_role(ROOT)).then(|| readable(realm, &user.roles)),
                client: host.narrowed(Constraint::Client(credentials)),
            })
        });
        GuardVerdict { has_users: true, visitor }
    }

    /// Describes the visitor and the member. The pages repeat this call to notice a lost member.
    pub(super) async fn session(&self, admission: &GuardVerdict) -> Result<Value, Failure> {
        let Some(visitor) = &admission.visitor else { return Ok(Value::Null) };
        let host = &self.gateway.host;
        let status = host.own().status().await?;
        status.consensus.map_err(quorate::Error::Stopped)?;
        let neighbors = self.neighbors.list(host).await;
        Ok(json!({
            "user": visitor.user,
            "isRoot": visitor.readable.is_none(),
            "isWritable": self.settings.is_writable,
            "member": status.name,
            "hasData": host.member().is_some(),
            "version": env!("CARGO_PKG_VERSION"),
            "neighbors": neighbors,
        }))
    }

    pub(super) async fn log_in(&self, login: Login, request: &Parts) -> Result<Response, Failure> {
        let Login { user, password } = login;
        let verified = self.gateway.authenticator.credentials(user, password, &request.extensions);
        let credentials = verified.await.map_err(|status| Failure::of_login(&status))?;
        let mut random = [0; 32];
        let drawn = SystemRandom::new().fill(&mut random);
        drawn.map_err(|_| Failure::unavailable("cannot get random numbers for a session"))?;
        let secret = BASE64_URL_SAFE_NO_PAD.encode(random);
        self.sessions.open(&secret, credentials, Instant::now());
        Ok(self.set_cookie(request, &secret, ""))
    }

    pub(super) fn log_out(&self, request: &Parts) -> Response {
        if let Some(secret) = self.secret(&request.headers) {
            self.sessions.close(secret);
        }
        self.set_cookie(request, "", "; Max-Age=0")
    }

    fn set_cookie(&self, request: &Parts, secret: &str, expiry: &str) -> Response {
        // The origin shows the encryption of a proxy, or of the application's own server.
        let origin = request.headers.get(ORIGIN);
        let is_encrypted = request.extensions.get::<TlsMarker>().is_some()
            || origin.is_some_and(|origin| origin.as_bytes().starts_with(b"https://"));
        let secure = if is_encrypted { "; Secure" } else { "" };
        let name = self.cookie_name();
        let path = cookie_path(request);
        let cookie =
            format!("{name}={secret}; Path={path}; HttpOnly; SameSite=Strict{secure}{expiry}");
        ([(SET_COOKIE, cookie)], wire::response(&json!({}))).into_response()
    }

    fn secret<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let name = self.cookie_name();
        let lines = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok());
        let mut cookies = lines.flat_map(|line| line.split(';'));
        cookies.find_map(|cookie| cookie.trim().strip_prefix(&name)?.strip_prefix('='))
    }

    /// Members on one machine need different names, because cookies ignore the port.
    fn cookie_name(&self) -> String {
        format!("quorate-{}", wire::id(self.gateway.host.number()))
    }
}

/// Returns the path of the console, up to the first parameter of the routers around it.
fn cookie_path(request: &Parts) -> String {
    let outer = request.extensions.get().map_or("", NestedPath::as_str);
    match outer.split_once('{') {
        Some((fixed, _)) => fixed[..fixed.rfind('/').map_or(0, |slash| slash + 1)].to_owned(),
        None => format!("{}/console", outer.trim_end_matches('/')),
    }
}

fn readable(realm: &Realm, roles: &[String]) -> Vec<Permission> {
    let all = roles.iter().filter_map(|role| realm.permissions(role)).flatten();
    let reads = |it: &&Permission| {
        Access::try_from(it.access).is_ok_and(|access| access.includes(Access::Read))
    };
    all.filter(reads).cloned().collect()
}
