//! The machines of a run, and the processes that start and end on them.

use std::cell::RefCell;
use std::future::poll_fn;
use std::path::PathBuf;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use quorate::MemoryData;
use quorate::simulation::machine::{ReplicaControl, ReplicaNote};
use tokio::sync::watch;

use super::env::{Env, ServiceResult};
use super::executor::{self, ProcessId, SIMULATION, now};
use super::local::run_local;
use super::runtime::{MainFuture, ProcessRuntime};
use super::summary::Occurrence;
use super::system::variables;
use super::transport::MemberPort;
use super::{connection, folders, journal, names, nemesis, rights, shared_ports};
use crate::sim::{millis, secs};
use crate::timeline::{MarkKind, StateKind};
use crate::violation::Violation;

pub(super) type Program = Arc<dyn Fn(Env) -> MainFuture + Send + Sync>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MachineKind {
    Replica,
    Worker,
    Server,
    Client,
    /// It runs the setup and the final check.
    Checker,
}

pub(crate) struct Machine {
    pub(super) name: String,
    pub(crate) kind: MachineKind,
    /// Its number among those of its kind.
    pub(crate) number: usize,
    pub(crate) program: Program,
    /// Whether its next process is of the new version.
    pub(super) is_updated: bool,
    /// Whether the platform restarts its process.
    pub(crate) is_wanted: bool,
    pub(crate) process: Option<Process>,
    /// Whether its process stays down until [`start`] is called.
    pub(crate) is_held: bool,
    pub(super) has_power: bool,
    /// Whether an outage keeps the platform from reaching it.
    pub(super) is_unreachable: bool,
    /// The host of its replica's address, if that is not its name.
    pub(crate) pool_address: Option<String>,
    /// The name of its replica, if that is not its own.
    pub(crate) pod_name: Option<String>,
    pub(crate) volume: Volume,
    pub(crate) disk: DiskState,
    /// `None` unless its processes run in a container with a limit.
    pub(crate) memory: Option<MachineMemory>,
    /// How its last process has ended.
    pub(super) last_end: String,
    /// The last of its processes that has returned an error.
    failed_start: Option<u64>,
    /// The errors of its processes since the last fault.
    pub(super) failure_count: u32,
    /// The last result of its readiness probe.
    pub(super) probe_result: String,
    starts: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Volume {
    pub(crate) data: MemoryData,
    pub(crate) note: ReplicaNote,
    /// Whether the operator has asked to continue from it.
    pub(crate) has_order: bool,
    /// The folder of its last process, until the next one asks for it.
    pub(crate) files: Option<PathBuf>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct DiskState {
    /// The time of an fsync beyond the usual one.
    pub(crate) delay: Duration,
    pub(crate) is_full: bool,
    pub(crate) is_stuck: bool,
}

/// The container of a machine, in bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct MachineMemory {
    pub(crate) limit: u64,
    /// What the process always needs besides the state, and what it needs for a moment.
    pub(crate) application: u64,
    pub(crate) peak: u64,
    /// The largest size of a state in the present process. Its allocator gives nothing back.
    pub(crate) heap: u64,
}

pub(crate) struct Process {
    pub(super) id: ProcessId,
    pub(super) replica: Option<ReplicaControl>,
    pub(super) port: Option<Arc<MemberPort>>,
    /// Whether the load balancer sends connections to it.
    pub(crate) is_ready: bool,
    /// When it got the signal to stop.
    pub(super) signal: watch::Sender<Option<Duration>>,
    /// Whether it has asked for that signal. If not, the signal ends it.
    pub(super) handles_signal: bool,
    began: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndCause {
    /// It has ended after the signal to stop, and nothing has hindered its shutdown.
    Shutdown,
    Exit,
    Kill,
    /// Its peers notice nothing.
    PowerLoss,
}

run_local! {
    pub(super) static MACHINES: RefCell<Vec<Machine>>;
}

/// Adds a machine that does not run yet.
pub(crate) fn add(name: String, kind: MachineKind, program: Program) {
    journal::JOURNAL.with_borrow_mut(|journal| {
        journal.timeline.names.push(name.clone());
        journal.timeline.members += 1;
    });
    let machine = Machine {
        name,
        kind,
        number: of_kind(kind).len(),
        program,
        is_updated: false,
        is_wanted: false,
        process: None,
        is_held: false,
        has_power: true,
        is_unreachable: false,
        pool_address: None,
        pod_name: None,
        volume: Volume::default(),
        disk: DiskState::default(),
        memory: None,
        last_end: String::new(),
        failed_start: None,
        failure_count: 0,
        probe_result: String::new(),
        starts: 0,
    };
    MACHINES.with_borrow_mut(|all| all.push(machine));
}

pub(crate) fn with<T>(machine: usize, work: impl FnOnce(&mut Machine) -> T) -> T {
    MACHINES.with_borrow_mut(|all| work(&mut all[machine]))
}

/// Returns `None` if the process has ended.
pub(crate) fn with_process<T>(id: ProcessId, work: impl FnOnce(&mut Process) -> T) -> Option<T> {
    let found = MACHINES.try_with(|all| {
        let mut all = all.try_borrow_mut().ok()?;
        all.get_mut(id.machine)?.process.as_mut().filter(|it| it.id == id).map(work)
    });
    found.ok().flatten()
}

pub(crate) fn select(is_meant: impl Fn(&Machine) -> bool) -> Vec<usize> {
    MACHINES.with_borrow(|all| (0..all.len()).filter(|it| is_meant(&all[*it])).collect())
}

pub(crate) fn of_kind(kind: MachineKind) -> Vec<usize> {
    select(|machine| machine.kind == kind)
}

pub(crate) fn wanted(kind: MachineKind) -> Vec<usize> {
    select(|machine| machine.kind == kind && machine.is_wanted)
}

/// Returns the machine of `name` or `name:port`.
pub(crate) fn find(address: &str) -> Option<usize> {
    let host = address.split(':').next()?;
    let is_at = |it: &Machine| match &it.pool_address {
        Some(own) => own == host && it.process.is_some(),
        None => it.name.eq_ignore_ascii_case(host),
    };
    MACHINES.with_borrow(|all| all.iter().position(is_at))
}

pub(crate) fn volume(machine: usize) -> Volume {
    with(machine, |machine| machine.volume.clone())
}

pub(crate) fn name(machine: usize) -> String {
    with(machine, |machine| machine.name.clone())
}

/// Returns the environment of the present process.
#[cfg(feature = "scenarios")]
pub(crate) fn current_env() -> Env {
    let id = executor::current();
    with(id.machine, |machine| Env::new(id, machine))
}

pub(crate) fn process(machine: usize) -> Option<ProcessId> {
    with(machine, |machine| machine.process.as_ref().map(|process| process.id))
}

pub(crate) fn replica(machine: usize) -> Option<ReplicaControl> {
    with(machine, |machine| machine.process.as_ref()?.replica.clone())
}

pub(super) fn is_client(machine: usize) -> bool {
    with(machine, |machine| machine.kind == MachineKind::Client)
}

/// Returns whether a machine suffers more faults than those of the network.
pub(super) fn is_victim(machine: usize) -> bool {
    with(machine, |machine| matches!(machine.kind, MachineKind::Replica | MachineKind::Worker))
}

/// Returns whether a machine runs the code that is tested.
pub(super) fn is_of_service(machine: usize) -> bool {
    [MachineKind::Worker, names::serving_kind()].contains(&with(machine, |machine| machine.kind))
}

pub(crate) fn is_running(id: ProcessId) -> bool {
    with_process(id, |_| ()).is_some()
}

/// Returns the name of the present process; `None` if that has ended.
pub(super) fn current_name() -> Option<String> {
    match executor::current() {
        SIMULATION => Some("the simulation".to_owned()),
        id => is_running(id).then(|| name(id.machine)),
    }
}

impl Machine {
    /// Returns whether its last process has failed, and the present one may be about to.
    pub(super) fn is_on_probation(&self) -> bool {
        let follows_failure = |it: &&Process| self.failed_start == Some(it.id.start - 1);
        self.process.iter().filter(follows_failure).any(|it| now() < it.began + PROBATION_TIME)
    }

    pub(super) fn is_ready(&self) -> bool {
        let serves = |process: &Process| process.is_ready && process.signal.borrow().is_none();
        !self.is_unreachable && self.process.as_ref().is_some_and(serves)
    }
}

/// Starts the process of a machine, unless one runs.
pub(crate) fn start(index: usize) {
    let started = with(index, |machine| {
        machine.is_wanted = true;
        machine.is_held = false;
        machine.has_power = true;
        machine.process.is_none().then_some(())?;
        machine.starts += 1;
        machine.memory = machine.memory.map(|it| MachineMemory { peak: 0, heap: 0, ..it });
        let id = ProcessId { machine: index, start: machine.starts };
        machine.process = Some(Process {
            id,
            replica: None,
            port: None,
            is_ready: ![MachineKind::Replica, names::serving_kind()].contains(&machine.kind),
            signal: watch::Sender::new(None),
            handles_signal: false,
            began: now(),
        });
        Some((id, Env::new(id, machine), machine.program.clone()))
    });
    let Some((id, env, program)) = started else { return };
    variables::preset(id, &name(index));
    if id.start > 1 {
        let text =
            if with(index, |it| it.is_updated) { "starts in the new version" } else { "starts" };
        journal::mark(index, MarkKind::Opened, text.to_owned());
    }
    journal::set_state(index, StateKind::Follower, 0);
    executor::spawn(id, run(id, program(env)));
}

async fn run(id: ProcessId, main: MainFuture) {
    let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let mut runtime = ProcessRuntime::new(main, task);
    poll_fn(|context| {
        if !is_running(id) {
            return Poll::Ready(());
        }
        if nemesis::springs_trap(id.machine) {
            // The fault comes first.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        runtime.step().map(|result| exit(id, result))
    })
    .await;
}

/// Ends a process whose main task has returned.
fn exit(id: ProcessId, result: ServiceResult) {
    let Some(began) = with_process(id, |process| process.began) else { return };
    let error = result.err().map(|error| error.to_string());
    let text = error.as_ref().map_or("ends".to_owned(), |error| format!("fails: {error}"));
    if error.is_some() && !(is_victim(id.machine) && nemesis::has_affected(began)) {
        let hint = shared_ports::explain(id).unwrap_or_default();
        let detail = format!("{} {text}{hint}", name(id.machine));
        journal::fail(Violation::new("service-error", detail));
    }
    finish(id, text, error);
}

/// Ends a process by its own will. The platform starts a replica or a worker again.
pub(super) fn finish(id: ProcessId, text: String, error: Option<String>) {
    let Some(signalled) = with_process(id, |process| *process.signal.borrow()) else { return };
    let is_restarted = is_victim(id.machine);
    with(id.machine, |machine| {
        machine.is_wanted &= is_restarted;
        machine.failed_start = error.is_some().then_some(id.start);
        machine.failure_count += u32::from(error.is_some());
    });
    journal::JOURNAL.with_borrow_mut(|journal| journal.errors.extend(error));
    if signalled.is_some() && is_of_service(id.machine) {
        Occurrence::OrderlyStop.note();
        journal::attempt(ENDS_IN_TIME, true);
    }
    let paused_until = executor::with_process(id, |process| process.paused_until);
    let is_unhindered = signalled.is_some_and(|at| paused_until <= at && now() < at + DRAIN_TIME);
    let cause = if is_unhindered { EndCause::Shutdown } else { EndCause::Exit };
    end(id.machine, cause, text, RESTART_DELAY);
}

/// Keeps the signal to stop from ending a process, and returns the channel that announces it.
pub(super) fn handle_signal(id: ProcessId) -> watch::Receiver<Option<Duration>> {
    let signal = with_process(id, |process| {
        process.handles_signal = true;
        process.signal.subscribe()
    });
    signal.unwrap_or_else(|| watch::channel(None).1)
}

/// Sends the signal to stop, and waits until the process has ended or is killed.
pub(crate) async fn stop(machine: usize) {
    let Some(id) = process(machine) else { return };
    journal::log(machine, "gets the signal to stop".to_owned());
    let is_handled = with_process(id, |process| {
        process.signal.send_modify(|at| _ = at.get_or_insert(now()));
        process.handles_signal
    });
    if is_handled != Some(true) {
        let text =
            "is ended by the signal, as it uses neither `service::signal` nor `env.shutdown`";
        return end(machine, EndCause::Shutdown, text.to_owned(), RESTART_DELAY);
    }
    executor::timeout(GRACE_PERIOD, executor::until(|| !is_running(id))).await;
    let is_paused = executor::with_process(id, |it| it.paused_until + GRACE_PERIOD > now());
    if is_running(id) {
        if !is_paused && is_of_service(machine) {
            journal::attempt(ENDS_IN_TIME, false);
        }
        let text = format!("is killed {GRACE_PERIOD:?} after the signal");
        end(machine, EndCause::Kill, text, RESTART_DELAY);
    }
}

/// Ends the process of a machine, and starts the next one after `down`.
///
/// Its tasks are dropped, and the threads of its member run to their end. Neither has an effect,
/// because the process has lost its volume and its network.
pub(crate) fn end(index: usize, cause: EndCause, text: String, down: Duration) {
    let Some(process) = with(index, |machine| machine.process.take()) else { return };
    let is_wanted = with(index, |machine| {
        machine.volume.data = machine.volume.data.after_crash();
        machine.last_end.clone_from(&text);
        machine.has_power = cause != EndCause::PowerLoss;
        machine.is_wanted
    });
    if with(index, |it| it.kind == names::serving_kind()) && down < Duration::MAX {
        folders::save(process.id);
    }
    let is_crash = matches!(cause, EndCause::Kill | EndCause::PowerLoss);
    if is_crash {
        Occurrence::Crash.note();
        rights::note_crash(process.id);
    }
    if is_wanted || process.replica.is_some() {
        journal::mark(index, if is_crash { MarkKind::Crashed } else { MarkKind::Stopped }, text);
    }
    journal::set_state(index, StateKind::Down, 0);
    connection::close_all(process.id, cause);
    process.replica.iter().for_each(ReplicaControl::kill);
    executor::pause_until(process.id, now());
    let starts = process.id.start;
    executor::spawn(SIMULATION, async move {
        executor::sleep(down).await;
        if with(index, |it| it.is_wanted && !it.is_held && it.starts == starts) {
            start(index);
        }
    });
}

/// How the addresses begin that the platform gives to one machine after the other.
pub(crate) const POOL: &str = "10.0.0.";

const ENDS_IN_TIME: &str = "a process that ended in time after `env.shutdown()`";

const PROBATION_TIME: Duration = secs(15);
const RESTART_DELAY: Duration = millis(500);

/// As in Kubernetes.
const GRACE_PERIOD: Duration = secs(30);

/// A process that has waited so long for a request may give it up.
const DRAIN_TIME: Duration = secs(5);
