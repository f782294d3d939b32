//! Makes idle time cheap.
//!
//! Nearly all work of an idle cluster is periodic: heartbeats, the steps of replicas, maintenance,
//! and the looks of the platform. While nothing is written and no fault is on, these waits end
//! late, on a coarse grid. A busy machine does the same to them, so Quorate must bear it. The
//! timers of the service and its clients, the network and the disks stay exact.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use super::executor::now;
use super::local::run_local;
use crate::sim::{millis, secs};

run_local! {
    /// `None` in a run that does not report its activity.
    static ACTIVE_AT: Cell<Option<Duration>>;
    static GRID: Cell<Duration> = Cell::new(GRID_MAX);
    /// The tasks that are among the [`PERIODIC_THREADS`].
    static PERIODIC_TASKS: RefCell<BTreeSet<u64>>;
}

/// Notes that the run is not idle at present.
pub(super) fn note_activity() {
    ACTIVE_AT.set(Some(now()));
}

/// Keeps the grid so fine that followers get two heartbeats within their election timeout.
pub(super) fn note_election_timeout(timeout: Duration) {
    GRID.set(GRID.get().min(timeout / 2));
}

pub(super) fn note_thread(name: &str, task: u64) {
    if PERIODIC_THREADS.contains(&name) {
        PERIODIC_TASKS.with_borrow_mut(|tasks| tasks.insert(task));
    }
}

pub(super) fn is_periodic(task: u64) -> bool {
    PERIODIC_TASKS.with_borrow(|tasks| tasks.contains(&task))
}

/// Returns how long a periodic wait takes.
pub(super) fn stretch(wait: Duration) -> Duration {
    let is_idle = ACTIVE_AT.get().is_some_and(|active| now() >= active + IDLE_AFTER);
    if !is_idle || !(WAIT_MIN..WAIT_MAX).contains(&wait) {
        return wait;
    }
    let grid = GRID.get().as_nanos();
    let end = (now() + wait).as_nanos().next_multiple_of(grid);
    Duration::from_nanos(end as u64) - now()
}

/// The threads of Quorate that work at intervals. None of them fires the timers of clients.
const PERIODIC_THREADS: [&str; 4] =
    ["quorate-housekeeping", "quorate-raft", "quorate-replica", "quorate-source"];

/// Longer than a cluster takes to settle after a fault or a write.
const IDLE_AFTER: Duration = secs(10);

/// Half of the default election timeout.
const GRID_MAX: Duration = millis(500);

/// Shorter waits belong to a request, and longer ones are too rare to cost much.
const WAIT_MIN: Duration = millis(40);
const WAIT_MAX: Duration = secs(10);
