//! Test that the failure of one member does not affect others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::error::{StopCause, TransportError};
use quorate::hub::Hub;
use quorate::transport::Transport;
use quorate::{Cluster, Config, Error, MemberId, Node};
use tempfile::TempDir;

use super::group::{NAMES, quicken, status, wait_for};

/// A transport with a bug that can be triggered.
struct FaultyTransport {
    inner: Arc<dyn Transport>,
    broken: Arc<AtomicBool>,
}

impl Transport for FaultyTransport {
    fn start(&self, inbox: Arc<dyn quorate::transport::Inbox>) -> Result<(), TransportError> {
        self.inner.start(inbox)
    }

    fn send(&self, to: MemberId, message: bytes::Bytes) {
        assert!(!self.broken.load(Ordering::Relaxed), "a bug in the transport");
        self.inner.send(to, message);
    }

    fn open_bulk(
        &self,
        to: MemberId,
        header: bytes::Bytes,
        size_max: u64,
    ) -> Result<Box<dyn quorate::transport::BulkSink>, TransportError> {
        self.inner.open_bulk(to, header, size_max)
    }

    fn set_peers(&self, peers: &[quorate::transport::PeerAddress]) {
        self.inner.set_peers(peers);
    }

    fn stop(&self) {
        self.inner.stop();
    }
}

#[test]
fn a_panic_stops_one_member_and_notifies_its_callers() {
    let folder = TempDir::new().expect("a temporary folder");
    let hub = Hub::new();
    let broken = Arc::new(AtomicBool::new(false));
    let open = |name: &str| {
        let mut config = Config::new(folder.path().join(name))
            .named(name)
            .in_process(&hub)
            .cluster(Cluster::of_names("test", NAMES));
        config = quicken(config);
        if name == NAMES[0] {
            let hub = hub.clone();
            let broken = broken.clone();
            config = config.over(move |cluster, member| {
                let description = Cluster::of_names("test", NAMES);
                let peers = NAMES.iter().filter_map(|name| description.member_id(name));
                let inner: Arc<dyn Transport> = hub.join(cluster, member, peers);
                Arc::new(FaultyTransport { inner, broken: broken.clone() })
            });
        }
        Node::open(config).expect("opens")
    };
    let nodes = NAMES.map(open);
    nodes[0].put("k", "v").wait().expect("written");
    broken.store(true, Ordering::Relaxed);
    let cause = wait_for("the member to stop", || status(&nodes[0]).consensus.err());
    assert!(
        matches!(&cause, StopCause::Panic { message, .. } if message == "a bug in the transport"),
        "{cause}"
    );
    let error = nodes[0].put("k", "w").wait().expect_err("stopped");
    assert!(matches!(error, Error::Stopped(StopCause::Panic { .. })), "{error}");
    nodes[1].put("k", "x").wait().expect("the others go on");
    let [failed, others @ ..] = nodes;
    assert!(failed.close().wait().is_err());
    for node in others {
        node.close().wait().expect("closes");
    }
}
