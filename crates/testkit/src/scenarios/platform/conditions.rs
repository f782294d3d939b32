//! What the platform does at present, and so what callers may expect.

use std::cell::Cell;
use std::time::Duration;

pub(super) use quorate_workloads::conditions::{
    CALM_SINCE, DROPS_REPLICA, IDLE_UNTIL, IS_COMPACTED, IS_WORKING, WORKLOAD_TIMEOUT_MAX,
    is_calm_since,
};

use crate::service::executor::now;
use crate::service::links::LINKS;
use crate::sim::{millis, secs};

/// How much an episode may harm callers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    /// No request fails or is late.
    None,
    /// Requests may fail.
    Outage,
    /// A quorum may lose its data.
    Loss,
}

thread_local! {
    /// Until when a replica that has been ready must stay so.
    pub(super) static READY_UNTIL: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// Whether the run has had any action that was not orderly.
    pub(super) static WAS_DISTURBED: Cell<bool> = const { Cell::new(false) };
}

/// Notes a fault that may be reported, although callers must not notice it.
pub(super) fn allow_warnings() {
    WAS_DISTURBED.set(true);
}

pub(super) fn disturb() {
    allow_warnings();
    CALM_SINCE.set(Duration::MAX);
    READY_UNTIL.set(READY_UNTIL.get().min(now() + READY_FOR));
    set_dns_down(false);
}

pub(super) fn set_dns_down(is_down: bool) {
    LINKS.with_borrow_mut(|links| links.is_dns_down = is_down);
}

/// Notes that the faults are over, and the roles have settled.
pub(super) fn calm_down() {
    READY_UNTIL.set(Duration::MAX);
    CALM_SINCE.set(CALM_SINCE.get().min(now() + REQUEST_TIME_MAX));
}

/// The time for which a replica stays ready without a leader, less the age of its knowledge.
const READY_FOR: Duration = millis(3_500);

/// The default timeout, and the second in which a remote client awaits the last reply.
pub(super) const REQUEST_TIME_MAX: Duration = secs(8);
