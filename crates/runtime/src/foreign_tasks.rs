//! The thread for tasks that call application code, which may be slow.

use std::sync::{Arc, OnceLock};

use crate::duty::Duty;
use crate::threads;
use crate::timers::Timers;

/// The tasks of a member or a remote client that call application code. Their thread is started
/// with the first task. Nothing waits for that thread, not even a shutdown.
pub struct ForeignTasks {
    duty: Duty,
    /// Creates the timers of the thread from those of the owner.
    create_timers: fn(&Timers) -> Arc<Timers>,
    timers: OnceLock<Arc<Timers>>,
}

impl ForeignTasks {
    /// Creates the foreign tasks of a member. They stop with the member's own timers.
    pub fn of_member() -> Self {
        Self { duty: Duty::Background, create_timers: Timers::dependent, timers: OnceLock::new() }
    }

    /// Creates the foreign tasks of a remote client, which must call [`Self::stop`].
    pub fn of_remote_client() -> Self {
        let create_timers = |own: &Timers| Arc::new(own.beside());
        Self { duty: Duty::None, create_timers, timers: OnceLock::new() }
    }

    /// Returns the timers that run these tasks; `own` if no thread can be started.
    pub fn timers(&self, own: &Arc<Timers>) -> &Arc<Timers> {
        self.timers.get_or_init(|| {
            let timers = (self.create_timers)(own);
            let served = timers.clone();
            match threads::spawn("quorate-foreign", self.duty.assign_to(move || served.run())) {
                Ok(_detached) => timers,
                Err(_) => own.clone(),
            }
        })
    }

    /// Stops `own` and then these tasks. No thread is started afterwards.
    pub fn stop(&self, own: &Arc<Timers>) {
        own.stop();
        self.timers.get_or_init(|| own.clone()).stop();
    }
}
