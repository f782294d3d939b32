//! Workers that keep a key with a lease while they run.

use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{FaultClass, Sim, secs};
use tokio::time::sleep;

use super::{Form, check};
use crate::etcd_client::{Etcd, EtcdResult, timed};

/// Registers the worker, and returns when its renewals have ended.
async fn register(env: Env, lease: &mut Option<i64>, form: Form) -> EtcdResult<()> {
    let etcd = Etcd::connect();
    if let Some(former) = lease.filter(|_| form == Form::Reported)
        && timed(etcd.is_alive(former)).await?
    {
        return std::future::pending().await;
    }
    let new = timed(etcd.grant(secs(15))).await?;
    timed(etcd.put(format!("workers/{}", env.name()), new)).await?;
    *lease = Some(new);
    let mut renewals = timed(etcd.renewals(new)).await?;
    loop {
        sleep(secs(3)).await;
        timed(renewals.renew()).await?;
    }
}

async fn expect_all_registered(env: Env) -> ServiceResult {
    sleep(secs(20)).await;
    let found = Etcd::connect().list("workers/").await?.kvs;
    for name in ["worker-0", "worker-1"] {
        let key = format!("workers/{name}");
        let is_registered = found.iter().any(|kv| kv.key == key);
        assert!(is_registered || env.missing().as_deref() == Some(name), "{key} is missing");
    }
    Ok(())
}

/// Alluxio, pull request 18217.
#[test]
fn a_lease_that_is_still_alive_gets_no_new_renewals() {
    let sim = |form| {
        let sim = Sim::new("app").etcd(3).workers(2, async move |env| {
            let mut lease = None;
            loop {
                let _failed = register(env, &mut lease, form).await;
                sleep(secs(1)).await;
            }
        });
        sim.check_survivors(expect_all_registered)
    };
    check(sim, &[FaultClass::BrokenStreams], "is missing");
}
