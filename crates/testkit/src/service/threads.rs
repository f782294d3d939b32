//! The threads of members and their clients, as coroutines.

use std::cell::RefCell;
use std::future::poll_fn;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use generator::{Generator, Gn};
use quorate_runtime::duty::ThreadState;
use quorate_runtime::threads::Scheduler;
use quorate_runtime::wakers::contain;

use super::executor::{self, ProcessId};
use super::system::on_run_thread;
use super::system::refusal::refuse;
use super::{idle, runtime};

pub(super) struct Coroutines;

thread_local! {
    /// The waker of the coroutine that runs.
    static RUNNING: RefCell<Option<Waker>> = const { RefCell::new(None) };
    static BLOCKED: RefCell<Vec<(usize, Waker)>> = const { RefCell::new(Vec::new()) };
    /// Finished coroutines, whose stacks are used again.
    static SPARE: RefCell<Vec<Generator<'static, (), ()>>> = const { RefCell::new(Vec::new()) };
}

impl Scheduler for Coroutines {
    fn spawn(&self, name: &str, body: Box<dyn FnOnce() + Send>) {
        on_run_thread(|| {
            let process = executor::current();
            let task = match name {
                CALLBACK_THREAD => spawn_for_service(process, body),
                _ => spawn(process, body),
            };
            idle::note_thread(name, task);
        });
    }

    fn block(&self, key: usize, timeout: Duration) {
        on_run_thread(|| {
            let waker = own_waker();
            let own = waker.data();
            BLOCKED.with_borrow_mut(|blocked| blocked.push((key, waker)));
            let is_periodic = idle::is_periodic(executor::current_task());
            executor::wake_after(if is_periodic { idle::stretch(timeout) } else { timeout });
            suspend();
            BLOCKED.with_borrow_mut(|blocked| blocked.retain(|(_, waker)| waker.data() != own));
        });
    }

    fn notify(&self, key: usize) {
        // A thread-local value of the service may be dropped after this one.
        let wake = |blocked: &RefCell<Vec<(usize, Waker)>>| {
            for (_, waker) in blocked.borrow().iter().filter(|(own, _)| *own == key) {
                waker.wake_by_ref();
            }
        };
        let _ended = on_run_thread(|| BLOCKED.try_with(wake));
    }

    fn now(&self) -> Instant {
        // The simulation controls the clocks of `std`.
        Instant::now()
    }

    fn process(&self) -> u64 {
        let process = on_run_thread(|| (std::thread::current().id(), executor::current()));
        BuildHasherDefault::<DefaultHasher>::new().hash_one(process)
    }

    fn refuse_handle(&self) {
        refuse(FOREIGN_CLIENT);
        // The request must not reach another run.
        panic!("a task {FOREIGN_CLIENT}")
    }

    fn draw(&self) -> u64 {
        executor::with_process(executor::current(), |process| process.random.draw())
    }
}

/// Returns the number of its task.
pub(crate) fn spawn(process: ProcessId, body: impl FnOnce() + Send + 'static) -> u64 {
    executor::add_task(process, Box::pin(poll_fn(turns_of(body))))
}

/// Spawns a thread that runs code of the service, and returns the number of its task.
///
/// That code may set a timer of tokio. Tokio reports a timer only to a runtime that is parked, and
/// none is between two steps. So the runtime looks for timers after each turn of the thread.
pub(super) fn spawn_for_service(process: ProcessId, body: impl FnOnce() + Send + 'static) -> u64 {
    let mut take_turn = turns_of(body);
    let thread = poll_fn(move |context| {
        let progress = take_turn(context);
        runtime::wake(process);
        progress
    });
    executor::add_task(process, Box::pin(thread))
}

/// Returns a function that runs `body` until it blocks or ends.
fn turns_of(body: impl FnOnce() + Send + 'static) -> impl FnMut(&mut Context<'_>) -> Poll<()> {
    // The panic hook reports a panic.
    let body = || _ = contain(body);
    let mut coroutine = Coroutine(Some(match SPARE.with_borrow_mut(Vec::pop) {
        Some(mut spare) => {
            spare.init_code(body);
            spare
        }
        None => Gn::new_opt(STACK_WORDS, body),
    }));
    let mut state = ThreadState::default();
    move |context: &mut Context<'_>| {
        RUNNING.set(Some(context.waker().clone()));
        state.swap();
        let progress = coroutine.resume();
        state.swap();
        RUNNING.set(None);
        progress
    }
}

pub(super) fn is_coroutine() -> bool {
    on_run_thread(|| RUNNING.with_borrow(Option::is_some))
}

/// Blocks the present coroutine until a future of the executor is ready.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    on_run_thread(|| {
        let waker = own_waker();
        let mut future = pin!(future);
        loop {
            match future.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(value) => return value,
                Poll::Pending => suspend(),
            }
        }
    })
}

fn own_waker() -> Waker {
    RUNNING.with_borrow(Option::clone).unwrap_or_else(|| {
        refuse(BLOCKS);
        panic!("a task {BLOCKS}")
    })
}

#[expect(deprecated, reason = "the other way needs an argument in every function that may block")]
fn suspend() {
    generator::yield_with(());
}

struct Coroutine(Option<Generator<'static, (), ()>>);

impl Coroutine {
    fn resume(&mut self) -> Poll<()> {
        self.0.iter_mut().for_each(|generator| _ = generator.resume());
        let Some(ended) = self.0.take_if(|generator| generator.is_done()) else {
            return Poll::Pending;
        };
        SPARE.with_borrow_mut(|spare| spare.push(ended));
        Poll::Ready(())
    }
}

impl Drop for Coroutine {
    fn drop(&mut self) {
        // A thread that is stuck after a panic cannot be unwound, because its destructors block.
        std::mem::forget(self.0.take());
    }
}

/// The thread on which Quorate calls the functions of an application, such as a parser.
const CALLBACK_THREAD: &str = "quorate-foreign";

const FOREIGN_CLIENT: &str =
    "uses a `Client` of another process. Pass it as an argument, not in a static or shared value";

const BLOCKS: &str = "blocks its runtime in a call of Quorate, as `.wait()` does. Use `.await`";

/// 2 MiB, as for a thread.
const STACK_WORDS: usize = 1 << 18;
