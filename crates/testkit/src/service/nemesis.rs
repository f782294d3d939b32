//! Carries out the faults of a plan.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::time::Duration;

use tokio::sync::oneshot;

use super::aim::{self, StallAim};
use super::executor::{self, SIMULATION, now, sleep};
use super::journal::{self, JOURNAL};
use super::links::{self, LINKS, Links};
use super::local::run_local;
use super::machines::{self, EndCause, MachineKind, name};
use super::plan::{FaultAction, PlannedFault, Victim};
use super::{mishaps, outage, platform};
use crate::rng::nanos;
use crate::sim::{millis, secs};
use crate::timeline::FaultSpan;

#[derive(Default)]
struct FaultState {
    has_begun: bool,
    unfinished: usize,
    stalls: usize,
    /// When the latest fault has ended.
    last_end: Option<Duration>,
    /// Whether the clients may end.
    is_over: bool,
    /// Since when all machines are back and ready.
    healed_at: Option<Duration>,
    /// The faults that wait for a busy process, each with the steps that it lets pass.
    traps: Vec<(u8, oneshot::Sender<usize>)>,
}

run_local! {
    static STATE: RefCell<FaultState>;
}

pub(crate) fn schedule(fault: PlannedFault) {
    STATE.with_borrow_mut(|state| state.unfinished += 1);
    executor::spawn(SIMULATION, async move {
        sleep(millis(fault.at_ms.into())).await;
        carry_out(fault.action, millis(fault.lasting_ms.into())).await;
        STATE.with_borrow_mut(|state| state.unfinished -= 1);
    });
}

pub(crate) fn has_finished() -> bool {
    STATE.with_borrow(|state| state.unfinished == 0)
}

/// Returns whether a fault is on or still to come, or a machine has not recovered.
pub(super) fn is_disturbing() -> bool {
    !has_finished() || outage::missing().is_some() || !platform::unready().is_empty()
}

pub(super) fn declare_over() {
    STATE.with_borrow_mut(|state| state.is_over = true);
    JOURNAL.with_borrow_mut(|journal| journal.timeline.healed = Some(nanos(now())));
}

/// Notes that no fault excuses the error of a process that starts from now on.
pub(super) fn declare_healed() {
    STATE.with_borrow_mut(|state| _ = state.healed_at.get_or_insert(now()));
}

pub(super) fn are_faults_over() -> bool {
    STATE.with_borrow(|state| state.is_over)
}

/// Returns whether a fault may be the cause if a process fails that began at this time.
pub(super) fn has_affected(began: Duration) -> bool {
    STATE.with_borrow(|state| state.has_begun && state.healed_at.is_none_or(|at| began <= at))
}

/// Returns whether a fault has waited for this step of a machine.
pub(super) fn springs_trap(machine: usize) -> bool {
    STATE.with_borrow_mut(|state| {
        let Some((steps, _)) = state.traps.last_mut().filter(|_| victims().contains(&machine))
        else {
            return false;
        };
        let is_due = std::mem::replace(steps, steps.saturating_sub(1)) == 0;
        state.traps.pop_if(|_| is_due).is_some_and(|(_, fault)| fault.send(machine).is_ok())
    })
}

/// Shows a fault in the timeline while `work` runs.
pub(crate) async fn during(text: String, work: impl Future<Output = ()>) {
    let position = open_span(text);
    work.await;
    close_span(position);
}

/// Shows a fault in the timeline from now on, and returns its position there.
pub(super) fn open_span(text: String) -> usize {
    STATE.with_borrow_mut(|state| state.has_begun = true);
    JOURNAL.with_borrow_mut(|journal| {
        journal.timeline.faults.push(FaultSpan { from: nanos(now()), to: None, text });
        journal.timeline.faults.len() - 1
    })
}

pub(super) fn close_span(position: usize) {
    STATE.with_borrow_mut(|state| state.last_end = Some(now()));
    JOURNAL.with_borrow_mut(|journal| journal.timeline.faults[position].to = Some(nanos(now())));
}

pub(crate) async fn carry_out(action: FaultAction, lasting: Duration) {
    let last = |text: String| during(format!("{text} for {lasting:?}"), sleep(lasting));
    match action {
        FaultAction::Kill(victim) => {
            last(crash(choose(victim).await, EndCause::Kill, lasting)).await
        }
        FaultAction::PowerLoss(victim) => {
            last(crash(choose(victim).await, EndCause::PowerLoss, lasting)).await;
        }
        FaultAction::PowerLossOfAll => {
            victims().into_iter().for_each(|it| drop(crash(it, EndCause::PowerLoss, lasting)));
            last("all replicas and workers lose power".to_owned()).await;
        }
        FaultAction::Restart(victim) => {
            let machine = choose(victim).await;
            during(format!("{} is restarted", name(machine)), machines::stop(machine)).await;
        }
        FaultAction::Pause(Victim::Holder(nth)) => {
            stall(FaultAction::Pause, &PAUSE_AIMS, nth, lasting).await
        }
        FaultAction::Isolate(Victim::Holder(nth)) => {
            stall(FaultAction::Isolate, &ISOLATION_AIMS, nth, lasting).await
        }
        FaultAction::Pause(victim) => {
            let Some(process) = machines::process(choose(victim).await) else { return };
            let earlier = executor::with_process(process, |process| process.paused_until);
            executor::pause_until(process, earlier.max(now() + lasting));
            journal::note_pause(process.machine, lasting);
            last(format!("{} is paused", name(process.machine))).await;
        }
        FaultAction::Isolate(victim) => {
            let machine = choose(victim).await;
            cut(&[machine], &victims(), false, lasting);
            last(format!("{} is cut off from the replicas and workers", name(machine))).await;
        }
        FaultAction::Partition { sides, is_one_way } => {
            last(partition(sides, is_one_way, lasting)).await
        }
        FaultAction::Delay { ms } => {
            LINKS.with_borrow_mut(|links| links.delay_max += millis(ms.into()));
            last(format!("packets take up to {ms} ms longer")).await;
            LINKS.with_borrow_mut(|links| links.delay_max -= millis(ms.into()));
        }
        FaultAction::Loss { percent } => {
            let text = format!("{percent} % of the packets are lost");
            raise(|links| &mut links.lost_ppm, percent, last(text)).await;
        }
        FaultAction::Resets { percent } => {
            let text = format!("{percent} % of the packets reset their connection");
            raise(|links| &mut links.reset_ppm, percent, last(text)).await;
        }
        FaultAction::SlowDisk { victim, ms } => {
            let machine = choose_replica(victim);
            machines::with(machine, |machine| machine.disk.delay += millis(ms.into()));
            last(format!("the fsyncs of {} take up to {ms} ms", name(machine))).await;
            machines::with(machine, |machine| machine.disk.delay -= millis(ms.into()));
        }
        FaultAction::ClockOffset { victim, ms } => {
            let Some(process) = machines::process(choose(victim).await) else { return };
            executor::with_process(process, |process| process.clock_offset_ms += i64::from(ms));
            last(format!("the clock of {} is off by {ms:+} ms", name(process.machine))).await;
            executor::with_process(process, |process| process.clock_offset_ms -= i64::from(ms));
        }
        _ => disturb_surroundings(action, lasting).await,
    }
}

/// Carries out a fault of the platform, of the store or of calls.
async fn disturb_surroundings(action: FaultAction, lasting: Duration) {
    match action {
        FaultAction::Wipe(victim) => platform::wipe(|| choose_replica(victim), lasting).await,
        FaultAction::Scale { replicas } => platform::scale(replicas).await,
        FaultAction::Rollout => platform::roll_out(false, None, lasting).await,
        FaultAction::Deploy { has_new_volumes, undone_after } => {
            platform::roll_out(has_new_volumes, undone_after, lasting).await
        }
        FaultAction::Mishap { kind, percent, server } => {
            if let Some(text) = mishaps::begin(kind, percent, server, lasting) {
                during(format!("{text} for {lasting:?}"), sleep(lasting)).await;
            }
        }
        FaultAction::Compact => compact(lasting).await,
        FaultAction::DiskFailure { victim, operation } => {
            fail_disk(choose_replica(victim), operation, lasting).await;
        }
        _ => journal::escape("has a plan with an episode"),
    }
}

/// Pauses or isolates a process until a right that it holds has expired, and for `margin` more.
async fn stall(action: fn(Victim) -> FaultAction, aims: &[StallAim], nth: u8, margin: Duration) {
    let aim = aims[usize::from(nth) % aims.len()];
    STATE.with_borrow_mut(|state| state.stalls += 1);
    let (machine, lasting) = match aim::catch_holder(aim, margin).await {
        Some(caught) => (caught.machine, caught.lasting),
        None if aim::spares_replicas() => return STATE.with_borrow_mut(|state| state.stalls -= 1),
        None => (choose(Victim::Caller(nth)).await, margin),
    };
    if machines::replica(machine).is_some() {
        aim::spare_replicas(lasting);
    }
    if let Some(position) = victims().iter().position(|it| *it == machine) {
        Box::pin(carry_out(action(Victim::Nth(position as u8)), lasting)).await;
    }
    STATE.with_borrow_mut(|state| state.stalls -= 1);
}

/// Returns whether the faults have ended whose length no plan knows.
pub(super) fn are_stalls_over() -> bool {
    STATE.with_borrow(|state| state.stalls == 0)
}

/// Waits until the latest fault has had time to take effect. A paused process makes its mistake
/// only when it runs again, and a delayed write does harm only when it arrives.
pub(super) async fn await_aftermath() {
    if let Some(end) = STATE.with_borrow(|state| state.last_end) {
        sleep((end + AFTERMATH_TIME).saturating_sub(now())).await;
    }
}

async fn fail_disk(machine: usize, operation: u8, lasting: Duration) {
    let data = machines::volume(machine).data;
    let (log, engine) = data.stores();
    match operation {
        0 => log.fail_next_write(ErrorKind::Other),
        1 => log.fail_next_sync(ErrorKind::Other),
        2 => engine.fail_next_write(ErrorKind::Other),
        _ => engine.fail_next_flush(ErrorKind::Other),
    }
    during(format!("the disk of {} fails once", name(machine)), sleep(lasting)).await;
    let data = machines::volume(machine).data;
    data.stores().0.forget_failures();
    data.stores().1.forget_failures();
}

/// Returns the replicas and workers that should run.
pub(super) fn victims() -> Vec<usize> {
    [MachineKind::Replica, MachineKind::Worker].into_iter().flat_map(machines::wanted).collect()
}

async fn choose(victim: Victim) -> usize {
    if let Victim::Caller(_) = victim
        && let Some(caught) = aim::catch_caller().await
    {
        return caught.machine;
    }
    if let Victim::Busy(steps) | Victim::Caller(steps) = victim {
        let (sender, sprung) = oneshot::channel();
        STATE.with_borrow_mut(|state| state.traps.push((steps, sender)));
        if let Some(Ok(machine)) = executor::timeout(TRAP_TIMEOUT, sprung).await {
            return machine;
        }
    }
    choose_among(&victims(), victim)
}

fn choose_replica(victim: Victim) -> usize {
    choose_among(&machines::wanted(MachineKind::Replica), victim)
}

fn choose_among(machines: &[usize], victim: Victim) -> usize {
    match victim {
        Victim::Leader => platform::leader().unwrap_or(machines[0]),
        Victim::Nth(number)
        | Victim::Busy(number)
        | Victim::Caller(number)
        | Victim::Holder(number) => machines[usize::from(number) % machines.len()],
    }
}

fn crash(machine: usize, cause: EndCause, down: Duration) -> String {
    let text = if cause == EndCause::Kill { "is killed" } else { "loses power" };
    machines::end(machine, cause, text.to_owned(), down);
    format!("{} {text}, and is down", name(machine))
}

fn partition(sides: u32, is_one_way: bool, lasting: Duration) -> String {
    let is_sender = |machine: &usize| sides >> (machine % 32) & 1 == 0;
    let (from, to): &(Vec<_>, Vec<_>) =
        &machines::select(|_| true).into_iter().partition(is_sender);
    cut(from, to, is_one_way, lasting);
    let [from, to] = [from, to].map(|side| {
        let running = side.iter().copied().filter(|it| machines::with(*it, |it| it.is_wanted));
        running.map(name).collect::<Vec<_>>().join(" ")
    });
    format!("links are cut: [{from}] {} [{to}]", if is_one_way { "->" } else { "<->" })
}

pub(crate) fn cut(from: &[usize], to: &[usize], is_one_way: bool, lasting: Duration) {
    for (&from, &to) in from.iter().flat_map(|from| to.iter().map(move |to| (from, to))) {
        links::cut(from, to, lasting);
        if !is_one_way {
            links::cut(to, from, lasting);
        }
    }
}

async fn raise(chance: fn(&mut Links) -> &mut u64, percent: u8, time: impl Future<Output = ()>) {
    let ppm = u64::from(percent) * 10_000;
    LINKS.with_borrow_mut(|links| *chance(links) += ppm);
    time.await;
    LINKS.with_borrow_mut(|links| *chance(links) -= ppm);
}

async fn compact(lasting: Duration) {
    let compactions = async {
        for _ in 0..=lasting.as_secs() {
            let leader = platform::leader();
            let leader = leader.and_then(|it| machines::process(it).zip(machines::replica(it)));
            if let Some((process, replica)) = leader {
                executor::spawn(process, async move {
                    if let Some((member, status)) = replica.operator().zip(replica.status()) {
                        let _refused = member.compact(status.revision).await;
                    }
                });
            }
            sleep(secs(1)).await;
        }
    };
    during(format!("all history is compacted every second for {lasting:?}"), compactions).await;
}

const PAUSE_AIMS: [StallAim; 4] =
    [StallAim::Idle, StallAim::Candidate, StallAim::Request, StallAim::Result];

/// A process that goes on running would notice that its request is held back.
const ISOLATION_AIMS: [StallAim; 3] = [StallAim::Idle, StallAim::Candidate, StallAim::Result];

/// Enough for a process to connect again and to make a few calls.
const AFTERMATH_TIME: Duration = secs(2);

/// For how long a fault waits for a busy process.
const TRAP_TIMEOUT: Duration = secs(3);
