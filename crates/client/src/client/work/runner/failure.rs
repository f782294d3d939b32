//! Calls the application's handlers, and describes their failures.

use std::any::Any;
use std::error::Error as StdError;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::Poll;

use quorate_kv_api::KvError;
use quorate_runtime::threads::RunOver;
use quorate_runtime::wakers::contain;

use crate::client::base::error::Error;
use crate::client::base::refusals::{self, refusal_in};

/// Why the application's work has failed.
#[derive(Clone)]
pub(crate) struct WorkFailure {
    pub(crate) reason: String,
    /// The refusal or outage that has caused it, so that the work itself may be sound.
    pub(crate) refusal: Option<Box<Error>>,
    /// Whether that is not a refusal which the error names.
    pub(crate) is_presumed: bool,
}

/// Awaits the application's work, and returns its error or panic. Otherwise work that always panics
/// would end one worker after the other.
pub(crate) fn failure_of<E: Into<Box<dyn StdError + Send + Sync>>>(
    mut work: Pin<&mut impl Future<Output = Result<(), E>>>,
) -> impl Future<Output = Option<WorkFailure>> {
    let mut refusal = None;
    poll_fn(move |context| {
        let (polled, noted) =
            refusals::during(|| catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context))));
        let is_fresh = noted.is_some();
        refusal = noted.or(refusal.take());
        let panic = match polled {
            Ok(polled) => {
                return polled
                    .map(|it| Some(WorkFailure::of(&*it.err()?.into(), refusal.take(), is_fresh)));
            }
            Err(panic) => panic,
        };
        if panic.is::<RunOver>() {
            resume_unwind(panic);
        }
        let failure = WorkFailure::of_panic(&*panic);
        // The payload is the application's, and may panic when it is dropped.
        contain(|| drop(panic));
        Poll::Ready(Some(failure))
    })
}

impl WorkFailure {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), refusal: None, is_presumed: false }
    }

    pub(crate) fn timed_out(timeout: std::time::Duration) -> Self {
        Self::new(format!("the handler has timed out after {timeout:?}"))
    }

    /// Returns whether the refusal concerns all work of a queue or schedule.
    pub(super) fn refuses_all(&self, name: &str) -> bool {
        match self.refusal.as_deref().and_then(refusal_in) {
            Some(KvError::LimitExceeded { prefix, .. }) => {
                format!("{name}/").as_bytes().starts_with(prefix)
            }
            other => matches!(other, Some(KvError::NoSpace | KvError::Corrupt)),
        }
    }

    fn of_panic(payload: &(dyn Any + Send)) -> Self {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        match text.or(payload.downcast_ref::<&str>().copied()) {
            Some(text) => Self::new(format!("the handler panicked: {text}")),
            None => Self::new("the handler panicked"),
        }
    }

    fn of(error: &(dyn StdError + 'static), mut refusal: Option<Error>, is_fresh: bool) -> Self {
        let mut reason = error.to_string();
        for cause in std::iter::successors(Some(error), |it| (*it).source()).take(CAUSES_MAX) {
            // The request may have been that of another task.
            refusal =
                cause.downcast_ref().filter(|it| refusal_in(it).is_some()).cloned().or(refusal);
            let text = cause.to_string();
            if !reason.contains(&text) {
                reason = format!("{reason}: {text}");
            }
        }
        let unnamed = refusal.as_ref().map(Error::to_string).filter(|it| !reason.contains(it));
        let is_presumed = refusal.as_ref().and_then(refusal_in).is_none();
        let refusal = refusal.map(Box::new);
        match unnamed {
            None => Self { reason, refusal, is_presumed },
            Some(text) if is_fresh => {
                Self { reason: format!("{reason} (after: {text})"), refusal, is_presumed: true }
            }
            // The handler has gone on after it.
            Some(_) => Self::new(reason),
        }
    }
}

/// An error may name itself as its source.
const CAUSES_MAX: usize = 32;
