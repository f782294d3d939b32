//! What the world does to a service with default settings.

use std::collections::BTreeMap;

use axum::Router;
use axum::extract::Path;
use axum::routing::post;
use quorate::recipes::{Jobs, Session};
use quorate::{Error, Replica};
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{FaultClass, Faults, Sim, millis, secs};
use tokio::time::{Instant, sleep};

use crate::{calm, http_client, only, store};

#[test]
fn a_stall_outlasts_the_default_claim_of_its_victim() {
    let sim = Sim::new("billing").replicas(3, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let db = replica.client();
        let jobs = Jobs::new(&db, "jobs");
        let bill = jobs.runner().run(async |job| {
            let key = format!("billed/{}", job.id());
            if db.get(key.clone()).await?.is_none() {
                env.reached(format!("billed {} times", db.add(key, 1).await?));
            }
            Ok::<_, Error>(())
        });
        Ok(bill.await?)
    });
    let sim = sim.clients(1, async |env| {
        let jobs = Jobs::new(&env.connect().await?, "jobs");
        while !env.faults_over() {
            let _unknown = jobs.enqueue(&"x".into()).await;
            sleep(millis(500)).await;
        }
        Ok(())
    });
    let summary =
        sim.faults(only(FaultClass::ActorStalls)).seeds(0..10).must_reach("billed 2 times").run();
    assert!(!summary.never.contains(&"no claim expired"), "{summary}");
    assert!(summary.to_string().contains("no transaction conflicted"), "{summary}");
}

#[test]
fn a_stall_finds_the_one_holder_of_a_long_lease() {
    let sim = calm().workers(6, async |env| {
        let db = env.connect().await?;
        let session =
            if env.number() == 4 { Some(Session::start(&db, secs(100)).await?) } else { None };
        while !session.as_ref().is_some_and(Session::is_lost) {
            let _failed = db.get("k").await;
            sleep(millis(300)).await;
        }
        env.reached("its lease is over");
        Ok(())
    });
    let sim = sim.check_end(async |_| {
        sleep(secs(5)).await;
        Ok(())
    });
    sim.faults(only(FaultClass::ActorStalls))
        .run_for(secs(5))
        .seeds(0..2)
        .must_reach("its lease is over")
        .run();
}

#[test]
fn only_a_request_that_its_caller_repeats_arrives_twice_at_once() {
    let sim = Sim::new("site").replicas(3, async |env| {
        let handle = async move |Path(id): Path<u64>| {
            let own = (env.number(), Instant::now());
            if let Some((other, at)) = env.shared(|all: &mut BTreeMap<_, _>| all.insert(id, own)) {
                assert_eq!(id % 2, 0, "its caller has sent it once");
                sleep(millis(100)).await;
                env.reached(format!("twin: {}", other != own.0 && own.1 - at < millis(30)));
            }
        };
        let app = Router::new().route("/{id}", post(handle));
        tokio::spawn(axum::serve(env.listener(80), app).into_future());
        store(env).await
    });
    let sim = sim.clients(1, async |env| {
        for id in (0..).take_while(|_| !env.faults_over()) {
            while env.request("POST", format!("http://site/{id}")).await.is_err() && id % 2 == 0 {
                sleep(secs(1)).await;
            }
            sleep(millis(100)).await;
        }
        Ok(())
    });
    sim.faults(only(FaultClass::Duplicates))
        .run_for(secs(5))
        .seeds(0..2)
        .must_reach("twin: true")
        .run();
}

/// Notes the last number that it has got.
async fn mock(env: Env) -> ServiceResult {
    let note = async move |Path(number): Path<u64>| {
        if env.shared(|last: &mut u64| std::mem::replace(last, number)) > number {
            env.reached("overtaken");
        }
    };
    Ok(axum::serve(env.listener(80), Router::new().route("/{number}", post(note))).await?)
}

async fn call_mock(env: Env) -> ServiceResult {
    let http = http_client(None);
    let mut last_success = Instant::now();
    for number in 1..=u64::MAX {
        match http.post(format!("http://mock/{number}")).timeout(secs(2)).send().await {
            Ok(_) => last_success = Instant::now(),
            Err(error) if env.shared(|last: &mut u64| *last == number) => {
                env.reached(if error.is_timeout() { "hung" } else { "broken after the effect" });
            }
            Err(error) if error.is_connect() && last_success.elapsed() > secs(30) => {
                env.reached("down for long")
            }
            Err(_) => {}
        }
        sleep(millis(500)).await;
    }
    Ok(())
}

#[test]
fn a_mock_hangs_is_late_and_stays_down() {
    let sim = calm().server("mock", mock).workers(1, call_mock);
    let sim = sim.faults(only(FaultClass::ServerFailures)).seeds(0..12);
    sim.must_reach("hung").must_reach("overtaken").must_reach("down for long").run();
}

#[test]
fn a_response_is_lost_after_its_effect() {
    let sim = calm().server("mock", mock).workers(1, call_mock).workers(1, async |env| {
        let db = env.connect().await?;
        let mut last = 0;
        loop {
            match db.add("count", 1).await {
                Ok(count) => {
                    env.reached(format!("step {}", count - std::mem::replace(&mut last, count)))
                }
                Err(error) => assert!(error.is_outcome_unknown()),
            }
            sleep(millis(200)).await;
        }
    });
    let sim = sim.faults(only(FaultClass::LostResponses)).seeds(0..4);
    sim.must_reach("broken after the effect").must_reach("step 2").run();
}

#[test]
fn a_test_that_rules_out_broken_connections_gets_none() {
    let faults = Faults::swarm().without(FaultClass::BrokenStreams);
    let sim = calm().faults(faults).seeds(0..12).server("mock", mock).workers(1, async |env| {
        loop {
            env.request("POST", "http://mock/1").timeout(secs(999)).await.unwrap();
            sleep(millis(500)).await;
        }
    });
    sim.run();
}
