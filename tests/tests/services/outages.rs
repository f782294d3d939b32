//! One machine stays away for minutes.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{FaultClass, Faults, Sim, secs};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep};

use crate::{assert_found, calm, only, store};

async fn idle(_: Env) -> ServiceResult {
    std::future::pending().await
}

#[test]
fn a_machine_is_away_for_the_survivors_and_back_for_the_last_check() {
    let sim = Sim::new("site").replicas(3, store).workers(2, idle).workers(1, idle);
    let sim = sim.check_survivors(async |env| {
        let missing = env.missing().expect("each seed has an outage");
        assert_ne!(missing, "worker-2", "no other worker does its work");
        env.reached(format!("without {}", missing.trim_end_matches(char::is_numeric)));
        env.connect().await?.put("k", "v").await?;
        Ok(())
    });
    let sim = sim.check_end(async |env| {
        assert_eq!(env.missing(), None);
        Ok(())
    });
    let sim = sim.faults(only(FaultClass::Outages)).run_for(secs(1)).seeds(0..6);
    let summary = sim.must_reach("without replica").must_reach("without worker").run();
    assert!(summary.time > 6 * secs(120) && summary.faults == 6, "{summary}");
}

#[test]
fn a_quorum_remains() {
    let sim = Sim::new("site").replicas(2, store).workers(1, idle);
    let sim = sim.faults(only(FaultClass::Outages)).run_for(secs(1)).seeds(0..2);
    assert_eq!(sim.run().faults, 0);
}

#[test]
fn by_default_one_seed_in_five_has_an_outage_which_ends_before_the_clients_of_other_tests() {
    let check = |faults: Faults, expected: usize| {
        let seen = Arc::new(Mutex::new(BTreeSet::new()));
        let notes = seen.clone();
        let sim = calm().workers(2, idle).clients(1, async move |env| {
            let run = env.random(0..u64::MAX);
            while !env.faults_over() {
                notes.lock().unwrap().extend(env.missing().map(|_| run));
                sleep(secs(1)).await;
            }
            assert_eq!(env.missing(), None);
            Ok(())
        });
        let summary = sim.check_end(async |_| Ok(())).faults(faults).seeds(0..10).run();
        assert_eq!(seen.lock().unwrap().len(), expected);
        assert!(summary.to_string().contains("see `check_survivors`"), "{summary}");
    };
    check(Faults::swarm(), 2);
    check(Faults::swarm().without(FaultClass::Partitions), 0);
}

/// Connects to the other worker. Fails if it has not noticed a silence of a minute.
async fn listen_to_peer(env: Env, has_keepalive: bool, writes: bool) -> ServiceResult {
    let mut listener = env.listener(80);
    tokio::spawn(async move {
        loop {
            let (mut connection, _) = listener.accept().await;
            tokio::spawn(async move {
                while connection.write_u8(1).await.is_ok() {
                    sleep(secs(1)).await;
                }
            });
        }
    });
    sleep(secs(1)).await;
    let peer = format!("worker-{}:80", 1 - env.number());
    let socket = TcpSocket::new_v4()?;
    socket.set_keepalive(has_keepalive)?;
    let address = tokio::net::lookup_host(peer).await?.next().ok_or("no address")?;
    let mut stream: TcpStream = socket.connect(address).await?;
    loop {
        let begun = Instant::now();
        if writes {
            stream.write_u8(1).await?;
        }
        let read = tokio::time::timeout(secs(60), stream.read_u8()).await;
        assert!(begun.elapsed() < secs(60), "the silence goes unnoticed");
        if read?.is_err() {
            env.reached("noticed");
            return std::future::pending().await;
        }
    }
}

#[test]
fn only_a_keepalive_notices_the_silence() {
    let sim = |has_keepalive, writes| {
        let sim =
            calm().workers(2, async move |env| listen_to_peer(env, has_keepalive, writes).await);
        sim.faults(only(FaultClass::Outages)).run_for(secs(3))
    };
    sim(true, false).seeds(1..3).must_reach("noticed").run();
    for (seed, writes) in [(1, false), (1, true), (2, false), (2, true)] {
        assert_found(sim(false, writes).seeds(seed..seed + 1), "service-panic", "unnoticed");
    }
}

#[test]
fn a_final_check_may_take_as_long_as_the_test_says() {
    let sim = || {
        calm().check_end(async |_| {
            sleep(secs(600)).await;
            Ok(())
        })
    };
    assert_found(sim(), "service-progress", "`check_timeout` sets that time");
    sim().check_timeout(secs(601)).run();
}
