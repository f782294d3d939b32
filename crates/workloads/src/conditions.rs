//! What the platform does at present, and so what callers may expect. The platform sets the values.

use std::cell::Cell;
use std::time::Duration;

thread_local! {
    /// Since when only orderly changes have happened.
    pub static CALM_SINCE: Cell<Duration> = const { Cell::new(Duration::MAX) };
    /// Until when nothing will happen at all. Callers take their time then.
    pub static IDLE_UNTIL: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// Whether callers begin further rounds.
    pub static IS_WORKING: Cell<bool> = const { Cell::new(false) };
    /// Whether the history has been compacted.
    pub static IS_COMPACTED: Cell<bool> = const { Cell::new(false) };
    /// Whether a process drops its replica at the signal, instead of shutting it down.
    pub static DROPS_REPLICA: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether only orderly changes have happened since `time`.
pub fn is_calm_since(time: Duration) -> bool {
    CALM_SINCE.get() <= time
}

/// The longest timeout that a workload gives to a request.
pub const WORKLOAD_TIMEOUT_MAX: Duration = Duration::from_secs(30);
