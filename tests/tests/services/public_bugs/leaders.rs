//! Elections and locks.

use std::cell::Cell;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use quorate_kv_api::RangeRequest;
use quorate_testkit::service::{Env, ServiceResult, ServiceSim};
use quorate_testkit::{FaultClass, Sim, millis, secs};
use tokio::time::{Instant, sleep, timeout};

use super::{Form, check};
use crate::etcd_client::{Etcd, EtcdResult, timed};

const TTL: Duration = secs(5);

#[derive(Default)]
struct Leadership {
    /// The revision at which the newest leader was elected.
    newest_term: i64,
    /// How often a leader has done its work.
    rounds: u64,
}

/// Lets two workers run `attempt` again and again.
fn candidates(attempt: impl AsyncFn(Env) -> EtcdResult<()> + Send + Sync + 'static) -> ServiceSim {
    Sim::new("app").etcd(3).workers(2, async move |env| {
        loop {
            let _failed = attempt(env).await;
            sleep(secs(1)).await;
        }
    })
}

/// Returns the lease and the term, or fails if another process leads.
async fn campaign(env: Env, etcd: &Etcd) -> EtcdResult<(i64, i64)> {
    let lease = etcd.grant(TTL).await?;
    let term = etcd.create("leader", env.name(), lease).await?.ok_or("another one leads")?;
    Ok((lease, term))
}

/// Works once a second. A former leader may need a moment to notice its successor.
async fn lead(env: Env, term: i64) -> EtcdResult<()> {
    let mut late_rounds = 0;
    loop {
        env.shared(|notes: &mut Leadership| {
            notes.newest_term = notes.newest_term.max(term);
            notes.rounds += 1;
            late_rounds += u32::from(term < notes.newest_term);
        });
        assert!(late_rounds < 10, "a former leader goes on");
        sleep(secs(1)).await;
    }
}

/// Returns when a renewal fails or takes too long.
async fn keep_alive(etcd: &Etcd, lease: i64) -> EtcdResult<()> {
    let mut renewals = timed(etcd.renewals(lease)).await?;
    loop {
        sleep(secs(1)).await;
        timed(renewals.renew()).await?;
    }
}

async fn expect_a_leader(env: Env) -> ServiceResult {
    let rounds = || env.shared(|notes: &mut Leadership| notes.rounds);
    let before = rounds();
    for _ in 0..120 {
        sleep(secs(1)).await;
        if rounds() > before {
            return Ok(());
        }
    }
    panic!("there is no leader");
}

/// GreptimeDB, pull request 4349.
#[test]
fn a_leader_waits_for_a_renewal_without_a_timeout() {
    let attempt = async |env, form| {
        let etcd = Etcd::connect();
        let (lease, term) = timed(campaign(env, &etcd)).await?;
        let renewing = async {
            if form == Form::Corrected {
                return keep_alive(&etcd, lease).await;
            }
            let mut renewals = etcd.renewals(lease).await?;
            loop {
                sleep(secs(1)).await;
                renewals.renew().await?;
            }
        };
        tokio::try_join!(renewing, lead(env, term)).map(drop)
    };
    let sim = |form| candidates(async move |env| attempt(env, form).await);
    check(sim, &[FaultClass::Outages], "a former leader goes on");
}

/// GreptimeDB, pull request 7382.
#[test]
fn a_connection_without_pings_never_notices_a_dead_member() {
    let run = async |env, form| {
        let mut etcd =
            if form == Form::Reported { Etcd::connect() } else { Etcd::connect_with_pings() };
        loop {
            match campaign(env, &etcd).await {
                Ok((lease, term)) => {
                    _ = tokio::try_join!(keep_alive(&etcd, lease), lead(env, term))
                }
                // A member without a quorum says so, and the next connection reaches another one.
                Err(error) if error.is::<tonic::Status>() => {
                    etcd = if form == Form::Reported {
                        Etcd::connect()
                    } else {
                        Etcd::connect_with_pings()
                    };
                }
                Err(_) => {}
            }
            sleep(secs(1)).await;
        }
    };
    let sim =
        |form| candidates(async move |env| run(env, form).await).check_survivors(expect_a_leader);
    check(sim, &[FaultClass::Outages], "there is no leader");
}

/// Patroni, issue 308.
#[test]
fn a_stale_read_overrules_a_failed_renewal() {
    let attempt = async |env: Env, form| {
        let etcd = Etcd::connect();
        let (lease, term) = timed(campaign(env, &etcd)).await?;
        let renewing = async {
            loop {
                let failure = keep_alive(&etcd, lease).await;
                let read = RangeRequest { serializable: true, ..RangeRequest::key("leader") };
                let found = timed(etcd.range(read)).await?;
                let seems_to_lead = found.kvs.first().is_some_and(|kv| kv.value == env.name());
                if form == Form::Corrected || !seems_to_lead {
                    return failure;
                }
            }
        };
        tokio::try_join!(renewing, lead(env, term)).map(drop)
    };
    let sim = |form| candidates(async move |env| attempt(env, form).await);
    check(sim, &[FaultClass::Outages], "a former leader goes on");
}

/// PD of TiKV, pull request 1676.
#[test]
fn timestamps_are_issued_by_a_flag_and_not_by_a_deadline() {
    let attempt = async |env: Env, form| {
        let etcd = Etcd::connect();
        let deadline = Cell::new(Instant::now() + TTL);
        let (lease, term) = timed(campaign(env, &etcd)).await?;
        let renewing = async {
            let mut renewals = timed(etcd.renewals(lease)).await?;
            loop {
                sleep(secs(1)).await;
                let sent = Instant::now();
                timed(renewals.renew()).await?;
                deadline.set(sent + TTL);
            }
        };
        let issuing = async {
            while form == Form::Reported || Instant::now() < deadline.get() {
                let last = env.shared(|last: &mut i64| std::mem::replace(last, term));
                assert!(last <= term, "a timestamp is lower than the one before");
                sleep(millis(200)).await;
            }
            Ok(())
        };
        tokio::select! { ended = renewing => ended, ended = issuing => ended }
    };
    let sim = |form| candidates(async move |env| attempt(env, form).await);
    check(sim, &[FaultClass::ActorStalls], "a timestamp is lower");
}

/// Erda, pull request 77 of erda-infra.
#[test]
fn a_campaign_is_won_with_a_session_that_has_ended() {
    let attempt = async |env: Env, form| {
        let etcd = Etcd::connect();
        let lease = timed(etcd.grant(TTL)).await?;
        let own = timed(etcd.put(format!("queue/{lease:x}"), lease)).await?;
        let winning = async {
            let won_at = loop {
                match timed(etcd.list("queue/")).await {
                    Ok(queue) if queue.kvs.iter().all(|kv| kv.create_revision >= own) => {
                        let is_queued = queue.kvs.iter().any(|kv| kv.create_revision == own);
                        if form == Form::Corrected && !is_queued {
                            return Err("the session has ended".into());
                        }
                        break queue.header.revision;
                    }
                    _ => sleep(secs(1)).await,
                }
            };
            env.shared(|winners: &mut Vec<(i64, i64)>| {
                let is_overtaken = |(queued, won): &(i64, i64)| *queued > own && *won <= won_at;
                assert!(!winners.iter().any(is_overtaken), "a campaign wins after its successor");
                winners.push((own, won_at));
            });
            sleep(secs(2)).await;
            timed(etcd.revoke(lease)).await
        };
        let renewing = async {
            let _ended = keep_alive(&etcd, lease).await;
            std::future::pending().await
        };
        tokio::select! { ended = winning => ended, ended = renewing => ended }
    };
    let sim = |form| candidates(async move |env| attempt(env, form).await);
    check(sim, &[FaultClass::ActorStalls], "a campaign wins after its successor");
}

/// Vitess, issue 11811.
#[test]
fn the_renewals_of_a_lock_end_with_the_deadline_for_acquiring_it() {
    let attempt = async |env: Env, form| {
        let etcd = Etcd::connect();
        let (lease, term) = timed(campaign(env, &etcd)).await?;
        let renewing = async {
            let limit = if form == Form::Reported { secs(10) } else { Duration::MAX };
            match timeout(limit, keep_alive(&etcd, lease)).await {
                Ok(failure) => failure,
                Err(_) => std::future::pending().await,
            }
        };
        let working = async {
            while env.request("POST", "http://database/").timeout(secs(2)).await.is_err() {
                sleep(secs(1)).await;
            }
            timed(etcd.revoke(lease)).await
        };
        tokio::select! {
            ended = renewing => ended,
            ended = lead(env, term) => ended,
            ended = working => ended,
        }
    };
    let sim = |form| {
        candidates(async move |env| attempt(env, form).await).server("database", async |env| {
            Ok(axum::serve(env.listener(80), Router::new().route("/", post("done"))).await?)
        })
    };
    check(sim, &[FaultClass::ServerFailures], "a former leader goes on");
}
