//! The speed of a simulation of services on one core: three replicas, and ten requests a second
//! that each run a transaction. The seeds that run twice count once.

use std::time::{Duration, Instant};

use axum::routing::post;
use axum::{Json, Router};
use quorate::{Error, Replica, add};
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{Faults, Sim, millis};

fn main() {
    for (name, faults) in [("without faults", Faults::none()), ("with faults", Faults::swarm())] {
        let sim = Sim::new("counter").replicas(3, serve).clients(1, call).faults(faults);
        let begun = Instant::now();
        let summary = sim.seeds(0..48).threads(1).run();
        let speed = summary.time.div_duration_f64(begun.elapsed());
        println!("{name}: {speed:.0} simulated seconds a second");
    }
    let sim = Sim::new("counter").replicas(3, serve).clients(1, call).faults(Faults::none());
    let sim = sim.check_end(wait_an_hour).check_timeout(HOUR * 2);
    let begun = Instant::now();
    let summary = sim.seeds(1..5).threads(1).run();
    println!(
        "idle: {:.0} simulated seconds a second",
        summary.time.div_duration_f64(begun.elapsed())
    );
}

async fn wait_an_hour(_: Env) -> ServiceResult {
    tokio::time::sleep(HOUR).await;
    Ok(())
}

async fn serve(env: Env) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas())?;
    let db = replica.client();
    let count = async move || {
        let sum: Result<_, Error> =
            db.transact(async |tx| tx.read_and_add(add("count", 1)).await).await;
        Json(sum.ok().map(|sum| sum.value))
    };
    let app = Router::new().route("/", post(count));
    Ok(replica.serve(env.listener(80), app, env.shutdown()).await?)
}

async fn call(env: Env) -> ServiceResult {
    let mut ticks = tokio::time::interval(millis(100));
    while !env.faults_over() {
        ticks.tick().await;
        tokio::spawn(env.request("POST", "http://counter/").into_future());
    }
    Ok(())
}

const HOUR: Duration = Duration::from_hours(1);
