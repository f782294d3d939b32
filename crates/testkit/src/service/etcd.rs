//! A cluster with the API of etcd, for programs that do not link Quorate.

use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use quorate::Replica;
use quorate_gateway::Gateway;
use tokio::task::JoinSet;

use super::builder::ServiceSim;
use super::env::{Env, ServiceResult};
use super::names::{self, ETCD_PORT};
use super::store_calls::CALLER;
use crate::sim::Sim;

impl Sim {
    /// Turns this into a [test of tokio services](crate::service) that use a cluster with the API
    /// of etcd. Needs the feature `etcd`.
    ///
    /// Its members are `etcd-0`, `etcd-1` and so on, with the port 2379, and suffer the faults of
    /// replicas. `etcd:2379` and `localhost:2379` lead to any that is ready. The service runs as
    /// [`workers`](ServiceSim::workers), and the name of the simulation is their load balancer.
    ///
    /// # Panics
    ///
    /// If `members` is not within 1 to 7, or if the simulation has code for actors.
    pub fn etcd(self, members: usize) -> ServiceSim {
        assert!((1..=7).contains(&members), "etcd has 1 to 7 members, not {members}");
        let mut sim = self.replicas(members, async move |env| run_member(env, members).await);
        sim.scenario.has_etcd = true;
        sim
    }
}

/// Runs the calls of one connection, and says from which machine they come.
#[derive(Clone, Copy)]
struct CallerExecutor(Option<usize>);

impl<F: Future<Output: Send> + Send + 'static> hyper::rt::Executor<F> for CallerExecutor {
    fn execute(&self, call: F) {
        tokio::spawn(CALLER.scope(self.0, call));
    }
}

async fn run_member(env: Env, members: usize) -> ServiceResult {
    let config = env.replica_config().client_urls([format!("http://{}:{ETCD_PORT}", env.name())]);
    let replica = Replica::start(config, env.replicas().voters(members))?;

    tokio::select! {
        () = env.shutdown() => {}
        _ = replica.on_stop() => {}
        () = serve(env, &replica) => {}
    }
    Ok(replica.shutdown().await?)
}

async fn serve(env: Env, replica: &Replica) {
    let service = TowerToHyperService::new(Gateway::for_replica(replica).into_router());
    let mut listener = env.listener(ETCD_PORT);
    let mut connections = JoinSet::new();

    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            (connection, peer) = listener.accept() => {
                let server = auto::Builder::new(CallerExecutor(names::machine_at(peer.ip())));
                let served = server.serve_connection(TokioIo::new(connection), service.clone());
                connections.spawn(served.into_owned());
            }
        }
    }
}
