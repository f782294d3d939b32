//! An order service that runs as identical replicas, with one configuration for all of them. It is
//! the program of the guide's page "Deploying replicas".
//!
//! ```text
//! QUORATE_ALONE=/tmp/shop cargo run --example shop
//! ```
//!
//! Orders accumulate, so it is deployed with RocksDB. The checkpoint engine is for settings, locks
//! and short queues; it does for a trial, and builds faster with `--no-default-features`.
//!
//! Beside the [variables of Quorate](quorate::ReplicaSettings), it reads `SHOP_HTTP`, by default
//! `127.0.0.1:8080`; `SHOP_REPORT_CRON`; and `SHOP_CARRIER`, the URL of a service that gets each
//! order as `POST /parcels`.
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
use axum::routing::{get, put};
use axum::{Json, Router};
use quorate::recipes::{Job, Jobs, Schedule, Tick};
use quorate::typed::{Entry, Indexed, PageQuery};
use quorate::{ByteSize, Client, IdempotencyKey, Range, Replica, ReplicaSettings, add};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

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
    let mut settings = ReplicaSettings::from_env()?;
    settings.config = settings.config.keep_history(Duration::from_hours(24), ByteSize::mib(256));
    let replica = settings.start()?;
    let db = replica.client().namespaced("shop/");
    let orders = db.typed::<Order>("orders/").indexed("orders-by/")?;
    let orders = orders.sorted_index("customer", |order| order.customer.clone());
    let orders = orders.sorted_unique("reference", |order| order.reference.clone());
    let shipping = Jobs::json(&db, "shipping");
    let cron = env::var("SHOP_REPORT_CRON").unwrap_or("30 2 * * *".to_owned());
    let nightly = Schedule::cron(&db, "nightly", &cron, "Europe/Berlin")?;
    let shop =
        Shop { replica: replica.clone(), db: db.clone(), orders, shipping, carrier: carrier()? };
    let runner = shop.shipping.runner().concurrency(WORKERS).timeout(SHIPPING_TIMEOUT);
    let shipper = shop.clone();
    replica.spawn(runner.run(async move |job| ship(&shipper, job).await));
    replica.spawn(nightly.runner().run(async move |tick| write_report(&db, tick).await));
    let app = Router::new()
        .route("/orders/{id}", put(store_order).get(read_order))
        .route("/references/{reference}", get(find_order))
        .route("/customers/{customer}/orders", get(list_orders))
        .route("/customers/{customer}/orders/after/{id}", get(list_orders))
        .route("/stock/{item}", get(read_stock).post(supply))
        .route("/shipping", get(count_shipping))
        .route("/report", get(read_report))
        .route("/voters/{count}", put(set_voters))
        .with_state(shop);
    let address = env::var("SHOP_HTTP").unwrap_or("127.0.0.1:8080".to_owned());
    Ok(replica.serve_http(address, app).await?)
}

fn carrier() -> Result<Option<(reqwest::Client, String)>, reqwest::Error> {
    let Ok(url) = env::var("SHOP_CARRIER") else { return Ok(None) };
    Ok(Some((reqwest::Client::builder().timeout(SHIPPING_TIMEOUT / 4).build()?, url)))
}

/// Takes the items from the stock, stores the order and queues its shipping: all of it, and once.
async fn store_order(
    State(shop): State<Shop>,
    Path(id): Path<String>,
    key: IdempotencyKey,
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
        .run_once(key)
        .await?;
    if headers.get("Await-Archive").is_some_and(|value| value == "true") {
        shop.replica.on_archived(stored.header.revision).map_err(bad_request)?.await?;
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
    key: IdempotencyKey,
    Json(quantity): Json<u32>,
) -> Reply {
    let txn = shop.db.txn().then(add(format!("stock/{item}"), quantity.into()));
    Ok(Json(json!({ "stock": txn.run_once(key).await?.number(0) })))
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

async fn count_shipping(State(shop): State<Shop>) -> Reply {
    let jobs = shop.shipping.counts().await?;
    Ok(Json(json!({ "ready": jobs.ready, "dead": jobs.dead })))
}

async fn set_voters(State(shop): State<Shop>, Path(count): Path<usize>) -> Reply {
    shop.replica.set_voters(count).map_err(bad_request)?.await?;
    Ok(Json(json!({ "voters": count })))
}

fn show(entry: Option<Entry<impl Serialize>>) -> Reply {
    Ok(Json(json!(entry.ok_or(StatusCode::NOT_FOUND)?.value)))
}

fn bad_request(error: impl Error) -> (StatusCode, String) {
    (StatusCode::BAD_REQUEST, format!("{error}\n"))
}

type Reply = axum::response::Result<Json<Value>>;

/// The orders that a replica ships at once, and the time for one.
const WORKERS: usize = 8;
const SHIPPING_TIMEOUT: Duration = Duration::from_secs(20);
