//! The layer of a rate limit, and other parts of axum, in an outage.

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use axum::{Router, routing::get};
use quorate::hub::Hub;
use quorate::recipes::{RateLimit, WithoutQuorum};
use quorate::{Cluster, Config, MemoryData, Node, Replica, Replicas};
use tower::ServiceExt as _;

#[tokio::test]
async fn a_caller_beyond_its_limit_does_not_prolong_an_outage() {
    let hub = Hub::new();
    let open = |name: &str, data: &MemoryData| {
        let config = Config::in_memory(data).cluster(Cluster::of_names("rates", ["a", "b"]));
        Node::open(config.named(name).in_process(&hub)).unwrap()
    };
    let data = MemoryData::new();
    let (a, b) = (open("a", &MemoryData::new()), open("b", &data));
    let limit = RateLimit::new(&a, "limit", 1, Duration::from_hours(24 * 365));
    let layer = limit.layer(WithoutQuorum::Refuse, |it| it.uri.path().to_owned());
    let app = Router::new().route("/{caller}", get("")).layer(layer);
    let status = async |path: &str| {
        let request = Request::get(path).body(Body::empty()).unwrap();
        app.clone().oneshot(request).await.unwrap().status().as_u16()
    };
    let await_refusal = async || {
        while status("/busy").await != 429 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    await_refusal().await;
    b.close().await.unwrap();
    assert_eq!(status("/first").await, 503);
    let _b = open("b", &data);
    while a.put("has a quorum", "").await.is_err() {}
    for number in 0.. {
        await_refusal().await;
        // Only on a slow machine does this request time out.
        if status(&format!("/{number}")).await == 200 {
            break;
        }
        assert!(number < 20, "the other callers are still refused");
    }
}

#[tokio::test]
async fn without_a_quorum_each_limit_does_what_was_chosen() {
    let config = Config::in_memory(&MemoryData::new()).named("first").in_process(&Hub::new());
    let replica = Replica::start(config, Replicas::list(["first", "second", "third"])).unwrap();
    let db = replica.client().with_timeout(Duration::from_millis(50));
    let limit = RateLimit::new(&replica.client(), "limit", 1, Duration::from_hours(24));
    let app = Router::new()
        .route("/open", get("open").layer(limit.layer(WithoutQuorum::Allow, |_| "all")))
        .route("/closed", get("closed").layer(limit.layer(WithoutQuorum::Refuse, |_| "all")))
        .route("/read", get(async move || db.get("secret-key").await.map(|_| "read")))
        .merge(replica.probes());
    for (path, status) in [("/open", 200), ("/closed", 503), ("/read", 503), ("/ready", 503)] {
        for _ in 0..3 {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let response = app.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status(), status, "{path}");
            let may_retry = response.headers().contains_key("retry-after");
            assert_eq!(may_retry, ["/closed", "/read"].contains(&path), "{path}");
            let body = axum::body::to_bytes(response.into_body(), 1_000).await.unwrap();
            let text = String::from_utf8_lossy(&body);
            assert!(!text.contains("second") && !text.contains("secret-key"), "{text}");
        }
    }
    replica.kill();
}
