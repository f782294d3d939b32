//! Tests of offers, of stuck and broken streams, and of threads that end.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_runtime::clock::Clock;
use quorate_transport::{BulkSink, Inbox, PeerAddress, Transport};
use quorate_types::{LogIndex, SnapshotPart, Term};

use super::*;
use crate::core::SnapshotEnd;
use crate::driver::mailbox::{CoreEvent, Ticket};
use crate::driver::metrics::SnapshotProgress;
use crate::driver::stop::StopSignal;
use crate::driver::sync::channel::{self, Receiver, Sender};
use crate::driver::sync::thread;
use crate::driver::tests::check;
use crate::machine::MachineError;

const POSITION: LogPosition = LogPosition::new(Term::new(1), LogIndex::new(7));

/// Counts the snapshots that were begun.
#[derive(Default)]
struct SnapshotCounter(AtomicUsize);

impl Stager for SnapshotCounter {
    fn begin(&self) -> Result<Box<dyn Staged>, MachineError> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Ok(Box::new(BlockSink::default()))
    }
}

#[derive(Default)]
struct BlockSink(SnapshotPart);

impl Staged for BlockSink {
    fn push(&mut self, block: &[u8]) -> Result<(), MachineError> {
        add(&mut self.0, block);
        Ok(())
    }

    fn part(&self) -> SnapshotPart {
        self.0
    }

    fn finish(&mut self) -> Result<LogPosition, MachineError> {
        Ok(POSITION)
    }

    fn into_any(self: Box<Self>) -> Box<dyn std::any::Any> {
        self
    }
}

fn add(part: &mut SnapshotPart, block: &[u8]) {
    part.blocks += 1;
    part.size += block.len() as u64;
}

/// The next item of a stream that gets its bytes through a channel.
enum Next {
    Byte(u8),
    /// The stream breaks.
    Break,
}

/// A stream that ends when its channel does.
struct Stream(Receiver<Next>);

impl Read for Stream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match (self.0.recv(), bytes.first_mut()) {
            (Ok(Next::Byte(byte)), Some(first)) => {
                *first = byte;
                Ok(1)
            }
            (Ok(Next::Break), _) => Err(io::ErrorKind::ConnectionReset.into()),
            _ => Ok(0),
        }
    }
}

impl BulkSource for Stream {}

struct TestReceiver {
    snapshots: Arc<SnapshotExchange<()>>,
    stager: Arc<SnapshotCounter>,
    events: Mailbox<()>,
}

impl TestReceiver {
    fn new() -> Self {
        Self::with_rate(None)
    }

    fn with_rate(rate_max: Option<ByteSize>) -> Self {
        let events = Mailbox::new(StopSignal::default());
        let stager = Arc::new(SnapshotCounter::default());
        let monitor = Monitor::new(Clock::start(), MemberId::new(1), Duration::MAX);
        let snapshots = SnapshotExchange::new(stager.clone(), events.clone(), monitor, rate_max);
        Self { snapshots: Arc::new(snapshots), stager, events }
    }

    /// Returns the next report to the core.
    fn report(&self) -> Input<Ticket<()>, ()> {
        match self.events.consensus().next() {
            CoreEvent::Input(input) => input,
            _ => panic!("snapshots only report"),
        }
    }

    /// Starts to receive a stream from `from`, until the core has to decide about it.
    fn offer(&self, from: u64) -> (u64, Sender<Next>, thread::JoinHandle<bool>) {
        let (bytes, stream) = channel::unbounded();
        let snapshots = self.snapshots.clone();
        let receive = move || {
            let from = MemberId::new(from);
            snapshots.receive(from, Bytes::new(), &mut Stream(stream)).is_ok()
        };
        let receiving = thread::spawn(receive);
        match self.report() {
            Input::SnapshotOffered { id, .. } => (id, bytes, receiving),
            _ => panic!("the core is asked first"),
        }
    }

    /// Sends the open snapshot for a peer.
    fn send(&self, to: MemberId, after: SnapshotPart, transport: &Arc<dyn Transport>) {
        let head = (Bytes::new(), after);
        let signal = StopSignal::default();
        SnapshotExchange::send(&self.snapshots, to, head, transport.clone(), &signal);
    }

    /// Returns how the sent stream ended.
    fn sent(&self) -> SnapshotEnd {
        match self.report() {
            Input::SnapshotSent { end, .. } => end,
            _ => panic!("the core is told of the end of a stream"),
        }
    }

    /// Returns the progress of the only snapshot.
    fn progress(&self) -> Option<SnapshotProgress> {
        let all = self.snapshots.monitor.metrics.snapshots();
        assert!(all.len() <= 1);
        all.first().copied()
    }
}

#[test]
fn a_rejected_snapshot_is_not_stored() {
    check(|| {
        let member = TestReceiver::new();
        let (offer, bytes, receiving) = member.offer(2);
        bytes.send(Next::Byte(0)).expect("the stream is open");
        member.snapshots.decide(offer, OfferReply::Refuse);
        assert!(!receiving.join().expect("no panic"));
        assert_eq!(member.stager.0.load(Ordering::SeqCst), 0);
    });
}

#[test]
fn a_stuck_stream_delays_no_other() {
    check(|| {
        let member = TestReceiver::new();
        let (stuck_offer, stuck, waiting) = member.offer(2);
        member.snapshots.decide(stuck_offer, OfferReply::Begin);
        let (offer, bytes, receiving) = member.offer(3);
        member.snapshots.decide(offer, OfferReply::Begin);
        drop(bytes);
        assert!(receiving.join().expect("no panic"), "the second stream is taken");
        let Input::SnapshotStaged { from, position, .. } = member.report() else {
            panic!("nothing was staged");
        };
        assert_eq!((from, position), (MemberId::new(3), POSITION));
        drop(stuck);
        assert!(waiting.join().expect("no panic"));
    });
}

#[test]
fn offers_are_rejected_after_the_core_has_ended() {
    check(|| {
        let member = TestReceiver::new();
        let (_, _bytes, receiving) = member.offer(2);
        member.snapshots.end_offers();
        assert!(!receiving.join().expect("no panic"));
        let (_bytes, stream) = channel::unbounded();
        let late = member.snapshots.receive(MemberId::new(3), Bytes::new(), &mut Stream(stream));
        assert!(late.is_err());
    });
}

/// Sends a block in its encoded form.
fn send_block(bytes: &Sender<Next>, block: &[u8]) {
    let length = u32::try_from(block.len()).expect("short").to_be_bytes();
    for byte in length.iter().chain(block) {
        bytes.send(Next::Byte(*byte)).expect("the stream is open");
    }
}

#[test]
fn a_broken_stream_is_resumed_by_the_next_one() {
    check(|| {
        let member = TestReceiver::new();
        let (offer, bytes, receiving) = member.offer(2);
        member.snapshots.decide(offer, OfferReply::Begin);
        send_block(&bytes, b"one");
        send_block(&bytes, b"two");
        bytes.send(Next::Byte(0)).expect("the stream is open");
        bytes.send(Next::Break).expect("the stream is open");
        assert!(!receiving.join().expect("no panic"));
        let Input::SnapshotBroken { id, part, .. } = member.report() else {
            panic!("the core is told");
        };
        assert_eq!((part.blocks, part.size), (2, 6));
        let (offer, bytes, receiving) = member.offer(2);
        member.snapshots.decide(offer, OfferReply::GoOn { id });
        send_block(&bytes, b"three");
        while member.progress().is_none_or(|it| it.done.bytes() < 11) {
            thread::yield_now();
        }
        assert_eq!(member.progress().map(|it| it.resumptions), Some(1));
        drop(bytes);
        assert!(receiving.join().expect("no panic"));
        let Input::SnapshotStaged { id, .. } = member.report() else {
            panic!("nothing was staged");
        };
        assert_eq!(member.snapshots.take_staged(id).part().blocks, 3);
        assert_eq!(member.stager.0.load(Ordering::SeqCst), 1);
        assert_eq!(member.progress(), None);
    });
}

/// An endless snapshot that closes a channel when it is dropped.
struct EndlessSnapshot {
    #[expect(dead_code, reason = "dropped to tell")]
    held: Sender<()>,
    given: SnapshotPart,
}

impl EndlessSnapshot {
    fn new(held: &Sender<()>) -> Box<Self> {
        Box::new(Self { held: held.clone(), given: SnapshotPart::default() })
    }
}

impl SnapshotSource for EndlessSnapshot {
    fn position(&self) -> LogPosition {
        POSITION
    }

    fn membership(&self) -> Bytes {
        Bytes::new()
    }

    fn size_max(&self) -> Result<u64, MachineError> {
        Ok(u64::MAX)
    }

    fn next_block(&mut self) -> Result<Option<Bytes>, MachineError> {
        add(&mut self.given, BLOCK);
        Ok(Some(Bytes::from_static(BLOCK)))
    }

    fn part(&self) -> SnapshotPart {
        self.given
    }

    fn go_back(&mut self, blocks: u64) {
        if blocks < self.given.blocks {
            self.given = SnapshotPart::default();
        }
    }
}

const BLOCK: &[u8] = b"block";

/// A transport that has only streams, which `open` creates.
struct StreamTransport<F> {
    open: F,
    /// Notified of each stream.
    opened: Sender<()>,
}

impl<S: BulkSink + 'static, F: Fn() -> S + Send + Sync + 'static> Transport for StreamTransport<F> {
    fn start(&self, _inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        Ok(())
    }

    fn send(&self, _to: MemberId, _message: Bytes) {}

    fn open_bulk(
        &self,
        _to: MemberId,
        _header: Bytes,
        _size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        self.opened.send(()).expect("the test counts");
        Ok(Box::new((self.open)()))
    }

    fn set_peers(&self, _peers: &[PeerAddress]) {}

    fn stop(&self) {}
}

/// A stream that blocks at the first write until the channel closes.
struct SlowSink(Arc<Receiver<()>>);

impl io::Write for SlowSink {
    fn write(&mut self, _bytes: &[u8]) -> io::Result<usize> {
        let _stopped = self.0.recv();
        Err(io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BulkSink for SlowSink {
    fn finish(self: Box<Self>) -> Result<(), TransportError> {
        Ok(())
    }
}

#[test]
fn a_snapshot_has_one_stream_at_a_time_and_is_dropped_at_the_end() {
    check(|| {
        let member = TestReceiver::new();
        let (opened, count) = channel::unbounded();
        let (stop, stopped) = channel::unbounded();
        let stopped = Arc::new(stopped);
        let open = move || SlowSink(stopped.clone());
        let transport: Arc<dyn Transport> = Arc::new(StreamTransport { open, opened });
        let (held, dropped) = channel::unbounded();
        let to = MemberId::new(2);
        let send = || {
            member.snapshots.open(to, EndlessSnapshot::new(&held));
            member.send(to, SnapshotPart::default(), &transport);
        };
        send();
        assert!(count.recv().is_ok(), "the stream begins");
        send();
        let refused = member.report();
        assert!(
            matches!(refused, Input::SnapshotSent { end: SnapshotEnd::Useless, .. }),
            "a second stream to the same peer is refused"
        );
        drop(stop);
        member.snapshots.join_senders();
        drop(held);
        assert_eq!(dropped.try_recv(), Err(channel::TryRecvError::Disconnected), "nothing is held");
        assert!(count.try_recv().is_err());
    });
}

/// A stream that accepts this many bytes and then breaks.
struct BrittleSink(usize);

impl io::Write for BrittleSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = self.0.checked_sub(bytes.len()).ok_or(io::ErrorKind::ConnectionReset)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BulkSink for BrittleSink {
    fn finish(self: Box<Self>) -> Result<(), TransportError> {
        Ok(())
    }
}

/// Returns a member with a snapshot open for member 2, and a channel that closes when the snapshot
/// is dropped.
fn sender(rate_max: Option<ByteSize>) -> (TestReceiver, MemberId, Receiver<()>) {
    let member = TestReceiver::with_rate(rate_max);
    let to = MemberId::new(2);
    let (held, dropped) = channel::unbounded();
    member.snapshots.open(to, EndlessSnapshot::new(&held));
    (member, to, dropped)
}

#[test]
fn a_snapshot_stays_open_after_a_broken_stream_until_it_is_closed() {
    check(|| {
        let (member, to, dropped) = sender(None);
        let (opened, _count) = channel::unbounded();
        let open = || BrittleSink(40);
        let transport: Arc<dyn Transport> = Arc::new(StreamTransport { open, opened });
        member.send(to, SnapshotPart::default(), &transport);
        assert_eq!(member.sent(), SnapshotEnd::Broken);
        let seen = member.progress().expect("it may go on");
        assert_eq!((seen.done.bytes(), seen.resumptions), (20, 0));
        // Of the four blocks sent, three have arrived.
        let after = SnapshotPart { blocks: 3, size: 15, digest: 0 };
        member.send(to, after, &transport);
        assert_eq!(member.sent(), SnapshotEnd::Broken);
        let seen = member.progress().expect("it may go on");
        assert_eq!((seen.done.bytes(), seen.resumptions), (35, 1));
        // A snapshot cannot resume after the part of another one.
        member.send(to, SnapshotPart { digest: 1, ..after }, &transport);
        assert_eq!(member.sent(), SnapshotEnd::Useless);
        assert_eq!(dropped.try_recv(), Err(channel::TryRecvError::Empty));
        member.snapshots.close(to);
        assert_eq!(dropped.try_recv(), Err(channel::TryRecvError::Disconnected));
        assert_eq!(member.progress(), None);
        member.snapshots.join_senders();
    });
}

/// Time stands still in these tests, so the rate limit never lets the next bytes through.
#[test]
fn a_sender_that_waits_for_the_rate_limit_ends_at_once_when_closed() {
    for closes in [true, false] {
        check(move || {
            let (member, to, dropped) = sender(Some(ByteSize::new(1)));
            let (opened, count) = channel::unbounded();
            let open = || BrittleSink(usize::MAX);
            let transport: Arc<dyn Transport> = Arc::new(StreamTransport { open, opened });
            member.send(to, SnapshotPart::default(), &transport);
            assert!(count.recv().is_ok(), "the stream begins");
            if closes {
                member.snapshots.close(to);
                assert_ne!(member.sent(), SnapshotEnd::Delivered);
                member.snapshots.close(to);
            } else {
                member.snapshots.end_offers();
            }
            member.snapshots.join_senders();
            assert_eq!(dropped.try_recv(), Err(channel::TryRecvError::Disconnected));
        });
    }
}
