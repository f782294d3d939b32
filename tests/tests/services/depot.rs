//! A parcel service with ten bugs, each behind a switch. It uses the API of a carrier.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::TryStreamExt as _;
use quorate::recipes::RecipeError;
use quorate::recipes::{Job, Jobs, Mutex, Session};
use quorate::{Client, IdempotencyKey, Range, Replica, Watch, add, put};
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{millis, secs};
use serde_json::{Value, json};
use tokio::time::sleep;
use tracing::{info, warn};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    None,
    MissingFence,
    RetryWithoutKey,
    AcknowledgementBeforeEffect,
    StaleRead,
    StateInMemory,
    ReadyTooEarly,
    LockAcrossCall,
    LostWatch,
    AbruptShutdown,
    IncompatibleSchema,
}

#[derive(Clone)]
struct Depot {
    env: Env,
    bug: Bug,
    replica: Replica,
    db: Client,
    /// Zero until it is loaded from the carrier.
    tariff: Arc<AtomicU64>,
}

pub(crate) async fn replica(env: Env, bug: Bug) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas())?;
    let tariff = Arc::<AtomicU64>::default();
    let depot =
        Depot { env, bug, db: replica.client(), replica: replica.clone(), tariff: tariff.clone() };
    tokio::spawn(async move { tariff.store(call_carrier(env, "tariff").await, Ordering::Relaxed) });
    let app = Router::new()
        .route("/ready", get(ready))
        .route("/tariff", post(async |it: State<Depot>| Json(it.tariff.load(Ordering::Relaxed))))
        .route("/scans/{request}", post(count_scan))
        .route("/scans", post(read_scans))
        .route("/invoices", post(number_invoice))
        .route("/parcels/{id}", post(accept_parcel))
        .route("/weights/{id}", post(read_weight))
        .with_state(depot);
    if bug == Bug::AbruptShutdown {
        tokio::spawn(axum::serve(env.listener(80), app).into_future());
        env.shutdown().await;
        return Ok(replica.shutdown().await?);
    }
    Ok(replica.serve(env.listener(80), app, env.shutdown()).await?)
}

async fn ready(State(depot): State<Depot>) -> Reply {
    let is_loaded = depot.tariff.load(Ordering::Relaxed) > 0 || depot.bug == Bug::ReadyTooEarly;
    (is_loaded && depot.replica.readiness().is_ready())
        .then_some(Json(0))
        .ok_or(Failure::Unavailable)
}

async fn count_scan(State(depot): State<Depot>, Path(request): Path<String>) -> Reply {
    let txn = depot.db.txn().then(add("scans", 1));
    let count = match depot.bug {
        Bug::RetryWithoutKey => txn.commit().await?.number(0),
        _ => txn.run_once(IdempotencyKey::new(request)).await?.number(0),
    };
    count.map(Json).ok_or(Failure::Broken)
}

async fn read_scans(State(depot): State<Depot>) -> Reply {
    let range = Range::key("scans");
    number(&depot.db, if depot.bug == Bug::StaleRead { range.local() } else { range }).await
}

/// Draws the next number, and reports it to the carrier, whose copy must never go back.
async fn number_invoice(State(Depot { env, bug, db, .. }): State<Depot>) -> Reply {
    let session = Session::start(&db, secs(2)).await?;
    let guard = Mutex::new(&session, "lock").lock_timeout(secs(5)).await?;
    let guard = guard.ok_or(Failure::Unavailable)?;
    let next = number(&db, Range::key("invoices")).await?.0 + 1;
    let txn = if bug == Bug::MissingFence { db.txn() } else { db.txn().fenced(&guard) };
    match txn.then(put("invoices", next.to_string())).commit().await {
        Err(quorate::Error::Recipe(RecipeError::RequirementFailed { .. })) => {
            warn!(next, "the fence has refused a write");
            return Err(Failure::Unavailable);
        }
        written => drop(written?),
    }
    if bug == Bug::LockAcrossCall {
        call_carrier(env, &format!("invoices/set/{next}")).await;
    } else {
        drop(guard);
        call_carrier(env, &format!("invoices/raise/{next}")).await;
    }
    Ok(Json(next))
}

async fn accept_parcel(
    State(Depot { env, bug, db, .. }): State<Depot>,
    Path(id): Path<u64>,
) -> Reply {
    let parcel = match (env.is_updated(), bug) {
        (false, _) => json!({ "kilograms": 2 }),
        (true, Bug::IncompatibleSchema) => json!({ "grams": 2_000 }),
        (true, _) => json!({ "kilograms": 2, "grams": 2_000 }),
    };
    let txn = db.txn().then(put(format!("parcels/{id}"), parcel.to_string()));
    if bug == Bug::StateInMemory {
        txn.commit().await?;
        tokio::spawn(async move { call_carrier(env, &format!("parcels/{id}")).await });
    } else {
        txn.then_enqueue(&shipping(&db), &id)?.commit().await?;
    }
    Ok(Json(0))
}

async fn read_weight(State(depot): State<Depot>, Path(id): Path<String>) -> Reply {
    let parcel = depot.db.typed::<Value>("parcels/").get(&id).await?.ok_or(Failure::Broken)?.value;
    let grams = parcel["grams"].as_i64().filter(|_| depot.env.is_updated());
    grams.or(parcel["kilograms"].as_i64().map(|it| it * 1_000)).map(Json).ok_or(Failure::Broken)
}

/// Ships parcels, and keeps an index of them in memory.
pub(crate) async fn worker(env: Env, bug: Bug) -> ServiceResult {
    let db = env.connect().await?;
    let indexed = Arc::<AtomicU64>::default();
    tokio::spawn(keep_index(db.clone(), bug, indexed.clone()));
    let count = post(async move || Json(indexed.load(Ordering::Relaxed)));
    tokio::spawn(axum::serve(env.listener(80), Router::new().route("/", count)).into_future());
    let ship = async move |job: &Job<u64>| -> Result<(), quorate::Error> {
        if bug == Bug::AcknowledgementBeforeEffect {
            job.acknowledge().await?;
        }
        call_carrier(env, &format!("parcels/{}", job.payload())).await;
        info!(id = job.payload(), attempt = job.attempt(), "shipped");
        Ok(())
    };
    Ok(shipping(&db).runner().run(ship).await?)
}

async fn keep_index(db: Client, bug: Bug, count: Arc<AtomicU64>) {
    let mut keys = BTreeSet::new();
    let mut is_loaded = false;
    loop {
        let followed: Result<(), quorate::Error> = async {
            let mut watch = Watch::prefix("parcels/");
            if !is_loaded || bug != Bug::LostWatch {
                let all = db.range(Range::prefix("parcels/")).await?;
                keys = all.kvs.into_iter().map(|kv| kv.key).collect();
                watch = watch.from_revision(all.header.revision + 1);
                is_loaded = true;
            }
            let mut events = db.watch(watch).await?.into_events().stream();
            loop {
                count.store(keys.len() as u64, Ordering::Relaxed);
                let Some(event) = events.try_next().await? else { return Ok(()) };
                keys.insert(event.kv.key);
            }
        }
        .await;
        warn!(?followed, "the watch has ended");
        sleep(millis(100)).await;
    }
}

fn shipping(db: &Client) -> Jobs<u64> {
    Jobs::json(db, "shipping").attempts_max(100)
}

async fn number(db: &Client, range: Range) -> Reply {
    let Some(found) = db.get(range).await? else { return Ok(Json(0)) };
    serde_json::from_slice(&found.value).map(Json).map_err(|_| Failure::Broken)
}

async fn call_carrier(env: Env, path: &str) -> u64 {
    loop {
        match env.request("POST", format!("http://carrier/{path}")).await.and_then(|it| it.json()) {
            Ok(number) => return number,
            Err(error) => warn!(error = &error as &dyn Error, "the carrier has not responded"),
        }
        sleep(millis(500)).await;
    }
}

type Reply = Result<Json<i64>, Failure>;

enum Failure {
    Unavailable,
    Broken,
}

impl From<quorate::Error> for Failure {
    fn from(error: quorate::Error) -> Self {
        warn!(%error, "a request has failed");
        Self::Unavailable
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self {
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            Self::Broken => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        }
    }
}
