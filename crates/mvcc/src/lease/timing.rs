//! Expiry times of leases by one member's clock, and the resulting proposals of the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_kv_api::{Command, LeaseCheckpoint, LeaseCheckpointRequest, LeaseExpireRequest};
use quorate_types::{Instant, LogIndex, Term};

use crate::lease::record::Lease;

/// The largest number of leases that one tick checks for a checkpoint. They form one command of at
/// most about 40 KiB.
const CHECKPOINTS_MAX: usize = 1000;

/// Into how many parts checkpoints divide a time to live after a restart or an election.
const CHECKPOINTS_PER_TTL: u64 = 8;

/// Timing settings of a [`Lessor`](crate::Lessor). Changes apply to leases granted or renewed
/// later, and to all leases after the next change of leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LessorTiming {
    /// Extra time for a lease after the first change of leadership since its renewal, because it
    /// could not be renewed without a leader. Default 1 s; any value is allowed.
    pub election_timeout: Duration,
    /// The interval at which the leader records the remaining time of leases that live longer than
    /// this. Default 5 min. Zero disables checkpoints, so that leases get their full time again
    /// on a member that restarts.
    pub checkpoint_interval: Duration,
    /// The time after which the leader proposes an expiry again if the lease still exists. Default
    /// 3 s; zero proposes it at every tick.
    pub retry_interval: Duration,
    /// The largest number of expiries proposed in one tick. Default 2000, which is about 40 KiB of
    /// log; with 0, no lease expires.
    pub expiries_max: usize,
}

impl Default for LessorTiming {
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_secs(1),
            checkpoint_interval: Duration::from_secs(5 * 60),
            retry_interval: Duration::from_secs(3),
            expiries_max: 2000,
        }
    }
}

impl LessorTiming {
    /// Returns the interval of checkpoints after a restart or an election. More of these may
    /// follow, and a member that restarts counts from the last checkpoint.
    fn frequent_interval(&self, lease: &Lease) -> Duration {
        let seconds = (lease.granted_ttl.unsigned_abs() / CHECKPOINTS_PER_TTL).max(1);
        self.checkpoint_interval.min(Duration::from_secs(seconds))
    }
}

/// The kind of objects with a time to live.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TtlKind {
    Leases,
    /// Nodes of the v2 store. Their ids are the indexes of the changes that set their time to live.
    Nodes,
}

/// All leases with their expiry times.
#[derive(Debug)]
pub(crate) struct ExpirySchedule {
    subject: TtlKind,
    settings: LessorTiming,
    /// The term of the last tick; `None` if there was none since all leases were replaced.
    term: Option<Term>,
    /// The term of the last tick, if this member has led at it.
    led_term: Option<Term>,
    leases: BTreeMap<i64, TimedLease>,
    /// The leases without a stamp.
    unstamped: BTreeSet<i64>,
    /// `LeaseStamp::propose_at` of all leases with a stamp.
    expiries: BTreeSet<(Instant, i64)>,
    /// `LeaseStamp::checkpoint_at` of all leases that have one.
    checkpoints: BTreeSet<(Instant, i64)>,
}

#[derive(Debug)]
struct TimedLease {
    lease: Lease,
    stamp: Option<LeaseStamp>,
    /// Whether a new term has restarted its time since its last renewal.
    is_extended: bool,
    /// When it ends without any extension, unless it was renewed since this member leads.
    plain_expiry: Option<Instant>,
}

impl TimedLease {
    fn new(lease: Lease) -> Self {
        Self { lease, stamp: None, is_extended: false, plain_expiry: None }
    }
}

/// The times of a lease, set by the first tick after its grant or renewal.
#[derive(Clone, Copy, Debug)]
struct LeaseStamp {
    expiry: Instant,
    /// When to propose the expiry: at `expiry`, and again later if the lease still exists.
    propose_at: Instant,
    /// When to record the remaining time next.
    checkpoint_at: Option<Instant>,
    checkpoint_interval: Duration,
}

impl ExpirySchedule {
    pub(crate) fn new(subject: TtlKind, leases: impl Iterator<Item = (i64, Lease)>) -> Self {
        let mut timing = Self {
            subject,
            settings: LessorTiming::default(),
            term: None,
            led_term: None,
            leases: BTreeMap::new(),
            unstamped: BTreeSet::new(),
            expiries: BTreeSet::new(),
            checkpoints: BTreeSet::new(),
        };
        timing.replace(leases);
        timing
    }

    pub(crate) fn count(&self) -> usize {
        self.leases.len()
    }

    pub(crate) fn configure(&mut self, settings: LessorTiming) {
        self.settings = settings;
    }

    /// Replaces all leases; the new ones have no stamp.
    pub(crate) fn replace(&mut self, leases: impl Iterator<Item = (i64, Lease)>) {
        self.term = None;
        self.leases = leases.map(|(id, lease)| (id, TimedLease::new(lease))).collect();
        self.unstamped = self.leases.keys().copied().collect();
        self.expiries.clear();
        self.checkpoints.clear();
    }

    /// Adds a lease, or updates it after a renewal or checkpoint.
    pub(crate) fn set(&mut self, id: i64, lease: Lease) {
        match self.leases.get_mut(&id) {
            // A checkpoint contains what is already known here, so the stamp stays.
            Some(timed) if timed.lease.renewed_at == lease.renewed_at => timed.lease = lease,
            _ => {
                self.remove(id);
                self.leases.insert(id, TimedLease::new(lease));
                self.unstamped.insert(id);
            }
        }
    }

    pub(crate) fn remove(&mut self, id: i64) {
        let Some(timed) = self.leases.remove(&id) else { return };
        match timed.stamp {
            None => {
                self.unstamped.remove(&id);
            }
            Some(stamp) => {
                self.expiries.remove(&(stamp.propose_at, id));
                if let Some(at) = stamp.checkpoint_at {
                    self.checkpoints.remove(&(at, id));
                }
            }
        }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M87, M97, M307))]
    pub(crate) fn tick(&mut self, now: Instant, term: Term, leads: bool) -> Vec<Command> {
        if self.term != Some(term) {
            self.extend(now);
            self.term = Some(term);
        } else {
            self.stamp_new(now);
        }
        let stamped = self.expiries.len();
        let all = self.leases.len();
        assert!(stamped == all, "{stamped} of {all} leases have an end");
        let led_term = std::mem::replace(&mut self.led_term, leads.then_some(term));
        if !leads {
            return Vec::new();
        }
        if led_term != self.led_term {
            for timed in self.leases.values_mut() {
                timed.plain_expiry = Some(now + timed.lease.time_to_live());
            }
        }
        let mut commands = self.expire(now);
        commands.extend(self.checkpoint(now));
        commands
    }

    /// Returns the commands that record this member's time as leader for the leases that were not
    /// renewed in it. Each start extends those, so a series of short runs would never end them.
    pub(crate) fn at_close(&self, now: Instant) -> Vec<Command> {
        let of_nodes = self.subject == TtlKind::Nodes;
        let mut commands = Vec::new();
        let mut checkpoints = Vec::new();
        for (&id, TimedLease { lease, plain_expiry, .. }) in &self.leases {
            let Some(expiry) = self.led_term.and(*plain_expiry) else { continue };
            let renewed_at = lease.renewed_at.get();
            let left = expiry.saturating_since(now);
            let remaining_ttl = -1 - left.as_millis() as i64;
            let recorded = Lease { remaining_ttl: Some(remaining_ttl), ..*lease };
            if left.is_zero() && commands.len() < self.settings.expiries_max {
                commands.push(LeaseExpireRequest { id, renewed_at, of_node: of_nodes }.into());
            } else if recorded.time_to_live() < lease.time_to_live() {
                checkpoints.push(LeaseCheckpoint { id, remaining_ttl, renewed_at });
            }
        }
        for some in checkpoints.chunks(CHECKPOINTS_MAX) {
            commands.push(LeaseCheckpointRequest { checkpoints: some.to_vec(), of_nodes }.into());
        }
        commands
    }

    /// Proposes no expiry of a lease before its granted time has passed again.
    pub(crate) fn postpone(&mut self, id: i64, now: Instant) {
        if let Some(TimedLease { lease, stamp: Some(stamp), .. }) = self.leases.get_mut(&id) {
            let granted = Lease { remaining_ttl: None, ..*lease }.time_to_live();
            self.expiries.remove(&(stamp.propose_at, id));
            stamp.propose_at = stamp.propose_at.max(now + granted);
            self.expiries.insert((stamp.propose_at, id));
        }
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        if !self.unstamped.is_empty() {
            return Some(Instant::ZERO);
        }
        let firsts = [self.expiries.first(), self.checkpoints.first()];
        firsts.into_iter().flatten().map(|(at, _)| *at).min()
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M102))]
    pub(crate) fn remaining(&self, id: i64, lease: &Lease, now: Instant) -> Duration {
        let timed = self.leases.get(&id);
        let timed = timed.filter(|timed| timed.lease.renewed_at == lease.renewed_at);
        match timed.and_then(|timed| timed.stamp) {
            Some(stamp) => stamp.expiry.saturating_since(now),
            None => lease.time_to_live(),
        }
    }

    pub(crate) fn left(&self, id: i64, now: Instant) -> Option<Duration> {
        let timed = self.leases.get(&id)?;
        Some(self.remaining(id, &timed.lease, now))
    }

    /// Returns the expiry time, the index of the last renewal and the id of each lease. The index
    /// orders the leases that got their time from the same tick.
    pub(crate) fn expiries(&self, now: Instant) -> Vec<(Instant, LogIndex, i64)> {
        let expiry = |timed: &TimedLease| match timed.stamp {
            Some(stamp) => stamp.expiry,
            None => now + timed.lease.time_to_live(),
        };
        self.leases.iter().map(|(id, timed)| (expiry(timed), timed.lease.renewed_at, *id)).collect()
    }

    /// Sets the stamp of all leases without one.
    fn stamp_new(&mut self, now: Instant) {
        while let Some(id) = self.unstamped.pop_first() {
            if let Some(timed) = self.leases.get_mut(&id) {
                let interval = self.settings.checkpoint_interval;
                let stamp = LeaseStamp::new(interval, now, timed.lease.time_to_live());
                timed.stamp = Some(stamp);
                self.expiries.insert((stamp.propose_at, id));
                self.checkpoints.extend(stamp.checkpoint_at.map(|at| (at, id)));
            }
        }
    }

    /// Restarts the time of leases, because they could not be renewed without a leader. Each
    /// renewal earns that once, or frequent elections would keep a lease forever.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M344))]
    fn extend(&mut self, now: Instant) {
        self.unstamped.clear();
        let mut expiries = Vec::with_capacity(self.leases.len());
        let mut checkpoints = Vec::new();
        for (&id, timed) in &mut self.leases {
            let time_to_live = timed.lease.time_to_live();
            let extended = time_to_live.saturating_add(self.settings.election_timeout);
            let stamp = match timed.stamp {
                Some(stamp) if timed.is_extended => stamp,
                _ => LeaseStamp::new(self.settings.frequent_interval(&timed.lease), now, extended),
            };
            timed.is_extended = self.term.is_some();
            timed.stamp = Some(stamp);
            expiries.push((stamp.propose_at, id));
            checkpoints.extend(stamp.checkpoint_at.map(|at| (at, id)));
        }
        // Building a set from sorted rows is much faster than inserting them one by one.
        self.expiries = expiries.into_iter().collect();
        self.checkpoints = checkpoints.into_iter().collect();
    }

    /// Returns the expiries to propose.
    fn expire(&mut self, now: Instant) -> Vec<Command> {
        let mut commands = Vec::new();
        while commands.len() < self.settings.expiries_max {
            let Some(id) = pop_due(&mut self.expiries, now) else { break };
            if let Some(TimedLease { lease, stamp: Some(stamp), .. }) = self.leases.get_mut(&id) {
                assert!(stamp.expiry <= now, "lease {id} lives until {:?}", stamp.expiry);
                stamp.propose_at = now + self.settings.retry_interval;
                let renewed_at = lease.renewed_at.get();
                let of_node = self.subject == TtlKind::Nodes;
                let request = LeaseExpireRequest { id, renewed_at, of_node };
                commands.push((stamp.propose_at, request));
            }
        }
        // Reinserted after the loop, so that no lease is proposed twice in one tick.
        self.expiries.extend(commands.iter().map(|(at, request)| (*at, request.id)));
        commands.into_iter().map(|(_, request)| request.into()).collect()
    }

    /// Returns the checkpoints to propose.
    fn checkpoint(&mut self, now: Instant) -> Option<Command> {
        let of_nodes = self.subject == TtlKind::Nodes;
        let mut request = LeaseCheckpointRequest { checkpoints: Vec::new(), of_nodes };
        let mut again = Vec::new();
        for _ in 0..CHECKPOINTS_MAX {
            let Some(id) = pop_due(&mut self.checkpoints, now) else { break };
            if let Some(TimedLease { lease, stamp: Some(stamp), .. }) = self.leases.get_mut(&id) {
                let remaining = stamp.expiry.saturating_since(now);
                stamp.checkpoint_at = next_checkpoint(stamp.checkpoint_interval, now, remaining);
                again.extend(stamp.checkpoint_at.map(|at| (at, id)));
                let remaining_ttl = seconds_up(remaining);
                if remaining_ttl < lease.remaining_seconds().unwrap_or(lease.granted_ttl)
                    && lease.can_remain(remaining_ttl)
                {
                    let renewed_at = lease.renewed_at.get();
                    let checkpoint = LeaseCheckpoint { id, remaining_ttl, renewed_at };
                    request.checkpoints.push(checkpoint);
                }
            }
        }
        self.checkpoints.extend(again);
        if request.checkpoints.is_empty() { None } else { Some(request.into()) }
    }
}

impl LeaseStamp {
    /// Creates the times of a lease that expires `time_to_live` after `now`.
    fn new(checkpoint_interval: Duration, now: Instant, time_to_live: Duration) -> Self {
        let expiry = now + time_to_live;
        let checkpoint_at = next_checkpoint(checkpoint_interval, now, time_to_live);
        Self { expiry, propose_at: expiry, checkpoint_at, checkpoint_interval }
    }
}

/// Returns when the next checkpoint of a lease with this remaining time is due.
fn next_checkpoint(interval: Duration, now: Instant, remaining: Duration) -> Option<Instant> {
    (!interval.is_zero() && remaining > interval).then(|| now + interval)
}

/// Removes and returns the first lease that is due.
fn pop_due(times: &mut BTreeSet<(Instant, i64)>, now: Instant) -> Option<i64> {
    if times.first()?.0 > now {
        return None;
    }
    times.pop_first().map(|(_, id)| id)
}

/// Rounds up to whole seconds, because a checkpoint must not shorten a lease.
fn seconds_up(duration: Duration) -> i64 {
    let seconds = duration.as_secs() + u64::from(duration.subsec_nanos() > 0);
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
