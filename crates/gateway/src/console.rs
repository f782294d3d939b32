//! The console: pages for a browser at `/console`, and the JSON calls that they make.
//!
//! The pages are the files in the folder `console` of this crate. Each call is a `POST` to
//! `/console/api/NAME`, and `console/types.d.ts` describes its response. The calls are no public
//! API: pages and server are of one version, except for [`operations`].

mod assets;
mod cluster;
mod failure;
mod guard;
mod history;
mod inquiries;
mod keys;
mod leases;
mod members;
pub(crate) mod operations;
pub(crate) mod outside;
mod recipes;
mod repairs;
mod samples;
mod selection;
mod sessions;
pub(crate) mod settings;
mod spans;
mod tenants;
mod undo;
mod vantage;
mod visitor;
mod watch;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use http::request::Parts;
use quorate::Client;
use quorate::gateway::GatewayHost;
use serde_json::Value;

use self::failure::Failure;
use self::members::Neighbors;
use self::operations::Operations;
use self::samples::Samples;
use self::sessions::LoginSessions;
use self::settings::ConsoleSettings;
use self::vantage::Vantage;
use self::visitor::{GuardVerdict, Visitor};
use self::wire::parse;
use crate::browsers::BrowserPolicy;
use crate::calls::ShutdownSignal;
use crate::calls::large_read::ReadTurn;
use crate::login::Authenticator;

/// What the console takes over from its gateway.
pub(crate) struct ConsoleContext {
    /// It has all rights, so a call uses it only after those of its visitor were checked.
    pub(crate) host: GatewayHost,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) operations: Operations,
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
        samples: Samples::start(gateway.host.clone()),
        sessions: LoginSessions::default(),
        neighbors: Neighbors::default(),
        gateway,
        settings,
    });
    Router::new()
        .route("/console", get(assets::page))
        .route("/console/", get(assets::page))
        .route("/console/backup", get(download))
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
            check_quorum(&console.gateway.host, call)?;
            tokio::select! {
                response = console.call(call, visitor, &body) => response?,
                () = console.gateway.closing.clone().begun() => return Err(Failure::closing()),
                () = tokio::time::sleep(CALL_TIMEOUT) => return Err(Failure::too_long()),
            }
        }
    };
    Ok(wire::response(&response).into_response())
}

/// Serves a backup. It is a link and no call, so that the browser streams it to its disk.
async fn download(State(console): State<Arc<Console>>, head: Parts) -> Result<Response, Failure> {
    guard::check_link(&head)?;
    let visitor = GuardVerdict::of(&head).visitor.as_ref().ok_or_else(Failure::login_needed)?;
    if !console.settings.is_writable {
        return Err(Failure::read_only());
    }
    repairs::backup(&console.gateway.host, &visitor.client).await
}

impl Console {
    /// Runs a call with the rights of its visitor.
    async fn call(&self, call: &str, visitor: &Visitor, body: &[u8]) -> Result<Value, Failure> {
        let client = &visitor.client;
        let ConsoleContext { host, operations, .. } = &self.gateway;
        let _turn = read_turn(host, client, call).await?;
        match call {
            "cluster" | "revisions" | "totals" | "diff" | "plan" => {
                operations.run(call, visitor, body).await
            }
            "samples" => Ok(self.samples.describe()),
            "children" => keys::children(visitor, parse(body)?).await,
            "count" => keys::count(visitor, parse(body)?).await,
            "get" => keys::get(client, parse(body)?).await,
            "history" => {
                history::history(&Vantage::Host(host.clone()), visitor, parse(body)?).await
            }
            "watch" => watch::watch(visitor, parse(body)?).await,
            "leases" => leases::leases(host, visitor, parse(body)?).await,
            "queues" => leases::queues(host, visitor, parse(body)?).await,
            "search" => recipes::search(visitor, parse(body)?).await,
            "jobs" => recipes::describe(visitor, parse(body)?, recipes::queue).await,
            "schedules" => recipes::describe(visitor, parse(body)?, recipes::schedule).await,
            "shards" => recipes::describe(visitor, parse(body)?, recipes::assignment).await,
            "deliveries" => recipes::deliveries(host, visitor, parse(body)?).await,
            "limits" => tenants::limits(host, visitor, parse(body)?).await,
            "users" => tenants::users(visitor, parse(body)?).await,
            // Every call below this line changes something.
            _ if !self.settings.is_writable => Err(Failure::read_only()),
            "put" => keys::put(client, parse(body)?).await,
            "delete" => keys::delete(client, parse(body)?).await,
            "undo" => operations.run(call, visitor, body).await,
            "members" => members::change(&self.gateway, client, parse(body)?).await,
            "repair" => repairs::repair(client, parse(body)?).await,
            "retry" => recipes::retry(client, parse(body)?).await,
            _ => Err(Failure::invalid("there is no such call")),
        }
    }
}

/// Waits for the turn of a call that reads many values or leases. The call may search for long, in
/// parts of a limited size. So it does not [keep](ReadTurn::during) others from passing it.
async fn read_turn(host: &GatewayHost, client: &Client, call: &str) -> Result<ReadTurn, Failure> {
    let reads_history = matches!(call, "history" | "revisions" | "diff" | "plan");
    let lists = matches!(call, "leases" | "queues" | "jobs" | "shards" | "limits");
    Ok(ReadTurn::take(host, client.clone(), reads_history || lists).await?.1)
}

/// Refuses a call that would only wait for its timeout, because more than an election is missing.
fn check_quorum(host: &GatewayHost, call: &str) -> Result<(), Failure> {
    let is_overview = matches!(call, "cluster" | "samples");
    if let Some(cause) = host.dispute().filter(|_| !is_overview) {
        return Err(Failure::unavailable(format!("the replica is waiting: {cause}")));
    }
    let is_local = is_overview || matches!(call, "children" | "count" | "get");
    let is_lost = host.leaderless_for().is_some_and(|it| it > host.election_timeout() * 3);
    match is_lost && !is_local {
        true => Err(Failure::no_quorum()),
        false => Ok(()),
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
