//! Members that are so far behind that they need a snapshot.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate::error::TransportError;
use quorate::hub::Hub;
use quorate::monitoring::Progress;
use quorate::transport::{BulkSink, Inbox, PeerAddress, Transport};
use quorate::{ByteSize, Cluster, Config, MemberId, MemoryData, Node, Range};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The announced maximum size of each snapshot stream, and its duration if it was completed.
type Streams = Arc<Mutex<Vec<(u64, Duration)>>>;

/// A hub that breaks its first stream.
struct Brittle {
    inner: Arc<dyn Transport>,
    breaks: Arc<AtomicBool>,
    streams: Streams,
}

struct BrittleSink {
    inner: Box<dyn BulkSink>,
    /// The number of bytes that it still accepts.
    left: usize,
    begun: Instant,
    /// Its index among all streams.
    index: usize,
    streams: Streams,
}

impl Transport for Brittle {
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        self.inner.start(inbox)
    }

    fn send(&self, to: MemberId, message: Bytes) {
        self.inner.send(to, message);
    }

    fn open_bulk(
        &self,
        to: MemberId,
        header: Bytes,
        size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        let inner = self.inner.open_bulk(to, header, size_max)?;
        let breaks = self.breaks.swap(false, Ordering::SeqCst);
        let mut streams = self.streams.lock().expect("no panic");
        streams.push((size_max, Duration::ZERO));
        Ok(Box::new(BrittleSink {
            inner,
            left: if breaks { SIZE / 2 } else { usize::MAX },
            begun: Instant::now(),
            index: streams.len() - 1,
            streams: self.streams.clone(),
        }))
    }

    fn set_peers(&self, peers: &[PeerAddress]) {
        self.inner.set_peers(peers);
    }

    fn stop(&self) {
        self.inner.stop();
    }
}

impl io::Write for BrittleSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.left = self.left.checked_sub(bytes.len()).ok_or(io::ErrorKind::ConnectionReset)?;
        self.inner.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl BulkSink for BrittleSink {
    fn finish(self: Box<Self>) -> Result<(), TransportError> {
        self.streams.lock().expect("no panic")[self.index].1 = self.begun.elapsed();
        self.inner.finish()
    }
}

/// The size of the state that is sent.
const SIZE: usize = 8_000_000;

/// Stops a member, writes so much that it needs a snapshot, and reopens it. Returns the streams
/// that this took.
fn bring_back(breaks: bool, rate_max: Option<ByteSize>) -> Vec<(u64, Duration)> {
    let hub = Hub::new();
    let streams = Streams::default();
    let breaks = Arc::new(AtomicBool::new(breaks));
    let cluster = Cluster::of_names("snapshots", NAMES);
    let open = |name: &str, data: &MemoryData| {
        let mut config = Config::in_memory(data)
            .named(name)
            .cluster(cluster.clone())
            .heartbeat_interval(Duration::from_millis(20))
            // A new leader would send the snapshot again, and a slow machine takes long for it.
            .election_timeout(Duration::from_secs(2))
            .request_timeout(Duration::from_mins(2))
            .log_keep_entries(0)
            .flush_after_size(ByteSize::kib(64))
            .snapshot_rate_max(rate_max);
        let hub = hub.clone();
        let cluster = cluster.clone();
        let breaks = breaks.clone();
        let streams = streams.clone();
        config = config.over(move |id, member| {
            let peers = NAMES.iter().filter_map(|name| cluster.member_id(name));
            let inner: Arc<dyn Transport> = hub.join(id, member, peers);
            Arc::new(Brittle { inner, breaks: breaks.clone(), streams: streams.clone() })
        });
        Node::open(config).expect("the member opens")
    };
    let data = NAMES.map(|_| MemoryData::new());
    let mut nodes: Vec<Node> = (0..3).map(|index| open(NAMES[index], &data[index])).collect();
    nodes[0].put("first", "v").wait().expect("written");
    nodes.remove(2).kill();
    for number in 0..SIZE / 10_000 {
        nodes[0].put(format!("k{number:04}"), vec![7; 10_000]).wait().expect("written");
    }
    let back = open(NAMES[2], &data[2]);
    let found = back.range(Range::all().count_only()).wait().expect("it catches up");
    assert_eq!(found.count as usize, SIZE / 10_000 + 1);
    let status = back.status().wait().expect("it runs");
    let is_snapshot = |progress: &Progress| matches!(progress, Progress::Snapshot(_));
    assert!(!status.progress.iter().any(is_snapshot), "nothing is left of it: {status:?}");
    nodes.push(back);
    nodes.into_iter().for_each(|node| node.close().wait().expect("it closes"));
    let streams = streams.lock().expect("no panic");
    streams.clone()
}

#[test]
fn snapshot_resumes_after_a_broken_stream() {
    let streams = bring_back(true, None);
    let [(all, _), (rest, _)] = streams[..] else { panic!("two streams, not {streams:?}") };
    // Data that was sent but did not arrive is sent again: at most what a hub buffers, and a block.
    let came = all - rest;
    assert!((SIZE as u64 / 8..=SIZE as u64 / 2).contains(&came), "{came} of {all} came at first");
}

#[test]
fn snapshot_respects_its_rate_limit() {
    let streams = bring_back(false, Some(ByteSize::mib(2)));
    let [(_, took)] = streams[..] else { panic!("one stream, not {streams:?}") };
    assert!(took > Duration::from_secs(3), "{took:?}");
}
