//! The return of the killed member.

use std::thread;
use std::time::{Duration, Instant};

use crate::failure::Failure;
use crate::folder::NAMES;
use crate::members::{Members, POLL_INTERVAL};

/// Details of how a member caught up.
pub(crate) struct CatchUp {
    /// Time until it was open again, with its stores and its log read.
    pub(crate) open_time: Duration,
    /// Time from there until it had applied as much as the leader.
    pub(crate) time: Duration,
    /// Log entries that the leader had applied and that were not in the member's log when it was
    /// opened.
    pub(crate) missed_count: u64,
    /// Whether it received a snapshot, because the leader's log no longer had the missing entries.
    pub(crate) by_snapshot: bool,
}

impl CatchUp {
    /// Returns the time from the start of the member until it had caught up.
    pub(crate) fn total_time(&self) -> Duration {
        self.open_time + self.time
    }
}

/// Opens the member that is down and waits until it has applied as much as the leader.
///
/// # Errors
///
/// Returns [`Failure::Open`], [`Failure::NoLeader`] or [`Failure::NoCatchUp`].
pub(crate) fn bring_back(members: &mut Members, lost: usize) -> Result<CatchUp, Failure> {
    let leader = members.wait_for_leader()?;
    let begun = Instant::now();
    members.open_all()?;
    let opened = Instant::now();
    let mut missed_count = None;
    while opened.elapsed() < CATCH_UP_TIME_MAX {
        if let (Some(own), Some(leader)) = (members.consensus(lost), members.consensus(leader)) {
            let target = leader.applied.index.get();
            let log_last = own.log_last.get();
            let missed_count = *missed_count.get_or_insert(target.saturating_sub(log_last));
            if own.applied.index.get() >= target {
                return Ok(CatchUp {
                    open_time: opened - begun,
                    time: opened.elapsed(),
                    missed_count,
                    by_snapshot: own.counters.snapshots_installed > 0,
                });
            }
        }
        thread::sleep(POLL_INTERVAL);
    }
    Err(Failure::NoCatchUp { name: NAMES[lost], limit: CATCH_UP_TIME_MAX })
}

/// Much longer than the writes of this example take.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(60);
