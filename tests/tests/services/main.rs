//! Simulations of tokio services.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

mod checks;
mod contention;
mod depot;
mod determinism;
mod endings;
mod etcd;
mod etcd_client;
mod gateways;
mod idle;
mod leader;
mod memory;
mod network;
mod outages;
mod planted_bugs;
mod processes;
mod promises;
mod public_bugs;
mod reports;
mod roles;
mod runners;
#[path = "../../common/sampling.rs"]
mod sampling;
mod serving;
mod sockets;
mod stalls;
mod surroundings;
mod threads;
mod watches;
mod world;

use quorate::Replica;
use quorate_testkit::service::{Env, Finding, ServiceResult, ServiceSim};
use quorate_testkit::{FaultClass, Faults, Level, Sim, secs};

/// A process that only has a replica.
async fn store(env: Env) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas())?;
    env.shutdown().await;
    Ok(replica.shutdown().await?)
}

/// Returns one short run of one replica, without faults.
fn calm() -> ServiceSim {
    Sim::new("calm").replicas(1, store).faults(Faults::none()).run_for(secs(1)).seeds(0..1)
}

/// Returns a client with default settings, which trusts only `roots`.
fn http_client(roots: Option<reqwest::Certificate>) -> reqwest::Client {
    #[expect(deprecated, reason = "the other provider needs a long build of C")]
    let _exists = rustls::crypto::ring::default_provider().install_default();
    reqwest::Client::builder().tls_certs_only(roots).build().expect("the settings are valid")
}

fn only(class: FaultClass) -> Faults {
    Faults::none().with(class, Level::High)
}

#[track_caller]
fn assert_found(sim: ServiceSim, checker: &str, text: &str) -> Box<Finding> {
    let finding = sim.try_run().expect_err(text);
    let violation = &finding.violation;
    assert!(violation.checker == checker && violation.detail.contains(text), "{text}: {finding}");
    finding
}
