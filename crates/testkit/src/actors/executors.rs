//! The executors of the clients in a run. The simulator is their host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_raft_node::driver::wake;
use quorate_runtime::executor::Executor;
use quorate_runtime::wakers::direct;

/// The position of a member, and its incarnation.
pub(crate) type ProcessKey = (usize, u64);

#[derive(Default)]
pub(crate) struct ExecutorTable {
    all: Mutex<BTreeMap<ProcessKey, Arc<Executor>>>,
    woken: Arc<Mutex<BTreeSet<ProcessKey>>>,
}

impl ExecutorTable {
    pub(crate) fn of(&self, process: ProcessKey) -> Arc<Executor> {
        let create = || {
            let executor = Executor::new(wake);
            let woken = self.woken.clone();
            executor.set_host(direct(Box::new(move || _ = lock(&woken).insert(process))));
            executor
        };
        lock(&self.all).entry(process).or_insert_with(create).clone()
    }

    /// Returns a process that has new work.
    pub(crate) fn next_woken(&self) -> Option<ProcessKey> {
        lock(&self.woken).pop_first()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
