//! The rights of processes: their claims, and their leases that have keys. Such a key is a lock, a
//! leadership or a registration. Faults aim at the holders, and last until a right has expired.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Weak;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_kv_api::LeaseTimeToLiveRequest;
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

/// Returns the processes of the service that hold a right, each with its longest time to live.
pub(super) fn holders() -> Vec<(ProcessId, Duration)> {
    STATE.with_borrow(|state| {
        let mut holders = Vec::new();
        for (process, rights) in &state.processes {
            if machines::is_running(*process)
                && machines::is_of_service(process.machine)
                && let Some(ttl) = rights.longest_right()
            {
                holders.push((*process, ttl));
            }
        }
        holders
    })
}

/// Draws one of the times to live that a stall of this process can outlast.
///
/// A lease without keys counts only while no process holds a right. Otherwise most stalls would
/// hit the candidates that keep losing, and not their leader.
pub(super) fn draw_ttl(process: ProcessId) -> Option<Duration> {
    let counts_empty_leases = holders().is_empty();
    let mut times = Vec::new();
    STATE.with_borrow(|state| {
        let Some(rights) = state.processes.get(&process) else { return };
        times.extend(rights.claim_timeouts());
        times.extend(rights.expiring_key.filter(Expiry::is_ahead).map(|key| key.ttl));
        let leases = rights.live_leases().filter(|(id, _)| counts_empty_leases || has_keys(*id));
        times.extend(leases.map(|(_, ttl)| ttl));
    });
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
    STATE.with_borrow(|state| state.grants.iter().copied().find(|lease| has_keys(lease.id)))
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
    /// Returns the longest time to live of a right that a stall can outlast.
    fn longest_right(&self) -> Option<Duration> {
        let leases = self.live_leases().filter(|(id, _)| has_keys(*id)).map(|(_, ttl)| ttl);
        self.claim_timeouts().chain(leases).filter(|ttl| *ttl <= RIGHT_TIME_MAX).max()
    }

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

/// Returns whether a lease has keys at the leader. Without a leader it could not expire anyway.
fn has_keys(id: i64) -> bool {
    let leader = platform::leader().and_then(machines::replica);
    let Some(reader) = leader.and_then(|replica| replica.reader()) else { return false };
    let request = LeaseTimeToLiveRequest { id, keys: true };
    let found = reader.time_to_live(&request, quorate_types::Instant::ZERO);
    found.is_ok_and(|found| !found.keys.is_empty())
}

const TASKS_MAX: usize = 256;

/// No stall outlasts a longer lease or claim.
const RIGHT_TIME_MAX: Duration = secs(600);
