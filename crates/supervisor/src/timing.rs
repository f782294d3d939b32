//! How often replicas report, and how long a report counts. The times of a stop are in `deadlines`.

use std::time::Duration;

/// The time between two steps of a supervisor.
pub const STEP_INTERVAL: Duration = Duration::from_millis(50);

/// How often a replica reports to its leader while nothing changes.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The time within which the replicas find a new leader, and report to it.
pub(crate) const REPORTS_WITHIN: Duration = Duration::from_millis(2_500);

/// A report is *fresh* for so long. Only fresh reports show what a replica does at present.
pub(crate) const FRESH: Duration = Duration::from_secs(3);

/// A second cluster is remembered for longer than a leader takes to ask a few dozen replicas that
/// do not report to it.
pub(crate) const RIVAL_MEMORY: Duration = Duration::from_secs(15);

/// A report is remembered for longer than the pause between two reports in the largest crowd.
pub(crate) const MEMORY: Duration = Duration::from_secs(60);

/// Each replica without data pauses so long for every other replica, so that all of them together
/// send 25 reports a second.
pub(crate) const PAUSE_PER_REPLICA: Duration = Duration::from_millis(40);

/// Pods that are deleted together report their signals within this time.
pub(crate) const SIGNALS_WITHIN: Duration = Duration::from_millis(500);

const _: () = {
    // One lost report leaves a replica fresh.
    assert!(2 * REPORT_INTERVAL.as_millis() < FRESH.as_millis());
    // A new leader does not conclude anything before each replica could report.
    assert!(REPORT_INTERVAL.as_millis() < REPORTS_WITHIN.as_millis());
    // Otherwise a rival would be forgotten with its report.
    assert!(RIVAL_MEMORY.as_millis() < MEMORY.as_millis());
    assert!(STEP_INTERVAL.as_millis() < SIGNALS_WITHIN.as_millis());
};
