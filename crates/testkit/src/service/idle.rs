//! Makes idle time cheap.
//!
//! Nearly all work of an idle cluster is periodic: heartbeats, the steps of replicas, maintenance,
//! and the looks of the platform. While nothing is written and no fault is on, these waits end
//! late, on a coarse grid. A busy machine does the same to them, so Quorate must bear it. The
//! timers of the service, the network and the disks stay exact.

use std::cell::Cell;
use std::time::Duration;

use super::executor::now;
use super::local::run_local;
use crate::sim::{millis, secs};

run_local! {
    /// `None` in a run that does not report its activity.
    static ACTIVE_AT: Cell<Option<Duration>>;
    static GRID: Cell<Duration> = Cell::new(GRID_MAX);
}

/// Notes that the run is not idle at present.
pub(super) fn note_activity() {
    ACTIVE_AT.set(Some(now()));
}

/// Keeps the grid so fine that followers get two heartbeats within their election timeout.
pub(super) fn note_election_timeout(timeout: Duration) {
    GRID.set(GRID.get().min(timeout / 2));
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

/// Longer than a cluster takes to settle after a fault or a write.
const IDLE_AFTER: Duration = secs(10);

/// Half of the default election timeout.
const GRID_MAX: Duration = millis(500);

/// Shorter waits belong to a request, and longer ones are too rare to cost much.
const WAIT_MIN: Duration = millis(40);
const WAIT_MAX: Duration = secs(10);
