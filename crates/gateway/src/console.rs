//! The console: pages for a browser at `/console`, and the JSON calls that they make.
//!
//! The pages are the files in the folder `console` of this crate. Each call is a `POST` to
//! `/console/api/NAME`, and `console/types.d.ts` describes its response. The calls are no public
//! API: pages and server are always of one version.

mod assets;
mod cluster;
mod failure;
mod guard;
mod history;
mod keys;
mod live;
mod samples;
mod sessions;
pub(crate) mod settings;
mod visitor;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use quorate::Operator;
use serde_json::Value;

use self::cluster::Neighbors;
use self::failure::Failure;
use self::samples::Samples;
use self::sessions::LoginSessions;
use self::settings::ConsoleSettings;
use self::visitor::{GuardVerdict, Visitor};
use self::wire::parse;
use crate::browsers::BrowserPolicy;
use crate::calls::ShutdownSignal;
use crate::login::Authenticator;

/// What the console takes over from its gateway.
pub(crate) struct ConsoleContext {
    /// It has all rights, so a call uses it only after those of its visitor were checked.
    pub(crate) operator: Operator,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) browsers: BrowserPolicy,
    pub(crate) closing: ShutdownSignal,
    pub(crate) learners_max: usize,
    /// The largest size of a client's message.
    pub(crate) size_max: usize,
}

/// The state of the console of one gateway.
struct Console {
    gateway: ConsoleContext,
    settings: ConsoleSettings,
    sessions: LoginSessions,
    samples: Samples,
    neighbors: Neighbors,
}

/// Returns the routes of the console, and starts to sample the metrics for its charts.
pub(crate) fn router(gateway: ConsoleContext, settings: ConsoleSettings) -> Router {
    let console = Arc::new(Console {
        samples: Samples::start(gateway.operator.clone()),
        sessions: LoginSessions::default(),
        neighbors: Neighbors::default(),
        gateway,
        settings,
    });
    Router::new()
        .route("/console", get(assets::page))
        .route("/console/", get(assets::page))
        .route("/console/{file}", get(assets::file))
        .route("/console/api/{call}", post(serve))
        .route_layer(axum::middleware::from_fn_with_state(console.clone(), guard::admit))
        .with_state(console)
}

async fn serve(
    State(console): State<Arc<Console>>,
    Path(call): Path<String>,
    request: Request,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    guard::check_origin(&head)?;
    let admission = GuardVerdict::of(&head);
    let response = match call.as_str() {
        "session" => console.session(admission).await?,
        "login" => {
            let login = parse(&read(body, LOGIN_SIZE_MAX).await?)?;
            return console.log_in(login, &head).await;
        }
        "logout" => return Ok(console.log_out(&head)),
        call => {
            let visitor = admission.visitor.as_ref().ok_or_else(Failure::login_needed)?;
            // Base64 makes four bytes of three.
            let body = read(body, console.gateway.size_max.saturating_mul(4) / 3).await?;
            tokio::select! {
                response = console.call(call, visitor, &body) => response?,
                () = console.gateway.closing.clone().begun() => return Err(Failure::closing()),
                () = tokio::time::sleep(CALL_TIMEOUT) => return Err(Failure::too_long()),
            }
        }
    };
    Ok(wire::response(&response).into_response())
}

impl Console {
    /// Runs a call with the rights of its visitor.
    async fn call(&self, call: &str, visitor: &Visitor, body: &[u8]) -> Result<Value, Failure> {
        let client = &visitor.client;
        match call {
            "cluster" => cluster::describe(&self.gateway.operator, client).await,
            "samples" => Ok(self.samples.describe()),
            "children" => keys::children(visitor, parse(body)?).await,
            "count" => keys::count(visitor, parse(body)?).await,
            "get" => keys::get(client, parse(body)?).await,
            "history" => history::history(&self.gateway.operator, client, parse(body)?).await,
            "diff" => history::diff(client, parse(body)?).await,
            "watch" => live::watch(client, parse(body)?).await,
            "leases" => live::leases(client, parse(body)?).await,
            "queues" => live::queues(client, parse(body)?).await,
            // Every call below this line changes something.
            _ if !self.settings.is_writable => Err(Failure::read_only()),
            "put" => keys::put(client, parse(body)?).await,
            "delete" => keys::delete(client, parse(body)?).await,
            "restore" => history::restore(client, parse(body)?).await,
            "members" => cluster::change(&self.gateway, client, parse(body)?).await,
            _ => Err(Failure::invalid("there is no such call")),
        }
    }
}

async fn read(body: Body, size_max: usize) -> Result<Bytes, Failure> {
    match tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, size_max)).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(_)) => Err(Failure::invalid("the request is too large")),
        Err(_) => Err(Failure::invalid("the request is incomplete")),
    }
}

/// More than the name and the password of any real user.
const LOGIN_SIZE_MAX: usize = 8 << 10;

/// A request is admitted before its body is read, so it must not stay open for long.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Ends a search through a long history before the page takes the member for lost.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);
