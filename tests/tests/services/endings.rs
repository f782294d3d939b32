//! Processes that exit, abort, panic or never wait.

use std::process;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{FaultClass, millis, secs};
use tokio::time::{Instant, sleep};

use crate::{assert_found, calm, only};

/// Calls `end` in its first three starts, and then stays.
async fn end_three_times(env: Env, end: impl AsyncFnOnce()) -> ServiceResult {
    let starts = env.shared(|starts: &mut u32| {
        *starts += 1;
        *starts
    });
    env.connect().await?.put("starts", starts.to_string()).await?;
    if starts <= 3 {
        end().await;
        sleep(secs(1)).await;
        panic!("the process has gone on");
    }
    env.reached("the fourth start");
    std::future::pending().await
}

#[test]
fn an_allowed_exit_ends_only_its_process_which_starts_again() {
    let check = |status: i32, end: fn()| {
        for caller in 0..3 {
            let end = async move || match caller {
                0 => end(),
                1 => drop(tokio::spawn(async move { end() })),
                _ => drop(std::thread::spawn(end)),
            };
            let sim = calm().workers(1, async move |env| end_three_times(env, end).await);
            let sim = sim.allow_exit(status).run_for(secs(5)).seeds(0..4);
            let summary = sim.must_reach("the fourth start").run();
            assert_eq!(summary.errors.values().sum::<u64>(), if status == 0 { 0 } else { 12 });
        }
    };
    check(0, || process::exit(0));
    check(3, || process::exit(3));
    check(134, || process::abort());
}

#[test]
fn runs_in_parallel_exit_at_the_same_time() {
    let sim = calm().workers(2, async |env| {
        let begun = env.shared(|first: &mut Option<Instant>| *first.get_or_insert(Instant::now()));
        if begun.elapsed() < secs(10) {
            process::exit(-1);
        }
        std::future::pending().await
    });
    sim.allow_exit(255).run_for(secs(10)).seeds(0..8).threads(4).run();
}

#[test]
fn the_destructors_of_an_exit_have_no_effect() {
    struct Farewell(Env, quorate::Client);
    impl Drop for Farewell {
        fn drop(&mut self) {
            self.0.shared(|has_run: &mut bool| *has_run = true);
            drop(self.1.put("farewell", ""));
        }
    }
    let sim = calm().workers(1, async |env| {
        let _farewell = Farewell(env, env.connect().await?);
        end_three_times(env, async || process::exit(1)).await
    });
    let sim = sim.check_end(async |env| {
        assert!(env.connect().await?.get("farewell").await?.is_none());
        assert!(!env.shared(|has_run: &mut bool| *has_run));
        Ok(())
    });
    sim.allow_exit(1).run();
}

#[test]
fn another_exit_fails_with_its_seed_its_line_and_the_fault() {
    let sim = calm().server("mock", serve_ticks).workers(1, async |env| {
        read_ticks(env).await;
        process::exit(2)
    });
    let sim = sim.allow_exit(1).faults(only(FaultClass::BrokenStreams)).run_for(secs(10));
    let finding = assert_found(sim.seeds(0..10), "service-exit", "add `.allow_exit(2)`");
    assert!(finding.violation.detail.lines().last().unwrap().contains("endings"), "{finding}");
    assert!(finding.seed.is_some() && finding.to_string().contains("reset their connection"));

    let sim = calm().clients(1, async |_| process::abort()).allow_exit(134);
    assert_found(sim, "service-exit", "client-0 aborts. Only replicas and workers");
}

#[test]
fn an_allowed_exit_that_keeps_coming_back_fails() {
    let sim = calm().workers(1, async |_| process::exit(1)).allow_exit(1);
    assert_found(sim, "service-ready", "its last process exits with status 1");
}

#[test]
fn an_exit_during_a_panic_ends_only_the_run() {
    struct ExitOnDrop;
    impl Drop for ExitOnDrop {
        fn drop(&mut self) {
            process::exit(1);
        }
    }
    let sim = calm().workers(1, async |_| {
        let _guard = ExitOnDrop;
        panic!("it is lost")
    });
    let sim = sim.allow_exit(1).allow_panic("it is lost");
    assert_found(sim, "not-simulated", "worker-0 ends in a way that a simulation cannot follow");
}

#[test]
fn an_allowed_panic_ends_its_task_or_with_the_main_task_its_process() {
    let sim = || {
        calm().workers(1, async |env| {
            let error = tokio::spawn(async { panic!("the lease is lost") }).await.unwrap_err();
            env.reached(format!("{error}, {error:?}"));
            assert!(tokio::task::spawn_blocking(|| panic!("the lease is lost")).await.is_err());
            end_three_times(env, async || panic!("the lease is lost for good")).await
        })
    };
    sim().allow_panic("lease is lost").must_reach("the fourth start").run_for(secs(5)).run();
    assert_found(sim().allow_panic("for good"), "service-panic", "the lease is lost\n");
    let sim = calm().check_end(async |_| panic!("the lease is lost")).allow_panic("lease");
    assert_found(sim, "service-panic", "checker panics");
}

async fn serve_ticks(env: Env) -> ServiceResult {
    use tokio::io::AsyncWriteExt as _;
    let mut listener = env.listener(80);
    loop {
        let (mut connection, _) = listener.accept().await;
        while connection.write_u8(1).await.is_ok() {
            sleep(millis(100)).await;
        }
    }
}

/// Returns when a fault has ended its connection.
async fn read_ticks(env: Env) {
    use tokio::io::AsyncReadExt as _;
    let mut connection = env.dial("mock", 80).await.expect("the mock listens");
    while connection.read_u8().await.is_ok() {}
}

/// A thread that spins outlives its run, and would slow the other tests.
static MAY_SPIN: AtomicBool = AtomicBool::new(true);

fn spin() {
    while MAY_SPIN.load(Ordering::Relaxed) {
        std::hint::spin_loop();
    }
}

#[test]
fn an_endless_loop_is_reported_with_its_time_its_fault_and_its_line() {
    let check = |text: &str, sim: quorate_testkit::service::ServiceSim| {
        let sim = sim.faults(only(FaultClass::BrokenStreams)).run_for(secs(10));
        let finding = assert_found(sim.seeds(0..10).threads(1), "not-simulated", text);
        assert!(finding.violation.detail.lines().last().unwrap().contains("endings"), "{finding}");
        assert!(finding.timeline.end > 0 && !finding.timeline.faults.is_empty(), "{finding}");
    };
    let sim = || calm().server("mock", serve_ticks);
    let awaiting = sim().workers(1, async |env| {
        read_ticks(env).await;
        let spin = async || loop {
            tokio::task::yield_now().await;
        };
        Ok(tokio::spawn(spin()).await?)
    });
    check("worker-0 has", awaiting);
    let blocking = sim().workers(1, async |env| {
        read_ticks(env).await;
        Ok(tokio::task::spawn_blocking(spin).await?)
    });
    check("worker-0 has not returned from a poll", blocking);
    MAY_SPIN.store(false, Ordering::Relaxed);
}
