//! Recognizes a transaction within the closure of another. It must not queue, because it might wait
//! for the outer one.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;

thread_local! {
    /// The number of closures that this thread is executing.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

pub(super) fn is_within_closure() -> bool {
    DEPTH.get() > 0
}

/// Calls a closure that blocks.
pub(super) fn call<T>(closure: impl FnOnce() -> T) -> T {
    DEPTH.set(DEPTH.get() + 1);
    let _also_after_a_panic = DepthGuard;
    closure()
}

/// Awaits the future of a closure.
pub(super) fn run<F: Future>(mut future: Pin<&mut F>) -> impl Future<Output = F::Output> {
    poll_fn(move |context| call(|| future.as_mut().poll(context)))
}

struct DepthGuard;

impl Drop for DepthGuard {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
    }
}
