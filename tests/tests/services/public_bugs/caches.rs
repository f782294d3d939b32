//! Caches that follow a prefix by a watch.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_testkit::service::{Env, ServiceResult, ServiceSim};
use quorate_testkit::{FaultClass, Sim, secs};
use tokio::time::{sleep, timeout};

use super::{Form, check};
use crate::etcd_client::{Etcd, EtcdResult, Watch, timed};

const PREFIX: &str = "routes/";

/// The keys in the cache of each worker.
type Caches = BTreeMap<String, BTreeSet<Bytes>>;

/// Lets two workers run `follow` again and again, while a client adds a key every other second.
fn followers(follow: impl AsyncFn(Env) -> EtcdResult<()> + Send + Sync + 'static) -> ServiceSim {
    let sim = Sim::new("app").etcd(3).workers(2, async move |env| {
        loop {
            let _failed = follow(env).await;
            sleep(secs(1)).await;
        }
    });
    sim.clients(1, async |env| {
        let mut number = 0;
        while !env.faults_over() {
            number += 1;
            let _unknown = timed(Etcd::connect().put(format!("{PREFIX}r{number}"), 0)).await;
            sleep(secs(2)).await;
        }
        Ok(())
    })
}

/// Fills the cache, and returns the revision from which it must be watched.
async fn load(env: Env, etcd: &Etcd) -> EtcdResult<i64> {
    let found = timed(etcd.list(PREFIX)).await?;
    let keys = found.kvs.into_iter().map(|kv| kv.key).collect();
    env.shared(|caches: &mut Caches| caches.insert(env.name(), keys));
    Ok(found.header.revision + 1)
}

/// Applies one response, and moves `next` behind it. Returns whether the watch goes on.
async fn apply(env: Env, watch: &mut Watch, next: &mut i64) -> EtcdResult<bool> {
    let response = watch.next().await?;
    for event in response.events {
        *next = event.kv.mod_revision + 1;
        env.shared(|caches: &mut Caches| {
            caches.entry(env.name()).or_default().insert(event.kv.key)
        });
    }
    Ok(!response.canceled)
}

async fn expect_current_caches(env: Env) -> ServiceResult {
    let stored = Etcd::connect().list(PREFIX).await?.kvs;
    let first_gap = |caches: &mut Caches| {
        let mut present = caches.iter().filter(|(name, _)| env.missing().as_ref() != Some(name));
        present.find_map(|(name, cache)| {
            let lacking = stored.iter().find(|kv| !cache.contains(&kv.key))?;
            Some(format!("the cache of {name} lacks {}", lacking.key.escape_ascii()))
        })
    };
    for _ in 0..120 {
        if env.shared(first_gap).is_none() {
            return Ok(());
        }
        sleep(secs(1)).await;
    }
    panic!("{}", env.shared(first_gap).unwrap_or_default());
}

/// Kubernetes, issue 89488.
#[test]
fn a_watch_stays_open_at_a_member_without_a_quorum() {
    let follow = async |env, form| {
        let mut etcd = Etcd::connect_with_pings();
        etcd.requires_leader = form == Form::Corrected;
        let mut next = load(env, &etcd).await?;
        let mut watch = etcd.watch(PREFIX, next).await?;
        while apply(env, &mut watch, &mut next).await? {}
        Ok(())
    };
    let sim = |form| {
        followers(async move |env| follow(env, form).await).check_survivors(expect_current_caches)
    };
    check(sim, &[FaultClass::Outages], "lacks routes/");
}

/// APISIX, issue 13067.
#[test]
fn a_watch_that_times_out_skips_revisions() {
    let follow = async |env, form| {
        let etcd = Etcd::connect();
        let mut next = load(env, &etcd).await?;
        loop {
            let Ok(present) = timed(Etcd::connect().list("none/")).await else {
                sleep(secs(1)).await;
                continue;
            };
            let watching = async {
                let mut watch = timeout(secs(50), etcd.watch(PREFIX, next)).await??;
                while timeout(secs(50), apply(env, &mut watch, &mut next)).await?? {}
                EtcdResult::Ok(())
            };
            match watching.await {
                // It was compacted.
                Ok(()) => return Ok(()),
                Err(error)
                    if error.is::<tokio::time::error::Elapsed>() && form == Form::Reported =>
                {
                    next = next.max(present.header.revision + 1);
                }
                Err(_) => sleep(secs(1)).await,
            }
        }
    };
    let sim =
        |form| followers(async move |env| follow(env, form).await).check_end(expect_current_caches);
    check(sim, &[FaultClass::Outages], "lacks routes/");
}

/// go-zero, issue 3364.
#[test]
fn a_watch_asks_for_a_compacted_revision_for_ever() {
    let follow = async |env, form| {
        let connect = || {
            let mut etcd = Etcd::connect_with_pings();
            etcd.requires_leader = true;
            etcd
        };
        let first = load(env, &connect()).await?;
        loop {
            let watching = async {
                let etcd = connect();
                let mut watch = etcd.watch(PREFIX, first).await?;
                while apply(env, &mut watch, &mut 0).await? {}
                EtcdResult::Ok(())
            };
            let is_compacted = watching.await.is_ok();
            if is_compacted && form == Form::Corrected {
                return Ok(());
            }
            sleep(secs(1)).await;
        }
    };
    let sim = |form| {
        followers(async move |env| follow(env, form).await).check_survivors(expect_current_caches)
    };
    check(sim, &[FaultClass::Compactions, FaultClass::BrokenStreams], "lacks routes/");
}
