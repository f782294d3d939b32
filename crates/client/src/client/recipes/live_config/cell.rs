//! The state that the handles to a live value share with its background task.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use quorate_kv_api::protocol::Response;

use super::LiveState;
use crate::client::backend::{ResponsePromise, TaskHandle};
use crate::client::error::Error;

/// The state, and those that wait for the next one.
pub(super) struct LiveCell<T> {
    /// The value while the key does not exist.
    default: Arc<T>,
    inner: Mutex<CellState<T>>,
    /// Cancels the background task when the last handle is dropped.
    task: OnceLock<TaskHandle>,
}

struct CellState<T> {
    state: LiveState<T>,
    /// Promises for a state that is newer than a given revision, by number.
    waiting: BTreeMap<u64, ResponsePromise>,
    /// The number of the next promise.
    number: u64,
    end: Option<CellEnd>,
}

/// The reason why the state no longer changes.
enum CellEnd {
    /// The member has stopped.
    Stopped,
    /// The watch failed.
    Failed(Error),
}

impl<T> LiveCell<T> {
    pub(super) fn new(default: T) -> Self {
        let default = Arc::new(default);
        let state = LiveState { value: default.clone(), revision: 0, problem: None };
        let inner = CellState { state, waiting: BTreeMap::new(), number: 0, end: None };
        Self { default, inner: Mutex::new(inner), task: OnceLock::new() }
    }

    /// Stores the handle of the task that updates the state. Call this once.
    pub(super) fn keep(&self, task: TaskHandle) {
        assert!(self.task.set(task).is_ok(), "a live value has one task");
    }

    pub(super) fn state(&self) -> LiveState<T> {
        self.inner.lock().state.clone()
    }

    pub(super) fn default_value(&self) -> Arc<T> {
        self.default.clone()
    }

    /// Changes the state and wakes all that wait for a new one.
    pub(super) fn set(&self, state: LiveState<T>) {
        let mut inner = self.inner.lock();
        inner.state = state;
        let waiting = std::mem::take(&mut inner.waiting);
        drop(inner);
        for promise in waiting.into_values() {
            promise(Ok(Response::Done));
        }
    }

    /// Records an error after which the state no longer changes.
    pub(super) fn fail(&self, error: Error) {
        self.end(CellEnd::Failed(error));
    }

    /// Records that the member has stopped, unless there was an error before.
    pub(super) fn stop(&self) {
        self.end(CellEnd::Stopped);
    }

    fn end(&self, end: CellEnd) {
        let mut inner = self.inner.lock();
        let end = inner.end.get_or_insert(end);
        let error = end.error();
        let waiting = std::mem::take(&mut inner.waiting);
        drop(inner);
        for promise in waiting.into_values() {
            give_up(promise, error.clone());
        }
    }
}

impl CellEnd {
    fn error(&self) -> Option<Error> {
        match self {
            Self::Stopped => None,
            Self::Failed(error) => Some(error.clone()),
        }
    }
}

/// Without an error, dropping the promise reports that the member has stopped.
fn give_up(promise: ResponsePromise, error: Option<Error>) {
    if let Some(error) = error {
        promise(Err(error));
    }
}

/// A wait for a new state. Dropping it ends the wait.
pub(super) struct CellWait<'a, T> {
    shared: &'a LiveCell<T>,
    number: u64,
}

impl<'a, T> CellWait<'a, T> {
    /// Fulfills `promise` as soon as the state is newer than the revision `after`.
    pub(super) fn new(shared: &'a LiveCell<T>, after: i64, promise: ResponsePromise) -> Self {
        let mut inner = shared.inner.lock();
        let number = inner.number;
        inner.number += 1;
        if inner.state.revision > after {
            drop(inner);
            promise(Ok(Response::Done));
        } else if let Some(end) = &inner.end {
            let error = end.error();
            drop(inner);
            give_up(promise, error);
        } else {
            inner.waiting.insert(number, promise);
        }
        Self { shared, number }
    }
}

impl<T> Drop for CellWait<'_, T> {
    fn drop(&mut self) {
        let promise = self.shared.inner.lock().waiting.remove(&self.number);
        drop(promise);
    }
}
