//! Recognizes a transaction within the closure of another. It must not queue, because it might wait
//! for the outer one.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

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

/// Awaits the future of a closure, or drops it once it has set `is_interrupted`.
pub(super) async fn run<F: Future>(
    is_interrupted: Arc<AtomicBool>,
    future: F,
) -> Option<F::Output> {
    let mut future = pin!(future);
    poll_fn(|context| match call(|| future.as_mut().poll(context)) {
        _ if is_interrupted.swap(false, Ordering::Relaxed) => Poll::Ready(None),
        polled => polled.map(Some),
    })
    .await
}

struct DepthGuard;

impl Drop for DepthGuard {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
    }
}
