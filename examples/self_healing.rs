//! A cluster of three voters keeps a learner in reserve. A voter dies, and the leader gives its
//! vote to the learner.
//!
//! ```sh
//! cargo run --release --example self_healing
//! ```

use std::time::Duration;

use quorate::hub::Hub;
use quorate::members::NewMember;
use quorate::{Cluster, Config, MemoryData, Node};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().with_max_level(tracing_subscriber::filter::LevelFilter::WARN).init();
    let hub = Hub::new();
    let config = |name: &str| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        // A real cluster waits for minutes, so that a restart does not cost a member its place.
        config.replace_dead_members(Duration::from_secs(3))
    };
    let open = |name| Node::open(config(name).cluster(Cluster::of_names("demo", ["a", "b", "c"])));
    let [a, _b, c] = [open("a")?, open("b")?, open("c")?];
    a.put("k", "v").wait()?;
    a.add_member(NewMember::at("spare").named("spare").learner()).wait()?;
    let spare = Node::open(config("spare").join("a"))?;
    spare.on_ready().wait()?;

    println!("member c dies");
    c.kill();
    while a.known_members().wait()?.members.iter().any(|member| member.name == "c") {
        a.problems().iter().for_each(|problem| println!("{problem}"));
        std::thread::sleep(Duration::from_secs(1));
    }
    for member in a.members().wait()?.members {
        assert!(!member.is_learner);
        println!("{} votes", member.name);
    }
    Ok(())
}
