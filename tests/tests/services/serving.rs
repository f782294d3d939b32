//! Which connections `serve` closes.

use std::convert::Infallible;

use axum::Router;
use axum::body::Body;
use axum::routing::get;
use futures_util::stream;
use quorate::Replica;
use quorate_testkit::{Faults, Sim, secs};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

/// What a client sends, in parts, and whether its connection is closed then.
const CASES: [(&[&str], bool); 6] = [
    (&[], true),
    (&["GET / HT", "TP/1.1\r\n"], true),
    (&["GET / HTTP/1.1\r\n\r\n", "GET /"], true),
    (&["GET / HTTP/1.1\r\n\r\n"], false),
    (&["GET /events HTTP/1.1\r\n\r\n"], false),
    (&["POST / HTTP/1.1\r\ncontent-length: 9\r\n\r\n", "slow"], false),
];

#[test]
fn only_a_connection_that_owes_a_header_times_out() {
    let sim = Sim::new("web").replicas(1, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let events = async || Body::from_stream(stream::pending::<Result<String, Infallible>>());
        let app = Router::new()
            .route("/", get(async || "").post(async |text: String| text))
            .route("/events", get(events));
        Ok(replica.serve(env.listener(80), app, env.shutdown()).await?)
    });
    let sim = sim.clients(CASES.len(), async |env| {
        let (parts, is_closed) = CASES[env.number()];
        sleep(secs(5)).await;
        let mut stream = env.dial("web", 80).await?;
        for part in parts {
            stream.write_all(part.as_bytes()).await?;
            sleep(secs(1)).await;
        }
        let mut text = Vec::new();
        assert!(timeout(secs(70), stream.read_to_end(&mut text)).await.is_err(), "{parts:?}");
        let has_ended = timeout(secs(15), stream.read_to_end(&mut text)).await.is_ok();
        assert_eq!(has_ended, is_closed, "{parts:?}");
        env.reached("checked");
        Ok(())
    });
    sim.faults(Faults::none()).run_for(secs(95)).seeds(0..1).must_reach("checked").run();
}
