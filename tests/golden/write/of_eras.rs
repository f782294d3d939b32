//! Writes three members whose histories have forked, which only their eras show.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate::settings::Engine;
use quorate::{Config, Node};
use tempfile::TempDir;

use super::folders::{copy, three_members};
use super::{Outcome, contents, open, trim};

/// Sets `a` and `b` back to old copies, and lets them write more than `c` has. The text has the
/// cause for which `c` stops when it meets them.
pub(super) fn write(golden: &str) -> Outcome {
    let live = TempDir::new()?;
    run(members(live.path()), "shared", 1)?;
    let old = TempDir::new()?;
    copy(live.path(), old.path());
    run(members(live.path()), "c", 1)?;
    run(members(old.path()).into_iter().take(2).collect(), "a and b", 20)?;
    for (name, side) in [("a", &old), ("b", &old), ("c", &live)] {
        copy(&side.path().join(name), &Path::new(golden).join(name));
    }
    trim(Path::new(golden))?;

    let met = TempDir::new()?;
    copy(Path::new(golden), met.path());
    let mut configs = members(met.path());
    let forked = configs.remove(2);
    let nodes = open(configs)?;
    nodes[0].get("side").wait()?;
    let forked = Node::open(forked)?;
    loop {
        if let Err(cause) = forked.status().wait()?.consensus {
            let text = super::eras::fork(&cause).ok_or_else(|| format!("no fork: {cause}"))?;
            return Ok(fs::write(format!("{golden}.txt"), text)?);
        }
        nodes[0].after(Duration::from_millis(20)).wait()?;
    }
}

fn members(folder: &Path) -> Vec<Config> {
    three_members(folder).into_iter().map(|config| config.engine(Engine::Checkpoint)).collect()
}

/// Opens members, which begins an era, and closes them when all have the puts.
fn run(configs: Vec<Config>, side: &'static str, put_count: usize) -> Outcome {
    let nodes = open(configs)?;
    contents::contents(&nodes[0])?;
    while nodes[0].members().wait()?.version < quorate::COMMANDS_VERSION {
        nodes[0].after(Duration::from_millis(20)).wait()?;
    }
    for _ in 0..put_count {
        nodes[0].put("side", side).wait()?;
    }
    for node in &nodes {
        node.get("side").wait()?;
    }
    Ok(nodes.into_iter().try_for_each(|node| node.close().wait())?)
}
