//! The process of one default replica, over TCP with a shared secret, and of its callers.
//!
//! It reads requests as lines of JSON, and responds to each with a number. It ends with its input.

use std::time::{Duration, Instant};

use quorate::recipes::Jobs;
use quorate::{Client, Config, Error, Replica, Replicas, Security};
use quorate_benches::error::Outcome;
use quorate_types::SplitMix64;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::workloads::Workload;

/// Precedes the folder, the address to listen at, the own address, and those of all replicas.
pub(crate) const FLAG: &str = "--replica";

#[derive(Serialize, Deserialize)]
pub(crate) enum ReplicaRequest {
    /// Returns 1 at the leader, and else 0.
    Leads,
    /// Returns the number of calls. There is one caller for each seed.
    Call { workload: Workload, seeds: Vec<u64>, time: Duration, kept_for: Duration },
}

pub(crate) fn run(arguments: Vec<String>) -> Outcome {
    let [folder, listen, at, all @ ..] = &arguments[..] else {
        return Err(format!("{FLAG} is for the processes that the benchmark starts").into());
    };
    let config = Config::new(folder).at(at).listen(listen);
    let config = config.over_tcp(Security::shared_secret(SECRET));
    let replica = Replica::start(config, Replicas::list(all.to_vec()))?;
    replica.on_ready().wait()?;
    let runtime = tokio::runtime::Runtime::new()?;
    for line in std::io::stdin().lines() {
        let response = match serde_json::from_str(&line?)? {
            ReplicaRequest::Leads => u32::from(replica.client().status().wait()?.is_leader()),
            ReplicaRequest::Call { workload, seeds, time, kept_for } => {
                let end = Instant::now() + time;
                let mut tasks = JoinSet::new();
                for seed in seeds {
                    let caller = call(replica.client(), workload, seed, end, kept_for);
                    tasks.spawn_on(caller, runtime.handle());
                }
                runtime.block_on(tasks.join_all()).into_iter().sum::<Result<u32, Error>>()?
            }
        };
        println!("{response}");
    }
    Ok(())
}

async fn call(
    db: Client,
    workload: Workload,
    seed: u64,
    end: Instant,
    kept_for: Duration,
) -> Result<u32, Error> {
    let jobs = Jobs::json(&db, "jobs");
    let mut random = SplitMix64::new(seed);
    let mut count = 0;
    while Instant::now() < end {
        workload.call(&db, &jobs, random.draw(), kept_for).await?;
        count += 1;
    }
    Ok(count)
}

const SECRET: &str = "the secret of this benchmark alone";
