//! What a simulation of services learns about clients. Applications must not use it.

use std::cell::Cell;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::client::base::backend::{Backend, Runtime};

/// Sees the clients of one thread.
pub trait ClientObserver {
    /// Returns the backend for a new client of a replica, or a remote one.
    fn wrap(&self, backend: Arc<dyn Backend>, runtime: Arc<dyn Runtime>) -> Arc<dyn Backend>;

    /// Notes what a recipe has met.
    fn note(&self, incident: RecipeIncident);
}

/// What the calls of a recipe do not reveal.
#[derive(Debug)]
#[doc(hidden)]
pub enum RecipeIncident {
    /// A claim with this timeout is held while the count of its endings exists, and is zero.
    Claim(Duration, Weak<AtomicU32>),
    /// A handler has lost its claim.
    LostClaim,
    /// A handler has failed.
    FailedAttempt,
    /// A transaction begins again.
    Conflict,
}

thread_local! {
    static OBSERVER: Cell<Option<&'static dyn ClientObserver>> = const { Cell::new(None) };
}

/// Gives the calling thread an observer.
pub fn set_observer(observer: &'static dyn ClientObserver) {
    OBSERVER.set(Some(observer));
}

pub(crate) fn wrap(backend: Arc<dyn Backend>, runtime: Arc<dyn Runtime>) -> Arc<dyn Backend> {
    OBSERVER.get().into_iter().fold(backend, |backend, it| it.wrap(backend, runtime.clone()))
}

pub(crate) fn note(incident: RecipeIncident) {
    if let Some(observer) = OBSERVER.get() {
        observer.note(incident);
    }
}
