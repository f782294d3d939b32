//! Aims faults at the moments that matter. One at a random time would mostly find a process idle,
//! or in its most frequent call.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task;

use super::executor::{self, ProcessId, SIMULATION, now};
use super::local::run_local;
use super::machines;
use super::rights::{self, LeaseChoice};
use crate::sim::{millis, secs};

/// Which process a stall hits, and when.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StallAim {
    /// Any holder, at once. A leader may only renew its lease, while others make all the calls.
    Idle,
    /// A holder that is about to get a result. It then acts on what it has seen.
    Result,
    /// A holder that is about to send a request. It has made all its checks by then.
    Request,
    /// Any process with a lease, before a result. A candidate may lose its lease while it waits.
    Candidate,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CallMoment {
    Request,
    Result,
}

/// A call of the store or on a socket, which a fault may interrupt.
pub(super) struct AimedCall<'a> {
    pub(super) process: ProcessId,
    pub(super) moment: CallMoment,
    pub(super) text: &'a str,
    /// Distinguishes the kinds of calls that have one text.
    pub(super) variant: u32,
    /// Whether the service makes it, and not one of Quorate's own tasks.
    pub(super) is_of_service: bool,
}

pub(super) struct CaughtCaller {
    pub(super) machine: usize,
    /// For how long it must stall; zero for other faults.
    pub(super) lasting: Duration,
}

#[derive(Default)]
struct AimState {
    /// How often each kind of call has happened.
    counts: BTreeMap<CallMoment, BTreeMap<(String, u32), u64>>,
    traps: Vec<CallTrap>,
    replicas_spared_until: Duration,
}

struct CallTrap {
    /// `None` if the fault takes any caller.
    stall: Option<WantedStall>,
    fault: oneshot::Sender<CaughtCaller>,
}

#[derive(Clone, Copy)]
struct WantedStall {
    aim: StallAim,
    /// For how long it goes on after the right has expired.
    margin: Duration,
}

run_local! {
    static STATE: RefCell<AimState>;
}

/// Waits until a process is about to get the result of a call.
pub(super) async fn catch_caller() -> Option<CaughtCaller> {
    set_trap(None).await
}

/// Returns the victim of a stall. If no call fits in time, it is a holder that makes none, or else
/// any process with a lease.
pub(super) async fn catch_holder(aim: StallAim, margin: Duration) -> Option<CaughtCaller> {
    let stall = WantedStall { aim, margin };
    if aim == StallAim::Idle
        && let Some(holder) = stall.draw_idle(LeaseChoice::Rights)
    {
        return Some(holder);
    }
    let caught = set_trap(Some(stall)).await;
    caught.or_else(|| stall.draw_idle(stall.leases())).or_else(|| stall.draw_idle(LeaseChoice::All))
}

/// Returns whether a fault interrupts this call, and for how long the process then stalls.
pub(super) fn spring_trap(call: &AimedCall<'_>) -> Option<Duration> {
    let process = call.process;
    if !machines::is_running(process)
        || executor::is_paused(process)
        || !machines::is_of_service(process.machine)
    {
        return None;
    }
    let stall_ppm = if is_spared(process) { 0 } else { call.stall_ppm() };
    let lasting = STATE.with_borrow_mut(|state| {
        let ppm = state.count(call);
        state.traps.retain(|trap| !trap.fault.is_closed());
        if !state.traps.iter().any(|trap| trap.moment() == call.moment) || !chance(ppm) {
            return None;
        }
        state.spring(call, chance(stall_ppm))
    })?;
    if call.moment == CallMoment::Request {
        // The threads of the process must not send the request before the fault has begun.
        executor::pause_until(process, now() + millis(1));
    }
    Some(lasting)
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

async fn set_trap(stall: Option<WantedStall>) -> Option<CaughtCaller> {
    let (fault, sprung) = oneshot::channel();
    STATE.with_borrow_mut(|state| state.traps.push(CallTrap { stall, fault }));
    executor::timeout(TRAP_TIMEOUT, sprung).await?.ok()
}

impl AimState {
    /// Counts a call, and returns its chance to spring a trap. Each kind of call is hit equally
    /// often, however rare it is, and one of Quorate's own tasks more seldom.
    fn count(&mut self, call: &AimedCall<'_>) -> u64 {
        let counts = self.counts.entry(call.moment).or_default();
        let kinds = counts.len() as u64 + 1;
        let count = counts.entry((kind_of(call.text), call.variant)).or_default();
        *count += if call.is_of_service { 1 } else { 4 };
        // So a trap waits for about a second.
        (now().as_micros() as u64 / (*count * kinds)).min(500_000)
    }

    /// Starts the fault of the first trap that fits the call.
    fn spring(&mut self, call: &AimedCall<'_>, may_stall: bool) -> Option<Duration> {
        for (position, trap) in self.traps.iter().enumerate() {
            let lasting = match trap.stall {
                _ if trap.moment() != call.moment => None,
                None => Some(Duration::ZERO),
                Some(stall) if may_stall => stall.draw_time(call.process),
                Some(_) => None,
            };
            if let Some(lasting) = lasting {
                let caught = CaughtCaller { machine: call.process.machine, lasting };
                return self.traps.remove(position).fault.send(caught).ok().map(|()| lasting);
            }
        }
        None
    }
}

impl AimedCall<'_> {
    /// Returns the chance that a stall takes this call. It matters most between a look and an
    /// action, in the task that holds the right.
    fn stall_ppm(&self) -> u64 {
        let has_right = task::try_id().is_none_or(|task| rights::is_taken_by(self.process, task));
        let is_write = ["put ", "delete ", "lease "].iter().any(|word| self.text.contains(word));
        let mut ppm = 1_000_000;
        if !self.is_of_service || !has_right {
            ppm /= 4;
        }
        if is_write && self.moment == CallMoment::Result {
            ppm /= 3;
        }
        ppm
    }
}

impl CallTrap {
    fn moment(&self) -> CallMoment {
        match self.stall {
            Some(WantedStall { aim: StallAim::Request, .. }) => CallMoment::Request,
            _ => CallMoment::Result,
        }
    }
}

impl WantedStall {
    /// Returns for how long this process must stall, unless it has nothing to lose.
    fn draw_time(self, process: ProcessId) -> Option<Duration> {
        Some(self.time_for(process, rights::draw_ttl(process, self.leases())?))
    }

    /// Returns any process with such a lease or with a claim, without waiting for a call.
    fn draw_idle(self, leases: LeaseChoice) -> Option<CaughtCaller> {
        let mut rights = Vec::from_iter(rights::held(leases));
        rights.retain(|right| right.ttl <= IDLE_RIGHT_TIME_MAX);
        rights.retain(|right| !executor::is_paused(right.holder) && !is_spared(right.holder));
        let index = executor::with_process(SIMULATION, |own| own.random.index(rights.len().max(1)));
        let right = rights.get(index)?;
        let lasting = self.time_for(right.holder, right.ttl);
        Some(CaughtCaller { machine: right.holder.machine, lasting })
    }

    fn leases(self) -> LeaseChoice {
        if self.aim == StallAim::Candidate { LeaseChoice::All } else { LeaseChoice::Rights }
    }

    fn time_for(self, process: ProcessId, ttl: Duration) -> Duration {
        let election = if is_replica(process) { ELECTION_TIME } else { Duration::ZERO };
        election + ttl + self.margin
    }
}

fn is_spared(process: ProcessId) -> bool {
    spares_replicas() && is_replica(process)
}

fn is_replica(process: ProcessId) -> bool {
    machines::replica(process.machine).is_some()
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

/// A stalled replica may have been the leader, and no right expires until there is a new one.
const ELECTION_TIME: Duration = secs(3);

/// An idle holder is nearly always there, so longer rights would make most seeds long.
const IDLE_RIGHT_TIME_MAX: Duration = secs(120);
