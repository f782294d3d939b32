//! An order service that runs as identical replicas, with one configuration for all of them. It is
//! the program of the guide's page "Deploying replicas".
//!
//! ```text
//! export SHOP_SECRET=$(openssl rand -hex 32)
//! export SHOP_REPLICAS=list=127.0.0.1:2380,127.0.0.2:2380,127.0.0.3:2380
//! SHOP_ADDRESS=127.0.0.1:2380 SHOP_HTTP=127.0.0.1:8080 SHOP_DATA=/tmp/shop-1 \
//!     cargo run --example shop
//! ```
//!
//! Orders accumulate, so it is deployed with RocksDB. The checkpoint engine is for settings, locks
//! and short queues; it does for a trial, and builds faster with `--no-default-features`.
//!
//! It serves once all three replicas run. Start the others with their own `SHOP_ADDRESS`,
//! `SHOP_HTTP` and `SHOP_DATA`.
//!
//! | variable | meaning |
//! |---|---|
//! | `SHOP_REPLICAS` | `dns=NAME:PORT`, `stateful-set=SERVICE:PORT` or `list=ADDRESS,…` |
//! | `SHOP_SECRET` | the secret of the replicas |
//! | `SHOP_ACCEPTED_SECRET` | a second one, while the secret is being changed |
//! | `SHOP_DATA` | the data folder; default `/data` |
//! | `SHOP_ENGINE` | `rocksdb` or `checkpoint`, to which a folder is converted; optional |
//! | `SHOP_HTTP` | where it serves HTTP; default `127.0.0.1:8080` |
//! | `SHOP_CARRIER` | the URL of a service that gets each order as `POST /parcels`; optional |
//! | `SHOP_ADDRESS`, `SHOP_ZONE`, `SHOP_VOTERS`, `SHOP_MAY_CREATE`, `SHOP_REPORT_CRON` | optional |
//! | `SHOP_NAME`, `SHOP_FORMER_NAME`, `SHOP_FIRST_ORDINAL` | optional settings of `Replicas` |
//! | `SHOP_WITHOUT_VOLUMES` | `true` if the folder ends with the pod |
//! | `SHOP_GRACE_SECONDS` | the grace period of the platform; default 30 |
//! | `SHOP_ARCHIVE`, `SHOP_ARCHIVE_KEY` | `s3://BUCKET/PREFIX` or a shared folder; a key of age |
//! | `SHOP_ARCHIVE_SECONDS` | the time between two backups; default 900 |
//! | `SHOP_LOSS_SECONDS` | the writes that a crash of all pods may lose, to go on by itself |
//! | `SHOP_HOLD_CLUSTER_VERSION` | keeps a rollback to an earlier Quorate possible |
//!
//! ```text
//! curl 127.0.0.1:8080/stock/tea -H 'Idempotency-Key: a' --json 10
//! curl 127.0.0.1:8080/orders/1 -H 'Idempotency-Key: b' -X PUT \
//!     --json '{"customer": "c7", "reference": "r1", "item": "tea", "quantity": 2}'
//! curl 127.0.0.1:8080/stock/tea
//! ```
//!
//! An order with the header `Await-Archive: true` gets its response only when the archive has it,
//! so it survives the loss of all pods.
//!
//! After the status 503, a caller repeats its request with the same key. A real service
//! authenticates its callers.

#[cfg(all(test, target_os = "linux"))]
mod simulation;

use std::env;
use std::error::Error;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use axum::{Json, Router};
use quorate::recipes::{Job, Jobs, Schedule, Tick};
use quorate::typed::{Entry, Indexed, PageQuery};
use quorate::{
    Archive, ByteSize, Client, Config, IdempotencyKey, Range, Replica, Replicas, Security, add,
};
#[cfg(test)]
use quorate_testkit::service::signal;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::TcpListener;
#[cfg(not(test))]
use tokio::signal;

#[derive(Serialize, Deserialize)]
struct Order {
    customer: String,
    reference: String,
    item: String,
    quantity: std::num::NonZeroU32,
    #[serde(default)]
    note: String,
}

#[derive(Clone)]
struct Shop {
    replica: Replica,
    db: Client,
    orders: Indexed<Order>,
    /// The ids of the orders that are not shipped yet.
    shipping: Jobs<String>,
    /// A client, and the URL of the carrier.
    carrier: Option<(reqwest::Client, String)>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

/// Runs the service, in production and in `simulation.rs`.
async fn run() -> Result<(), Box<dyn Error>> {
    // Both belong to the whole program, in which a simulation starts many processes.
    let _exists = tracing_subscriber::fmt().with_writer(std::io::stderr).try_init();
    #[expect(deprecated, reason = "the other provider needs a long build of C")]
    let _exists = rustls::crypto::ring::default_provider().install_default();
    let mut terminate = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    let listener = TcpListener::bind(variable_or("SHOP_HTTP", "127.0.0.1:8080")).await?;
    let replica = Replica::start(config()?, replicas()?)?;
    let db = replica.client().namespaced("shop/");
    let orders = db.typed::<Order>("orders/").keep_unknown_fields().indexed("orders-by/")?;
    let orders = orders.index("customer", |order| order.customer.clone());
    let orders = orders.unique("reference", |order| order.reference.clone());
    let shipping = Jobs::json(&db, "shipping");
    let cron = variable_or("SHOP_REPORT_CRON", "30 2 * * *");
    let nightly = Schedule::cron(&db, "nightly", &cron, "Europe/Berlin")?;
    let shop =
        Shop { replica: replica.clone(), db: db.clone(), orders, shipping, carrier: carrier()? };
    let runner = shop.shipping.runner().concurrency(WORKERS).timeout(SHIPPING_TIMEOUT);
    let shipper = shop.clone();
    tokio::spawn(runner.run(async move |job| ship(&shipper, job).await));
    tokio::spawn(nightly.runner().run(async move |tick| write_report(&db, tick).await));
    let app = Router::new()
        .route("/live", get("running\n"))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .route("/orders/{id}", put(store_order).get(read_order))
        .route("/references/{reference}", get(find_order))
        .route("/customers/{customer}/orders", get(list_orders))
        .route("/customers/{customer}/orders/after/{id}", get(list_orders))
        .route("/stock/{item}", get(read_stock).post(supply))
        .route("/report", get(read_report))
        .route("/voters/{count}", put(set_voters))
        .with_state(shop);
    Ok(replica.serve(listener, app, async { _ = terminate.recv().await }).await?)
}

fn config() -> Result<Config, Box<dyn Error>> {
    let secret = env::var("SHOP_SECRET").map_err(|_| "SHOP_SECRET is not set")?;
    let config = Config::new(variable_or("SHOP_DATA", "/data"));
    let config = config.engine(env::var("SHOP_ENGINE").ok().map(|it| it.parse()).transpose()?);
    let accepted =
        env::var("SHOP_ACCEPTED_SECRET").ok().filter(|it| !it.is_empty()).unwrap_or(secret.clone());
    let config = config.over_tcp(Security::shared_secrets(secret, accepted));
    let config = config.keep_history(Duration::from_secs(86_400), ByteSize::mib(256));
    let held = env::var("SHOP_HOLD_CLUSTER_VERSION").ok().map(|it| it.parse()).transpose()?;
    let config = held.into_iter().fold(config, Config::hold_cluster_version);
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
    let replicas = env::var("SHOP_NAME").into_iter().fold(replicas, Replicas::name);
    let replicas = env::var("SHOP_FORMER_NAME").into_iter().fold(replicas, Replicas::former_name);
    let replicas = replicas.first_ordinal(variable_or("SHOP_FIRST_ORDINAL", "0").parse()?);
    let replicas = replicas.may_create(variable_or("SHOP_MAY_CREATE", "true").parse()?);
    let seconds = |name, default| variable_or(name, default).parse().map(Duration::from_secs);
    let mut replicas = replicas.grace_period(seconds("SHOP_GRACE_SECONDS", "30")?);
    if variable_or("SHOP_WITHOUT_VOLUMES", "false").parse()? {
        replicas = replicas.without_volumes();
    }
    if let Ok(url) = env::var("SHOP_ARCHIVE") {
        let mut archive = Archive::url(url)?.interval(seconds("SHOP_ARCHIVE_SECONDS", "900")?);
        if env::var_os("SHOP_LOSS_SECONDS").is_some() {
            archive = archive.loss_max(seconds("SHOP_LOSS_SECONDS", "")?);
        }
        replicas =
            replicas.archive(env::var("SHOP_ARCHIVE_KEY").into_iter().fold(archive, Archive::key));
    }
    Ok(replicas.voters(variable_or("SHOP_VOTERS", "3").parse()?))
}

fn carrier() -> Result<Option<(reqwest::Client, String)>, reqwest::Error> {
    let Ok(url) = env::var("SHOP_CARRIER") else { return Ok(None) };
    Ok(Some((reqwest::Client::builder().timeout(SHIPPING_TIMEOUT / 4).build()?, url)))
}

/// Takes the items from the stock, stores the order and queues its shipping: all of it, and once.
async fn store_order(
    State(shop): State<Shop>,
    Path(id): Path<String>,
    headers: HeaderMap,
    Json(order): Json<Order>,
) -> Reply {
    let quantity = i64::from(order.quantity.get());
    // If the stock is too low, or the id or the reference is taken, nothing is written.
    let stored = shop
        .db
        .txn()
        .then(add(format!("stock/{}", order.item), -quantity).at_least(0))
        .then(add(format!("sold/{}", order.item), quantity))
        .then_insert(&shop.orders, &id, &order)
        .then(shop.shipping.enqueuing(&id, Duration::ZERO)?)
        .run_once(request_key(&headers)?)
        .await?;
    if headers.get("Await-Archive").is_some_and(|it| it == "true") {
        let no_archive = |error| Failure(StatusCode::BAD_REQUEST, format!("{error}"));
        shop.replica.on_archived(stored.header.revision).map_err(no_archive)?.await?;
    }
    Ok(Json(json!({ "stock": stored.number(0) })))
}

async fn read_order(State(shop): State<Shop>, Path(id): Path<String>) -> Reply {
    show(shop.orders.get(&id).await?)
}

async fn find_order(State(shop): State<Shop>, Path(reference): Path<String>) -> Reply {
    show(shop.orders.find_one("reference", &reference).await?)
}

/// Returns a page of the ids and quantities of a customer's orders.
async fn list_orders(State(shop): State<Shop>, Path(path): Path<Vec<String>>) -> Reply {
    let query = path.get(1).into_iter().fold(PageQuery::first(100), PageQuery::after);
    let page = shop.orders.find("customer", &path[0], query).await?;
    Ok(Json(
        page.entries.into_iter().map(|order| (order.name, order.value.quantity.get())).collect(),
    ))
}

async fn supply(
    State(shop): State<Shop>,
    Path(item): Path<String>,
    headers: HeaderMap,
    Json(quantity): Json<u32>,
) -> Reply {
    let txn = shop.db.txn().then(add(format!("stock/{item}"), quantity.into()));
    Ok(Json(json!({ "stock": txn.run_once(request_key(&headers)?).await?.number(0) })))
}

/// Returns the counters of an item at one revision.
async fn read_stock(State(shop): State<Shop>, Path(item): Path<String>) -> Reply {
    let names = ["stock", "sold", "shipped"];
    let reads = names.map(|name| Range::key(format!("{name}/{item}")));
    let found = reads.into_iter().fold(shop.db.txn(), quorate::Txn::then).commit().await?;
    Ok(Json(names.into_iter().zip((0..).map(|index| found.number(index).unwrap_or(0))).collect()))
}

async fn ship(shop: &Shop, job: &Job<String>) -> Result<(), Box<dyn Error + Send + Sync>> {
    let order = shop.orders.get(job.payload()).await?.ok_or("no such order")?.value;
    if let Some((http, url)) = &shop.carrier {
        // A later attempt skips a step that is stored. One that is not may run again, and the
        // carrier recognizes that by its key.
        let parcel = serde_json::to_vec(&order)?;
        let posting = job.step("parcel", async |key| {
            let request = http.post(format!("{url}/parcels")).header("Idempotency-Key", key);
            request.body(parcel).send().await?.error_for_status().map(drop)
        });
        posting.await?;
    }
    let shipped = add(format!("shipped/{}", order.item), order.quantity.get().into());
    job.acknowledging().then(shipped).commit().await?;
    Ok(())
}

async fn write_report(db: &Client, tick: &Tick) -> Result<(), quorate::Error> {
    let sold: i64 = db.typed::<i64>("sold/").list().await?.iter().map(|item| item.value).sum();
    let report = json!({ "time": tick.time(), "sold": sold });
    tick.completing().then(db.typed("reports/").putting("last", &report)?).commit().await?;
    Ok(())
}

async fn read_report(State(shop): State<Shop>) -> Reply {
    show(shop.db.typed::<Value>("reports/").get("last").await?)
}

async fn ready(State(shop): State<Shop>) -> (StatusCode, String) {
    let readiness = shop.replica.readiness();
    let status =
        if readiness.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, format!("{readiness}\n"))
}

/// Returns the metrics of the jobs, and those of the replica.
async fn metrics(State(shop): State<Shop>) -> String {
    let mut text = shop.replica.metrics().render_prometheus();
    if shop.replica.readiness().is_ready()
        && let Ok(jobs) = shop.shipping.counts().await
    {
        text += &format!("shop_shipping_ready {}\nshop_shipping_dead {}\n", jobs.ready, jobs.dead);
    }
    text
}

async fn set_voters(State(shop): State<Shop>, Path(count): Path<usize>) -> Result<(), Failure> {
    let request = shop.replica.set_voters(count);
    Ok(request.map_err(|error| Failure(StatusCode::BAD_REQUEST, error.to_string()))?.await?)
}

fn request_key(headers: &HeaderMap) -> Result<IdempotencyKey, Failure> {
    let key = headers.get("Idempotency-Key").filter(|key| !key.is_empty());
    let missing = || Failure(StatusCode::BAD_REQUEST, "Idempotency-Key is missing".to_owned());
    key.map(IdempotencyKey::new).ok_or_else(missing)
}

fn show(entry: Option<Entry<impl Serialize>>) -> Reply {
    let entry = entry.ok_or_else(|| Failure(StatusCode::NOT_FOUND, "not found".to_owned()))?;
    Ok(Json(json!(entry.value)))
}

type Reply = Result<Json<Value>, Failure>;

struct Failure(StatusCode, String);

impl From<quorate::Error> for Failure {
    fn from(error: quorate::Error) -> Self {
        let status = StatusCode::from_u16(error.http_status());
        Self(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), error.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1 + "\n").into_response()
    }
}

fn variable_or(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}

/// The orders that a replica ships at once, and the time for one.
const WORKERS: usize = 8;
const SHIPPING_TIMEOUT: Duration = Duration::from_secs(20);
