//! The shop under faults: every order counts once and in order, and is shipped once.

use std::collections::BTreeMap;

use axum::Router;
use axum::http::{HeaderMap, HeaderValue};
use axum::routing::post;
use quorate_testkit::linear::{Model, Step};
use quorate_testkit::service::{Check, Env, HttpResponse, ServiceResult};
use quorate_testkit::{Sim, millis};
use serde_json::{Value, json};

#[path = "../../tests/common/sampling.rs"]
mod sampling;

#[test]
fn the_shop_sells_and_ships_each_item_once() {
    let summary = Sim::new("shop")
        .replicas(3..=5, async |env| {
            env.set_var("SHOP_HTTP", "0.0.0.0:80");
            env.set_var("SHOP_CARRIER", "http://carrier");
            super::run().await
        })
        .server("carrier", carrier)
        .readiness_probe(80, "/ready")
        .setup(async |env| Ok(_ = send(env, "POST", "stock/tea", json!(SUPPLY)).await))
        .clients(4, buy)
        .check(Check::linearizable(StockModel))
        .check(Check::graceful_shutdown())
        .check_survivors(async |env| {
            let read = async || send(env, "GET", "stock/tea", json!(())).await.json::<Value>();
            while read().await?["shipped"] != read().await?["sold"] {}
            let carried: u64 = env.shared(|parcels: &mut Parcels| parcels.values().sum());
            assert_eq!(
                read().await?["sold"],
                carried,
                "the carrier has other items than were sold"
            );
            Ok(())
        })
        .must_reach("an order is refused")
        .seeds(sampling::seeds(0..100))
        .run();
    println!("{summary}");
}

/// The quantities by their idempotency keys.
type Parcels = BTreeMap<HeaderValue, u64>;

async fn carrier(env: Env) -> ServiceResult {
    let take = async move |headers: HeaderMap, body: String| {
        let order: super::Order = serde_json::from_str(&body).expect("an order");
        let key = headers["Idempotency-Key"].clone();
        env.shared(|parcels: &mut Parcels| parcels.insert(key, order.quantity.get().into()));
    };
    Ok(axum::serve(env.listener(80), Router::new().route("/parcels", post(take))).await?)
}

async fn buy(env: Env) -> ServiceResult {
    while !env.faults_over() {
        let id = env.random(0..u64::MAX).to_string();
        let count = env.random(1..4);
        let order = json!({ "customer": "c", "reference": id, "item": "tea", "quantity": count });
        let call = env.invoke(count);
        let response = send(env, "PUT", &format!("orders/{id}"), order).await;
        if response.status == 409 {
            env.reached("an order is refused");
            call.ok(None::<u64>);
        } else {
            call.ok(response.json::<Value>()?["stock"].as_u64());
        }
    }
    Ok(())
}

/// Repeats a request until its outcome is known. Its path is its idempotency key.
async fn send(env: Env, method: &str, path: &str, body: Value) -> HttpResponse {
    loop {
        tokio::time::sleep(millis(env.random(0..800))).await;
        let request = env.request(method, format!("http://shop/{path}")).json(&body);
        match request.header("Idempotency-Key", path).await {
            Ok(response) if response.status != 503 => return response,
            _ => continue,
        }
    }
}

/// An order takes its quantity from the stock and returns the rest, or is refused.
struct StockModel;

impl Model for StockModel {
    type Input = u64;
    type Output = Option<u64>;
    type State = u64;

    fn init(&self) -> u64 {
        SUPPLY
    }

    fn step(&self, stock: &u64, quantity: &u64, rest: Option<&Option<u64>>) -> Step<u64> {
        match stock.checked_sub(*quantity) {
            left if rest.is_some_and(|rest| *rest != left) => Step::Refused,
            left => left.map_or(Step::Same, Step::To),
        }
    }
}

const SUPPLY: u64 = 400;
