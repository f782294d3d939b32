//! Watches and caches beside compactions and failing members.

use futures_util::TryStreamExt as _;
use quorate::{Replica, Watch};
use quorate_testkit::{FaultClass, Sim, millis, secs};
use tokio::time::{sleep, timeout};

use crate::{calm, only};

#[test]
fn a_compaction_does_not_delay_a_reader_that_waits_for_a_revision() {
    let sim = calm().clients(1, async |env| {
        let db = env.connect().await?;
        let cache = db.cached("quiet/").await?;
        for _ in 0..10 {
            sleep(secs(5) + millis(env.random(0..3_000))).await;
            db.put("other", "").await?;
            let revision = db.put("other", "").await?.header.revision;
            db.compact(revision).await?;
            timeout(millis(1_500), cache.at_least(revision)).await??;
        }
        Ok(())
    });
    sim.run();
}

#[test]
fn the_watch_of_a_lone_replica_goes_on_when_its_member_opens_again() {
    let sim = Sim::new("lone").replicas(1, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let db = replica.client();
        let watcher = db.watch(Watch::key("key").progress_notify(millis(30))).await?;
        let (sender, mut seen) = tokio::sync::watch::channel(0);
        let mut responses = watcher.stream();
        tokio::spawn(async move {
            while let Some(response) = responses.try_next().await.expect("it does not end") {
                sender.send_replace(response.header.revision);
            }
        });
        loop {
            sleep(millis(100)).await;
            let Ok(put) = db.put("key", "").await else {
                env.reached("a failure");
                continue;
            };
            let arrival = seen.wait_for(|it| *it >= put.header.revision);
            assert!(timeout(secs(10), arrival).await.is_ok(), "the watch stands still");
        }
    });
    sim.faults(only(FaultClass::DiskFailures)).seeds(0..3).must_reach("a failure").run();
}
