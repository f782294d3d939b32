//! A request limit that all instances of a service share.
//!
//! ```text
//! cargo run --release --example rate_limiter
//! ```

use std::error::Error;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::recipes::RateLimit;
use quorate::{Cluster, Config, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Three members in this process; an application has one in each of its processes.
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("rate_limiter", names);
    let open = |name| {
        let config = Config::new(folder.path().join(name)).named(name);
        Node::open(config.cluster(cluster.clone()).in_process(&hub))
    };
    let nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;

    let limit = |node: &Node| RateLimit::new(node, "limits/search", 5, Duration::from_hours(1));
    let instances: Vec<RateLimit> = nodes.iter().map(limit).collect();
    let mut allowed = 0;
    for (name, instance) in names.iter().zip(&instances).cycle().take(12) {
        let verdict = instance.acquire("customer-7", 1).await?;
        allowed += u32::from(verdict.is_allowed);
        match verdict.is_allowed {
            true => println!("{name} accepts a request, {} are left", verdict.remaining),
            false => println!("{name} refuses a request for {:.0?}", verdict.resets_after),
        }
    }
    // A new hour may have begun in between.
    if !(5..=10).contains(&allowed) || !instances[0].acquire("customer-8", 1).await?.is_allowed {
        return Err("the limit was exceeded, or not used".into());
    }
    Ok(())
}
