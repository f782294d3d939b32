//! The program of the README, and the parts of axum.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use quorate::recipes::{RateLimit, WithoutQuorum};
use quorate::{Client, Error, IdempotencyKey, Replica, add};
use quorate_testkit::service::{Check, Env, HttpResponse, ServiceResult};
use quorate_testkit::{Faults, Sim, secs};
use tokio::time::sleep;

use crate::sampling;

#[expect(dead_code, reason = "the simulation has a runtime of its own, so `main` is not called")]
#[path = "../../../examples/leader.rs"]
mod example;

async fn send(env: Env, method: &str, path: &str, key: &[&str]) -> HttpResponse {
    let request = env.request(method, format!("http://replica-0{path}"));
    let request = key.iter().fold(request, |it, key| it.header("Idempotency-Key", key));
    request.await.expect("it serves")
}

#[test]
fn the_program_of_the_readme_runs_unchanged() {
    let sim = Sim::new("leader").replicas(3..=5, async |_| example::run().await);
    let sim = sim.readiness_probe(8080, "/ready").check(Check::graceful_shutdown());
    let sim = sim.check_end(async |env| {
        let db = env.connect().await?;
        db.put("limits/free", "10").await?;
        db.put("limits/free", "1O").await?;
        let count = db.add("reports/count", 0).await?;
        let limit = async || env.request("GET", "http://leader:8080/limits/free").await;
        while db.add("reports/count", 0).await? == count || limit().await?.text() != "10" {
            sleep(secs(1)).await;
        }
        Ok(())
    });
    sim.seeds(sampling::seeds(0..30)).run();
}

/// A service with two limits, an idempotent route, and a task that fails.
async fn limited(env: Env) -> ServiceResult {
    env.set_var("QUORATE_REPLICAS_METRICS_AT", "0.0.0.0:9464");
    let replica = Replica::from_env()?;
    let db = replica.client();
    let limit = RateLimit::new(&db, "limits", 2, Duration::from_hours(24));
    let like = async |State(db): State<Client>, key: IdempotencyKey| {
        let liked = db.txn().then(add("secret-key", 1).at_most(1)).run_once(key).await?;
        Ok::<_, Error>(format!("{:?}", liked.number(0)))
    };
    let open = limit.layer(WithoutQuorum::Allow, |it| it.uri.path().repeat(1_000));
    let app = Router::new()
        .route("/like", post(like))
        .route("/open", get("open").layer(open))
        .route("/closed", get("closed").layer(limit.layer(WithoutQuorum::Refuse, |_| ("all", 1))));
    replica.spawn(async { Err::<(), _>("the importer is gone") });
    Ok(replica.serve_http("0.0.0.0:80", app.with_state(db)).await?)
}

fn run_limited(client: impl AsyncFn(Env) -> ServiceResult + Clone + Send + Sync + 'static) {
    let sim = Sim::new("web").replicas(1, limited).clients(1, async move |env| {
        sleep(secs(5)).await;
        client(env).await?;
        env.reached("checked");
        Ok(())
    });
    sim.faults(Faults::none()).run_for(secs(30)).seeds(0..1).must_reach("checked").run();
}

#[test]
fn errors_keys_limits_and_metrics_have_their_responses() {
    run_limited(async |env| {
        for (method, path, keys, status, text) in [
            ("POST", "/like", &["a"][..], 200, "Some(1)"),
            ("POST", "/like", &["a"], 200, "Some(1)"),
            ("POST", "/like", &["b"], 409, "the request conflicts with the stored data\n"),
            ("POST", "/like", &[], 400, "expected one header"),
            ("POST", "/like", &["a", "b"], 400, "expected one header"),
            ("POST", "/like", &[&"a".repeat(256)], 400, "expected one header"),
            ("GET", "/open", &[], 200, "open"),
            ("GET", "/open", &[], 200, "open"),
            ("GET", "/open", &[], 429, "too many"),
            ("GET", "/closed", &[], 200, "closed"),
            ("GET", "/closed", &[], 429, "too many"),
            ("GET", "/ready", &[], 200, "ready: voter"),
            ("GET", "/metrics", &[], 404, ""),
        ] {
            let response = send(env, method, path, keys).await;
            assert_eq!(response.status, status, "{path} {keys:?}");
            assert!(response.text().starts_with(text), "{}", response.text());
            assert_eq!(response.headers.contains_key("retry-after"), status == 429);
        }
        let metrics = send(env, "GET", ":9464/metrics", &[]).await.text();
        assert!(metrics.contains("problem=\"runner_ended\",severity=\"critical\"} 1"), "{metrics}");
        Ok(())
    });
}
