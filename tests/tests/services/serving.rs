//! Which connections `serve` closes, and what `open_and_serve` serves when.

use std::assert_matches;
use std::convert::Infallible;
use std::future::pending;

use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::routing::get;
use futures_util::stream;
use quorate::recipes::Jobs;
use quorate::replicas::Readiness;
use quorate::{Error, Replica};
use quorate_testkit::service::Env;
use quorate_testkit::{Faults, Sim, secs};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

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

/// Returns the status and the text of a response. Like a probe, it also reaches an unready replica.
async fn fetch(env: Env, path: &'static str) -> (u16, String) {
    let response = env.request("GET", format!("http://replica-0{path}")).await.expect("it serves");
    (response.status, response.text().trim().to_owned())
}

#[test]
fn probes_are_served_while_the_state_opens() {
    let sim = Sim::new("web").replicas(3, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let probes = Router::new().route("/live", get("running"));
        let open = async {
            assert!(replica.readiness().is_ready());
            replica.client().put("opened", "").await?;
            sleep(secs(30)).await;
            let echo = async |Path(name): Path<String>| name;
            Ok::<_, Error>(Router::new().route("/echo/{name}", get(echo)))
        };
        Ok(replica.open_and_serve(env.listener(80), probes, open, env.shutdown()).await?)
    });
    let sim = sim.clients(1, async |env| {
        sleep(secs(20)).await;
        assert_eq!(fetch(env, "/live").await, (200, "running".to_owned()));
        assert_eq!(fetch(env, "/echo/tea").await, (503, "opening".to_owned()));
        sleep(secs(30)).await;
        assert_eq!(fetch(env, "/live").await, (200, "running".to_owned()));
        assert_eq!(fetch(env, "/echo/tea").await, (200, "tea".to_owned()));
        assert_eq!(fetch(env, "/other").await.0, 404);
        env.reached("checked");
        Ok(())
    });
    sim.faults(Faults::none()).run_for(secs(60)).seeds(0..2).must_reach("checked").run();
}

#[test]
fn a_failure_or_a_signal_during_the_opening_shuts_the_replica_down() {
    let sim = Sim::new("web").replicas(1, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let open = async { replica.client().put("", "").await.map(|_| Router::new()) };
        let served = replica.open_and_serve(env.listener(80), Router::new(), open, pending()).await;
        assert_matches!(served, Err(Error::Refused(_)));
        timeout(secs(0), replica.on_stop()).await??;

        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let open = pending::<Result<Router, Error>>();
        replica.open_and_serve(env.listener(81), Router::new(), open, sleep(secs(10))).await?;
        timeout(secs(0), replica.on_stop()).await??;
        env.reached("stopped");
        let _again = Replica::start(env.replica_config(), env.replicas())?;
        pending().await
    });
    sim.faults(Faults::none()).run_for(secs(60)).seeds(0..2).must_reach("stopped").run();
}

#[test]
fn probes_are_served_during_the_shutdown() {
    let sim = Sim::new("web").replicas(1, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let probes = Router::new().route("/live", get("running"));
        let app = Router::new().route("/slow", get(async || sleep(secs(8)).await));
        let open = async { Ok::<_, Error>(app) };
        replica.open_and_serve(env.listener(80), probes, open, sleep(secs(20))).await?;
        let _again = Replica::start(env.replica_config(), env.replicas())?;
        pending().await
    });
    let sim = sim.clients(1, async |env| {
        sleep(secs(5)).await;
        // Each request prolongs the shutdown that begins during it.
        loop {
            let slow = tokio::spawn(fetch(env, "/slow"));
            sleep(secs(1)).await;
            assert_eq!(fetch(env, "/live").await.0, 200);
            if slow.is_finished() {
                assert_eq!(slow.await?.0, 503);
                env.reached("checked");
                sleep(secs(30)).await;
                return Ok(());
            }
        }
    });
    sim.faults(Faults::none()).run_for(secs(40)).seeds(0..2).must_reach("checked").run();
}

/// The handler of a request and that of a job both use all their time.
#[test]
fn a_slow_shutdown_is_not_ready_and_fits_into_the_grace_period() {
    let sim = Sim::new("web").replicas(1, async |env| {
        let signal = sleep(secs(20));
        let signalled = signal.deadline();
        let replica = Replica::start(env.replica_config(), env.replicas().grace_period(secs(30)))?;
        replica.on_ready().await?;
        let jobs = Jobs::new(&replica.client(), "jobs");
        jobs.enqueue(&"".into()).await?;
        tokio::spawn(jobs.runner().run(async |_| pending::<Result<(), Error>>().await));

        let app = Router::new().route("/poll", get(pending::<()>));
        let draining = async {
            tokio::time::sleep_until(signalled + secs(1)).await;
            assert_eq!(replica.readiness(), Readiness::Stopping);
            assert!(replica.metrics().render_prometheus().contains("\nquorate_ready 0\n"));
        };
        let (served, ()) = tokio::join!(replica.serve(env.listener(80), app, signal), draining);
        served?;
        let used = Instant::now() - signalled;
        assert!((secs(25)..secs(30)).contains(&used), "{used:?}");
        env.reached("ended");
        let _again = Replica::start(env.replica_config(), env.replicas())?;
        pending().await
    });
    let sim = sim.clients(1, async |env| {
        sleep(secs(15)).await;
        let _cut_off = env.request("GET", "http://web/poll").timeout(secs(50)).await;
        Ok(())
    });
    sim.faults(Faults::none()).run_for(secs(70)).seeds(0..2).must_reach("ended").run();
}
