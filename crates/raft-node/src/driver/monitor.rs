//! Collects metrics of a member's threads, and reports unusual events.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use quorate_runtime::clock::Clock;
use quorate_runtime::relay::WakeRelay;
use quorate_runtime::signal::Signal;
use quorate_types::lineage::Lineage;
use quorate_types::{Instant, MemberId, SnapshotPart};

use super::logger::{Logger, TimeSpent};
use super::metrics::{LiveMetrics, TransferMeter};
use super::sync::Mutex;
use crate::core::{MemberResources, Observations, RoleChange};

/// The monitor of a member; clones share everything.
#[derive(Clone)]
pub(super) struct Monitor {
    /// When the member first knew a leader.
    first_led: Arc<OnceLock<Instant>>,
    pub(super) clock: Clock,
    pub(super) metrics: Arc<LiveMetrics>,
    pub(super) logger: Arc<Logger>,
    /// Whether this member is a quorum by itself.
    pub(super) decides_alone: Arc<AtomicBool>,
    pub(super) relay: Arc<WakeRelay>,
    /// See [`Core::serves_reads_at_once`](crate::core::Core::serves_reads_at_once).
    pub(super) serves_reads_at_once: Arc<AtomicBool>,
    /// Until when the same holds for lease reads, in nanoseconds.
    pub(super) lease_end: Arc<AtomicU64>,
    /// Signals that wait for a change of the member's role or leader.
    pub(super) role_waiters: Arc<SignalList>,
    /// Signals that wait for a change of the leader, the membership or the health report.
    pub(super) cluster_waiters: Arc<SignalList>,
    /// The resources in the last health report.
    pub(super) resources: Arc<Mutex<Vec<MemberResources>>>,
    /// What the core has seen of the other members.
    pub(super) observations: Arc<Mutex<Observations>>,
    /// The eras of the committed entries.
    pub(super) lineage: Arc<Mutex<Lineage>>,
    /// The duration of the last log sync.
    pub(super) last_sync: Arc<Mutex<Duration>>,
    /// Samples in order of time.
    samples: Arc<Mutex<VecDeque<WorkTime>>>,
    /// The time of the next sample in nanoseconds.
    next_sample: Arc<AtomicU64>,
    /// Since when the member has known no leader, in nanoseconds; [`LED`] while it knows one.
    leaderless_since: Arc<AtomicU64>,
}

/// Signals to fire once, if they still exist then.
#[derive(Default)]
pub(super) struct SignalList(Mutex<Vec<Weak<Signal>>>);

impl SignalList {
    pub(super) fn add(&self, signal: &Arc<Signal>) {
        let mut waiting = self.0.lock();
        waiting.retain(|known| known.strong_count() > 0);
        waiting.push(Arc::downgrade(signal));
    }

    pub(super) fn fire(&self) {
        let waiting = std::mem::take(&mut *self.0.lock());
        waiting.iter().filter_map(Weak::upgrade).for_each(|signal| signal.fire());
    }
}

/// A caller's request and its start time.
pub(super) struct CallStart {
    pub(super) what: &'static str,
    /// The caller owns its span, because closing one calls the subscriber, which may block.
    pub(super) span: std::sync::Weak<tracing::Span>,
    pub(super) at: Instant,
    /// False for the member's own work.
    pub(super) has_caller: bool,
}

impl CallStart {
    pub(super) fn new(what: &'static str, at: Instant) -> Self {
        Self { what, span: Weak::new(), at, has_caller: true }
    }
}

/// The time that a member had spent in log syncs and state changes up to `at`, in nanoseconds.
#[derive(Clone, Copy, Default)]
struct WorkTime {
    at: Instant,
    syncing: u64,
    applying: u64,
}

impl Monitor {
    pub(super) fn new(clock: Clock, member: MemberId, slow_request: Duration) -> Self {
        let decides_alone = Arc::<AtomicBool>::default();
        let logger = Arc::new(Logger::new(member, slow_request));
        Self {
            clock,
            first_led: Arc::default(),
            metrics: Arc::default(),
            // A lone voter calls wakers directly: no peer waits for it, and the switch of threads
            // would be a large part of its latency.
            relay: WakeRelay::bypassed_while(decides_alone.clone()),
            decides_alone,
            serves_reads_at_once: Arc::default(),
            lease_end: Arc::default(),
            logger,
            role_waiters: Arc::default(),
            cluster_waiters: Arc::default(),
            observations: Arc::default(),
            resources: Arc::default(),
            lineage: Arc::default(),
            last_sync: Arc::default(),
            samples: Arc::default(),
            next_sample: Arc::default(),
            leaderless_since: Arc::new(AtomicU64::new(clock.now().as_nanos())),
        }
    }

    fn effort(&self, at: Instant) -> WorkTime {
        let syncing = self.metrics.log_syncs.nanos();
        let applying = self.metrics.applies.nanos();
        WorkTime { at, syncing, applying }
    }

    /// Records from time to time how busy the member is, to find out later why a request was slow.
    /// A request itself records only its start.
    pub(super) fn sample(&self, now: Instant) {
        if now.as_nanos() < self.next_sample.load(Ordering::Relaxed) {
            return;
        }
        self.next_sample.store((now + SAMPLE_INTERVAL).as_nanos(), Ordering::Relaxed);
        let mut samples = self.samples.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(self.effort(now));
    }

    /// Records the end of a command.
    pub(super) fn command_ended(&self, begun: &CallStart, has_succeeded: bool, now: Instant) {
        if has_succeeded {
            self.metrics.commands.add(now.saturating_since(begun.at));
            self.metrics.count_success(begun.what);
        } else {
            self.metrics.requests_failed.fetch_add(1, Ordering::Relaxed);
        }
        self.look_at(begun, now);
    }

    /// Records that a read may be served.
    pub(super) fn read_permitted(&self, begun: &CallStart, now: Instant) {
        self.metrics.reads.add(now.saturating_since(begun.at));
        self.metrics.count_success(begun.what);
        self.look_at(begun, now);
    }

    fn look_at(&self, begun: &CallStart, now: Instant) {
        let total = now.saturating_since(begun.at);
        // A request from before the first leader has waited for the start of the cluster. The
        // lack of a leader is reported once, and not with each request.
        let had_leader = || {
            self.first_led.get().is_some_and(|at| *at <= begun.at)
                && self.leaderless_for().is_none()
        };
        if self.logger.is_slow(total) && begun.has_caller && had_leader() {
            let before = self.effort_before(begun.at);
            let after = self.effort(now);
            let since = |nanos: u64, before: u64| Duration::from_nanos(nanos - before).min(total);
            let syncing = since(after.syncing, before.syncing);
            let applying = since(after.applying, before.applying);
            self.logger.slow_request(begun, &TimeSpent { total, syncing, applying }, now);
        }
    }

    /// Returns the last sample up to `at`, or else the oldest one.
    fn effort_before(&self, at: Instant) -> WorkTime {
        let samples = self.samples.lock();
        let later = samples.partition_point(|sample| sample.at <= at);
        samples.get(later.saturating_sub(1)).copied().unwrap_or_default()
    }

    /// Records a log sync of `size` bytes that started at `begun`.
    pub(super) fn synced(&self, begun: Instant, size: u64) {
        let now = self.clock.now();
        let took = now.saturating_since(begun);
        *self.last_sync.lock() = took;
        self.metrics.log_syncs.add(took);
        self.metrics.log_written.fetch_add(size, Ordering::Relaxed);
        self.logger.sync(took, size, now);
    }

    /// Records a state change by `entries` log entries that started at `begun`.
    pub(super) fn applied(&self, begun: Instant, entries: usize) {
        let now = self.clock.now();
        let took = now.saturating_since(begun);
        self.metrics.applies.add(took);
        self.logger.apply(took, entries, now);
    }

    /// Returns how long the member has known no leader; `None` while it knows one.
    pub(super) fn leaderless_for(&self) -> Option<Duration> {
        let since = self.leaderless_since.load(Ordering::Relaxed);
        (since != LED).then(|| self.clock.now().saturating_since(Instant::from_nanos(since)))
    }

    pub(super) fn role_changed(&self, change: &RoleChange) {
        if change.leader.is_some() {
            self.leaderless_since.store(LED, Ordering::Relaxed);
        } else if self.leaderless_since.load(Ordering::Relaxed) == LED {
            self.leaderless_since.store(self.clock.now().as_nanos(), Ordering::Relaxed);
        }
        if change.leader.is_some() {
            self.first_led.get_or_init(|| self.clock.now());
            self.metrics.leader_changes.fetch_add(1, Ordering::Relaxed);
        }
        self.logger.role(change);
        self.role_waiters.fire();
    }

    /// Records the start of a snapshot stream to or from a peer, of which `held` was transferred
    /// earlier. `transit` is that of the earlier stream, if it broke.
    pub(super) fn stream_begun(
        &self,
        transit: Option<TransferMeter>,
        (peer, is_outgoing): (MemberId, bool),
        held: SnapshotPart,
        size_max: Option<u64>,
    ) -> TransferMeter {
        self.logger.snapshot_begun(peer, is_outgoing, held.size);
        let begin = || self.metrics.begin_snapshot(peer, is_outgoing, size_max);
        let transit = transit.unwrap_or_else(begin);
        if held.blocks > 0 {
            transit.go_on_after(held.size);
        }
        transit
    }
}

/// Stands for a time and means that the member knows a leader.
const LED: u64 = u64::MAX;

/// The time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Enough for requests that wait as long as usual.
const SAMPLES_MAX: usize = 256;
