//! Checks of histories, and reports.

use quorate::{Client, Error, Replica};
use quorate_testkit::linear::Operation;
use quorate_testkit::linear::list_append::{Isolation, ListOp};
use quorate_testkit::service::{Check, Env, ServiceResult, ServiceSim};
use quorate_testkit::{FaultClass, Sim, millis, secs};

use crate::planted_bugs::Counter;
use crate::{assert_found, calm, only};

async fn transact(db: &Client, ops: &[ListOp]) -> Result<Vec<Vec<u64>>, Error> {
    let lists = db.typed::<Vec<u64>>("lists/");
    let found = db.transact(async |tx| {
        let mut found = Vec::new();
        for op in ops {
            let (ListOp::Read { key } | ListOp::Append { key, .. }) = op;
            let mut list = tx.get(&lists, &key.to_string()).await?.unwrap_or_default();
            if let ListOp::Append { value, .. } = op {
                list.push(*value);
                tx.put(&lists, &key.to_string(), &list).await?;
            } else {
                found.push(list);
            }
        }
        Ok::<_, Error>(found)
    });
    Ok(found.await?.value)
}

/// Runs transactions of three steps, of which `size` are atomic.
async fn append_lists(env: Env, db: &Client, size: usize) -> ServiceResult {
    loop {
        let ops = [(); 3].map(|()| match env.random(0..8) {
            key @ ..4 => ListOp::Read { key },
            key => ListOp::Append { key: key - 4, value: env.shared(next_value) },
        });
        let call = env.invoke(ops.to_vec());
        let parts = ops.chunks(size).map(|part| transact(db, part));
        match futures_util::future::try_join_all(parts).await {
            Ok(found) => call.ok(found.concat()),
            Err(error) if error.is_outcome_unknown() || size < ops.len() => drop(call),
            Err(_) => call.failed(),
        }
        tokio::time::sleep(millis(env.random(0..1_000))).await;
    }
}

fn next_value(last: &mut u64) -> u64 {
    *last += 1;
    *last
}

fn lists(size: usize) -> ServiceSim {
    let sim = Sim::new("lists").replicas(3..=5, async move |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let db = replica.client();
        tokio::select! {
            ended = append_lists(env, &db, size) => ended,
            ended = append_lists(env, &db, size) => ended,
            () = env.shutdown() => Ok(replica.shutdown().await?),
        }
    });
    let sim = sim.workers(1, async move |env| append_lists(env, &env.connect().await?, size).await);
    sim.run_for(secs(10)).seeds(0..20).check(Check::list_append(Isolation::StrictSerializable))
}

#[test]
fn transactions_are_strictly_serializable() {
    lists(3).run();
}

#[test]
fn transactions_that_are_split_show_an_anomaly() {
    let finding = assert_found(lists(2), "list-append", "committed");
    assert!(finding.timeline.calls.iter().any(|call| call.involved), "{finding}");
}

#[test]
fn unknown_operations_may_count_and_failed_ones_may_not() {
    let sim = |is_failed: bool| {
        calm().check(Check::linearizable(Counter)).clients(1, async move |env| {
            let call = env.invoke(1_u64);
            if is_failed {
                call.failed()
            } else {
                drop(call)
            }
            env.invoke(5_u64).of("another").ok(5_u64);
            env.invoke(0_u64).ok(1_u64);
            Ok(())
        })
    };
    sim(false).run();
    assert_found(sim(true), "linearizable", "0 -> 1");
    let own = Check::operations(|all: &[Operation<u64, u64>]| Err(format!("{} calls", all.len())));
    assert_found(sim(false).check(own), "operations", "3 calls");
}

#[test]
fn a_test_that_checks_nothing_fails() {
    let sim = |call: fn(Env)| {
        calm().check(Check::linearizable(Counter)).clients(1, async move |env| {
            call(env);
            Ok(())
        })
    };
    assert_found(sim(|env| env.invoke(1_i32).ok(1)), "not-reached", "of the type `u64`");
    assert_found(sim(|env| drop(env.invoke(1_u64))), "not-reached", "of the type `u64`");
    assert_found(sim(|env| env.invoke(1_u64).ok(1)), "test-setup", "`i32`, not `u64`");
    assert_found(calm().must_reach("the moon"), "not-reached", "the moon");
    assert_found(sim(|_| {}).faults(only(FaultClass::Loss)), "not-reached", "half of `run_for`");
    for (port, text) in [(8080, "connect to port 80"), (80, "a status below 400")] {
        let sim = calm().server("api", async move |env| {
            Ok(axum::serve(env.listener(port), axum::Router::new()).await?)
        });
        let sim = sim.clients(1, async |env| Ok(_ = env.request("GET", "http://api/").await));
        assert_found(sim, "not-reached", text);
    }
}

#[test]
fn all_setups_run_before_the_workers_and_all_final_checks_run() {
    let count = async |env: Env| Ok(_ = env.shared(next_value));
    let sim = calm().setup(count).setup(count).workers(1, async |env| {
        assert_eq!(env.shared(next_value), 3);
        std::future::pending().await
    });
    let sim = sim.check_end(async |_| Err("the first".into())).check_end(count);
    assert_found(sim, "service-error", "the first");
}

#[test]
fn the_summary_has_the_errors_after_which_processes_restarted() {
    let sim = calm().faults(only(FaultClass::Rollouts)).workers(1, async |env| {
        env.shutdown().await;
        Err("interrupted".into())
    });
    assert!(sim.run().to_string().contains("restarts after: interrupted"));
}

#[test]
fn a_report_has_events_and_calls_and_its_plan_replays_in_another_process() {
    let folder = tempfile::tempdir().unwrap();
    let sim = Sim::new("report").replicas(3, crate::store).export(folder.path());
    let sim = sim.server("api", async |env| {
        let app = axum::Router::new().fallback("</script>");
        Ok(axum::serve(env.listener(80), app).await?)
    });
    let sim = sim.workers(1, async |env| {
        env.request("PUT", "http://api/things").body("tea").await?;
        tracing::info_span!("order", id = 7)
            .in_scope(|| tracing::warn!(random = rand::random::<u64>()));
        assert!(!env.is_updated(), "the new version is broken");
        std::future::pending().await
    });
    let finding = assert_found(sim, "service-panic", "the new version");
    let text = finding.timeline.to_full_text();
    if std::env::var_os("QUORATE_PLAN").is_some() {
        return print!("{text}");
    }
    let folder = finding.folder.as_ref().unwrap();
    let page = std::fs::read_to_string(folder.join("timeline.html")).unwrap();
    for expected in ["PUT /things from worker-0 tea", "WARN order{id=7}", "a rolling update"] {
        assert!(finding.to_string().contains(expected) && page.contains(expected), "{finding}");
    }
    assert!(text.contains("200 </script>") && !page.contains("200 </script>"));
    let mut again = std::process::Command::new(std::env::current_exe().unwrap());
    again.args(["a_report_has_events", "--nocapture"]).env("QUORATE_SHRINK", "0");
    let output = again.env("QUORATE_PLAN", folder.join("plan.json")).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains(&text), "{output:?}");
}
