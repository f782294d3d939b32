//! The three members: opened, observed, killed and opened again.

use std::thread;
use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::monitoring::Consensus;
use quorate::{Client, Config, Node, Range, Security};

use crate::failure::Failure;
use crate::folder::{Folder, NAMES};

/// The members of one cluster, in the order of [`NAMES`].
pub(crate) struct Members {
    /// `None` while a member is down.
    nodes: [Option<Node>; 3],
    hub: Hub,
    /// Dropped after the members, because they use it.
    folder: Folder,
}

/// A running member's name and client.
pub(crate) type NamedClient = (&'static str, Client);

impl Members {
    /// Opens all three members.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::Open`] if that fails.
    pub(crate) fn open(folder: Folder) -> Result<Self, Failure> {
        let mut members = Self { nodes: [None, None, None], hub: Hub::new(), folder };
        members.open_all()?;
        Ok(members)
    }

    /// Opens the members that are down.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::Open`] if that fails.
    pub(crate) fn open_all(&mut self) -> Result<(), Failure> {
        for index in 0..NAMES.len() {
            if self.nodes[index].is_none() {
                self.open_one(index)?;
            }
        }
        Ok(())
    }

    fn open_one(&mut self, index: usize) -> Result<(), Failure> {
        let name = NAMES[index];
        let config = Config::new(self.folder.member(name)).named(name);
        let config = config.cluster(self.folder.cluster.clone());
        let config = if self.folder.is_tcp() {
            config.over_tcp(Security::Insecure)
        } else {
            config.in_process(&self.hub)
        };
        let node = Node::open(config).map_err(|source| Failure::Open { name, source })?;
        self.nodes[index] = Some(node);
        Ok(())
    }

    /// Waits until a member leads and a quorum follows it, and returns that member.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::NoLeader`] after a time limit.
    pub(crate) fn wait_for_leader(&self) -> Result<usize, Failure> {
        let deadline = Instant::now() + LEADER_WAIT_MAX;
        while Instant::now() < deadline {
            for (index, node) in self.nodes.iter().enumerate() {
                let Some(node) = node.as_ref().filter(|node| leads(node)) else { continue };
                // A linearizable read only succeeds while a quorum confirms the leader.
                let read = node.with_timeout(LEADER_CHECK_WAIT).range(Range::all().count_only());
                if read.wait().is_ok() && leads(node) {
                    return Ok(index);
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
        Err(Failure::NoLeader(LEADER_WAIT_MAX))
    }

    /// Returns clients of the running members.
    pub(crate) fn running(&self) -> Vec<NamedClient> {
        let nodes = NAMES.into_iter().zip(&self.nodes);
        nodes.filter_map(|(name, node)| Some((name, node.as_ref()?.client()))).collect()
    }

    /// Returns the engines that the running members report, such as `rocksdb`. Each member is named
    /// if they differ, as they can in a folder of an earlier run.
    pub(crate) fn engines(&self) -> String {
        let mut engines = Vec::new();
        for (name, node) in NAMES.into_iter().zip(&self.nodes) {
            engines.extend(node.as_ref().and_then(Node::engine).map(|engine| (name, engine)));
        }
        if let Some((_, first)) = engines.first()
            && engines.iter().all(|(_, engine)| engine == first)
        {
            return first.to_string();
        }
        let named = engines.iter().map(|(name, engine)| format!("{engine} at {name}"));
        named.collect::<Vec<_>>().join(", ")
    }

    /// Returns the consensus state of a member, unless it is down.
    pub(crate) fn consensus(&self, index: usize) -> Option<Consensus> {
        self.nodes[index].as_ref()?.status().wait().ok()?.consensus.ok()
    }

    /// Stops a member as a crash would.
    pub(crate) fn kill(&mut self, index: usize) {
        if let Some(node) = self.nodes[index].take() {
            node.kill();
        }
    }

    /// Closes all members.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::Close`] for the first that failed.
    pub(crate) fn close_all(&mut self) -> Result<(), Failure> {
        let mut result = Ok(());
        for (name, node) in NAMES.into_iter().zip(&mut self.nodes) {
            let closed = node.take().map_or(Ok(()), |node| node.close().wait());
            result = result.and(closed.map_err(|source| Failure::Close { name, source }));
        }
        result
    }
}

fn leads(node: &Node) -> bool {
    node.status().wait().is_ok_and(|status| status.is_leader())
}

/// Interval at which members are polled for a change.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Time limit for an election. It takes a second or two; a busy machine may need more.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(60);

/// Timeout of one check of the leader; the check is repeated later.
const LEADER_CHECK_WAIT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use quorate::repair::convert_engine;
    use quorate::settings::Engine;

    use super::*;
    use crate::arguments::{Arguments, Source};

    #[test]
    fn the_engines_are_those_that_the_members_run() {
        let root = tempfile::tempdir().unwrap();
        let data = Some(root.path().join("data"));
        let arguments = Arguments { source: Source::Standard, data, tcp: false };
        let mut members = Members::open(Folder::open(&arguments).unwrap()).unwrap();
        let mut convert = |name, engine| {
            members.close_all().unwrap();
            convert_engine(members.folder.member(name), engine).unwrap();
            members.open_all().unwrap();
            members.engines()
        };
        if cfg!(feature = "rocksdb") {
            let mixed = convert("a", Engine::Checkpoint);
            assert_eq!(mixed, "checkpoint at a, rocksdb at b, rocksdb at c");
            convert("b", Engine::Checkpoint);
        }
        assert_eq!(convert("c", Engine::Checkpoint), "checkpoint");
    }
}
