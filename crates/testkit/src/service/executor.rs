//! The virtual time of a run, and its tasks. Everything is a task: a thread of a member, the tokio
//! runtime of a process, a message in flight, a fault. Time passes only while all tasks wait.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, ThreadId};
use std::time::Duration;

use super::idle;
use super::local::run_local;
use super::system::{self, SystemInput, on_run_thread};
use crate::rng::{Purpose, Stream, nanos};

/// One start of a machine, or the simulation itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(crate) struct ProcessId {
    pub(crate) machine: usize,
    /// From 1.
    pub(super) start: u64,
}

/// The owner of the tasks that no fault affects.
pub(crate) const SIMULATION: ProcessId = ProcessId { machine: usize::MAX, start: 0 };

#[derive(Default)]
struct Executor {
    seed: u64,
    tasks: BTreeMap<u64, Task>,
    task_count: u64,
    ready: VecDeque<u64>,
    timers: BTreeSet<(Duration, u64)>,
    processes: BTreeMap<ProcessId, ProcessState>,
    /// The time of day at the start of the run.
    epoch: Duration,
}

pub(crate) type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

struct Task {
    process: ProcessId,
    /// `None` while it is polled.
    work: Option<(LocalFuture<'static, ()>, Waker)>,
    is_ready: bool,
    due: Duration,
}

/// What the tasks of a process share.
pub(crate) struct ProcessState {
    pub(crate) paused_until: Duration,
    /// How far its clocks have gone ahead within the present step.
    lead: Duration,
    /// How far its time of day is ahead.
    pub(crate) clock_offset_ms: i64,
    pub(crate) random: Stream,
}

run_local! {
    static EXECUTOR: RefCell<Executor>;
    static NOW: Cell<Duration> = Cell::new(Duration::ZERO);
    static CURRENT: Cell<ProcessId> = Cell::new(SIMULATION);
    static CURRENT_TASK: Cell<u64>;
    /// When the present task wants its next poll.
    static DUE: Cell<Duration> = Cell::new(NEVER);
}

pub(super) fn begin(seed: u64, epoch: Duration) {
    EXECUTOR.set(Executor { seed, epoch, ..Executor::default() });
}

/// Returns the time since the start of the run.
pub(crate) fn now() -> Duration {
    NOW.get()
}

/// Returns the process of the task that runs.
pub(crate) fn current() -> ProcessId {
    CURRENT.get()
}

pub(super) fn current_task() -> u64 {
    CURRENT_TASK.get()
}

/// Returns the time as the present process has it.
pub(super) fn clock() -> Duration {
    now() + with_process(current(), |process| process.lead)
}

/// Moves the clocks of the present process ahead, until it calls [`catch_up`].
pub(super) fn skip_to(time: Duration) {
    with_process(current(), |process| process.lead = process.lead.max(time - now()));
    exchange();
}

/// Pauses the present process until the others have reached its time.
pub(super) fn catch_up() {
    let lead = with_process(current(), |process| std::mem::take(&mut process.lead));
    if !lead.is_zero() {
        pause_until(current(), now() + lead);
    }
}

pub(crate) fn with_process<T>(id: ProcessId, work: impl FnOnce(&mut ProcessState) -> T) -> T {
    EXECUTOR.with_borrow_mut(|executor| work(executor.process(id)))
}

pub(super) fn is_paused(id: ProcessId) -> bool {
    with_process(id, |process| process.paused_until > now())
}

pub(crate) fn spawn(process: ProcessId, future: impl Future<Output = ()> + 'static) {
    add_task(process, Box::pin(future));
}

/// Returns the number of the new task.
pub(super) fn add_task(process: ProcessId, future: LocalFuture<'static, ()>) -> u64 {
    EXECUTOR.with_borrow_mut(|executor| {
        executor.task_count += 1;
        let number = executor.task_count;
        let waker = Arc::new(TaskWaker(thread::current().id(), number)).into();
        let task = Task { process, work: Some((future, waker)), is_ready: true, due: NEVER };
        executor.tasks.insert(number, task);
        executor.ready.push_back(number);
        number
    })
}

/// Polls the present task again after `duration` at the latest.
pub(super) fn wake_after(duration: Duration) {
    DUE.set(DUE.get().min(now().saturating_add(duration.max(STEP_MIN))));
}

/// Waits in a task of this executor, not in one of tokio.
pub(crate) async fn sleep(duration: Duration) {
    timeout(duration, std::future::pending::<()>()).await;
}

pub(crate) async fn timeout<T>(duration: Duration, future: impl Future<Output = T>) -> Option<T> {
    let until = now().saturating_add(duration);
    let mut future = pin!(future);
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Pending if now() >= until => Poll::Ready(None),
        Poll::Pending => {
            wake_after(until - now());
            Poll::Pending
        }
        ready => ready.map(Some),
    })
    .await
}

/// Waits until a condition holds, which is checked at intervals.
pub(crate) async fn until(mut holds: impl FnMut() -> bool) {
    while !holds() {
        sleep(idle::stretch(CHECK_INTERVAL)).await;
    }
}

/// Gives the layer the clocks and new random bytes of the present process. Returns whether the
/// run is disturbed.
pub(super) fn exchange() -> bool {
    let time = EXECUTOR.with_borrow(|executor| executor.epoch) + now();
    let input = with_process(current(), |process| SystemInput {
        monotonic: UPTIME + now() + process.lead,
        time_of_day: Duration::from_nanos(
            nanos(time + process.lead).saturating_add_signed(process.clock_offset_ms * 1_000_000),
        ),
        random_key: process.random.draw(),
    });
    system::begin_step(&input)
}

/// Returns the next task to poll, and makes its process the present one.
pub(super) fn next_ready() -> Option<u64> {
    let (number, process) = EXECUTOR.with_borrow_mut(Executor::next_ready)?;
    CURRENT.set(process);
    Some(number)
}

/// Polls a task of the present process from within another one.
pub(super) fn poll_within(number: u64) {
    let task = current_task();
    let due = DUE.get();
    poll(number);
    CURRENT_TASK.set(task);
    DUE.set(due);
}

pub(super) fn poll(number: u64) {
    let work = EXECUTOR.with_borrow_mut(|executor| executor.tasks.get_mut(&number)?.work.take());
    // A task that has panicked has no work.
    let Some((mut future, waker)) = work else { return };
    DUE.set(NEVER);
    CURRENT_TASK.set(number);
    exchange();
    if future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
        EXECUTOR.with_borrow_mut(|executor| {
            executor.set_due(number, NEVER);
            executor.tasks.remove(&number);
        });
    } else {
        EXECUTOR.with_borrow_mut(|it| it.set_due(number, DUE.get()).work = Some((future, waker)));
    }
}

/// Moves the time to the next timer, unless a task is ready. Returns whether one is ready then.
pub(super) fn advance() -> bool {
    EXECUTOR.with_borrow_mut(|executor| {
        if let Some(&(due, number)) = executor.timers.first().filter(|_| executor.ready.is_empty())
        {
            NOW.set(due);
            executor.set_due(number, NEVER);
            executor.wake(number);
        }
        !executor.ready.is_empty()
    })
}

/// Lets the tasks of a process stand still until a time, and wakes all of them then.
pub(super) fn pause_until(process: ProcessId, until: Duration) {
    EXECUTOR.with_borrow_mut(|executor| {
        executor.process(process).paused_until = until;
        let own = executor.tasks.iter().filter(|(_, task)| task.process == process);
        let numbers: Vec<u64> = own.map(|(number, _)| *number).collect();
        numbers.into_iter().for_each(|number| executor.wake(number));
    });
}

/// Drops the tasks of some processes.
pub(super) fn cancel(is_meant: impl Fn(ProcessId) -> bool) {
    let tasks: Vec<_> = EXECUTOR.with_borrow_mut(|Executor { tasks, timers, .. }| {
        let meant = tasks.extract_if(.., |_, task| is_meant(task.process));
        meant.inspect(|(number, task)| _ = timers.remove(&(task.due, *number))).collect()
    });
    // Their destructors may use the executor.
    drop(tasks);
}

impl Executor {
    fn process(&mut self, id: ProcessId) -> &mut ProcessState {
        self.processes.entry(id).or_insert_with(|| ProcessState {
            paused_until: Duration::ZERO,
            lead: Duration::ZERO,
            clock_offset_ms: 0,
            random: Stream::new(self.seed, Purpose::Core, id.machine as u64, id.start),
        })
    }

    fn next_ready(&mut self) -> Option<(u64, ProcessId)> {
        loop {
            let number = self.ready.pop_front()?;
            let Some(task) = self.tasks.get_mut(&number) else { continue };
            task.is_ready = false;
            let process = task.process;
            let paused_until = self.process(process).paused_until;
            if paused_until <= now() {
                return Some((number, process));
            }
            self.set_due(number, paused_until);
        }
    }

    fn wake(&mut self, number: u64) {
        if let Some(task) = self.tasks.get_mut(&number).filter(|task| !task.is_ready) {
            task.is_ready = true;
            self.ready.push_back(number);
        }
    }

    fn set_due(&mut self, number: u64, due: Duration) -> &mut Task {
        let task = self.tasks.get_mut(&number).expect("only a task has a timer");
        let due = due.min(NEVER);
        if task.due != due {
            self.timers.remove(&(task.due, number));
            self.timers.extend((due < NEVER).then_some((due, number)));
            task.due = due;
        }
        task
    }
}

struct TaskWaker(ThreadId, u64);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        // A waker may have leaked to another run, or may outlive its own.
        on_run_thread(|| {
            if self.0 == thread::current().id() {
                let _ended = EXECUTOR.try_with(|executor| executor.borrow_mut().wake(self.1));
            }
        });
    }
}

/// No run lasts a century.
const NEVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The monotonic clock at the start, so that code can subtract from it.
const UPTIME: Duration = Duration::from_secs(365 * 86_400);

/// A wait always lets time pass, because code may wait until a deadline is in the past.
const STEP_MIN: Duration = Duration::from_micros(1);

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
