//! The thread for tasks that call application code, which may be slow.

use std::sync::{Arc, OnceLock};

use quorate_raft_node::driver::{Duty, StartError, Timers, start_thread};

/// The tasks of a member that call application code. Their thread is started with the first task.
/// Nothing waits for that thread, not even the shutdown of the member.
#[derive(Default)]
pub(crate) struct ForeignTasks(OnceLock<Arc<Timers>>);

impl ForeignTasks {
    /// Returns the timers that run these tasks until `own` are stopped; `own` if no thread can be
    /// started.
    pub(crate) fn timers(&self, own: &Arc<Timers>) -> &Arc<Timers> {
        self.0.get_or_init(|| start(own).unwrap_or_else(|_| own.clone()))
    }
}

fn start(own: &Arc<Timers>) -> Result<Arc<Timers>, StartError> {
    let timers = beside(own);
    let carried_out = timers.clone();
    start_thread("quorate-foreign", Duty::Background, move || carried_out.run())?;
    Ok(timers)
}

/// Creates timers for another thread, which stop with `own`.
pub(crate) fn beside(own: &Timers) -> Arc<Timers> {
    let timers = Arc::new(own.beside());
    let guard = StopGuard(timers.clone());
    own.executor().spawn(Box::pin(async { drop((guard, std::future::pending::<()>().await)) }));
    timers
}

/// Stops timers when it is dropped.
struct StopGuard(Arc<Timers>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.stop();
    }
}
