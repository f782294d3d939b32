//! A service that runs as identical replicas, with one configuration for all of them. It is the
//! program of the guide's page "Deploying replicas".
//!
//! ```text
//! export SHOP_SECRET=$(openssl rand -hex 32)
//! export SHOP_REPLICAS=list=127.0.0.1:2380,127.0.0.2:2380,127.0.0.3:2380
//! SHOP_ADDRESS=127.0.0.1:2380 SHOP_HTTP=127.0.0.1:8080 SHOP_DATA=/tmp/shop-1 \
//!     cargo run --example shop
//! ```
//!
//! | variable | meaning |
//! |---|---|
//! | `SHOP_REPLICAS` | `dns=NAME:PORT`, `stateful-set=SERVICE:PORT` or `list=ADDRESS,…` |
//! | `SHOP_SECRET` | the secret of the replicas |
//! | `SHOP_DATA` | the data folder; default `/data` |
//! | `SHOP_HTTP` | where it serves HTTP; default `127.0.0.1:8080` |
//! | `SHOP_ADDRESS`, `SHOP_ZONE`, `SHOP_VOTERS`, `SHOP_MAY_CREATE` | optional |
//!
//! Routes: `GET /ready`, `GET /live`, `PUT` and `GET /orders/ID`, `GET /orders` and
//! `PUT /voters/N`. A real service authenticates its callers.

use std::env;
use std::error::Error;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use bytes::Bytes;
use quorate::{Config, Range, Replica, Replicas, Security};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

type Failure = (StatusCode, String);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let mut terminate = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind(variable_or("SHOP_HTTP", "127.0.0.1:8080")).await?;
    let replica = Replica::start(config()?, replicas()?)?;
    let app = Router::new()
        .route("/live", get("running\n"))
        .route("/ready", get(ready))
        .route("/orders", get(list_orders))
        .route("/orders/{id}", put(store_order).get(read_order))
        .route("/voters/{count}", put(set_voters))
        .with_state(replica.clone());
    Ok(replica.serve(listener, app, async move { _ = terminate.recv().await }).await?)
}

fn config() -> Result<Config, Box<dyn Error>> {
    let secret = env::var("SHOP_SECRET").map_err(|_| "SHOP_SECRET is not set")?;
    let config = Config::new(variable_or("SHOP_DATA", "/data"));
    let config = config.over_tcp(Security::shared_secret(secret));
    let config = env::var("SHOP_ADDRESS").into_iter().fold(config, Config::at);
    Ok(env::var("SHOP_ZONE").into_iter().filter(|zone| !zone.is_empty()).fold(config, Config::zone))
}

fn replicas() -> Result<Replicas, Box<dyn Error>> {
    let replicas = match variable_or("SHOP_REPLICAS", "").split_once('=') {
        Some(("dns", address)) => Replicas::dns(address),
        Some(("stateful-set", service)) => Replicas::stateful_set(service),
        Some(("list", addresses)) => Replicas::list(addresses.split(',')),
        _ => return Err("SHOP_REPLICAS must begin with dns=, stateful-set= or list=".into()),
    };
    let replicas = replicas.may_create(variable_or("SHOP_MAY_CREATE", "true").parse()?);
    Ok(replicas.voters(variable_or("SHOP_VOTERS", "3").parse()?))
}

async fn ready(State(replica): State<Replica>) -> (StatusCode, String) {
    let readiness = replica.readiness();
    let status =
        if readiness.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, format!("{readiness}\n"))
}

async fn store_order(
    State(replica): State<Replica>,
    Path(id): Path<String>,
    order: Bytes,
) -> Result<(), Failure> {
    replica.client().put(format!("orders/{id}"), order).await.map(drop).map_err(failed)
}

async fn read_order(
    State(replica): State<Replica>,
    Path(id): Path<String>,
) -> Result<Bytes, Failure> {
    let order = replica.client().get(format!("orders/{id}")).await.map_err(failed)?;
    order.map(|order| order.value).ok_or((StatusCode::NOT_FOUND, "no such order\n".to_owned()))
}

/// Returns the ids of all orders, one in each line.
async fn list_orders(State(replica): State<Replica>) -> Result<Vec<u8>, Failure> {
    let found =
        replica.client().range(Range::prefix("orders/").keys_only()).await.map_err(failed)?;
    Ok(found.kvs.iter().flat_map(|order| [&order.key["orders/".len()..], b"\n"].concat()).collect())
}

async fn set_voters(
    State(replica): State<Replica>,
    Path(count): Path<usize>,
) -> Result<(), Failure> {
    let request = replica.set_voters(count);
    request.map_err(|error| (StatusCode::BAD_REQUEST, format!("{error}\n")))?.await.map_err(failed)
}

fn failed(error: quorate::Error) -> Failure {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))
}

fn variable_or(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}
