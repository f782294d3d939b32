//! A periodic task that three processes offer to run. Each tick is stored once, also when one of
//! them dies.
//!
//! ```text
//! cargo run --release --example scheduler
//! ```

use std::error::Error;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::recipes::{MissedTicks, Schedule};
use quorate::{Cluster, Config, Node, Watch, put};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Three members in this process; an application has one in each of its processes.
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("scheduler", names);
    let open = |name| {
        let config = Config::new(folder.path().join(name)).named(name);
        Node::open(config.cluster(cluster.clone()).in_process(&hub))
    };
    let mut nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;

    let mut reports = nodes[0].watch(Watch::prefix("reports/")).await?;
    for (name, node) in names.into_iter().zip(&nodes) {
        let schedule = Schedule::every(node, "schedules/report", Duration::from_millis(200));
        let schedule = schedule.missed(MissedTicks::RunAll).claim_ttl(Duration::from_secs(2));
        tokio::spawn(schedule.runner().run(async move |tick| {
            let time = tick.time().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
            let report = put(format!("reports/{}", time.as_millis()), name);
            tick.completing().then(report).commit().await.map(drop)
        }));
    }

    for (number, event) in reports.events().take(10).enumerate() {
        let report = event?.kv;
        println!("{} has written {}", report.value.escape_ascii(), report.key.escape_ascii());
        if report.version > 1 {
            return Err("a tick was stored twice".into());
        }
        if number == 4 {
            nodes.remove(2).kill();
            println!("c has died");
        }
    }
    Ok(())
}
