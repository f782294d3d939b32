//! The seed decides a run, and what it cannot decide fails the test.

use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Instant, UNIX_EPOCH};

use quorate_testkit::service::Env;
use quorate_testkit::{millis, secs};

use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use crate::{assert_found, calm};

#[test]
fn the_seed_decides_select_random_numbers_and_hash_order() {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let notes = seen.clone();
    let sim = calm().seeds(0..3).clients(1, async move |_| {
        let mut choices = String::new();
        for _ in 0..64 {
            choices.push(tokio::select! { () = async {} => 'a', () = async {} => 'b' });
        }
        let order = format!("{:?}", HashSet::<u8>::from_iter(0..50));
        notes.lock().unwrap().extend([choices, order, rand::random::<u64>().to_string()]);
        Ok(())
    });
    sim.run();
    sim.run();
    assert_eq!(seen.lock().unwrap().len(), 9, "{seen:?}");
}

#[test]
fn all_clocks_show_the_virtual_time() {
    let sim = calm().starting_at(UNIX_EPOCH + secs(1_000_000)).clients(1, async |env| {
        let db = env.connect().await?;
        let begun = (Instant::now(), tokio::time::Instant::now(), db.now());
        tokio::spawn(sleep(secs(200))).await?;
        for time in [begun.0.elapsed(), begun.1.elapsed(), db.now() - begun.2] {
            assert!((secs(200)..millis(200_003)).contains(&time), "{time:?}");
        }
        for time in [UNIX_EPOCH.elapsed()?, db.time_of_day().await?.duration_since(UNIX_EPOCH)?] {
            assert!((1_000_200..1_000_210).contains(&time.as_secs()), "{time:?}");
        }
        Ok(())
    });
    sim.run();
    assert!(
        UNIX_EPOCH.elapsed().unwrap() > secs(1_000_000_000),
        "other threads have the real time"
    );
}

#[test]
fn each_way_out_of_the_simulation_is_named_even_if_its_error_is_ignored() {
    let check = |text: &str, code: fn(Env)| {
        let sim =
            calm().workers(1, async move |env| Ok(tokio::spawn(async move { code(env) }).await?));
        let finding = assert_found(sim, "not-simulated", &format!("worker-0 {text}"));
        let source = finding.violation.detail.lines().last().unwrap();
        assert!(source.contains("determinism"), "{finding}");
    };
    check("opens a socket that is not of TCP", |_| drop(std::net::UdpSocket::bind("127.0.0.1:0")));
    check("opens a socket that is not of TCP", |_| {
        drop(std::os::unix::net::UnixDatagram::unbound())
    });
    check("blocks its thread in a task, on a socket", |_| {
        drop(std::net::TcpStream::connect("127.0.0.1:1"))
    });
    check("calls \"a.invalid\"", |_| drop(std::net::TcpStream::connect("a.invalid:1")));
    check("waits for a real signal", |_| drop(signal(SignalKind::terminate())));
    check("starts a program", |_| drop(std::process::Command::new("true").status()));
    check("blocks its thread", |_| std::thread::sleep(secs(1_000)));
    check("blocks its thread", |_| _ = mpsc::channel::<()>().1.recv_timeout(secs(1_000)));
    check("blocks its runtime", |env| drop(env.connect().wait()));
    check("starts a `Replica`", |env| {
        drop(quorate::Replica::start(env.replica_config(), env.replicas()))
    });
    check("reads the clock in a loop", |_| {
        let begun = Instant::now();
        while begun.elapsed() < millis(1) {}
    });
    check("has not returned from a poll", |_| _ = mpsc::channel::<()>().1.recv());
}

#[test]
fn a_task_that_never_waits_is_reported() {
    let spin = async || loop {
        tokio::task::yield_now().await;
    };
    let sim = calm().clients(1, async move |_| Ok(tokio::spawn(spin()).await?));
    assert_found(sim, "not-simulated", "client-0 has a task that never waits");
}

#[test]
fn two_runs_that_differ_are_reported_with_the_first_different_event() {
    let starts = AtomicU64::new(0);
    let sim = calm().clients(1, async move |_| {
        tracing::info!("equal");
        tracing::info!(start = starts.fetch_add(1, Ordering::Relaxed));
        Ok(())
    });
    let finding = assert_found(sim, "not-repeatable", "start=1\nThe other:");
    assert!(finding.violation.detail.contains("The likely cause: a counter"), "{finding}");
}

#[test]
fn a_runtime_of_the_service_is_named_as_the_likely_cause() {
    let choose = async || {
        sleep(millis(1)).await;
        let mut choices = String::new();
        for _ in 0..64 {
            choices.push(tokio::select! { () = async {} => 'a', () = async {} => 'b' });
        }
        choices
    };
    let sim = calm().clients(1, async move |env| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        env.reached(tokio::task::spawn_blocking(move || runtime.block_on(choose())).await?);
        Ok(())
    });
    assert_found(sim, "not-repeatable", "client-0 has built a runtime of tokio");
}

#[test]
fn a_failure_that_does_not_repeat_still_fails_the_test() {
    for failing in [0, 1, 2] {
        let starts = AtomicU64::new(0);
        let sim = calm().seeds(0..2).threads(1).clients(1, async move |_| {
            assert_ne!(starts.fetch_add(1, Ordering::Relaxed), failing, "just once");
            Ok(())
        });
        assert_found(sim, "not-repeatable", "just once");
    }
}

#[test]
fn a_client_of_another_process_is_refused() {
    let node = quorate::Node::open(quorate::Config::in_memory(&Default::default())).unwrap();
    let real = node.client();
    let sim = calm().clients(1, async move |_| Ok(_ = real.put("k", "v").await));
    assert_found(sim, "not-simulated", "client-0 uses a `Client` of another process");
    let sim = calm().clients(2, async |env| {
        let own = env.connect().await?;
        let first = env.shared(|it: &mut Option<quorate::Client>| it.get_or_insert(own).clone());
        Ok(_ = first.get("k").await)
    });
    assert_found(sim, "not-simulated", "uses a `Client` of another process");
}
