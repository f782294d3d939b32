//! Aims faults at the moments that matter. One at a random time would mostly find a process idle,
//! or in its most frequent call.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task;

use super::executor::{self, ProcessId, SIMULATION, now};
use super::local::run_local;
use super::{machines, rights};
use crate::sim::secs;

#[derive(Default)]
struct AimState {
    /// How often each kind of call has returned.
    counts: BTreeMap<(String, u32), u64>,
    traps: Vec<CallTrap>,
    replicas_spared_until: Duration,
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

run_local! {
    static STATE: RefCell<AimState>;
}

/// Waits until a process is about to get the result of a call.
pub(super) async fn catch_caller() -> Option<CaughtCaller> {
    set_trap(false).await
}

/// Waits until the holder of a right is about to get the result of a call. If none is caught in
/// time, it returns any holder, because a leader may do nothing but renew its lease.
pub(super) async fn catch_holder() -> Option<CaughtCaller> {
    if let Some(caught) = set_trap(true).await {
        return Some(caught);
    }
    let mut holders = rights::holders();
    holders.retain(|(process, _)| !executor::is_paused(*process) && !is_spared(*process));
    if holders.is_empty() {
        return None;
    }
    let index = executor::with_process(SIMULATION, |own| own.random.index(holders.len()));
    let (process, holds_for) = holders[index];
    Some(CaughtCaller { machine: process.machine, holds_for })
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
    let is_spared = is_spared(process);
    STATE.with_borrow_mut(|state| {
        let kinds = state.counts.len() as u64 + 1;
        let count = state.counts.entry((kind_of(call), variant)).or_default();
        *count += if is_of_service { 1 } else { 4 };
        // So a trap waits for about a second.
        let ppm = (now().as_micros() as u64 / (*count * kinds)).min(500_000);
        state.traps.retain(|trap| !trap.fault.is_closed());
        if state.traps.is_empty() || !chance(ppm) {
            return false;
        }
        // A stall matters most between a look and an action, in the task that holds the right.
        let is_holder = is_of_service && task.is_none_or(|task| rights::is_taken_by(process, task));
        let is_write = ["put ", "delete ", "lease "].iter().any(|word| call.contains(word));
        let share = 1_000_000 / if is_holder { 1 } else { 4 } / if is_write { 3 } else { 1 };
        let held = rights::draw_ttl(process).filter(|_| chance(share) && !is_spared);
        let fitting = state.traps.iter().position(|trap| !trap.needs_holder || held.is_some());
        let Some(trap) = fitting.map(|position| state.traps.remove(position)) else { return false };
        let holds_for = held.filter(|_| trap.needs_holder).unwrap_or_default();
        trap.fault.send(CaughtCaller { machine: process.machine, holds_for }).is_ok()
    })
}

/// Lets no further replica stall for some time, because rights expire only while there is a quorum.
pub(super) fn spare_replicas(time: Duration) {
    STATE.with_borrow_mut(|state| {
        state.replicas_spared_until = state.replicas_spared_until.max(now() + time)
    });
}

pub(super) fn spares_replicas() -> bool {
    STATE.with_borrow(|state| now() < state.replicas_spared_until)
}

async fn set_trap(needs_holder: bool) -> Option<CaughtCaller> {
    let (fault, sprung) = oneshot::channel();
    STATE.with_borrow_mut(|state| state.traps.push(CallTrap { needs_holder, fault }));
    executor::timeout(TRAP_TIMEOUT, sprung).await?.ok()
}

fn is_spared(process: ProcessId) -> bool {
    spares_replicas() && machines::replica(process.machine).is_some()
}

fn chance(ppm: u64) -> bool {
    executor::with_process(SIMULATION, |own| own.random.chance(ppm))
}

/// Returns the first words of a call, without ids and values.
fn kind_of(call: &str) -> String {
    let head = call.split(['=', '{', '?']).next().unwrap_or_default();
    let words = head.split([' ', '/', ':']).filter(|it| !it.contains(|c: char| c.is_ascii_digit()));
    words.take(5).collect()
}

const TRAP_TIMEOUT: Duration = secs(10);
