//! Tests of members that are closed while they send a snapshot.

use std::io;
use std::sync::{Arc, Condvar, Mutex};

use bytes::Bytes;
use quorate::error::TransportError;
use quorate::hub::Hub;
use quorate::transport::Transport;
use quorate::transport::{BulkSink, Inbox, PeerAddress};
use quorate::{ByteSize, Cluster, Config, MemberId, Node};
use tempfile::TempDir;

use super::group::{NAMES, leads, quicken, until_purged, wait_for};

/// The stage of a member's snapshot at which it is closed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Quiet,
    Sending,
    Stopped,
}

#[derive(Clone)]
struct Progress(Arc<(Mutex<Stage>, Condvar)>);

impl Progress {
    fn new() -> Self {
        Self(Arc::new((Mutex::new(Stage::Quiet), Condvar::new())))
    }

    fn set(&self, stage: Stage) {
        *self.0.0.lock().expect("no panic") = stage;
        self.0.1.notify_all();
    }

    fn wait(&self, wanted: Stage) {
        let stage = self.0.0.lock().expect("no panic");
        let _reached = self.0.1.wait_while(stage, |stage| *stage != wanted).expect("no panic");
    }
}

/// A hub with streams that make no progress until the member stops.
struct Stuck {
    inner: Arc<dyn Transport>,
    /// Signalled when any member sends.
    progress: Progress,
    /// Signalled when this member stops. Another one may begin to send in the meantime.
    stopped: Progress,
}

impl Transport for Stuck {
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        self.inner.start(inbox)
    }

    fn send(&self, to: MemberId, message: Bytes) {
        self.inner.send(to, message);
    }

    fn open_bulk(
        &self,
        _to: MemberId,
        _header: Bytes,
        _size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        self.progress.set(Stage::Sending);
        Ok(Box::new(StuckSink(self.stopped.clone())))
    }

    fn set_peers(&self, peers: &[PeerAddress]) {
        self.inner.set_peers(peers);
    }

    fn stop(&self) {
        self.inner.stop();
        self.stopped.set(Stage::Stopped);
    }
}

struct StuckSink(Progress);

impl io::Write for StuckSink {
    fn write(&mut self, _bytes: &[u8]) -> io::Result<usize> {
        self.0.wait(Stage::Stopped);
        Err(io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BulkSink for StuckSink {
    fn finish(self: Box<Self>) -> Result<(), TransportError> {
        Err(TransportError::Stopped)
    }
}

#[test]
fn a_close_in_the_middle_of_a_snapshot_frees_the_folder() {
    let folder = TempDir::new().expect("a folder");
    let hub = Hub::new();
    let progress = Progress::new();
    let open = |name: &str| {
        let mut config = Config::new(folder.path().join(name))
            .named(name)
            .cluster(Cluster::of_names("test", NAMES))
            .log_keep_entries(0)
            .flush_after_size(ByteSize::kib(64));
        config = quicken(config);
        let hub = hub.clone();
        let progress = progress.clone();
        config = config.over(move |cluster, member| {
            let description = Cluster::of_names("test", NAMES);
            let peers = NAMES.iter().filter_map(|name| description.member_id(name));
            let inner: Arc<dyn Transport> = hub.join(cluster, member, peers);
            Arc::new(Stuck { inner, progress: progress.clone(), stopped: Progress::new() })
        });
        Node::open(config).expect("the member opens")
    };
    let mut nodes: Vec<Node> = NAMES.map(open).into();
    let leader = wait_for("a leader", || nodes.iter().position(leads));
    let leader = nodes.swap_remove(leader);
    let behind = nodes.swap_remove(0);
    let name = NAMES.into_iter().find(|name| behind.member_id() == id(name)).expect("one of them");
    behind.close().wait().expect("closes");
    for number in 0..300 {
        leader.put(format!("k{number}"), vec![7; 2_000]).wait().expect("written");
    }
    until_purged(&leader);
    let _behind = open(name);
    progress.wait(Stage::Sending);
    let name = NAMES.into_iter().find(|name| leader.member_id() == id(name)).expect("one of them");
    leader.close().wait().expect("closes");
    // A folder that is still in use cannot be opened.
    let leader = open(name);
    let found = leader.get("k299").wait().expect("read");
    assert_eq!(found.map(|pair| pair.value.len()), Some(2_000));
}

fn id(name: &str) -> MemberId {
    Cluster::of_names("test", NAMES).member_id(name).expect("it is a member")
}
