//! Three durable members in this process.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::monitoring::Status;
use quorate::{Cluster, Config, Node};
use tempfile::TempDir;

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three members, some of them running, and their folders.
pub(crate) struct Group {
    pub(crate) hub: Hub,
    pub(crate) nodes: [Option<Node>; 3],
    folder: TempDir,
    tune: fn(Config) -> Config,
}

impl Group {
    /// Bootstraps the cluster and opens all members.
    pub(crate) fn new() -> Self {
        Self::tuned(|config| config)
    }

    /// Creates the cluster with a change of every member's configuration.
    pub(crate) fn tuned(tune: fn(Config) -> Config) -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        let mut group = Self { hub: Hub::new(), nodes: [None, None, None], folder, tune };
        (0..3).for_each(|index| group.open(index));
        group
    }

    pub(crate) fn config(&self, index: usize) -> Config {
        let config = Config::new(self.path(index)).named(NAMES[index]).in_process(&self.hub);
        let config = config.cluster(Cluster::of_names("test", NAMES));
        (self.tune)(quicken(config))
    }

    pub(crate) fn path(&self, index: usize) -> PathBuf {
        self.folder.path().join(NAMES[index])
    }

    pub(crate) fn open(&mut self, index: usize) {
        self.nodes[index] = Some(Node::open(self.config(index)).expect("the member opens"));
    }

    pub(crate) fn node(&self, index: usize) -> &Node {
        self.nodes[index].as_ref().expect("the member runs")
    }

    pub(crate) fn take(&mut self, index: usize) -> Node {
        self.nodes[index].take().expect("the member runs")
    }

    /// Returns the leader, once there is one.
    pub(crate) fn leader(&self) -> usize {
        wait_for("a leader", || (0..3).find(|index| self.nodes[*index].as_ref().is_some_and(leads)))
    }
}

/// Returns whether a member considers itself leader.
pub(crate) fn leads(node: &Node) -> bool {
    status(node).is_leader()
}

pub(crate) fn status(node: &Node) -> Status {
    node.status().wait().expect("a member always has a status")
}

/// Waits until a member has purged the start of its log, which follows a flush in the background.
pub(crate) fn until_purged(node: &Node) {
    wait_for("the log to be purged", || {
        (status(node).consensus.expect("runs").log_start.index.get() > 0).then_some(())
    });
}

/// Shortens timeouts, so that elections do not make tests slow.
pub(crate) fn quicken(config: Config) -> Config {
    config
        .heartbeat_interval(Duration::from_millis(50))
        .election_timeout(Duration::from_millis(400))
        .request_timeout(Duration::from_secs(30))
}

/// Calls `ask` repeatedly until it returns a value.
pub(crate) fn wait_for<T>(what: &str, ask: impl Fn() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(response) = ask() {
            return response;
        }
        assert!(Instant::now() < deadline, "waited too long for {what}");
        std::thread::yield_now();
    }
}

/// Returns every file below `folder` with a name that ends with `ending`.
pub(crate) fn files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in std::fs::read_dir(next).expect("a readable folder") {
            let path = entry.expect("a readable entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.to_string_lossy().ends_with(ending) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Deletes the backups of an archive that are later than a generation.
pub(crate) fn remove_backups_after(archive: &Path, generation: u64) {
    let backups = quorate::Archive::folder(archive).open().and_then(|it| it.backups());
    for backup in backups.expect("it is an archive") {
        if backup.generation > generation {
            std::fs::remove_file(archive.join(backup.to_string())).expect("it is listed");
        }
    }
}
