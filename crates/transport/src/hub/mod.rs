//! An in-process network: connects members that run in one process, with fault injection.
//!
//! For applications that run a whole cluster, for tests and for benchmarks. Every running member
//! has one thread that delivers its messages. Without faults, a message costs one hash lookup and
//! one push; the payload is shared, never copied.
//!
//! ```
//! use std::sync::Arc;
//! use quorate_transport::Transport;
//! use quorate_transport::hub::Hub;
//! use quorate_types::{ClusterId, MemberId};
//!
//! let hub = Hub::new();
//! let (alice, bob) = (MemberId::new(1), MemberId::new(2));
//! let transport = hub.join(ClusterId::new(7), alice, [bob]);
//! // `transport.start(inbox)` connects Alice; until then, messages to her are lost.
//! transport.send(bob, bytes::Bytes::from_static(b"hello?"));
//! assert_eq!(hub.stats().dropped_away, 1);
//! ```

mod contact;
mod pipe;
mod rules;
mod slot;
mod stats;
mod timer;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_types::{ByteSize, ClusterId, MemberId};

pub use rules::{DELAY_MAX, LinkRules, PPM, REORDER_DELAY_MAX};
pub use stats::HubStats;

use self::pipe::{Pipe, PipeSink, PipeSource};
use self::rules::{DeliveryTimes, HubFaults};
use self::slot::{MemberTable, Slot};
use self::timer::DelayTimer;
use crate::bulk::{check_announced, verdict_of};
use crate::mailbox::{Envelope, Mailbox, size};
use crate::{
    BULK_SIZE_MAX, BulkSink, Inbox, MESSAGE_SIZE_MAX, PeerAddress, QUEUE_COUNT_MAX, QUEUE_SIZE_MAX,
    Transport, TransportError,
};

/// Limits of a [`Hub`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HubConfig {
    /// The seed of the random numbers for faults. Default 0; any value.
    pub seed: u64,
    /// The longest message, and the longest header of a bulk stream, in bytes. Longer ones are
    /// refused and counted. Default and largest [`MESSAGE_SIZE_MAX`], smallest 1 byte.
    pub message_size_max: ByteSize,
    /// The most queued messages from one member to another; the delivering thread can hold as many
    /// again. Default [`QUEUE_COUNT_MAX`], at least 1.
    pub queue_count_max: u32,
    /// The most queued bytes from one member to another; the delivering thread can hold as many
    /// again. Default [`QUEUE_SIZE_MAX`], at least `message_size_max`.
    pub queue_size_max: ByteSize,
    /// The longest bulk stream, in bytes. One that is announced to be longer is refused at once.
    /// Default [`BULK_SIZE_MAX`]; with 0, only empty streams are accepted.
    pub bulk_size_max: ByteSize,
}

/// A network inside the process. Clones share it. It exists as long as a clone or one of its
/// transports does.
#[derive(Clone)]
pub struct Hub {
    shared: Arc<HubState>,
}

impl std::fmt::Debug for Hub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hub").finish_non_exhaustive()
    }
}

/// One member's connection to a [`Hub`]. Dropping it stops it.
pub struct HubTransport {
    shared: Arc<HubState>,
    slot: Arc<Slot>,
    started: AtomicBool,
    stopped: AtomicBool,
}

impl std::fmt::Debug for HubTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HubTransport").finish_non_exhaustive()
    }
}

struct HubState {
    config: HubConfig,
    network: Arc<MemberTable>,
    faults: Mutex<HubFaults>,
    /// Whether `faults` contains any; read without the lock for every message.
    faulty: AtomicBool,
    timer: DelayTimer,
    /// The number of bulk streams opened so far; numbers the streams, so that the newest is known.
    streams: AtomicU64,
}

impl Hub {
    /// Creates a network with default limits.
    pub fn new() -> Self {
        Self::with_seed(HubConfig::default().seed)
    }

    /// Creates a network with default limits, where the random numbers for faults come from `seed`.
    /// The same seed gives the same numbers; which messages they hit depends on thread scheduling.
    pub fn with_seed(seed: u64) -> Self {
        Self::build(HubConfig { seed, ..HubConfig::default() })
    }

    /// Creates a network with the given limits.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidConfig`] if a limit is outside its range.
    pub fn with_config(config: HubConfig) -> Result<Self, TransportError> {
        config.validate()?;
        Ok(Self::build(config))
    }

    fn build(config: HubConfig) -> Self {
        let network = Arc::new(MemberTable::default());
        let shared = HubState {
            config,
            timer: DelayTimer::new(Arc::clone(&network)),
            network,
            faults: Mutex::new(HubFaults::new(config.seed)),
            faulty: AtomicBool::new(false),
            streams: AtomicU64::new(0),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Creates the transport for one run of `member`. It communicates with `peers` only, and only
    /// with those that have `member` as a peer, until [`set_peers`](Transport::set_peers) replaces
    /// them. The member is connected from `start` to `stop`; after that it may join again, which is
    /// a restart. Messages in flight to the earlier run are lost.
    pub fn join(
        &self,
        cluster: ClusterId,
        member: MemberId,
        peers: impl IntoIterator<Item = MemberId>,
    ) -> Arc<HubTransport> {
        self.prepare(None, cluster, member, peers.into_iter().collect())
    }

    /// Does the same as [`Hub::join`], and lets unknown peers send requests to the member under
    /// `name`, see [`Hub::contact`]. Peers need no names.
    pub fn join_as(
        &self,
        name: &str,
        cluster: ClusterId,
        member: MemberId,
        peers: impl IntoIterator<Item = MemberId>,
    ) -> Arc<HubTransport> {
        self.prepare(Some(name.to_owned()), cluster, member, peers.into_iter().collect())
    }

    fn prepare(
        &self,
        name: Option<String>,
        cluster: ClusterId,
        member: MemberId,
        peers: BTreeSet<MemberId>,
    ) -> Arc<HubTransport> {
        let config = &self.shared.config;
        let count_max = usize::try_from(config.queue_count_max).unwrap_or(usize::MAX);
        let mailbox = Mailbox::new(count_max, config.queue_size_max.bytes());
        Arc::new(HubTransport {
            shared: Arc::clone(&self.shared),
            slot: Arc::new(Slot::new(cluster, member, name, peers, mailbox)),
            started: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
        })
    }

    /// Replaces the rules for messages from `from` to `to`. The default rules do nothing.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidConfig`] if a rule is outside its range; then nothing has changed.
    pub fn set_link(
        &self,
        from: MemberId,
        to: MemberId,
        rules: LinkRules,
    ) -> Result<(), TransportError> {
        rules.validate()?;
        self.shared.change_faults(|faults| faults.set(from, to, rules));
        Ok(())
    }

    /// Blocks all messages from `from` to `to`, and keeps the link's other rules. Bulk streams need
    /// both directions, so one cut breaks those of either direction.
    pub fn cut(&self, from: MemberId, to: MemberId) {
        self.shared.change_faults(|faults| faults.cut(from, to));
    }

    /// Blocks everything from and to `member`, also after a restart. Unknown peers cannot reach it,
    /// either.
    pub fn isolate(&self, member: MemberId) {
        self.shared.change_faults(|faults| faults.isolate(member));
    }

    /// Removes all rules, cuts and isolations. Messages that are already delayed stay delayed.
    pub fn heal(&self) {
        self.shared.change_faults(HubFaults::heal);
    }

    /// Returns the members of `cluster` that run and are not [isolated](Self::isolate), in
    /// ascending order.
    pub fn running_members(&self, cluster: ClusterId) -> Vec<MemberId> {
        let slots = self.shared.network.slots.read();
        let of_cluster = slots.values().filter(|slot| slot.cluster == cluster);
        let mut members: Vec<MemberId> = of_cluster.map(|slot| slot.member).collect();
        drop(slots);
        let faults = self.shared.faults.lock();
        members.retain(|member| !faults.is_isolated(*member));
        members.sort_unstable();
        members
    }

    /// Returns the counters of this network.
    pub fn stats(&self) -> HubStats {
        self.shared.network.counters.read()
    }
}

impl Default for Hub {
    fn default() -> Self {
        Self::new()
    }
}

impl HubState {
    fn change_faults(&self, change: impl FnOnce(&mut HubFaults)) {
        let mut faults = self.faults.lock();
        change(&mut faults);
        self.faulty.store(!faults.is_empty(), Ordering::SeqCst);
        let slots: Vec<_> = self.network.slots.read().values().cloned().collect();
        for slot in slots {
            let cut = |pipe: &Pipe| {
                faults.is_cut(pipe.from, pipe.to) || faults.is_cut(pipe.to, pipe.from)
            };
            slot.break_pipes("the link was cut", cut);
        }
    }

    fn is_cut_either_way(&self, a: MemberId, b: MemberId) -> bool {
        let faults = self.faults.lock();
        faults.is_cut(a, b) || faults.is_cut(b, a)
    }

    /// Sends a message according to the rules in force.
    fn send_with_faults(&self, to: &Arc<Slot>, letter: Envelope) {
        let counters = &self.network.counters;
        let fate = self.faults.lock().fate(letter.peer, to.member);
        match fate {
            DeliveryTimes::Lost => counters.dropped_by_rule.add(1),
            DeliveryTimes::Once(delay) => self.send_after(delay, to, letter),
            DeliveryTimes::Twice(first, second) => {
                counters.duplicated.add(1);
                let copy = Envelope { peer: letter.peer, message: letter.message.clone() };
                self.send_after(first, to, letter);
                self.send_after(second, to, copy);
            }
        }
    }

    fn send_after(&self, delay: Duration, to: &Arc<Slot>, letter: Envelope) {
        if delay.is_zero() {
            self.network.deliver(to, letter);
        } else {
            self.timer.delay(delay, Arc::clone(to), letter);
        }
    }
}

impl HubTransport {
    /// Returns the member that this transport connects.
    pub fn member(&self) -> MemberId {
        self.slot.member
    }

    fn is_running(&self) -> bool {
        self.slot.running.load(Ordering::Relaxed)
    }

    /// Returns the current run of a peer.
    fn find(&self, to: MemberId) -> Option<Arc<Slot>> {
        if !self.slot.knows(to) {
            return None;
        }
        self.shared.network.slots.read().get(&to).cloned()
    }

    /// Checks whether `slot` accepts messages of this member; counts a refusal.
    fn check_heard_by(&self, slot: &Slot) -> Result<(), TransportError> {
        let counters = &self.shared.network.counters;
        if slot.cluster != self.slot.cluster {
            counters.refused_foreign.add(1);
            let peer = format!("member {}", slot.member);
            let expected = self.slot.cluster;
            return Err(TransportError::ForeignCluster { peer, expected, found: None });
        }
        if !slot.knows(self.slot.member) {
            counters.refused_unknown.add(1);
            let text = "the peer does not know this member";
            let error = io::Error::new(io::ErrorKind::PermissionDenied, text);
            let source = Some(Arc::new(error));
            return Err(TransportError::Unreachable { peer: slot.member, cause: source });
        }
        Ok(())
    }

    /// Registers the member on the network.
    fn register(&self) -> Result<(), TransportError> {
        let mut slots = self.shared.network.slots.write();
        if slots.contains_key(&self.slot.member) {
            return Err(self.listen_error(io::ErrorKind::AddrInUse.into()));
        }
        slots.insert(self.slot.member, Arc::clone(&self.slot));
        Ok(())
    }

    fn unregister(&self) {
        let mut slots = self.shared.network.slots.write();
        if slots.get(&self.slot.member).is_some_and(|slot| Arc::ptr_eq(slot, &self.slot)) {
            slots.remove(&self.slot.member);
        }
    }

    fn listen_error(&self, source: io::Error) -> TransportError {
        let address = format!("hub member {}", self.slot.member);
        TransportError::Listen { address, cause: Arc::new(source) }
    }
}

impl Transport for HubTransport {
    /// Fails with [`TransportError::Listen`] while an earlier run of the member has not stopped.
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        if self.stopped.load(Ordering::SeqCst) {
            return Err(TransportError::Stopped);
        }
        if self.started.swap(true, Ordering::SeqCst) {
            return Err(TransportError::AlreadyStarted);
        }
        *self.slot.inbox.lock() = Some(Arc::clone(&inbox));
        self.slot.running.store(true, Ordering::SeqCst);
        if let Err(error) = self.register() {
            self.slot.close();
            return Err(error);
        }
        let network = Arc::clone(&self.shared.network);
        let slot = Arc::clone(&self.slot);
        let name = format!("quorate-hub-{}", self.slot.member);
        let body = move || network.run(&slot, inbox.as_ref());
        self.slot.threads.spawn(name, THREAD_COUNT_MAX, body).map_err(|error| {
            self.stop();
            self.listen_error(error)
        })
    }

    fn send(&self, to: MemberId, message: Bytes) {
        let shared = &*self.shared;
        let counters = &shared.network.counters;
        counters.sent.add(1);
        if size(&message) > shared.config.message_size_max.bytes() {
            counters.refused_too_large.add(1);
            return;
        }
        let slot = if self.is_running() { self.find(to) } else { None };
        let Some(slot) = slot else {
            counters.dropped_away.add(1);
            return;
        };
        if self.check_heard_by(&slot).is_err() {
            return;
        }
        let letter = Envelope { peer: self.slot.member, message };
        if shared.faulty.load(Ordering::Relaxed) {
            shared.send_with_faults(&slot, letter);
        } else {
            shared.network.deliver(&slot, letter);
        }
    }

    fn open_bulk(
        &self,
        to: MemberId,
        header: Bytes,
        size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        if !self.is_running() {
            return Err(TransportError::Stopped);
        }
        let away = |source| TransportError::Unreachable { peer: to, cause: source };
        let slot = self.find(to).ok_or_else(|| away(None))?;
        self.check_heard_by(&slot)?;
        let bulk = |detail| TransportError::Bulk { peer: to, detail };
        if size(&header) > self.shared.config.message_size_max.bytes() {
            return Err(bulk(format!("the header of {} bytes is too long", header.len())));
        }
        check_announced(size_max, self.shared.config.bulk_size_max).map_err(bulk)?;
        let from = self.slot.member;
        let pipe = Arc::new(Pipe::new(from, to));
        if !self.slot.add_pipe(&pipe) {
            return Err(TransportError::Stopped);
        }
        // Checked after the pipe is registered: a concurrent change is either seen here or breaks
        // the pipe.
        let listed = slot.add_pipe(&pipe);
        let known = self.slot.knows(to) && slot.knows(from);
        if !listed || !known || self.shared.is_cut_either_way(from, to) {
            return Err(away(None));
        }
        let inbox = slot.inbox.lock().clone().ok_or_else(|| away(None))?;
        let mut source = PipeSource::new(Arc::clone(&pipe));
        let sink = PipeSink::new(Arc::clone(&pipe), size_max);
        let name = format!("quorate-hub-{to}-bulk");
        let receiver = Arc::clone(&slot);
        let number = self.shared.streams.fetch_add(1, Ordering::Relaxed);
        let body = move || {
            let older = Arc::clone(&pipe);
            let end = move || older.break_off("the sender opened a newer stream");
            let Some(_turn) = receiver.turns.claim(from, number, end) else { return };
            let verdict = inbox.bulk(from, header, &mut source);
            pipe.respond(verdict_of(verdict, &mut source));
        };
        let spawned = slot.threads.spawn(name, THREAD_COUNT_MAX, body);
        spawned.map_err(|error| away(Some(Arc::new(error))))?;
        Ok(Box::new(sink))
    }

    fn set_peers(&self, peers: &[PeerAddress]) {
        let named = peers.iter().map(|peer| peer.member).collect();
        self.shared.network.set_peers(&self.slot, named);
    }

    fn introduce(&self, to: Option<MemberId>, address: &str, request: Bytes) {
        let hub = Hub { shared: Arc::clone(&self.shared) };
        hub.contact_member(&self.slot, to, address, request);
    }

    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        Hub { shared: Arc::clone(&self.shared) }.contact(address, request, timeout)
    }

    /// See [`Transport::stop`]; when called from within an [`Inbox`] call, it does not wait for
    /// that call.
    fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
        self.unregister();
        let forgotten = self.slot.close();
        self.shared.network.counters.dropped_away.add(forgotten);
        self.slot.threads.join();
    }
}

impl Drop for HubTransport {
    fn drop(&mut self) {
        self.stop();
    }
}

impl HubConfig {
    /// Checks every field.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidConfig`] with the first field that is outside its range.
    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), TransportError> {
        let invalid = |field, found: String, expected| {
            Err(TransportError::InvalidConfig { field, found, expected })
        };
        let message_size = self.message_size_max;
        if message_size.bytes() == 0 || message_size > MESSAGE_SIZE_MAX {
            return invalid("message_size_max", message_size.to_string(), "1 B to 33 MiB");
        }
        if self.queue_count_max == 0 {
            return invalid("queue_count_max", "0".to_owned(), "at least 1");
        }
        if self.queue_size_max < message_size {
            let found = self.queue_size_max.to_string();
            return invalid("queue_size_max", found, "at least message_size_max");
        }
        Ok(())
    }
}

impl Default for HubConfig {
    fn default() -> Self {
        Self {
            seed: 0,
            message_size_max: MESSAGE_SIZE_MAX,
            queue_count_max: QUEUE_COUNT_MAX,
            queue_size_max: QUEUE_SIZE_MAX,
            bulk_size_max: BULK_SIZE_MAX,
        }
    }
}

/// One delivering thread per member, and for each of a hundred peers one bulk stream and one that
/// waits for its turn. Threads that send or handle requests of unknown peers leave the group at
/// once.
const THREAD_COUNT_MAX: usize = 1 + 2 * 100;
