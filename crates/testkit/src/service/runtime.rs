//! The tokio runtime of a process. A step runs it until it is idle. It then asks the system to
//! sleep until its next timer, and that request says when the next step is due.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime, RuntimeMetrics};

use super::env::ServiceResult;
use super::executor::{self, LocalFuture, ProcessId};
use super::{exits, journal, machines, run};
use crate::panics;
use crate::violation::Violation;

pub(super) type MainFuture = LocalFuture<'static, ServiceResult>;

pub(super) struct ProcessRuntime {
    main: Option<MainFuture>,
    waker: Arc<MainWaker>,
    runtime: Option<Runtime>,
    process: ProcessId,
}

struct MainWaker {
    is_woken: AtomicBool,
    task: Waker,
}

thread_local! {
    static RUNTIMES: RefCell<BTreeMap<ProcessId, (RuntimeMetrics, Waker)>> = RefCell::default();
    static HANDLES: RefCell<BTreeMap<ProcessId, Handle>> = RefCell::default();
    /// Ends the `block_on` of the present step.
    static INTERRUPT: Cell<Option<Waker>> = const { Cell::new(None) };
    /// For how long the runtime has last wanted to sleep.
    static IDLE_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static IS_BUILDING: Cell<bool> = const { Cell::new(false) };
    static POLL_COUNT: Cell<u32> = const { Cell::new(0) };
}

/// Schedules the runtimes whose tasks were woken from outside.
pub(super) fn wake_runtimes() {
    RUNTIMES.with_borrow(|runtimes| {
        for (process, (metrics, task)) in runtimes {
            if metrics.global_queue_depth() > 0 && !executor::is_paused(*process) {
                task.wake_by_ref();
            }
        }
    });
}

pub(super) fn wake(process: ProcessId) {
    waker_of(process).into_iter().for_each(Waker::wake);
}

/// Notes that the present runtime wants to sleep. Returns what ends that sleep early.
pub(super) fn note_idle(time: Option<Duration>) -> Option<Waker> {
    IDLE_TIME.set(time.unwrap_or(Duration::MAX));
    waker_of(executor::current()).filter(|_| !IDLE_TIME.get().is_zero())
}

pub(super) fn is_being_built() -> bool {
    IS_BUILDING.get()
}

/// Returns whether a runtime is not the one that the simulation has built for the present process.
pub(super) fn is_foreign(runtime: &Handle) -> bool {
    #[cfg(tokio_unstable)]
    let differs = |own: &Handle| own.id() != runtime.id();
    #[cfg(not(tokio_unstable))]
    let differs = |own: &Handle| own.runtime_flavor() != runtime.runtime_flavor();
    HANDLES.with_borrow(|all| all.get(&executor::current()).is_some_and(differs))
}

fn waker_of(process: ProcessId) -> Option<Waker> {
    RUNTIMES.with_borrow(|all| all.get(&process).map(|(_, task)| task.clone()))
}

impl ProcessRuntime {
    /// Creates the runtime of the present process, which `task` steps.
    pub(super) fn new(main: MainFuture, task: Waker) -> Self {
        let process = executor::current();
        let mut builder = Builder::new_current_thread();
        builder.enable_all().on_thread_unpark(interrupt);
        // With `parking_lot`, a timer that all runs share decides how an idle thread gets the lock
        // of its pool. So each blocking task has a new thread.
        builder.thread_keep_alive(Duration::ZERO);
        #[cfg(tokio_unstable)]
        builder
            .rng_seed(tokio::runtime::RngSeed::from_bytes(
                &quorate_runtime::threads::draw_number().to_be_bytes(),
            ))
            .unhandled_panic(match exits::allows_any_panic() {
                true => tokio::runtime::UnhandledPanic::Ignore,
                false => tokio::runtime::UnhandledPanic::ShutdownRuntime,
            })
            .on_after_task_poll(|_| count_poll());
        IS_BUILDING.set(true);
        let runtime = builder.build().expect("a runtime needs only one real descriptor");
        IS_BUILDING.set(false);
        RUNTIMES.with_borrow_mut(|all| all.insert(process, (runtime.metrics(), task.clone())));
        HANDLES.with_borrow_mut(|all| all.insert(process, runtime.handle().clone()));
        let waker = Arc::new(MainWaker { is_woken: AtomicBool::new(true), task });
        Self { main: Some(main), waker, runtime: Some(runtime), process }
    }

    /// Runs all tasks until they wait. Returns the result of the main task once that has ended.
    pub(super) fn step(&mut self) -> Poll<ServiceResult> {
        POLL_COUNT.set(0);
        while !journal::has_failed() {
            let result = catch_unwind(AssertUnwindSafe(|| self.run_until_parked()));
            executor::exchange();
            let idle = IDLE_TIME.take();
            count_poll();
            match result {
                _ if !machines::is_running(self.process) => break,
                Err(panic) if exits::allows_panic(panics::text_of(&*panic)) => {
                    let text = format!("panics: {}", panics::text_of(&*panic));
                    machines::finish(self.process, text.clone(), Some(text));
                    break;
                }
                // The panic hook has reported more, unless the service has replaced it.
                Err(_) => journal::fail(Violation::new(journal::PANIC, "a task has panicked")),
                Ok(Poll::Ready(result)) => return Poll::Ready(result),
                Ok(_) if idle.is_zero() || self.waker.is_woken.load(Ordering::Relaxed) => {}
                Ok(_) => {
                    executor::wake_after(idle);
                    executor::catch_up();
                    break;
                }
            }
        }
        Poll::Pending
    }

    fn run_until_parked(&mut self) -> Poll<ServiceResult> {
        let main = self.main.as_mut().expect("only the destructor takes it");
        let waker = Waker::from(self.waker.clone());
        let mut has_begun = false;
        let runtime = self.runtime.as_ref().expect("only the destructor takes it");
        runtime.block_on(poll_fn(|context| {
            if std::mem::replace(&mut has_begun, true) {
                return Poll::Ready(Poll::Pending);
            }
            INTERRUPT.set(Some(context.waker().clone()));
            match self.waker.is_woken.swap(false, Ordering::Relaxed) {
                true => main.as_mut().poll(&mut Context::from_waker(&waker)).map(Poll::Ready),
                false => Poll::Pending,
            }
        }))
    }
}

impl Drop for ProcessRuntime {
    fn drop(&mut self) {
        RUNTIMES.with_borrow_mut(|all| all.remove(&self.process));
        HANDLES.with_borrow_mut(|all| all.remove(&self.process));
        let Some(runtime) = self.runtime.take() else { return };
        let entered = runtime.enter();
        quorate_raft_node::driver::contain(|| self.main = None);
        drop(entered);
        runtime.shutdown_background();
    }
}

impl Wake for MainWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
        self.task.wake_by_ref();
        interrupt();
    }
}

fn interrupt() {
    INTERRUPT.try_with(Cell::take).into_iter().flatten().for_each(Waker::wake);
}

fn count_poll() {
    let is_endless = POLL_COUNT.replace(POLL_COUNT.get().saturating_add(1)) >= POLLS_MAX;
    if is_endless && (!machines::is_running(executor::current()) || run::report_spinning()) {
        interrupt();
    }
}

/// The polls of one step.
const POLLS_MAX: u32 = 1_000_000;
