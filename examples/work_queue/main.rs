//! Jobs for workers on three members, one of which dies with a job. That job returns, and the
//! result of each job is stored once.
//!
//! ```text
//! cargo run --release --example work_queue
//! ```

use std::error::Error;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::recipes::Jobs;
use quorate::{Cluster, Config, Node, Watch, add};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Three members in this process; an application has one in each of its processes.
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("work_queue", names);
    let open = |name| {
        let config = Config::new(folder.path().join(name)).named(name);
        Node::open(config.cluster(cluster.clone()).in_process(&hub))
    };
    let mut nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;

    let queue =
        |node: &Node| Jobs::<i64>::json(node, "jobs/squares").claim_ttl(Duration::from_secs(2));
    let mut sums = nodes[0].watch(Watch::key("sum")).await?;
    for number in 1..=JOBS {
        queue(&nodes[0]).enqueue(&number).await?;
    }

    let doomed = nodes.remove(2);
    println!("member c dies with {:?}", queue(&doomed).claim().await?);
    doomed.kill();

    for node in &nodes {
        tokio::spawn(queue(node).runner().run(async |job| {
            if job.attempt() > 1 {
                println!("{job:?} has returned");
            }
            // The result and the end of the job are one transaction.
            job.acknowledging().then(add("sum", job.payload().pow(2))).commit().await.map(drop)
        }));
    }
    let sum = sums.events().nth(JOBS as usize - 1).ok_or("the watch has ended")??.kv.value;
    println!("the sum of {JOBS} squares is {}", sum.escape_ascii());
    if sum != (1..=JOBS).map(|number| number.pow(2)).sum::<i64>().to_string() {
        return Err("not every job was done once".into());
    }
    Ok(())
}

const JOBS: i64 = 120;
