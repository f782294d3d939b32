//! Aims faults at the moments that matter. One at a random time would mostly find a process idle,
//! or in its most frequent call.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Weak;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_kv_api::LeaseTimeToLiveRequest;
use tokio::sync::oneshot;
use tokio::task;

use super::executor::{self, ProcessId, SIMULATION, now};
use super::local::run_local;
use super::summary::Occurrence;
use super::{machines, names, platform};
use crate::sim::secs;

#[derive(Default)]
struct AimState {
    /// How often each kind of call has returned.
    counts: BTreeMap<(String, u32), u64>,
    traps: Vec<CallTrap>,
    replicas_spared_until: Duration,
    rights: BTreeMap<ProcessId, HeldRights>,
    /// In the order of their grants.
    leases: Vec<GrantedLease>,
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

struct CallTrap {
    needs_holder: bool,
    fault: oneshot::Sender<CaughtCaller>,
}

pub(super) struct CaughtCaller {
    pub(super) machine: usize,
    /// The time to live of a right that it holds, if the fault has asked for a holder.
    pub(super) holds_for: Duration,
}

#[derive(Default)]
struct HeldRights {
    /// The times to live and the ends of its leases, and of the last key that it has put with one.
    ends: BTreeMap<Option<i64>, [Duration; 2]>,
    claims: Vec<(Duration, Weak<AtomicU32>)>,
    /// The last tasks that have taken a right.
    tasks: VecDeque<task::Id>,
}

run_local! {
    static STATE: RefCell<AimState>;
}

/// Waits until a process is about to get the result of a call.
pub(super) async fn catch(needs_holder: bool) -> Option<CaughtCaller> {
    let (fault, sprung) = oneshot::channel();
    STATE.with_borrow_mut(|state| state.traps.push(CallTrap { needs_holder, fault }));
    executor::timeout(TRAP_TIMEOUT, sprung).await?.ok()
}

/// Returns whether a fault comes before the process gets the result of this call. Each kind of call
/// is hit equally often, however rare it is, and one of Quorate's own tasks more seldom.
pub(super) fn springs_trap(
    process: ProcessId,
    call: &str,
    variant: u32,
    is_of_service: bool,
) -> bool {
    if !machines::is_running(process)
        || executor::is_paused(process)
        || !machines::is_of_service(process.machine)
    {
        return false;
    }
    let task = task::try_id();
    STATE.with_borrow_mut(|state| {
        let kinds = state.counts.len() as u64 + 1;
        let count = state.counts.entry((kind_of(call), variant)).or_default();
        *count += if is_of_service { 1 } else { 4 };
        // So a trap waits for about a second.
        let ppm = (now().as_micros() as u64 / (*count * kinds)).min(500_000);
        state.traps.retain(|trap| !trap.fault.is_closed());
        if state.traps.is_empty() || !executor::with_process(SIMULATION, |it| it.random.chance(ppm))
        {
            return false;
        }
        let is_outsider = state.is_outsider(process.machine);
        let rights = state.rights.entry(process).or_default();
        // A stall matters most between a look and an action, in the task that holds the right.
        let is_holder = is_of_service && task.is_none_or(|it| rights.tasks.contains(&it));
        let is_write = ["put ", "delete ", "lease "].iter().any(|it| call.contains(it));
        let share = 1_000_000 / if is_holder { 1 } else { 4 } / if is_write { 3 } else { 1 };
        let share = share / if is_outsider { 16 } else { 1 };
        let held = rights
            .draw()
            .filter(|_| executor::with_process(SIMULATION, |it| it.random.chance(share)));
        let is_spared =
            now() < state.replicas_spared_until && machines::replica(process.machine).is_some();
        let held = held.filter(|_| !is_spared);
        let fitting = state.traps.iter().position(|trap| !trap.needs_holder || held.is_some());
        let Some(trap) = fitting.map(|it| state.traps.remove(it)) else { return false };
        let holds_for = held.filter(|_| trap.needs_holder).unwrap_or_default();
        trap.fault.send(CaughtCaller { machine: process.machine, holds_for }).is_ok()
    })
}

/// Lets no further replica stall for some time, because rights expire only while there is a quorum.
pub(super) fn spare_replicas(time: Duration) {
    STATE.with_borrow_mut(|it| {
        it.replicas_spared_until = it.replicas_spared_until.max(now() + time)
    });
}

pub(super) fn spares_replicas() -> bool {
    STATE.with_borrow(|state| now() < state.replicas_spared_until)
}

pub(super) fn note_grant(lease: GrantedLease) {
    STATE.with_borrow_mut(|state| state.leases.push(lease));
}

/// Returns the oldest lease that still has keys.
pub(super) fn oldest_lease() -> Option<GrantedLease> {
    STATE.with_borrow(|state| first_with_keys(state.leases.iter()))
}

fn first_with_keys<'a>(leases: impl Iterator<Item = &'a GrantedLease>) -> Option<GrantedLease> {
    let reader = machines::replica(platform::leader()?)?.reader()?;
    leases.copied().find(|lease| {
        let request = LeaseTimeToLiveRequest { id: lease.id, keys: true };
        let found = reader.time_to_live(&request, quorate_types::Instant::ZERO);
        found.is_ok_and(|found| !found.keys.is_empty())
    })
}

pub(super) fn note_claim(process: ProcessId, timeout: Duration, endings: Weak<AtomicU32>) {
    STATE.with_borrow_mut(|state| {
        let claims = &mut state.rights_taken_by(process).claims;
        claims.retain(|(_, claim)| claim.strong_count() > 0);
        claims.push((timeout, endings));
    });
}

/// Notes the time to live of a lease or else of a key. Zero ends it.
pub(super) fn note_renewal(process: ProcessId, lease: Option<i64>, ttl: Duration) {
    STATE.with_borrow_mut(|state| {
        let ends = &mut state.rights_taken_by(process).ends;
        if has_expired_lease(ends) {
            Occurrence::LostLease.note();
        }
        ends.insert(lease, [ttl, now().saturating_add(ttl)]);
        ends.retain(|_, [_, end]| now() < *end);
    });
}

fn has_expired_lease(ends: &BTreeMap<Option<i64>, [Duration; 2]>) -> bool {
    ends.iter().any(|(lease, [_, end])| lease.is_some() && *end < now())
}

/// Notes when the claims of a process expire that is killed now.
pub(super) fn note_crash(process: ProcessId) {
    STATE.with_borrow_mut(|state| {
        let claims = state.rights.get(&process).into_iter().flat_map(HeldRights::held_claims);
        let ends = claims.map(|timeout| now().saturating_add(timeout));
        state.claim_expiry = ends.chain(state.claim_expiry).min();
    });
}

/// Notes the leases and claims that have expired, although no call of their holders shows it.
pub(super) fn note_expired_rights() {
    STATE.with_borrow(|state| {
        if state.claim_expiry.is_some_and(|expiry| expiry < now()) {
            Occurrence::LostClaim.note();
        }
        for (process, rights) in &state.rights {
            if has_expired_lease(&rights.ends) && machines::is_running(*process) {
                Occurrence::LostLease.note();
            }
        }
    });
}

impl AimState {
    /// Returns whether a machine is a client of etcd whose last lease has no keys. It most likely
    /// holds no right: it has lost a campaign, or given its former lease up.
    fn is_outsider(&self, machine: usize) -> bool {
        let last = || self.leases.iter().rfind(|lease| lease.holder == machine);
        names::has_etcd() && first_with_keys(last().into_iter()).is_none()
    }

    fn rights_taken_by(&mut self, process: ProcessId) -> &mut HeldRights {
        let rights = self.rights.entry(process).or_default();
        if let Some(task) = task::try_id().filter(|it| !rights.tasks.contains(it)) {
            rights.tasks.truncate(TASKS_MAX - 1);
            rights.tasks.push_front(task);
        }
        rights
    }
}

impl HeldRights {
    /// Returns the timeouts of the claims that have not ended.
    fn held_claims(&self) -> impl Iterator<Item = Duration> {
        let is_held = |endings: &Weak<AtomicU32>| {
            endings.upgrade().is_some_and(|count| count.load(Ordering::SeqCst) == 0)
        };
        let held = self.claims.iter().filter(move |(_, endings)| is_held(endings));
        held.map(|(timeout, _)| *timeout)
    }

    /// Returns one of their times to live.
    fn draw(&self) -> Option<Duration> {
        let claims = self.held_claims();
        let others = self.ends.values().filter(|[_, end]| now() < *end).map(|[ttl, _]| *ttl);
        let mut times =
            Vec::from_iter(claims.chain(others).chain(leases_of_etcd().unwrap_or_default()));
        times.retain(|time| *time <= RIGHT_TIME_MAX);
        times.sort();
        times.dedup();
        // The longest outlasts the others, too.
        times.extend(times.last().copied());
        times
            .get(executor::with_process(SIMULATION, |it| it.random.index(times.len().max(1))))
            .copied()
    }
}

/// Returns the times to live of all leases. A client of etcd may use one that another has got.
fn leases_of_etcd() -> Option<Vec<Duration>> {
    let reader = machines::replica(platform::leader().filter(|_| names::has_etcd())?)?.reader()?;
    let time = quorate_types::Instant::ZERO;
    let leases = reader.leases(time).leases.into_iter();
    let found = leases.flat_map(|it| {
        reader.time_to_live(&LeaseTimeToLiveRequest { id: it.id, keys: false }, time)
    });
    Some(found.map(|it| secs(it.granted_ttl.unsigned_abs())).collect())
}

/// Returns the first words of a call, without ids and values.
fn kind_of(call: &str) -> String {
    let head = call.split(['=', '{', '?']).next().unwrap_or_default();
    let words = head.split([' ', '/', ':']).filter(|it| !it.contains(|c: char| c.is_ascii_digit()));
    words.take(5).collect()
}

const TRAP_TIMEOUT: Duration = secs(10);
const TASKS_MAX: usize = 256;

/// No stall outlasts a longer lease or claim.
const RIGHT_TIME_MAX: Duration = secs(600);
