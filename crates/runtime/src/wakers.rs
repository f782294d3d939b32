//! Our own wakers, and those of the application. Applications must not use this module.
//!
//! A waker of the application may block, so a separate thread calls it. Ours bypass that thread.
//! Otherwise one such waker would stop the renewals of all leases.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};
use std::task::{Wake, Waker};

struct DirectWaker(Box<dyn Fn() + Send + Sync>);

impl Wake for DirectWaker {
    fn wake(self: Arc<Self>) {
        self.0();
    }
}

/// Returns a waker that any thread may call. `wake` must neither block nor panic.
// Each copy of this function could have its own table of methods.
#[inline(never)]
pub fn direct(wake: Box<dyn Fn() + Send + Sync>) -> Waker {
    Arc::new(DirectWaker(wake)).into()
}

/// Returns whether a waker comes from [`direct`].
pub fn is_direct(waker: &Waker) -> bool {
    // A clone may have a copy of the table.
    static SAMPLES: LazyLock<[Waker; 2]> = LazyLock::new(|| {
        let sample = direct(Box::new(|| {}));
        [sample.clone(), sample]
    });
    SAMPLES.iter().any(|sample| std::ptr::eq(sample.vtable(), waker.vtable()))
}

/// Runs application code, or drops an application's value, and catches panics. Returns `None` if
/// the code panicked.
pub fn contain<T>(foreign: impl FnOnce() -> T) -> Option<T> {
    let payload = match catch_unwind(AssertUnwindSafe(foreign)) {
        Ok(value) => return Some(value),
        Err(payload) => payload,
    };
    // The panic payload belongs to the application, too, and may panic when it is dropped.
    if let Err(again) = catch_unwind(AssertUnwindSafe(|| drop(payload))) {
        std::mem::forget(again);
    }
    None
}

/// Calls a waker on this thread, and catches its panic.
pub(crate) fn call(waker: Waker) {
    let _panicked = contain(|| waker.wake());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::threads::Parker;

    #[test]
    fn only_our_wakers_and_their_clones_are_direct() {
        let clones =
            std::iter::successors(Some(direct(Box::new(|| {}))), |waker| Some(waker.clone()));
        assert!(clones.take(3).all(|waker| is_direct(&waker)));
        assert!(!is_direct(Waker::noop()) && !is_direct(&Parker::new().into()));
    }
}
