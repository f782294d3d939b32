//! Writes members that are killed while they hold the cluster version of an earlier release.

use std::fs;
use std::path::Path;

use quorate::settings::Engine;
use quorate::{Config, Node};
use tempfile::TempDir;

use super::folders::{copy, one_member, three_members};
use super::{Outcome, contents, open, services, trim};

/// Writes a member at cluster version 6. Only its log has the results of the second part.
pub(super) fn write_results(golden: &Path) -> Outcome {
    let live = TempDir::new()?;
    for part in services::PARTS {
        let node = Node::open(holding(one_member(live.path()), 6).remove(0))?;
        services::pay(&node.namespaced(part))?;
        if part == services::PARTS[1] {
            assert_eq!(node.members().wait()?.version, 6);
            fs::write(golden.with_extension("txt"), contents::contents(&node)?)?;
            copy(live.path(), golden);
        }
        node.close().wait()?;
    }
    trim(golden)
}

/// Writes two of three members at cluster version 7. They have gone on without `c`.
pub(super) fn write_without_third(golden: &Path) -> Outcome {
    let live = TempDir::new()?;
    let mut nodes = open(holding(three_members(live.path()), 7))?;
    contents::contents(&nodes[0])?;
    services::pay(&nodes[2].namespaced(services::PARTS[0]))?;
    nodes.remove(2).close().wait()?;
    services::pay(&nodes[0].namespaced(services::PARTS[1]))?;
    assert_eq!(nodes[1].members().wait()?.version, 7);
    fs::write(golden.with_extension("txt"), contents::contents(&nodes[0])?)?;
    for name in ["a", "b"] {
        copy(&live.path().join(name), &golden.join(name));
    }
    trim(golden)
}

fn holding(configs: Vec<Config>, version: u32) -> Vec<Config> {
    let hold = |config: Config| config.engine(Engine::Checkpoint).hold_cluster_version(version);
    configs.into_iter().map(hold).collect()
}
