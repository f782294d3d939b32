//! What holds for the client of a replica while replicas start, change their role and close.

use std::time::Duration;

use quorate::Replica;
use quorate_testkit::service::{Env, ServiceResult, ServiceSim};
use quorate_testkit::{FaultClass, Faults, Level, Sim, millis, secs};
use tokio::time::{Instant, sleep};

/// Sends puts without waiting, during the seconds in which a new replica becomes a member.
async fn pipeline(env: Env) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas())?;
    let mut puts = Vec::new();
    for _ in 0..if env.number() == 3 { 1_500 } else { 0 } {
        puts.push(replica.client().put("key", ""));
        sleep(millis(3)).await;
    }
    let mut last = 0;
    for put in puts {
        let Ok(put) = put.await else { continue };
        let before = std::mem::replace(&mut last, put.header.revision);
        assert!(before < last, "a later put has overtaken");
    }
    if last > 0 && replica.operator().is_some() {
        env.reached("puts of a new member");
    }
    Ok(replica.on_stop().await?)
}

fn pipelines() -> ServiceSim {
    let sim = Sim::new("order").replicas(4, pipeline).faults(Faults::none());
    sim.run_for(secs(6)).seeds(0..12).must_reach("puts of a new member")
}

/// Closes its replica before the next record of the time is due.
async fn short_run(env: Env, version: u32) -> ServiceResult {
    let config = env.replica_config().hold_cluster_version(version);
    let replica = Replica::start(config, env.replicas().voters(1))?;
    let db = replica.client().with_timeout(secs(60));
    let ttl = secs(100);
    let served = env.shared(|served: &mut Duration| *served);
    let begun = env.shared(|begun: &mut Option<Instant>| *begun.get_or_insert_with(Instant::now));
    if served.is_zero() {
        db.put_with_ttl("key", "", ttl).await?;
    } else if db.get("key").await?.is_none() {
        assert!(begun.elapsed() >= ttl, "the key has expired early");
        env.reached("expired");
        return Ok(replica.on_stop().await?);
    }
    assert!(served < ttl + secs(5), "the time to live stands still");
    let ready = Instant::now();
    sleep(millis(250)).await;
    replica.shutdown().await?;
    // A new replica stays for five seconds. The fsyncs of its end follow its last record.
    env.shared(|served: &mut Duration| *served += ready.elapsed().min(secs(5)));
    Ok(())
}

fn short_runs(faults: Faults, version: u32) -> ServiceSim {
    let sim =
        Sim::new("runs").replicas(1, async move |env| short_run(env, version).await).faults(faults);
    sim.run_for(secs(200)).seeds(0..3).must_reach("expired")
}

#[test]
fn pipelined_writes_keep_their_order_when_a_replica_becomes_a_member() {
    pipelines().run();
}

#[test]
fn times_to_live_go_on_over_short_runs() {
    // Only the later version counts the time between the runs.
    for version in [8, quorate::COMMANDS_VERSION] {
        short_runs(Faults::none(), version).run();
        short_runs(Faults::none().with(FaultClass::SlowDisks, Level::High), version).run();
    }
}

#[cfg(feature = "mutants")]
#[test]
fn the_seeded_bugs_of_both_are_found() {
    use quorate_types::mutants::{Mutant, Selection, select};
    let check = |mutant: Mutant, sim: fn() -> ServiceSim, text: &str| {
        let _selected = select(Selection::of(mutant));
        let finding = sim().try_run().expect_err(text);
        assert!(finding.violation.detail.contains(text), "{finding}");
    };
    check(Mutant::M455, pipelines, "overtaken");
    check(Mutant::M456, || short_runs(Faults::none(), 8), "stands still");
}
