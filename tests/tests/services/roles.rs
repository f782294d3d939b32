//! Every recipe at a leader, a follower, a stand-by, a replica without data and a worker, and while
//! a replica changes its role. A poll that blocks fails a simulation.

mod recipes;

use futures_util::future::try_join_all;
use quorate::replicas::{Readiness, ReplicaRole};
use quorate::{Client, Replica};
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{Faults, Sim, millis, secs};
use tokio::time::sleep;

use crate::sampling;

const REPLICAS: usize = 7;

/// How far all processes of a run are.
#[derive(Default)]
struct Progress {
    /// The recipes that wait for the change of roles.
    waiting: usize,
    has_leaver: bool,
    has_changed: bool,
    finished: usize,
}

/// What a recipe is tried with.
struct Trial {
    env: Env,
    db: Client,
}

impl Trial {
    /// Waits while a voter leaves, and other replicas take the next role.
    async fn roles_change(&self) {
        self.env.shared(|progress: &mut Progress| progress.waiting += 1);
        until(self.env, |progress| progress.has_changed).await;
    }
}

async fn until(env: Env, holds: impl Fn(&Progress) -> bool) {
    while !env.shared(|progress: &mut Progress| holds(progress)) {
        sleep(millis(500)).await;
    }
}

async fn try_all(env: Env, db: Client) -> ServiceResult {
    let trial = Trial { env, db: db.namespaced(env.name() + "/") };
    try_join_all(recipes::ALL.map(|recipe| recipe(&trial))).await?;
    env.shared(|progress: &mut Progress| progress.finished += 1);
    Ok(())
}

fn role(replica: &Replica) -> &'static str {
    let leads = || replica.operator().is_some_and(|it| it.metrics().status.is_leader());
    match replica.readiness() {
        Readiness::Ready(ReplicaRole::Voter) if leads() => "leader",
        Readiness::Ready(ReplicaRole::Voter) => "follower",
        Readiness::Ready(ReplicaRole::Standby) => "stand-by",
        Readiness::Ready(_) => "no data",
        _ => "not ready",
    }
}

async fn replica(env: Env, leaver: &str) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas())?;
    sleep(secs(15)).await;
    let before = role(&replica);
    let is_first = |it: &mut Progress| !std::mem::replace(&mut it.has_leaver, true);
    if before == leaver && env.shared(is_first) {
        until(env, |progress| progress.waiting == REPLICAS * recipes::ALL.len()).await;
        replica.shutdown().await?;
        sleep(secs(50)).await;
        env.shared(|progress: &mut Progress| progress.has_changed = true);
    } else {
        try_all(env, replica.client()).await?;
        env.reached(format!("from {before} to {}", role(&replica)));
    }
    std::future::pending().await
}

fn check(leaver: &'static str, changes: &[&str]) {
    let sim = Sim::new("roles").replicas(REPLICAS, async move |env| replica(env, leaver).await);
    let sim = sim.workers(1, async |env| {
        try_all(env, env.connect().await?).await?;
        std::future::pending().await
    });
    let sim = sim.check_end(async |env| {
        until(env, |progress| progress.finished == REPLICAS).await;
        Ok(())
    });
    let sim = changes.iter().fold(sim, |sim, change| sim.must_reach(*change));
    sim.faults(Faults::none()).run_for(secs(1)).seeds(sampling::seeds(0..20)).run();
}

#[test]
fn recipes_work_while_a_follower_leaves() {
    let same = ["leader to leader", "follower to follower", "no data to no data"];
    check("follower", &[&same[..], &["stand-by to follower", "no data to stand-by"]].concat());
}

#[test]
fn recipes_work_while_the_leader_leaves() {
    check("leader", &["to leader", "no data to stand-by"]);
}
