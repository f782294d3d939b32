//! The log output of a running member, as `tracing` events. Without a subscriber they cost next to
//! nothing. No event contains keys or values. Frequent events are limited to one a second, with the
//! number of those left out.

use std::error::Error;
use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_transport::events::defer;
use quorate_types::{Instant, LogIndex, MemberId, Throttle};
use slog::{Drain, KV as _, OwnedKVList, Record, Serializer};
use tracing::level_filters::LevelFilter;
use tracing::{Level, debug, error, info, warn};

use super::monitor::CallStart;
use super::stop::StopCause;
use crate::core::{CoreError, Counters, Role, RoleCause, RoleChange};
use crate::membership::Membership;

/// Reports the events of one member.
pub(super) struct Logger {
    member: MemberId,
    /// Requests that take at least this long are reported; for their parts the limit is a fraction
    /// of it.
    slow: Duration,
    requests: Throttle,
    syncs: Throttle,
    applies: Throttle,
    refusals: Throttle,
    /// The snapshot transfers that have failed in a row.
    failed_transfers: AtomicU32,
}

/// The time that a request took, and where it was spent.
pub(super) struct TimeSpent {
    pub(super) total: Duration,
    /// In log syncs of this member.
    pub(super) syncing: Duration,
    /// In changes of this member's state.
    pub(super) applying: Duration,
}

impl Logger {
    pub(super) fn new(member: MemberId, slow: Duration) -> Self {
        let [requests, syncs, applies, refusals] = std::array::from_fn(|_| Throttle::new(PAUSE));
        Self {
            member,
            slow,
            requests,
            syncs,
            applies,
            refusals,
            failed_transfers: AtomicU32::new(0),
        }
    }

    pub(super) fn role(&self, change: &RoleChange) {
        let RoleChange { term, role, leader, cause } = *change;
        let member = self.member;
        let leader = MemberLabel(leader);
        // The member logs each new leader by its name. Only a change that a fault causes is news.
        let is_of_fault = match cause {
            RoleCause::NoLeader => role == Role::Candidate,
            RoleCause::NoMajority | RoleCause::StalledDisk => true,
            _ => false,
        };
        let text = "role or leader changed";
        if is_of_fault {
            defer(Level::INFO, move || info!(%member, %term, ?role, %leader, %cause, "{text}"));
        } else {
            defer(Level::DEBUG, move || debug!(%member, %term, ?role, %leader, %cause, "{text}"));
        }
    }

    pub(super) fn membership(&self, index: LogIndex, membership: &Membership) {
        let ids = |members: &mut dyn Iterator<Item = MemberId>| -> String {
            members.map(|member| member.to_string()).collect::<Vec<_>>().join(" ")
        };
        let voters = ids(&mut membership.voters());
        let learners = ids(&mut membership.learners());
        let member = self.member;
        let is_joint = membership.is_joint();
        defer(Level::DEBUG, move || {
            debug!(%member, %index, voters, learners, is_joint, "membership changed");
        });
    }

    pub(super) fn is_slow(&self, took: Duration) -> bool {
        took >= self.slow
    }

    pub(super) fn slow_request(&self, begun: &CallStart, spent: &TimeSpent, now: Instant) {
        let Some(left_out) = self.requests.pass(now) else { return };
        let member = self.member;
        let TimeSpent { total, syncing, applying } = *spent;
        let what = begun.what;
        let span = begun.span.upgrade();
        defer(Level::WARN, move || {
            let _entered = span.as_deref().map(tracing::Span::enter);
            warn!(%member, what, ?total, ?syncing, ?applying, left_out, "slow request");
        });
    }

    pub(super) fn sync(&self, took: Duration, size: u64, now: Instant) {
        if took < self.slow / PARTS {
            return;
        }
        let Some(left_out) = self.syncs.pass(now) else { return };
        let member = self.member;
        defer(Level::WARN, move || {
            warn!(%member, ?took, size, left_out, "slow log sync, which delays all writes");
        });
    }

    pub(super) fn apply(&self, took: Duration, entries: usize, now: Instant) {
        if took < self.slow / PARTS {
            return;
        }
        let Some(left_out) = self.applies.pass(now) else { return };
        let member = self.member;
        defer(Level::WARN, move || {
            warn!(%member, ?took, entries, left_out, "slow state change, which delays requests");
        });
    }

    /// Reports the last rejected message.
    pub(super) fn refusal(&self, counters: &Counters, now: Instant) {
        let Some(left_out) = self.refusals.pass(now) else { return };
        let reason = counters.last_refusal.unwrap_or_default();
        let member = self.member;
        // A member that has just been removed causes that. Rivals are problems.
        defer(Level::DEBUG, move || {
            debug!(%member, reason, left_out, "rejected a message from a peer");
        });
    }

    /// Reports the start of a snapshot stream; `held` bytes of the snapshot were transferred
    /// earlier.
    pub(super) fn snapshot_begun(&self, peer: MemberId, is_outgoing: bool, held: u64) {
        let member = self.member;
        defer(Level::DEBUG, move || {
            debug!(%member, %peer, is_outgoing, held, "snapshot transfer started");
        });
    }

    pub(super) fn snapshot_ended(&self, peer: MemberId, is_outgoing: bool, size: u64) {
        self.failed_transfers.store(0, Ordering::Relaxed);
        let member = self.member;
        defer(Level::DEBUG, move || {
            debug!(%member, %peer, is_outgoing, size, "snapshot transfer completed");
        });
    }

    /// A few failures in a row are no warning, because a peer may stop during an update.
    pub(super) fn snapshot_failed(&self, peer: MemberId, is_outgoing: bool, cause: String) {
        let member = self.member;
        let text = "snapshot transfer failed, so its receiver stays behind";
        if self.failed_transfers.fetch_add(1, Ordering::Relaxed) < FAILED_TRANSFERS_USUAL_MAX {
            defer(Level::INFO, move || info!(%member, %peer, is_outgoing, cause, "{text}"));
        } else {
            defer(Level::WARN, move || warn!(%member, %peer, is_outgoing, cause, "{text}"));
        }
    }

    pub(super) fn stopped(&self, cause: &StopCause) {
        let member = self.member;
        let cause = cause.clone();
        defer(Level::ERROR, move || match &cause {
            StopCause::Closed => debug!(%member, "the member was closed"),
            StopCause::Core(CoreError::Removed) => info!(%member, "the member was removed"),
            cause => error!(%member, cause = cause as &dyn Error, "the member has stopped"),
        });
    }

    /// Returns a logger that forwards the log output of the `raft` crate.
    pub(super) fn raft_logger(&self) -> slog::Logger {
        slog::Logger::root(RaftLog { member: self.member }, slog::o!())
    }
}

const FAILED_TRANSFERS_USUAL_MAX: u32 = 3;

/// The shortest time between two events of a kind.
const PAUSE: Duration = Duration::from_secs(1);

/// A log sync or state change is slow if it takes this fraction of a slow request.
const PARTS: u32 = 3;

struct MemberLabel(Option<MemberId>);

impl fmt::Display for MemberLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(member) => write!(f, "{member}"),
            None => f.write_str("none"),
        }
    }
}

/// Forwards the log output of the `raft` crate, except for debug and trace records, which contain
/// whole messages.
struct RaftLog {
    member: MemberId,
}

impl Drain for RaftLog {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &Record<'_>, _: &OwnedKVList) -> Result<(), slog::Never> {
        let Some(level) = level_of(record.level()) else { return Ok(()) };
        if level == Level::DEBUG && level > LevelFilter::current() {
            return Ok(());
        }
        let mut text = LogText(record.msg().to_string());
        // Writing to memory does not fail.
        let _written = record.kv().serialize(record, &mut text);
        let member = self.member;
        let LogText(text) = text;
        defer(level, move || match level {
            Level::DEBUG => debug!(%member, "raft: {text}"),
            _ => warn!(%member, "raft: {text}"),
        });
        Ok(())
    }
}

/// Returns the `tracing` level for a level of the `raft` crate; `None` if such records are dropped.
fn level_of(level: slog::Level) -> Option<Level> {
    match level {
        slog::Level::Critical | slog::Level::Error | slog::Level::Warning => Some(Level::WARN),
        slog::Level::Info => Some(Level::DEBUG),
        slog::Level::Debug | slog::Level::Trace => None,
    }
}

struct LogText(String);

impl Serializer for LogText {
    fn emit_arguments(&mut self, key: slog::Key, value: &fmt::Arguments<'_>) -> slog::Result {
        write!(self.0, ", {key} {value}")?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_records_of_the_raft_crate_are_dropped() {
        use slog::Level::{Debug, Error, Info, Trace, Warning};
        let reported = [Trace, Debug, Info, Warning, Error].map(level_of);
        assert_eq!(
            reported,
            [None, None, Some(Level::DEBUG), Some(Level::WARN), Some(Level::WARN)]
        );
    }
}
