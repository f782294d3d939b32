//! Why a member has stopped. The first cause is kept and returned to all handles.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};

pub use quorate_types::errors::StopCause;

/// The first cause, shared by a member's threads and handles.
#[derive(Clone, Default)]
pub(super) struct StopSignal(Arc<OnceLock<StopCause>>);

impl StopSignal {
    /// Sets `cause` unless there already is one.
    pub(super) fn set(&self, cause: StopCause) {
        // A second failure follows from the first, so only the first is reported.
        let _first = self.0.set(cause);
    }

    pub(super) fn cause(&self) -> Option<StopCause> {
        self.0.get().cloned()
    }

    /// Runs the body of a thread. An error or a panic becomes the cause.
    pub(super) fn guard(&self, thread: &'static str, body: impl FnOnce() -> Result<(), StopCause>) {
        match catch_unwind(AssertUnwindSafe(body)) {
            Ok(Ok(())) => {}
            Ok(Err(cause)) => self.set(cause),
            Err(payload) => {
                let message = panic_message(payload.as_ref());
                self.set(StopCause::Panic { thread, message });
            }
        }
    }
}

fn panic_message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let string = || payload.downcast_ref::<String>().cloned();
    text.or_else(string).unwrap_or_else(|| "no message".to_owned())
}
