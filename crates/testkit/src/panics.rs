//! The panic hook of simulations. Tests run in parallel, so it is installed once and stays.

use std::cell::Cell;
use std::panic;
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The calls of [`quietly`] that run.
static QUIET_COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static RECEIVER: Cell<Option<fn(String)>> = const { Cell::new(None) };
}

/// Runs `body` without printing panics: shrinking repeats a panic of an actor a thousand times.
pub(crate) fn quietly<T>(body: impl FnOnce() -> T) -> T {
    install();
    QUIET_COUNT.fetch_add(1, Ordering::Relaxed);
    let value = body();
    QUIET_COUNT.fetch_sub(1, Ordering::Relaxed);
    value
}

/// Passes the panics of the calling thread to `receiver`. The last line is the location.
#[cfg(feature = "tokio")]
pub(crate) fn capture(receiver: fn(String)) {
    install();
    RECEIVER.set(Some(receiver));
}

fn install() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let former = panic::take_hook();
        panic::set_hook(Box::new(move |info| match RECEIVER.get() {
            Some(receiver) => {
                let location = info.location().map(ToString::to_string).unwrap_or_default();
                let message = text_of(info.payload());
                receiver(format!("panics: {message}\nat {location}"));
            }
            None if QUIET_COUNT.load(Ordering::Relaxed) == 0 => former(info),
            None => {}
        }));
    });
}

/// Returns the message of a panic.
pub(crate) fn text_of(payload: &(dyn std::any::Any + Send)) -> &str {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("without a text")
}
