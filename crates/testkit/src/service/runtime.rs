//! The tokio runtime of a process. A step runs it until it is idle. It then asks the system to
//! sleep until its next timer, and that request says when the next step is due.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use tokio::runtime::{Builder, Runtime, RuntimeMetrics};

use super::env::ServiceResult;
use super::executor::{self, LocalFuture, ProcessId};
use super::journal;
use crate::violation::Violation;

pub(super) type MainFuture = LocalFuture<'static, ServiceResult>;

pub(super) struct ProcessRuntime {
    main: Option<MainFuture>,
    waker: Arc<MainWaker>,
    runtime: Runtime,
    process: ProcessId,
}

struct MainWaker {
    is_woken: AtomicBool,
    task: Waker,
}

thread_local! {
    static RUNTIMES: RefCell<BTreeMap<ProcessId, (RuntimeMetrics, Waker)>> = RefCell::default();
    /// Ends the `block_on` of the present step.
    static INTERRUPT: Cell<Option<Waker>> = const { Cell::new(None) };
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

impl ProcessRuntime {
    /// Creates the runtime of the present process, which `task` steps.
    pub(super) fn new(main: MainFuture, task: Waker) -> Self {
        let process = executor::current();
        let mut builder = Builder::new_current_thread();
        builder.enable_all().on_thread_unpark(interrupt);
        #[cfg(tokio_unstable)]
        builder
            .rng_seed(tokio::runtime::RngSeed::from_bytes(
                &quorate_types::threads::draw_number().to_be_bytes(),
            ))
            .unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime)
            .on_after_task_poll(|_| count_poll());
        let runtime = builder.build().expect("a runtime needs only three descriptors");
        RUNTIMES.with_borrow_mut(|all| all.insert(process, (runtime.metrics(), task.clone())));
        let waker = Arc::new(MainWaker { is_woken: AtomicBool::new(true), task });
        Self { main: Some(main), waker, runtime, process }
    }

    /// Runs all tasks until they wait. Returns the result of the main task once that has ended.
    pub(super) fn step(&mut self) -> Poll<ServiceResult> {
        POLL_COUNT.set(0);
        while !journal::has_failed() {
            let result = catch_unwind(AssertUnwindSafe(|| self.run_until_parked()));
            let output = executor::exchange();
            output.escape.into_iter().for_each(journal::escape);
            count_poll();
            match result {
                // The panic hook has reported more, unless the service has replaced it.
                Err(_) => journal::fail(Violation::new(journal::PANIC, "a task has panicked")),
                Ok(Poll::Ready(result)) => return Poll::Ready(result),
                Ok(_) if output.idle.is_zero() || self.waker.is_woken.load(Ordering::Relaxed) => {}
                Ok(_) => {
                    executor::wake_after(output.idle);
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
        self.runtime.block_on(poll_fn(|context| {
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
        let _entered = self.runtime.enter();
        quorate_raft_node::driver::contain(|| self.main = None);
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
    if POLL_COUNT.replace(POLL_COUNT.get() + 1) >= POLLS_MAX {
        journal::escape(journal::NEVER_WAITS);
        interrupt();
    }
}

/// The polls of one step.
const POLLS_MAX: u32 = 1_000_000;
