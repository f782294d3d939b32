//! The outgoing connection for messages to one peer.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_types::{Backoff, MemberId, SplitMix64};
use tracing::{Level, debug};

use super::config::{PEER_COUNT_MAX, TcpConfig};
use super::connection::{Connection, SocketSet};
use super::endpoint::{Endpoint, malformed_from, unreachable};
use super::frames::{FrameError, FrameReader, FrameWriter};
use super::pace::PacedStream;
use super::shortcut::DirectWriter;
use super::wire::{FrameKind, StreamKind};
use crate::events::defer;
use crate::mailbox::{Envelope, MailBatch, Mailbox, PushResult, WakeReason};
use crate::{TlsFault, TransportError};

/// A peer at one address. When its address changes, a new `Peer` replaces it.
pub(super) struct Peer {
    pub(super) member: MemberId,
    /// `host:port`, or several separated by commas; empty if the peer connects to this member, but
    /// not the other way round.
    pub(super) address: String,
    /// The index of the address that responded last.
    last_address: AtomicUsize,
    mailbox: Mailbox,
    /// The writer holds this lock from draining the mailbox until it has written the messages.
    shortcut: Mutex<DirectWriter>,
    /// The connections to the peer, for messages and for bulk streams.
    pub(super) calls: Arc<SocketSet>,
    /// Whether the writer is running or being started.
    served: AtomicBool,
    /// The number of failed connections since the last success.
    failures: AtomicU32,
    /// The established connection for messages, and since when it exists.
    link: Mutex<Option<(Arc<Link>, Instant)>>,
    /// Cloned by each connection for messages from the peer, for as long as it is read.
    readers: Arc<()>,
}

/// An established connection, shared by its writer and its monitor.
struct Link {
    connection: Connection,
    broken: AtomicBool,
}

impl Peer {
    pub(super) fn new(member: MemberId, address: String, config: &TcpConfig) -> Self {
        let count_max = usize::try_from(config.tuning.queue_count_max).unwrap_or(usize::MAX);
        Self {
            member,
            address,
            last_address: AtomicUsize::new(0),
            mailbox: Mailbox::new(count_max, config.tuning.queue_size_max.bytes()),
            shortcut: Mutex::default(),
            calls: Arc::default(),
            served: AtomicBool::new(false),
            failures: AtomicU32::new(0),
            link: Mutex::default(),
            readers: Arc::default(),
        }
    }

    /// Notes a connection for messages from the peer, until the result is dropped.
    ///
    /// If its former one still seems open, that has died silently: the peer has restarted, perhaps
    /// elsewhere, or the network has lost it. The connection to the peer has then probably died as
    /// well, and is replaced. A young one stays, or two members would replace theirs in turn.
    pub(super) fn note_caller(&self, config: &TcpConfig) -> Arc<()> {
        let is_replacement = Arc::strong_count(&self.readers) > 1;
        if let Some((link, since)) = &*self.link.lock()
            && is_replacement
            && since.elapsed() > config.tuning.handshake_timeout
        {
            link.break_off();
            self.mailbox.wake_reader();
        }
        Arc::clone(&self.readers)
    }

    /// Writes a message if that takes no waiting. Otherwise queues it and makes sure that there is
    /// a writer thread: the first message starts it, and if that fails, the next one tries again.
    pub(super) fn send(self: &Arc<Self>, shared: &Arc<Endpoint>, message: Bytes) {
        // Messages stay in order, because all earlier ones are written by then.
        if let Some(mut shortcut) = self.shortcut.try_lock()
            && self.mailbox.is_idle()
            && shortcut.send(&message)
        {
            shared.counters.written.add(1);
            if shortcut.has_rest() {
                self.mailbox.wake_reader();
            }
            return;
        }
        match self.mailbox.push(Envelope { peer: self.member, message }) {
            PushResult::Queued => {}
            PushResult::Closed => {
                shared.counters.dropped_away.add(1);
                return;
            }
            PushResult::Displaced(count) => {
                shared.counters.dropped_queue_full.add(count);
                shared.report_lost(self.member);
            }
        }
        if !self.served.load(Ordering::Relaxed) && !self.served.swap(true, Ordering::SeqCst) {
            self.start(shared);
        }
    }

    /// Returns the addresses with their indexes, beginning with the one that responded last.
    pub(super) fn addresses(&self) -> impl Iterator<Item = (usize, &str)> {
        let all = || self.address.split(',').enumerate().filter(|(_, it)| !it.is_empty());
        let last = self.last_address.load(Ordering::Relaxed);
        let first = all().filter(move |(index, _)| *index == last);
        first.chain(all().filter(move |(index, _)| *index != last)).take(ADDRESS_COUNT_MAX)
    }

    /// Records that the peer responded at the address with this index.
    pub(super) fn reached_at(&self, index: usize) {
        self.last_address.store(index, Ordering::Relaxed);
    }

    /// Returns whether the peer was removed or its address changed.
    pub(super) fn is_closed(&self) -> bool {
        self.mailbox.is_closed()
    }

    /// Starts the writer thread.
    fn start(self: &Arc<Self>, shared: &Arc<Endpoint>) {
        let peer = Arc::clone(self);
        let shared_too = Arc::clone(shared);
        let name = format!("quorate-tcp-{}-writer", self.member);
        let spawned = shared.workers.spawn(name, WORKER_COUNT_MAX, move || peer.run(&shared_too));
        if let Err(error) = spawned {
            self.served.store(false, Ordering::SeqCst);
            shared.counters.connections_failed.add(1);
            self.lose(shared, unreachable(self.member, error));
        }
    }

    /// Closes the connections and ends the writer. Returns the number of dropped messages.
    pub(super) fn close(&self) -> u64 {
        let forgotten = self.mailbox.close();
        self.calls.close_all();
        forgotten
    }

    /// Runs the writer thread.
    fn run(self: &Arc<Self>, shared: &Arc<Endpoint>) {
        let tuning = &shared.config.tuning;
        let mut backoff = Backoff::new(tuning.backoff_min, tuning.backoff_max);
        while self.mailbox.wait(None) == WakeReason::Filled {
            let begun = Instant::now();
            let opened = shared.open(self, StreamKind::Message);
            let stood = opened.is_ok();
            if opened.as_ref().is_err_and(is_absence) {
                backoff.shorten_to(tuning.backoff_min * 2);
            }
            match opened {
                Ok(connection) => self.serve(shared, connection),
                Err(error) => self.lose(shared, error),
            }
            // A connection that lasted shows that the peer is healthy, so the next attempt is made
            // at once.
            if stood && begun.elapsed() > tuning.backoff_max + tuning.connect_timeout {
                backoff.reset();
                continue;
            }
            let pause = with_jitter(backoff.next_pause(), &mut shared.random.lock());
            if self.mailbox.wait_closed(Instant::now() + pause) == WakeReason::Closed {
                return;
            }
        }
    }

    /// Handles a failed connection. Drops the queued messages, which would be stale by the time the
    /// peer is reachable again. Failures 1, 2, 4, 8 and so on are logged, so that an absent peer
    /// does not flood the log.
    fn lose(&self, shared: &Endpoint, error: TransportError) {
        if self.mailbox.is_closed() || shared.stop.is_set() {
            return;
        }
        let mut batch = MailBatch::default();
        self.mailbox.drain(&mut batch);
        shared.counters.dropped_unreachable.add(batch.count());
        self.note_failure(shared, error);
        shared.report_lost(self.member);
    }

    /// Records why the peer cannot be reached. Failures 1, 2, 4, 8 and so on are logged.
    pub(super) fn note_failure(&self, shared: &Endpoint, error: TransportError) {
        let failures = self.failures.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        // A replica has no cluster until it has joined, and its readiness names a wrong one. The
        // next replica at an address has another name.
        let is_of_successor = matches!(
            error,
            TransportError::ForeignCluster { .. }
                | TransportError::Untrusted { fault: TlsFault::OtherMember, .. }
        );
        let is_expected = shared.kept_contacts.get().is_some() && is_of_successor;
        if failures.is_power_of_two() && !is_expected {
            shared.counters.note(error);
        } else {
            shared.counters.remember(error);
        }
    }

    /// Writes messages until the connection breaks or the mailbox is closed.
    fn serve(self: &Arc<Self>, shared: &Arc<Endpoint>, connection: Connection) {
        self.failures.store(0, Ordering::Relaxed);
        let own = shared.config.member;
        let address = self.addresses().next().map_or("", |(_, address)| address).to_owned();
        let peer = self.member;
        defer(Level::DEBUG, move || debug!(member = %own, %peer, address, "connected to a peer"));
        let link = Arc::new(Link { connection, broken: AtomicBool::new(false) });
        *self.link.lock() = Some((Arc::clone(&link), Instant::now()));
        let written = self.watch(shared, &link).and_then(|()| self.write(shared, &link));
        *self.link.lock() = None;
        link.break_off();
        *self.shortcut.lock() = DirectWriter::default();
        if let Err(error) = written
            && !self.mailbox.is_closed()
        {
            shared.counters.connections_lost.add(1);
            shared.counters.note(unreachable(self.member, error));
        }
        shared.report_lost(self.member);
    }

    /// Starts the monitor thread, which notices when the peer closes the connection or stops
    /// sending keep-alives.
    fn watch(self: &Arc<Self>, shared: &Arc<Endpoint>, link: &Arc<Link>) -> Result<(), io::Error> {
        let peer = Arc::clone(self);
        let shared_too = Arc::clone(shared);
        let link = Arc::clone(link);
        let name = format!("quorate-tcp-{}-monitor", self.member);
        shared.workers.spawn(name, WORKER_COUNT_MAX, move || {
            if let Err(error) = link.watch(&shared_too, peer.member) {
                shared_too.counters.note(error);
            }
            link.break_off();
            shared_too.report_lost(peer.member);
        })
    }

    fn write(&self, shared: &Endpoint, link: &Link) -> Result<(), io::Error> {
        let config = &shared.config;
        link.connection.set_write_timeout(config.tuning.write_timeout)?;
        let mut writer = FrameWriter::new(PacedStream::new(&link.connection, config.pace()));
        *self.shortcut.lock() = link.connection.direct_writer();
        let mut batch = MailBatch::default();
        let mut keep_alive = Instant::now() + config.tuning.keep_alive_interval;
        loop {
            if self.mailbox.wait(Some(keep_alive)) == WakeReason::Closed {
                return Ok(());
            }
            if link.broken.load(Ordering::SeqCst) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            let mut shortcut = self.shortcut.lock();
            writer.add_rest(&shortcut.take_rest());
            if Instant::now() >= keep_alive {
                keep_alive = Instant::now() + config.tuning.keep_alive_interval;
                writer.add(FrameKind::KeepAlive, &[])?;
            }
            self.mailbox.drain(&mut batch);
            let total = batch.count();
            let written = write_batch(&mut writer, &mut batch);
            let counter = match &written {
                Ok(()) => &shared.counters.written,
                Err(_) => &shared.counters.dropped_unreachable,
            };
            counter.add(total);
            written?;
        }
    }
}

/// Returns whether a connection failed because the peer was not there. It may be back at any
/// moment, and further attempts cost it nothing.
fn is_absence(error: &TransportError) -> bool {
    let TransportError::Unreachable { cause: Some(cause), .. } = error else { return false };
    !matches!(cause.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::Unsupported)
}

fn write_batch<W: io::Write>(
    writer: &mut FrameWriter<W>,
    batch: &mut MailBatch,
) -> Result<(), io::Error> {
    for message in batch.queues.iter_mut().flat_map(|queue| queue.messages.drain(..)) {
        writer.add(FrameKind::Message, &message)?;
    }
    writer.flush()
}

impl Link {
    fn break_off(&self) {
        self.broken.store(true, Ordering::SeqCst);
        self.connection.close();
    }

    /// Reads keep-alives until the peer closes the connection, is silent for too long, or sends
    /// something else.
    fn watch(&self, shared: &Endpoint, peer: MemberId) -> Result<(), TransportError> {
        let timeout = shared.config.tuning.reply_timeout();
        self.connection.set_read_timeout(timeout).map_err(|error| unreachable(peer, error))?;
        let mut reader = FrameReader::new(&self.connection, &shared.config);
        loop {
            match reader.wait(0) {
                Ok(Some(frame)) if frame.kind == FrameKind::KeepAlive => {}
                Ok(Some(frame)) => {
                    let detail = format!("{:?} frame, expected KeepAlive", frame.kind);
                    return Err(malformed_from(peer, detail));
                }
                Ok(None) => return Ok(()),
                Err(FrameError::Malformed(malformed)) => {
                    return Err(malformed_from(peer, malformed.0));
                }
                Err(FrameError::Io(error)) => return Err(unreachable(peer, error)),
            }
        }
    }
}

/// Returns a random time between half and all of `pause`, so that members do not reconnect in step.
fn with_jitter(pause: Duration, random: &mut SplitMix64) -> Duration {
    let half = pause / 2;
    let nanos = u64::try_from(half.as_nanos()).expect("pauses are at most 5 minutes");
    half + Duration::from_nanos(random.below(nanos + 1))
}

/// How many addresses of one peer are tried: those that the cluster knows, and as many that were
/// configured for this member.
const ADDRESS_COUNT_MAX: usize = 16;

/// For every peer its writer, its monitor, and the monitor of the previous connection; twice that,
/// for peers that were removed while a connection to them was being opened; and the notifier.
pub(super) const WORKER_COUNT_MAX: usize = 2 * 3 * PEER_COUNT_MAX + 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_retries_to_start_the_writer_thread() {
        let mut config = TcpConfig::unprotected();
        let to = MemberId::new(1);
        config.peers.insert(to, "127.0.0.1:1".to_owned());
        let endpoint =
            Arc::new(Endpoint::new(config, Default::default()).expect("there is nothing to read"));
        endpoint.workers.close();
        for count in 1..=3 {
            endpoint.send(to, Bytes::from_static(b"lost"));
            let stats = endpoint.counters.read();
            assert_eq!((stats.connections_failed, stats.dropped_unreachable), (count, count));
            assert!(matches!(stats.last_error, Some(TransportError::Unreachable { .. })));
        }
        assert_eq!(endpoint.notices.wait(None), WakeReason::Filled, "the inbox will be told");
    }

    #[test]
    fn jitter_keeps_between_half_and_all_of_a_pause() {
        let mut random = SplitMix64::new(3);
        for most in [10, 20, 40, 50, 50].map(Duration::from_millis) {
            let pause = with_jitter(most, &mut random);
            assert!(pause >= most / 2 && pause <= most, "{pause:?} of {most:?}");
        }
    }
}
