//! Public crates run unchanged in a simulation.

use std::collections::BTreeSet;

use etcd_client::{Channel, Client, Compare, CompareOp, ConnectOptions, LockOptions, Txn, TxnOp};
use quorate::Replica;
use quorate::replicas::{Readiness, ReplicaRole};
use quorate_gateway::Gateway;
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{FaultClass, Faults, Level, Sim, millis, secs};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

/// Draws numbers under a lock of etcd.
async fn draw_numbers(env: Env, has_fence: bool) -> ServiceResult {
    let options = ConnectOptions::new().with_timeout(secs(30));
    let mut etcd = Client::connect(["etcd:2379"], Some(options)).await?;
    loop {
        let lease = etcd.lease_grant(20, None).await?.id();
        let lock = etcd.lock("lock", Some(LockOptions::new().with_lease(lease))).await?;
        let found = etcd.get("last", None).await?;
        let next = found.kvs().first().map_or(Ok("0"), |it| it.value_str())?.parse::<u64>()? + 1;
        let fence = has_fence.then(|| Compare::version(lock.key(), CompareOp::Greater, 0));
        let txn = Txn::new().when(Vec::from_iter(fence));
        if etcd.txn(txn.and_then([TxnOp::put("last", next.to_string(), None)])).await?.succeeded() {
            let is_new = env.shared(|drawn: &mut BTreeSet<u64>| drawn.insert(next));
            assert!(is_new, "the number {next} is drawn twice");
            env.reached("drawn");
        }
        etcd.lease_revoke(lease).await?;
        sleep(millis(500)).await;
    }
}

#[test]
fn a_lock_of_etcd_client_needs_a_fence() {
    let sim = |has_fence| {
        Sim::new("numbers").etcd(3).workers(2, async move |env| draw_numbers(env, has_fence).await)
    };
    println!("{}", sim(true).seeds(0..10).must_reach("drawn").run());
    let stalls = Faults::none().with(FaultClass::ActorStalls, Level::High);
    let finding = sim(false).faults(stalls).try_run().unwrap_err();
    println!("{finding}");
    assert!(finding.violation.detail.contains("is drawn twice"));
}

/// Keeps one watch, one lease and one lock, while the first voter leaves.
async fn keep_streams(env: Env) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas())?;
    let channel = Channel::Custom(Gateway::for_replica(&replica).into_channel());
    let mut etcd = Client::from_channel(channel, None).await?;
    sleep(secs(15)).await;
    let first = replica.readiness();
    let is_voter = first == Readiness::Ready(ReplicaRole::Voter);
    if is_voter && !env.shared(|has_leaver: &mut bool| std::mem::replace(has_leaver, true)) {
        sleep(secs(5)).await;
        replica.shutdown().await?;
        sleep(secs(70)).await;
        return Ok(());
    }
    let lease = etcd.lease_grant(10, None).await?.id();
    let lock = etcd.lock(env.name(), Some(LockOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut renewals) = etcd.lease_keep_alive(lease).await?;
    let mut watch = etcd.watch(env.name(), None).await?;
    assert!(watch.message().await?.is_some_and(|it| it.created()));
    for version in 1..=60 {
        keeper.keep_alive().await?;
        assert!(renewals.message().await?.is_some_and(|it| it.ttl() > 0));
        etcd.put(env.name(), "", None).await?;
        let response = watch.message().await?.ok_or("the watch has ended")?;
        assert_eq!(response.events()[0].kv().map(|it| it.version()), Some(version));
        sleep(secs(1)).await;
    }
    assert_eq!(etcd.get(lock.key(), None).await?.count(), 1);
    env.reached(format!("{first:?} to {:?}", replica.readiness()));
    std::future::pending().await
}

#[test]
fn etcd_client_in_the_process_keeps_its_streams_through_changes_of_role() {
    let sim = Sim::new("app").replicas(6, async |env| {
        keep_streams(env).await.unwrap();
        Ok(())
    });
    let sim = sim.must_reach("(Client) to Ready(Standby)").must_reach("(Standby) to Ready(Voter)");
    sim.faults(Faults::none()).run_for(secs(100)).seeds(0..2).run();
}

#[test]
fn mini_redis_forgets_in_a_crash() {
    let sim = Sim::new("cache").etcd(1).workers(1, async |_| {
        let listener = TcpListener::bind("0.0.0.0:6379").await?;
        mini_redis::server::run(listener, tokio::signal::ctrl_c()).await.map_err(|it| it as _)
    });
    let sim = sim.clients(1, async |env| {
        let visit = async || -> mini_redis::Result<bool> {
            let mut client = mini_redis::client::connect("cache:6379").await?;
            let is_known = client.get("k").await?.is_some();
            client.set("k", "v".into()).await.map(|()| is_known)
        };
        let mut was_known = false;
        while !env.faults_over() {
            if let Ok(Ok(is_known)) = timeout(secs(2), visit()).await {
                env.reached(format!("known: {was_known}, then {is_known}"));
                was_known = is_known;
            }
            sleep(millis(300)).await;
        }
        Ok(())
    });
    sim.seeds(0..10).must_reach("true, then true").must_reach("true, then false").run();
}

#[test]
fn the_blocking_client_of_reqwest_runs_in_a_thread() {
    let sim = Sim::new("monitor").etcd(1).workers(1, async |env| {
        loop {
            let call = || reqwest::blocking::get("http://etcd:2379/version")?.text();
            env.reached(tokio::task::spawn_blocking(call).await?.unwrap_or_default());
            sleep(secs(2)).await;
        }
    });
    sim.seeds(0..10).must_reach("etcdserver").run();
}

#[test]
fn a_refusal_has_the_line_of_the_service() {
    let line = line!() + 1;
    let bind = async |_| Ok(_ = tokio::net::UdpSocket::bind("127.0.0.1:0").await);
    let finding = Sim::new("udp").etcd(1).workers(1, bind).try_run().unwrap_err();
    assert!(finding.violation.detail.contains(&format!("stock.rs:{line}:")), "{finding}");
}

#[test]
fn blocking_tasks_repeat_with_all_features_of_tokio() {
    let sim = |seed| {
        let sim = Sim::new("files").etcd(1).workers(2, async |env| {
            let write = |name| tokio::fs::write(env.folder().join(name), "text");
            loop {
                tokio::try_join!(write("a"), write("b"), write("c"))?;
                env.reached("written");
                sleep(millis(200)).await;
            }
        });
        sim.faults(Faults::none()).run_for(secs(5 + seed)).seeds(seed..seed + 1)
    };
    (0..8).for_each(|seed| drop(sim(seed).run()));
}
