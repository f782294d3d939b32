//! Measures what a caller pays for permissions, and for keeping consensus off its thread:
//! `cargo bench -p quorate-benches --bench callers`.
//!
//! Two handles take turns in short rounds. The result is the median ratio of their times.

use std::path::Path;
use std::time::Instant;

use quorate::auth::{Access, Permission};
use quorate::hub::Hub;
use quorate::{Client, Cluster, Config, Error, Node, Range};
use quorate_benches::keys::{PREFIX, fill, key, value};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const KEYS: u64 = 10_000;
const ROUNDS: u64 = 201;

fn main() -> Outcome {
    let folder = tempfile::tempdir()?;
    let node = Node::open(Config::new(folder.path().join("users")))?;
    fill(&node, KEYS, 256)?;
    let auth = node.auth();
    for name in (0..100).map(|it| format!("user-{it}")).chain(["root".into()]) {
        auth.add_user(&name, None).wait()?;
        auth.add_role(&name).wait()?;
        auth.grant_role(&name, &name).wait()?;
        for prefix in ["a/", "b/", PREFIX, "z/"] {
            auth.grant(&name, Permission::prefix(prefix, Access::ReadWrite)).wait()?;
        }
    }
    auth.enable().wait()?;
    compare("a user, against the application", [&node.as_user("user-50"), &node])?;
    for names in [&["a"][..], &["a", "b", "c"]] {
        let own = cluster(&folder.path().join(format!("own-{}", names.len())), names, false)?;
        let lent = cluster(&folder.path().join(format!("lent-{}", names.len())), names, true)?;
        let title =
            format!("{} members: consensus on their threads, against the caller's", names.len());
        compare(&title, [&own[0], &lent[0]])?;
    }
    Ok(())
}

/// Opens filled members, and returns them with the leader first.
fn cluster(folder: &Path, names: &[&str], on_callers: bool) -> Outcome<Vec<Node>> {
    let hub = Hub::new();
    let cluster = Cluster::of_names("callers", names.iter().copied());
    let open = |name: &&str| {
        let config = Config::new(folder.join(name)).named(*name).cluster(cluster.clone());
        Node::open(config.in_process(&hub).consensus_on_callers(on_callers))
    };
    let mut nodes = names.iter().map(open).collect::<Result<Vec<_>, _>>()?;
    fill(&nodes[0], KEYS, 256)?;
    nodes.sort_by_key(|node| !node.status().wait().is_ok_and(|status| status.is_leader()));
    Ok(nodes)
}

fn compare(title: &str, clients: [&Client; 2]) -> Outcome {
    println!("{title}");
    for (case, count) in [("get", 200), ("local get", 200), ("put", 10), ("256 puts", 1)] {
        let mut rounds = Vec::new();
        let mut number = 0;
        for round in 0..ROUNDS {
            let mut micros = [0.0; 2];
            for side in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
                let begun = Instant::now();
                (0..count).try_for_each(|_| request(clients[side], case, &mut number))?;
                micros[side] = begun.elapsed().as_secs_f64() * 1e6 / f64::from(count);
            }
            rounds.push((micros[0] / micros[1], micros[1]));
        }
        rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
        let (ratio, micros) = rounds[rounds.len() / 2];
        println!("  {case:<10} {ratio:.3} × {micros:.1} µs");
    }
    Ok(())
}

fn request(client: &Client, case: &str, number: &mut u64) -> Result<(), Error> {
    let mut next = || {
        *number += 1;
        key(*number % KEYS)
    };
    match case {
        "get" => client.get(next()).wait().map(drop),
        "local get" => client.range(Range::key(next()).local()).wait().map(drop),
        "put" => client.put(next(), value(0, 256)).wait().map(drop),
        _ => {
            let puts: Vec<_> = (0..256).map(|it| client.put(next(), value(it, 256))).collect();
            puts.into_iter().try_for_each(|put| put.wait().map(drop))
        }
    }
}
