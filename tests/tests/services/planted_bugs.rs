//! One test with the default faults and seeds finds each bug of the depot.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use axum::extract::Path;
use axum::routing::post;
use axum::{Json, Router};
use quorate::Range;
use quorate_testkit::linear::{Model, Step};
use quorate_testkit::service::{Check, Env, ServiceResult, ServiceSim};
use quorate_testkit::{Sim, millis, secs};
use tokio::time::sleep;

use crate::assert_found;
use crate::depot::{self, Bug};
use crate::sampling;

#[derive(Default)]
struct Books {
    accepted: BTreeSet<u64>,
    shipped: BTreeSet<u64>,
    invoices: BTreeSet<u64>,
    carriers_invoice: u64,
}

fn simulation(bug: Bug) -> ServiceSim {
    Sim::new("depot")
        .replicas(3..=5, async move |env| depot::replica(env, bug).await)
        .readiness_probe(80, "/ready")
        .workers(2, async move |env| depot::worker(env, bug).await)
        .server("carrier", carrier)
        .clients(4, customer)
        .check(Check::linearizable(Counter))
        .check(Check::graceful_shutdown())
        .check_end(audit)
        .export(format!("{}/{bug:?}", env!("CARGO_TARGET_TMPDIR")))
}

async fn carrier(env: Env) -> ServiceResult {
    let think = move |longest: u64| sleep(millis(env.random(0..longest)));
    let tariff = async move || {
        think(2_000).await;
        Json(TARIFF)
    };
    let ship = async move |Path(id): Path<u64>| {
        think(200).await;
        env.shared(|books: &mut Books| books.shipped.insert(id));
        Json(id)
    };
    let invoice = async move |Path((how, number)): Path<(String, u64)>| {
        // The long call can outlast the session of its caller, and goes on if that hangs up.
        let is_long = how == "set" && env.random(0..4) == 0;
        let work = async move {
            think(if is_long { 8_000 } else { 200 }).await;
            env.shared(|Books { carriers_invoice: last, .. }: &mut Books| {
                assert!(how == "raise" || number >= *last, "the invoices go back to {number}");
                *last = number.max(*last);
            });
        };
        if is_long {
            drop(tokio::spawn(work).await)
        } else {
            work.await
        }
        Json(number)
    };
    let app = Router::new().route("/tariff", post(tariff)).route("/parcels/{id}", post(ship));
    Ok(axum::serve(env.listener(80), app.route("/invoices/{how}/{number}", post(invoice))).await?)
}

async fn customer(env: Env) -> ServiceResult {
    while !env.faults_over() {
        let id = env.random(0..1 << 48);
        match env.random(0..5) {
            0 => assert_eq!(call(env, "depot/tariff").await, TARIFF, "the tariff is wrong"),
            1 => env.invoke(1_u64).ok(call(env, &format!("depot/scans/{id}")).await),
            2 => env.invoke(0_u64).ok(call(env, "depot/scans").await),
            3 => {
                let number = call(env, "depot/invoices").await;
                let is_new = env.shared(|books: &mut Books| books.invoices.insert(number));
                assert!(is_new, "two invoices have the number {number}");
            }
            _ => {
                call(env, &format!("depot/parcels/{id}")).await;
                env.shared(|books: &mut Books| books.accepted.insert(id));
                assert_eq!(call(env, &format!("depot/weights/{id}")).await, 2_000);
            }
        }
        sleep(millis(env.random(0..600))).await;
    }
    Ok(())
}

/// Repeats a request until it has a result.
async fn call(env: Env, url: &str) -> u64 {
    loop {
        match env.request("POST", format!("http://{url}")).await {
            Ok(response) if response.status != 503 => return response.json().expect("a result"),
            _ => sleep(millis(200)).await,
        }
    }
}

async fn audit(env: Env) -> ServiceResult {
    let db = env.connect().await?;
    let mut problem = String::new();
    for _ in 0..60 {
        let stored = db.range(Range::prefix("parcels/")).await?.kvs.len() as u64;
        let indexed = [call(env, "worker-0/").await, call(env, "worker-1/").await];
        problem = match env.shared(|books: &mut Books| &books.accepted - &books.shipped) {
            lost if !lost.is_empty() => format!("{lost:?} were never shipped"),
            _ if indexed != [stored; 2] => format!("the indexes have {indexed:?} of {stored}"),
            _ => return Ok(()),
        };
        sleep(secs(1)).await;
    }
    Err(problem.into())
}

/// Each operation adds a number, and returns the sum.
pub(crate) struct Counter;

impl Model for Counter {
    type Input = u64;
    type Output = u64;
    type State = u64;

    fn init(&self) -> u64 {
        0
    }

    fn step(&self, sum: &u64, added: &u64, result: Option<&u64>) -> Step<u64> {
        let next = sum + added;
        if result.is_none_or(|result| *result == next) { Step::To(next) } else { Step::Refused }
    }
}

const TARIFF: u64 = 7;

/// Checks that the default seeds find a bug, and shrink its faults. A sample does not shrink, and
/// searches only if `likely_seed` no longer finds the bug.
fn finds(bug: Bug, likely_seed: u64, checker: &str, text: &str) {
    if sampling::is_whole() {
        let finding = assert_found(simulation(bug).shrink_timeout(Duration::MAX), checker, text);
        // An update and its rollback are one fault of the plan.
        let planned = finding.timeline.faults.iter().filter(|it| it.text != "a rollback begins");
        assert!(planned.count() <= 3, "{finding}");
        println!("{finding}");
    } else if std::env::var_os("QUORATE_SHRINK").is_none() {
        run_again_without_shrinking();
    } else {
        let likely = simulation(bug).seeds(likely_seed..likely_seed + 1).try_run();
        let violation = likely.err().map(|finding| finding.violation);
        if !violation.is_some_and(|it| it.checker == checker && it.detail.contains(text)) {
            println!("{}", assert_found(simulation(bug), checker, text));
        }
    }
}

/// Only the environment turns shrinking off, and only a new process can have another one.
fn run_again_without_shrinking() {
    let test = std::thread::current();
    let mut again = Command::new(std::env::current_exe().expect("a test is a program"));
    again.args(["--exact", test.name().expect("it has the name of its test"), "--show-output"]);
    let output = again.env("QUORATE_SHRINK", "0").output().expect("it starts");
    let printed = String::from_utf8_lossy(&output.stdout);
    println!("{printed}");
    assert!(output.status.success() && printed.contains(" 1 passed"), "{}", output.status);
}

#[test]
fn the_correct_service_passes() {
    let conditions = ["the fence has refused", "Compacted", "attempt=2", "has not responded"];
    let mut sim = simulation(Bug::None).seeds(sampling::seeds(0..100));
    if sampling::is_whole() {
        sim = conditions.into_iter().fold(sim, ServiceSim::must_reach);
    }
    println!("{}", sim.run());
}

#[test]
fn a_missing_fence_is_found() {
    finds(Bug::MissingFence, 50, "service-panic", "two invoices");
}

#[test]
fn a_retry_without_an_idempotency_key_is_found() {
    finds(Bug::RetryWithoutKey, 3, "linearizable", "Not linearizable");
}

#[test]
fn an_acknowledgement_before_the_effect_is_found() {
    finds(Bug::AcknowledgementBeforeEffect, 1, "service-error", "never shipped");
}

#[test]
fn a_stale_local_read_is_found() {
    finds(Bug::StaleRead, 0, "linearizable", "Not linearizable");
}

#[test]
fn state_that_is_only_in_memory_is_found() {
    finds(Bug::StateInMemory, 5, "service-error", "never shipped");
}

#[test]
fn early_readiness_is_found() {
    finds(Bug::ReadyTooEarly, 0, "service-panic", "the tariff is wrong");
}

#[test]
fn a_lock_across_a_long_call_is_found() {
    finds(Bug::LockAcrossCall, 7, "service-panic", "the invoices go back");
}

#[test]
fn a_watch_that_loses_events_in_a_compaction_is_found() {
    finds(Bug::LostWatch, 3, "service-error", "the indexes have");
}

#[test]
fn a_shutdown_that_drops_requests_is_found() {
    finds(Bug::AbruptShutdown, 6, "graceful-shutdown", "without a response to POST");
}

#[test]
fn a_schema_that_the_old_version_cannot_read_is_found() {
    finds(Bug::IncompatibleSchema, 0, "service-panic", "the response 500");
}

#[test]
fn a_delayed_connection_does_not_reach_a_later_process_that_is_not_ready() {
    for seed in [117, 243, 417] {
        simulation(Bug::None).seeds(seed..seed + 1).run();
    }
}
