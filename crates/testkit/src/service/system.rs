//! The operating system of simulated processes. A layer of C takes their calls from the C library,
//! and passes them here. This file controls that layer.

mod addresses;
mod calls;
pub(super) mod descriptors;
mod endings;
pub(super) mod guests;
mod polling;
pub(super) mod refusal;
pub(super) mod sampling;
mod sockets;
pub(super) mod variables;

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use crate::rng::nanos;

/// What the layer supplies during one step.
pub(super) struct SystemInput {
    pub(super) monotonic: Duration,
    pub(super) time_of_day: Duration,
    pub(super) random_key: u64,
}

/// As `enum order` in `layer.h`.
enum Order {
    Step,
    End,
    /// Lets a guest run to its end, and carries out its errands.
    Resume,
    /// Gives an errand of this guest to the thread of the run.
    Forward,
    /// Ends a guest wherever it is.
    Abandon,
    /// Interrupts another run, and notes its stack.
    Sample,
}

thread_local! {
    static IS_GUEST: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether a thread outside the run has woken one of its threads, which no seed decides.
pub(super) fn begin_step(input: &SystemInput) -> bool {
    let serve = (calls::serve as *const ()).expose_provenance() as u64;
    let words = [nanos(input.monotonic), nanos(input.time_of_day), input.random_key, serve];
    direct(Order::Step, words) == Some(1)
}

/// Turns the layer off. Returns the same as [`begin_step`].
pub(super) fn end_run() -> bool {
    direct(Order::End, [0; 4]) == Some(1)
}

/// Returns whether a service has started the calling thread.
pub(super) fn is_guest() -> bool {
    IS_GUEST.get()
}

/// Runs `work` on the thread of the run, which has all state. For a guest it runs in the coroutine
/// of that guest, and so may block. The guest stands still meanwhile, so nothing is shared between
/// threads that run.
#[inline]
pub(super) fn on_run_thread<T>(work: impl FnOnce() -> T) -> T {
    if !is_guest() {
        return work();
    }
    let mut work = Some(work);
    let mut result = None;
    forward(&mut || result = work.take().map(|work| work()));
    result.expect("a guest has a run until its thread-local values are dropped")
}

#[cold]
fn forward(work: &mut dyn FnMut()) {
    extern "C" fn carry_out(errand: &mut &mut dyn FnMut()) {
        errand();
    }
    let mut outcome = Ok(());
    let mut errand: &mut dyn FnMut() = &mut || outcome = catch_unwind(AssertUnwindSafe(&mut *work));
    let function = (carry_out as *const ()).expose_provenance();
    let argument = std::ptr::from_mut(&mut errand).expose_provenance();
    direct(Order::Forward, [function as u64, argument as u64, 0, 0]);
    outcome.unwrap_or_else(|panic| resume_unwind(panic));
}

/// Returns `None` if the program does not have the layer.
fn direct(order: Order, [first, second, third, fourth]: [u64; 4]) -> Option<usize> {
    call([order as u64, first, second, third, fourth].map(u64::to_ne_bytes).as_flattened_mut())
}

#[cfg(target_os = "linux")]
fn call(control: &mut [u8]) -> Option<usize> {
    const CONTROL_FLAG: u32 = 0x5100_0000;
    let flags = rustix::rand::GetRandomFlags::from_bits_retain(CONTROL_FLAG);
    rustix::rand::getrandom(control, flags).ok()
}

#[cfg(not(target_os = "linux"))]
fn call(_: &mut [u8]) -> Option<usize> {
    None
}

/// Panics unless this build can repeat a run.
pub(super) fn assert_supported(needs_tokio_seeds: bool) {
    let problem = if direct(Order::End, [0; 4]).is_none() {
        "simulations of services need Linux with a dynamically linked glibc"
    } else if cfg!(tokio_unstable) || !needs_tokio_seeds {
        return;
    } else {
        "a simulation can seed `tokio::select!` only with `--cfg tokio_unstable`. Add that to \
         RUSTFLAGS if the variable is set, and else add this to .cargo/config.toml:\n\n\
         [build]\nrustflags = [\"--cfg\", \"tokio_unstable\"]\n"
    };
    panic!("{problem}");
}
