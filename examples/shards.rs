//! Twelve shards of work, spread over three processes. The shards of one that stops move at once,
//! and those of one that dies when its lease has ended.
//!
//! ```text
//! cargo run --release --example shards
//! ```

use std::error::Error;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::recipes::{Assignment, Shard, Shards};
use quorate::{Client, Cluster, Config, Node, add};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Three members in this process; an application has one in each of its processes.
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("shards", names);
    let open = |name| {
        let config = Config::new(folder.path().join(name)).named(name);
        Node::open(config.cluster(cluster.clone()).in_process(&hub))
    };
    let mut nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;

    let mut replicas = Vec::new();
    for (name, node) in names.into_iter().zip(&nodes) {
        let shards = Assignment::new(node, "shards", 12)
            .session_ttl(Duration::from_secs(3))
            .join(name)
            .await?;
        tokio::spawn(shards.runner().run(work));
        replicas.push(shards);
    }
    show_when_spread(&nodes[0], &replicas).await?;

    replicas.remove(1).leave().await?;
    println!("b has left");
    show_when_spread(&nodes[0], &replicas).await?;

    nodes.remove(2).kill();
    println!("c has died");
    show_when_spread(&nodes[0], &replicas[..1]).await?;
    Ok(())
}

/// Works on a shard. The runner drops this future when the shard moves, and repeats a failed one.
async fn work(shard: &Shard) -> Result<(), quorate::Error> {
    loop {
        // The store refuses the write if the shard has moved without this process knowing.
        shard.txn().then(add(format!("steps/{}", shard.number()), 1)).commit().await?;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

async fn show_when_spread(db: &Client, replicas: &[Shards]) -> Result<(), quorate::Error> {
    while replicas.iter().any(|shards| shards.all_owned().len() != 12 / replicas.len()) {
        db.after(Duration::from_millis(50)).await?;
    }
    let numbers = |shards: &Shards| shards.all_owned().iter().map(Shard::number).collect();
    println!("the shards are {:?}", replicas.iter().map(numbers).collect::<Vec<Vec<u32>>>());
    println!("customer-7 belongs to {:?}", replicas[0].owner_of("customer-7"));
    Ok(())
}
