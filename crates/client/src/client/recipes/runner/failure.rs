//! Calls the application's handlers, and describes their failures.

use std::error::Error as StdError;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::Poll;

use crate::client::refusals::{self, Refuser};

/// Why the application's work has failed.
#[derive(Clone)]
pub(in crate::client) struct WorkFailure {
    pub(in crate::client) reason: String,
    /// Who has refused one of its requests, so that the work itself may be sound.
    pub(in crate::client) refuser: Option<Refuser>,
}

/// Awaits the application's work, and returns its error or panic. Otherwise work that always panics
/// would end one worker after the other.
pub(in crate::client) fn failure_of<E: Into<Box<dyn StdError + Send + Sync>>>(
    mut work: Pin<&mut impl Future<Output = Result<(), E>>>,
) -> impl Future<Output = Option<WorkFailure>> {
    let mut refuser = None;
    poll_fn(move |context| {
        let (polled, noted) =
            refusals::during(|| catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context))));
        refuser = refuser.max(noted);
        let panic = match polled {
            Ok(polled) => {
                return polled.map(|it| Some(WorkFailure::of(&*it.err()?.into(), refuser)));
            }
            Err(panic) => panic,
        };
        let text = panic.downcast_ref::<String>().map(String::as_str);
        match text.or(panic.downcast_ref::<&str>().copied()) {
            Some(text) => {
                Poll::Ready(Some(WorkFailure::new(format!("the handler panicked: {text}"))))
            }
            // This unwinds on purpose, as a simulation does to end an actor.
            None => resume_unwind(panic),
        }
    })
}

impl WorkFailure {
    pub(in crate::client) fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), refuser: None }
    }

    pub(in crate::client) fn timed_out(timeout: std::time::Duration) -> Self {
        Self::new(format!("the handler has timed out after {timeout:?}"))
    }

    fn of(error: &(dyn StdError + 'static), mut refuser: Option<Refuser>) -> Self {
        let mut reason = error.to_string();
        for cause in std::iter::successors(Some(error), |it| (*it).source()).take(CAUSES_MAX) {
            // The request may have been that of another task.
            refuser = refuser.max(cause.downcast_ref().and_then(Refuser::of));
            let text = cause.to_string();
            if !reason.contains(&text) {
                reason = format!("{reason}: {text}");
            }
        }
        Self { reason, refuser }
    }
}

/// An error may name itself as its source.
const CAUSES_MAX: usize = 32;
