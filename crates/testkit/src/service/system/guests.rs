//! The threads that a service starts, called guests. Each has a coroutine in the executor, runs
//! only within a turn of that, and blocks by blocking it.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use quorate::simulation::machine::set_observer;
use tracing::dispatcher::{self, DefaultGuard, Dispatch};

use super::calls::{CallResult, Errno};
use super::{IS_GUEST, Order, direct, on_run_thread};
use crate::service::executor::{self, ProcessId, clock, current};
use crate::service::store_calls::CallObserver;
use crate::service::{exits, journal, machines, run, threads};
use crate::sim::{millis, secs};

struct GuestThread {
    process: ProcessId,
    /// Its `pthread_t`, and its address in the layer.
    id: i64,
    handle: u64,
    /// The end of its present wait, if the main thread may skip to that.
    due: Option<Duration>,
    /// The calls that it has made since its process ended.
    late_calls: u32,
    has_panicked: bool,
    awaits_input: bool,
    joiner: Option<Waker>,
}

struct FutexWaiter {
    address: i64,
    process: ProcessId,
    waker: Waker,
}

/// Of all runs.
static ABANDONED: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// By the number of the task.
    static GUESTS: RefCell<BTreeMap<u64, GuestThread>> = RefCell::default();
    /// In the order of their arrival.
    static WAITERS: RefCell<BTreeMap<u64, FutexWaiter>> = RefCell::default();
    /// Grows whenever a thread begins or ends a wait.
    static PROGRESS: Cell<u64> = const { Cell::new(0) };
    /// Whether the main thread of the process waits for its guests.
    static IS_HURRIED: Cell<bool> = const { Cell::new(false) };
    /// This one belongs to a guest.
    static SUBSCRIPTION: OnceCell<DefaultGuard> = const { OnceCell::new() };
}

pub(super) fn start(id: i64, handle: u64) {
    if ABANDONED.load(Ordering::Relaxed) > ABANDONED_MAX {
        journal::escape(LEAKS);
    }
    let process = current();
    let task = threads::spawn_for_service(process, move || {
        await_processor();
        direct(Order::Resume, [handle, 0, 0, 0]);
        let ended = GUESTS.with_borrow_mut(|all| all.remove(&executor::current_task()));
        ended.and_then(|it| it.joiner).into_iter().for_each(Waker::wake);
    });
    let guest = GuestThread {
        process,
        id,
        handle,
        due: None,
        late_calls: 0,
        has_panicked: false,
        awaits_input: false,
        joiner: None,
    };
    GUESTS.with_borrow_mut(|all| all.insert(task, guest));
}

/// Prepares the calling thread. It must not use `thread::current`, which `std` sets afterwards.
pub(super) fn enter() {
    IS_GUEST.set(true);
    set_observer(&CallObserver);
    run::adopt_thread(|text| {
        exits::on_panic(text);
        on_run_thread(|| with_own(|guest| guest.has_panicked = true));
    });
    let subscriber = on_run_thread(|| dispatcher::get_default(Dispatch::clone));
    let guard = dispatcher::set_default(&subscriber);
    SUBSCRIPTION.with(|cell| drop(cell.set(guard)));
}

/// Ends the guests that would wait for ever. Their memory is lost.
pub(in crate::service) fn abandon_all() {
    ABANDONED.fetch_add(GUESTS.with_borrow(BTreeMap::len), Ordering::Relaxed);
    GUESTS.take().into_values().for_each(|it| _ = direct(Order::Abandon, [it.handle, 0, 0, 0]));
}

/// Returns a further line for a report about code that makes no progress.
pub(super) fn hint() -> Option<&'static str> {
    (ABANDONED.load(Ordering::Relaxed) > 0).then_some(MAY_LACK_POOL)
}

/// Returns whether the present task is the coroutine of a guest.
pub(in crate::service) fn is_calling() -> bool {
    on_run_thread(|| with_own(|_| ()).is_some())
}

pub(super) fn sleep(time: Option<Duration>) -> CallResult<()> {
    if !is_calling() {
        return if is_alive() { Err(SLEEPS.into()) } else { Ok(()) };
    }
    let time = time.map(|time| time + draw_delay());
    wait(time, true, |_| if is_alive() { Poll::Pending } else { Poll::Ready(()) });
    // The error makes `thread::sleep` panic, which frees a thread with an endless loop.
    let is_endless = count_late_call() > LATE_CALLS_MAX / 2;
    match with_own(|guest| is_endless && !guest.has_panicked) {
        Some(true) => Err(Errno::Invalid.into()),
        _ => Ok(()),
    }
}

pub(super) fn join(id: i64) -> CallResult<()> {
    let has_ended = |waker: &Waker| {
        GUESTS.with_borrow_mut(|all| {
            let Some(guest) = all.values_mut().find(|it| it.id == id) else {
                return Poll::Ready(());
            };
            guest.joiner = Some(waker.clone());
            Poll::Pending
        })
    };
    let ended = if is_calling() { wait(None, false, has_ended) } else { hurry(None, has_ended) };
    Ok(ended.ok_or(BLOCKS)?)
}

/// Returns 1 if only a thread outside the run can end the wait.
pub(super) fn wait_for_futex(address: i64, timeout: Option<Duration>) -> CallResult {
    count_late_call();
    let number = note_progress();
    let waiter = FutexWaiter { address, process: current(), waker: Waker::noop().clone() };
    WAITERS.with_borrow_mut(|all| all.insert(number, waiter));
    let was_alive = is_alive();
    let is_woken = |waker: &Waker| {
        WAITERS.with_borrow_mut(|all| match all.get_mut(&number) {
            // A run that another one has disturbed has missed a wake-up.
            Some(waiter) if was_alive == is_alive() => {
                waiter.waker.clone_from(waker);
                Poll::Pending
            }
            _ => Poll::Ready(()),
        })
    };
    let deadline = timeout.map(|it| clock().saturating_add(it));
    let woken =
        if is_calling() { wait(timeout, false, is_woken) } else { hurry(deadline, is_woken) };
    WAITERS.with_borrow_mut(|all| all.remove(&number));
    await_processor();
    match (woken, deadline) {
        (Some(()), _) => Ok(0),
        (None, None) => Ok(1),
        (None, Some(deadline)) if clock() >= deadline => Err(Errno::TimedOut.into()),
        (None, _) => Err(BLOCKS.into()),
    }
}

pub(super) fn wake_futex(address: i64, count: usize) -> CallResult {
    let woken = WAITERS.with_borrow_mut(|all| {
        Vec::from_iter(all.extract_if(.., |_, it| it.address == address).take(count))
    });
    woken.iter().for_each(|(_, it)| it.waker.wake_by_ref());
    if woken.iter().any(|(_, it)| it.process != current()) && is_alive() {
        journal::escape(SHARES_THREAD);
    }
    Ok(woken.len() as i64)
}

/// Waits for descriptors, which only a guest can do. Returns `None` after the timeout.
pub(super) fn wait_for_input<T>(
    timeout: Option<Duration>,
    poll: impl FnMut(&Waker) -> Poll<T>,
) -> CallResult<Option<T>> {
    match timeout {
        Some(Duration::ZERO) => Ok(None),
        _ if is_calling() => {
            with_own(|guest| guest.awaits_input = true);
            let result = wait(timeout, false, poll);
            with_own(|guest| guest.awaits_input = false);
            Ok(result)
        }
        _ => Err(BLOCKS_ON_SOCKET.into()),
    }
}

/// Counts a call of a guest whose process has ended. It may run to its end, because destructors
/// may wait for it, but it stops here if it has no end.
pub(super) fn count_late_call() -> u32 {
    let count = with_own(|guest| {
        guest.late_calls += u32::from(!is_alive());
        guest.late_calls
    });
    if count > Some(LATE_CALLS_MAX) {
        threads::block_on(pending::<()>());
    }
    count.unwrap_or(0)
}

/// Blocks the present guest. Returns `None` after the timeout.
fn wait<T>(
    timeout: Option<Duration>,
    is_sleep: bool,
    mut poll: impl FnMut(&Waker) -> Poll<T>,
) -> Option<T> {
    let deadline = timeout.map(|it| clock().saturating_add(it));
    let result = threads::block_on(poll_fn(|context| {
        // For a process that has ended, time passes only while a destructor waits.
        let deadline = deadline.filter(|_| is_alive() || IS_HURRIED.get());
        let may_skip = is_sleep
            || !is_alive()
            || timeout <= Some(SHORT_WAIT)
            || (IS_HURRIED.get() && !awaits_network());
        with_own(|guest| guest.due = deadline.filter(|_| may_skip));
        match (poll(context.waker()), deadline) {
            (Poll::Pending, Some(deadline)) if clock() >= deadline => Poll::Ready(None),
            (Poll::Pending, Some(deadline)) => {
                executor::wake_after(deadline - executor::now());
                Poll::Pending
            }
            (polled, _) => polled.map(Some),
        }
    }));
    with_own(|guest| guest.due = None);
    note_progress();
    result
}

/// Runs the guests while the main thread of their process waits. Nothing else can run within a
/// step of tokio, so the clock of the process goes ahead, and it pauses for that time later.
fn hurry(deadline: Option<Duration>, mut poll: impl FnMut(&Waker) -> Poll<()>) -> Option<()> {
    let own = || {
        GUESTS.with_borrow(|all| {
            let own = all.iter().filter(|(_, it)| it.process == current());
            Vec::from_iter(own.map(|(task, it)| (*task, it.due)))
        })
    };
    let mut is_over = || poll(Waker::noop()).is_ready();
    if own().is_empty() || threads::is_coroutine() {
        return is_over().then_some(());
    }
    IS_HURRIED.set(true);
    let own_due = deadline.filter(|it| *it <= clock() + SHORT_WAIT);
    let end = deadline.unwrap_or(Duration::MAX).min(clock() + SKIPPED_MAX);
    while !is_over() && clock() < end {
        let before = PROGRESS.get();
        own().into_iter().for_each(|(task, _)| executor::poll_within(task));
        if PROGRESS.get() == before {
            let Some(due) = own().into_iter().filter_map(|it| it.1).chain(own_due).min() else {
                break;
            };
            executor::skip_to(due.min(end));
        }
    }
    IS_HURRIED.set(false);
    is_over().then_some(())
}

/// Lets a guest wait as for the scheduler of a system.
fn await_processor() {
    if is_calling() {
        wait(
            Some(draw_delay()),
            true,
            |_| if is_alive() { Poll::Pending } else { Poll::Ready(()) },
        );
    }
}

fn draw_delay() -> Duration {
    executor::with_process(current(), |process| {
        let longest = if process.random.chance(50_000) { DELAY_MAX } else { DELAY_MAX / 100 };
        process.random.duration(longest / 20, longest)
    })
}

fn note_progress() -> u64 {
    PROGRESS.replace(PROGRESS.get() + 1)
}

fn with_own<T>(work: impl FnOnce(&mut GuestThread) -> T) -> Option<T> {
    GUESTS.with_borrow_mut(|all| all.get_mut(&executor::current_task()).map(work))
}

fn awaits_network() -> bool {
    GUESTS.with_borrow(|all| all.values().any(|it| it.process == current() && it.awaits_input))
}

fn is_alive() -> bool {
    machines::is_running(current())
}

/// One wake-up of twenty takes up to this time, and the others a hundredth of it.
const DELAY_MAX: Duration = millis(20);

/// A longer timeout may guard a wait for the network, and must not pass early then.
const SHORT_WAIT: Duration = secs(2);

/// For how long the main thread may wait for its guests.
const SKIPPED_MAX: Duration = secs(120);

/// Enough for a thread to notice that its channels and sockets are closed.
const LATE_CALLS_MAX: u32 = 200;

/// Each keeps about seven of the 65,530 mappings that Linux allows by default.
const ABANDONED_MAX: usize = 8_000;

const LEAKS: &str = "starts a thread, but earlier runs have left 8,000 that wait for ever. End \
    threads when their handle or channel is dropped, or run fewer seeds in one program";
const MAY_LACK_POOL: &str = "Threads of this program have ended with an earlier run. A static \
    pool, such as that of rayon, then does no more work. Create it in the process.";
const SLEEPS: &str =
    "blocks its thread in a task, with `thread::sleep`. Use `tokio::time` or `spawn_blocking`";
const BLOCKS: &str = "blocks its thread in a task, until other tasks or the network make \
    progress. Use `tokio::sync`, or wait in `spawn_blocking`";
const BLOCKS_ON_SOCKET: &str =
    "blocks its thread in a task, on a socket. Use `tokio::net` or `spawn_blocking`";
const SHARES_THREAD: &str = "wakes a thread of another process, as through the global pool of \
    rayon. Create pools and locks in the process, not in a static or captured value";
