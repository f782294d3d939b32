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
//! `SHOP_HTTP` and `SHOP_DATA`. `settings.rs` lists all variables.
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

mod settings;
#[cfg(all(test, target_os = "linux"))]
mod simulation;

use std::error::Error;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use axum::{Json, Router};
use quorate::recipes::{Job, Jobs, Schedule, Tick};
use quorate::typed::{Entry, Indexed, PageQuery};
use quorate::{Client, IdempotencyKey, Range, Replica, add};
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
    let listener = TcpListener::bind(settings::http_address()).await?;
    let replica = Replica::start(settings::config()?, settings::replicas()?)?;
    let db = replica.client().namespaced("shop/");
    let orders = db.typed::<Order>("orders/").indexed("orders-by/")?;
    let orders = orders.sorted_index("customer", |order| order.customer.clone());
    let orders = orders.sorted_unique("reference", |order| order.reference.clone());
    let shipping = Jobs::json(&db, "shipping");
    let nightly = Schedule::cron(&db, "nightly", &settings::report_cron(), "Europe/Berlin")?;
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

fn carrier() -> Result<Option<(reqwest::Client, String)>, reqwest::Error> {
    let Some(url) = settings::carrier_url() else { return Ok(None) };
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
        .then_enqueue(&shop.shipping, &id)?
        .run_once(request_key(&headers)?)
        .await?;
    if headers.get("Await-Archive").is_some_and(|value| value == "true") {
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
    let mut query = PageQuery::first(100);
    if let Some(last_id) = path.get(1) {
        query = query.after(last_id);
    }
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
    let read = |name: &str| Range::key(format!("{name}/{item}"));
    let txn = shop.db.txn().then(read("stock")).then(read("sold")).then(read("shipped"));
    let found = txn.commit().await?;
    let number = |position: usize| found.number(position).unwrap_or(0);
    Ok(Json(json!({ "stock": number(0), "sold": number(1), "shipped": number(2) })))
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
    // After a lost claim this stores nothing, and the next attempt counts the order.
    _ = job.acknowledging().then(shipped).commit().await?;
    Ok(())
}

async fn write_report(db: &Client, tick: &Tick) -> Result<(), quorate::Error> {
    let sold: i64 = db.typed::<i64>("sold/").list().await?.iter().map(|item| item.value).sum();
    let report = json!({ "time": tick.time(), "sold": sold });
    let reports = db.typed("reports/");
    let storing = db.transact(async |tx| {
        tx.complete(tick);
        tx.put(&reports, "last", &report).await
    });
    storing.await.map(drop)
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

/// The orders that a replica ships at once, and the time for one.
const WORKERS: usize = 8;
const SHIPPING_TIMEOUT: Duration = Duration::from_secs(20);
