//! A configuration that changes on all members while the program runs.
//!
//! ```text
//! cargo run --release --example live_config
//! ```

use std::error::Error;

use quorate::hub::Hub;
use quorate::recipes::{LiveConfig, LiveState};
use quorate::{Cluster, Config, Node};
use serde::{Deserialize, Serialize};

/// The configuration.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
struct Throttle {
    per_second: u32,
    burst: u32,
}

fn main() -> Result<(), Box<dyn Error>> {
    // Three members in this process; an application has one in each of its processes.
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("live-config", names);
    let open = |name| {
        let config = Config::new(folder.path().join(name)).named(name);
        Node::open(config.cluster(cluster.clone()).in_process(&hub))
    };
    let nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;

    // Each process follows the same key. It does not exist yet, so the default applies.
    let default = Throttle { per_second: 10, burst: 1 };
    let live = |node: &Node| node.typed("config/").live("throttle", default.clone()).wait();
    let configs: Vec<LiveConfig<Throttle>> = nodes.iter().map(live).collect::<Result<_, _>>()?;
    println!("default   {:?}", configs[0].get()?);

    // The value is changed at any member. Every process gets it a moment later, without polling.
    let wide = Throttle { per_second: 100, burst: 20 };
    set(&nodes[1], &configs, r#"{"per_second": 100, "burst": 20}"#)?;
    let is_wide = |config: &LiveConfig<Throttle>| config.get().is_ok_and(|it| *it == wide);
    ensure(configs.iter().all(is_wide), "all processes have the new value")?;

    // An invalid value does no harm: the last valid one stays, and the problem is reported.
    let states = set(&nodes[2], &configs, "a lot")?;
    ensure(states.iter().all(|state| *state.value == wide), "the last valid value stays")?;
    ensure(states.iter().all(|state| state.problem.is_some()), "the problem is reported")?;

    // The next valid value is used again.
    let states = set(&nodes[0], &configs, r#"{"per_second": 50, "burst": 5}"#)?;
    ensure(states.iter().all(|state| state.problem.is_none()), "the problem is gone")?;
    ensure(configs[2].get()?.per_second == 50, "the value is used")?;
    Ok(())
}

/// Sets the value, as another tool would, and waits until all processes have seen it.
fn set(
    node: &Node,
    configs: &[LiveConfig<Throttle>],
    text: &str,
) -> Result<Vec<LiveState<Throttle>>, Box<dyn Error>> {
    let put = node.put("config/throttle", text.to_owned()).wait()?;
    let revision = put.header.revision;
    let mut states = Vec::new();
    for (config, member) in configs.iter().zip(["a", "b", "c"]) {
        let state = config.changed(revision - 1).wait()?;
        println!("member {member}  {:?}", state.value);
        if let Some(problem) = &state.problem {
            println!("          {problem}");
        }
        states.push(state);
    }
    Ok(states)
}

fn ensure(holds: bool, what: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("this does not hold: {what}")) }
}
