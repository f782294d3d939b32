//! The rights of processes. Faults aim at their holders, and last until a right has expired.
//!
//! A right is a claim, or a lease that has the oldest leased key of a folder. Such a key is a lock
//! or a leadership. The later keys of that folder most often belong to candidates that wait.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Weak;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{LeaseTimeToLiveRequest, RangeRequest};
use quorate_mvcc::Reader;
use tokio::task;

use super::executor::{self, ProcessId, SIMULATION, now};
use super::local::run_local;
use super::summary::Occurrence;
use super::{machines, platform};
use crate::sim::secs;

#[derive(Default)]
struct RightsState {
    processes: BTreeMap<ProcessId, HeldRights>,
    /// In the order of their grants.
    grants: Vec<GrantedLease>,
    /// When the first claim of a killed process expires.
    claim_expiry: Option<Duration>,
}

#[derive(Clone, Copy)]
pub(super) struct GrantedLease {
    pub(super) id: i64,
    /// The machine that has asked for it, and the one whose client has sent that request.
    pub(super) holder: usize,
    pub(super) member: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Right {
    pub(super) holder: ProcessId,
    pub(super) ttl: Duration,
}

/// The leases that a stall may outlast.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseChoice {
    /// Only those that are rights.
    Rights,
    /// Also those of candidates, which wait or keep losing.
    All,
}

#[derive(Default)]
struct HeldRights {
    /// The leases that the process has got or renewed.
    leases: BTreeMap<i64, Expiry>,
    /// The last key that it has put with a time to live.
    expiring_key: Option<Expiry>,
    /// The timeout of each claim, and a count that rises when the claim ends.
    claims: Vec<(Duration, Weak<AtomicU32>)>,
    /// The last tasks that have taken a right.
    tasks: VecDeque<task::Id>,
}

#[derive(Clone, Copy)]
struct Expiry {
    ttl: Duration,
    end: Duration,
}

run_local! {
    static STATE: RefCell<RightsState>;
}

/// Returns the rights of the running processes of the service that a stall can outlast.
pub(super) fn held(choice: LeaseChoice) -> BTreeSet<Right> {
    let mut rights = BTreeSet::new();
    let mut leases = Vec::new();
    STATE.with_borrow(|state| {
        for (&holder, own) in &state.processes {
            if machines::is_running(holder) && machines::is_of_service(holder.machine) {
                rights.extend(own.claim_timeouts().map(|ttl| Right { holder, ttl }));
                leases.extend(own.live_leases().map(|(id, ttl)| (id, Right { holder, ttl })));
            }
        }
    });
    if choice == LeaseChoice::Rights {
        let first = first_in_a_folder(leases.iter().map(|(id, _)| *id));
        leases.retain(|(id, _)| first.contains(id));
    }
    rights.extend(leases.into_iter().map(|(_, right)| right));
    rights.retain(|right| right.ttl <= RIGHT_TIME_MAX);
    rights
}

/// Draws one of the times to live that a stall of this process can outlast.
pub(super) fn draw_ttl(process: ProcessId, choice: LeaseChoice) -> Option<Duration> {
    let mut rights = held(choice);
    rights.retain(|right| right.holder == process);
    let mut times = Vec::from_iter(rights.iter().map(|right| right.ttl));
    let key = STATE.with_borrow(|state| state.processes.get(&process)?.expiring_key);
    times.extend(key.filter(Expiry::is_ahead).map(|key| key.ttl));
    times.retain(|time| *time <= RIGHT_TIME_MAX);
    times.sort();
    times.dedup();
    // The longest outlasts the others, too.
    times.extend(times.last().copied());
    let index = executor::with_process(SIMULATION, |own| own.random.index(times.len().max(1)));
    times.get(index).copied()
}

/// Returns whether a task is among the last ones of its process that have taken a right.
pub(super) fn is_taken_by(process: ProcessId, task: task::Id) -> bool {
    STATE.with_borrow(|state| {
        state.processes.get(&process).is_some_and(|rights| rights.tasks.contains(&task))
    })
}

/// Returns the oldest lease that still has keys.
pub(super) fn oldest_lease() -> Option<GrantedLease> {
    let reader = reader_of_leader()?;
    let has_keys = |lease: &GrantedLease| !keys_of(&reader, lease.id).is_empty();
    STATE.with_borrow(|state| state.grants.iter().copied().find(has_keys))
}

pub(super) fn note_grant(lease: GrantedLease) {
    STATE.with_borrow_mut(|state| state.grants.push(lease));
}

/// Notes that a process has got or renewed a lease. A time of zero ends the lease.
pub(super) fn note_lease(process: ProcessId, id: i64, ttl: Duration) {
    STATE.with_borrow_mut(|state| {
        let rights = state.rights_taken_by(process);
        if rights.has_expired_lease() {
            Occurrence::LostLease.note();
        }
        rights.leases.insert(id, Expiry::after(ttl));
        rights.leases.retain(|_, lease| lease.is_ahead());
    });
}

pub(super) fn note_expiring_key(process: ProcessId, ttl: Duration) {
    let key = Some(Expiry::after(ttl));
    STATE.with_borrow_mut(|state| state.rights_taken_by(process).expiring_key = key);
}

pub(super) fn note_claim(process: ProcessId, timeout: Duration, endings: Weak<AtomicU32>) {
    STATE.with_borrow_mut(|state| {
        let claims = &mut state.rights_taken_by(process).claims;
        claims.retain(|(_, claim)| claim.strong_count() > 0);
        claims.push((timeout, endings));
    });
}

/// Notes when the claims of a process expire that is killed now.
pub(super) fn note_crash(process: ProcessId) {
    STATE.with_borrow_mut(|state| {
        let claims = state.processes.get(&process).into_iter().flat_map(HeldRights::claim_timeouts);
        let ends = claims.map(|timeout| now().saturating_add(timeout));
        state.claim_expiry = ends.chain(state.claim_expiry).min();
    });
}

/// Notes the leases and claims that have expired, although no call of their holders shows it.
pub(super) fn note_expired() {
    STATE.with_borrow(|state| {
        if state.claim_expiry.is_some_and(|expiry| expiry < now()) {
            Occurrence::LostClaim.note();
        }
        for (process, rights) in &state.processes {
            if rights.has_expired_lease() && machines::is_running(*process) {
                Occurrence::LostLease.note();
            }
        }
    });
}

impl RightsState {
    fn rights_taken_by(&mut self, process: ProcessId) -> &mut HeldRights {
        let rights = self.processes.entry(process).or_default();
        if let Some(task) = task::try_id().filter(|task| !rights.tasks.contains(task)) {
            rights.tasks.truncate(TASKS_MAX - 1);
            rights.tasks.push_front(task);
        }
        rights
    }
}

impl HeldRights {
    /// Returns the timeouts of the claims that have not ended.
    fn claim_timeouts(&self) -> impl Iterator<Item = Duration> {
        let is_held = |endings: &Weak<AtomicU32>| {
            endings.upgrade().is_some_and(|count| count.load(Ordering::SeqCst) == 0)
        };
        let held = self.claims.iter().filter(move |(_, endings)| is_held(endings));
        held.map(|(timeout, _)| *timeout)
    }

    /// Returns the id and the time to live of each lease that has not expired.
    fn live_leases(&self) -> impl Iterator<Item = (i64, Duration)> {
        let live = self.leases.iter().filter(|(_, lease)| lease.is_ahead());
        live.map(|(id, lease)| (*id, lease.ttl))
    }

    fn has_expired_lease(&self) -> bool {
        self.leases.values().any(|lease| lease.end < now())
    }
}

impl Expiry {
    fn after(ttl: Duration) -> Self {
        Self { ttl, end: now().saturating_add(ttl) }
    }

    fn is_ahead(&self) -> bool {
        now() < self.end
    }
}

/// Returns those of the leases that have the oldest of their keys in some folder. A folder is a key
/// up to its last slash, or the whole key if it has none.
fn first_in_a_folder(leases: impl Iterator<Item = i64>) -> BTreeSet<i64> {
    // Without a leader no lease expires.
    let Some(reader) = reader_of_leader() else { return BTreeSet::new() };
    let mut oldest = BTreeMap::<Bytes, (i64, i64)>::new();
    for lease in leases {
        for key in keys_of(&reader, lease).into_iter().take(KEYS_MAX) {
            let folder_size = key.iter().rposition(|byte| *byte == b'/').unwrap_or(key.len());
            let folder = key.slice(..folder_size);
            let Ok(found) = reader.range(&RangeRequest::key(key)) else { continue };
            for pair in &found.kvs {
                let own = (pair.create_revision, lease);
                let first = oldest.entry(folder.clone()).or_insert(own);
                *first = own.min(*first);
            }
        }
    }
    oldest.into_values().map(|(_, lease)| lease).collect()
}

fn keys_of(reader: &Reader, lease: i64) -> Vec<Bytes> {
    let request = LeaseTimeToLiveRequest { id: lease, keys: true };
    let found = reader.time_to_live(&request, quorate_types::Instant::ZERO);
    found.map(|found| found.keys).unwrap_or_default()
}

fn reader_of_leader() -> Option<Reader> {
    machines::replica(platform::leader()?)?.reader()
}

/// The keys of one lease that are compared. A session has only a few locks.
const KEYS_MAX: usize = 64;

const TASKS_MAX: usize = 256;

/// No stall outlasts a longer lease or claim.
const RIGHT_TIME_MAX: Duration = secs(600);
