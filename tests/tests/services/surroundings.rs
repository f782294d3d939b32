//! The variables, the folder, the signal and the port of a process.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use axum::Router;
use quorate::{Config, Replica, Replicas, Security};
use quorate_testkit::service::signal::unix::{SignalKind, signal};
use quorate_testkit::{FaultClass, Faults, Sim, millis, secs};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use crate::{assert_found, calm, only, store};

#[test]
fn each_process_has_its_own_variables() {
    let sim = calm().clients(2, async |env| {
        assert!(std::env::var("OWN_NAME").is_err() && std::env::var("PATH").is_ok());
        env.set_var("OWN_NAME", env.name());
        let own = tokio::task::spawn_blocking(|| std::env::var("OWN_NAME")).await??;
        assert_eq!([own, std::env::var("HOSTNAME")?], [env.name(), env.name()]);
        Ok(())
    });
    sim.run();
    assert!(std::env::var("OWN_NAME").is_err());
}

struct LockFile(PathBuf);

impl Drop for LockFile {
    fn drop(&mut self) {
        let _missing = std::fs::remove_file(&self.0);
    }
}

#[test]
fn a_folder_follows_its_volume_and_a_crash_cleans_nothing_up() {
    for (class, has_volumes, is_kept) in [
        (FaultClass::Crashes, true, true),
        (FaultClass::Rollouts, true, true),
        (FaultClass::Rollouts, false, false),
        (FaultClass::LostDisks, true, false),
    ] {
        let path = Arc::new(OnceLock::new());
        let noted = path.clone();
        let sim = Sim::new("files").replicas(3, async move |env| {
            let lock = LockFile(env.folder().join("lock"));
            tracing::info!(path = ?lock.0);
            noted.get_or_init(|| env.folder());
            let found = tokio::fs::read_to_string(&lock.0).await.ok();
            tokio::fs::write(&lock.0, env.name()).await?;
            if env.shared(|all: &mut [bool; 3]| std::mem::replace(&mut all[env.number()], true)) {
                assert_eq!(found, is_kept.then(|| env.name()), "{class:?}");
                env.reached("restarted");
            }
            let replicas =
                if has_volumes { env.replicas() } else { env.replicas().without_volumes() };
            Ok(Replica::start(env.replica_config(), replicas)?.on_stop().await?)
        });
        let summary =
            sim.faults(only(class)).run_for(secs(5)).seeds(0..1).must_reach("restarted").run();
        assert_eq!(summary.never.contains(&"no volume was lost"), is_kept);
        assert!(!path.get().unwrap().exists());
    }
}

#[test]
fn the_signal_to_stop_reaches_only_its_process() {
    let sim = calm().faults(only(FaultClass::Rollouts)).workers(3, async |env| {
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            _ = terminate.recv() => env.reached("stopped"),
            result = tokio::signal::ctrl_c() => panic!("{result:?}"),
        }
        let last = env.shared(|last: &mut Option<Instant>| last.replace(Instant::now()));
        assert!(last.is_none_or(|it| it.elapsed() > millis(100)));
        Ok(())
    });
    let summary = sim.must_reach("stopped").run();
    assert!(!summary.to_string().contains("handled the signal"), "{summary}");
}

#[test]
fn a_member_on_the_port_of_its_service_is_reachable_only_while_that_serves() {
    let sim = |address: &'static str, reads_first: bool| {
        let sim = Sim::new("site").replicas(3, async move |env| {
            let listener = TcpListener::bind(address).await?;
            let replica =
                Replica::start(env.replica_config(), Replicas::dns("http://site:80/quorate"))?;
            if reads_first {
                replica.client().get("settings").await?;
            }
            Ok(replica.serve(listener, Router::new(), env.shutdown()).await?)
        });
        sim.faults(Faults::none()).run_for(secs(1)).seeds(0..1)
    };
    sim("0.0.0.0:80", false).faults(only(FaultClass::Deployments)).seeds(0..3).run();
    let hint = "reachable only while it serves its route on 0.0.0.0:80";
    assert_found(sim("0.0.0.0:80", true), "service-error", hint);
    assert_found(sim("127.0.0.1:80", false), "service-ready", hint);
}

#[test]
fn settings_that_production_refuses_are_refused() {
    let sim = Sim::new("site").replicas(1, async |env| {
        Replica::start(Config::new("/data").over_tcp(Security::Insecure), Replicas::dns("site"))?;
        sleep(secs(1)).await;
        store(env).await
    });
    assert_found(sim.seeds(0..1), "service-error", "name:port");
}
