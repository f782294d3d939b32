//! A cluster of three fixed members on the machines of the platform.

use quorate::simulation::machine::{ReplicaMachine as _, open_member};
use quorate::{Cluster, Config, Operator};
use quorate_runtime::threads;
use tokio::sync::oneshot;

use crate::service::devices::{self, CurrentMachine};
use crate::service::disk::WRITTEN;
use crate::service::journal::ensure;
use crate::service::{Env, executor, machines};
use crate::sim::millis;

pub(super) const PODS: [usize; 3] = [0, 1, 2];

pub(super) fn cluster() -> Cluster {
    cluster_with("early")
}

pub(super) fn cluster_with(token: &str) -> Cluster {
    PODS.into_iter().fold(Cluster::new(token), |all, pod| {
        all.member(machines::name(pod), devices::address(pod))
    })
}

pub(super) fn config(env: &Env) -> Config {
    let config = Config::in_memory(&machines::volume(env.number()).data).named(env.name());
    config.cluster(cluster()).over(|cluster, id| CurrentMachine.transport(cluster, id))
}

/// Opens the member on a thread, which ends it with its process.
pub(super) async fn open(config: Config) -> Option<Operator> {
    let (sender, opened) = oneshot::channel();
    crate::service::threads::spawn(executor::current(), move || {
        let opened = open_member(config);
        check_stop(opened.as_ref().err());
        let Ok(node) = opened else { return };
        let _awaited = sender.send(node.operator());
        while machines::is_running(executor::current()) {
            threads::sleep(millis(100));
        }
        node.kill();
    });
    opened.await.ok()
}

pub(super) fn check_stop(cause: Option<impl std::fmt::Debug>) {
    let is_due = WRITTEN.with_borrow(|written| !written.set_back.is_empty());
    ensure(cause.is_none() || is_due, "a member stops only after a loss", cause);
}
