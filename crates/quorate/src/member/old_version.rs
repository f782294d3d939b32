//! A member in a cluster below [`COMMANDS_VERSION_MIN`], as after an update that has skipped a
//! release. It votes and serves reads, and leaves all writes of data to the members of the old
//! release. Its state keeps the old format, so that release can open its folder again.

use std::time::Duration;

use quorate_kv_api::COMMANDS_VERSION_MIN;
use quorate_types::{Instant, LogIndex, MemberId};
use tracing::info;

use crate::client::cluster::liveness::Liveness;
use crate::member::Member;
use crate::member::monitoring::problems::Problem;

impl Member {
    /// Returns whether the cluster has a version at which this release writes data.
    pub(crate) fn takes_writes(&self) -> bool {
        self.reader().is_ok_and(|reader| reader.members().version() >= COMMANDS_VERSION_MIN)
    }

    /// Returns the problem of a cluster with an old version. A new cluster has no version at first.
    pub(crate) fn old_version(&self) -> Option<Problem> {
        let members = self.reader().ok()?.members();
        // Its own record is about to change.
        let others = members.list().filter(|member| member.id != self.member_id.get());
        let oldest = others.min_by_key(|member| member.version);
        let holder = oldest.filter(|member| member.version < COMMANDS_VERSION_MIN);
        let name = holder.map(|member| match member.name.as_str() {
            "" => format!("{:x}", member.id),
            name => format!("{name:?}"),
        });
        Problem::of_cluster_version(members.version(), name)
    }
}

impl Problem {
    /// Returns the problem of a cluster with this version, which `member` holds down.
    pub(crate) fn of_cluster_version(version: u32, member: Option<String>) -> Option<Self> {
        (1..COMMANDS_VERSION_MIN).contains(&version).then_some(Self::OldVersion { version, member })
    }
}

/// Tells a leader whether processes of an old release are writing, through their own members or as
/// workers. Their leases and claims must then expire, and their history must be compacted.
///
/// Without them nothing may expire, because no client of this release can renew it.
#[derive(Default)]
pub(crate) struct OldWriters {
    leads_since: Option<Instant>,
    /// The last write among those that earlier leaders have left.
    inherited: LogIndex,
}

impl OldWriters {
    /// Returns whether the member leads, and data were written since it began to.
    pub(crate) fn are_at_work(&mut self, now: Instant, leads: bool, last_write: LogIndex) -> bool {
        if !leads {
            self.leads_since = None;
            return false;
        }
        if now < *self.leads_since.get_or_insert(now) + INHERITED_WITHIN {
            self.inherited = last_write;
        }
        last_write > self.inherited
    }
}

/// Gives the leadership back to a voter of the old release. Only that one keeps the archive in the
/// form of its version.
#[derive(Default)]
pub(crate) struct LeadershipReturn {
    /// When the member began to lead an old cluster, or last tried a transfer.
    since: Option<Instant>,
}

impl LeadershipReturn {
    /// Begins a transfer if one is due.
    pub(crate) fn look(&mut self, member: &Member, now: Instant) {
        if !member.driver.leadership().leads || member.takes_writes() {
            self.since = None;
            return;
        }
        if now < *self.since.get_or_insert(now) + RETURN_AFTER {
            return;
        }
        self.since = Some(now);
        if let Some(voter) = old_voter(member, now) {
            info!(%voter, "transferring the leadership to a member of the former release");
            member.driver.transfer_leader(voter);
        }
    }
}

/// Returns a running voter with an old version, unless this member announces such a version too.
fn old_voter(member: &Member, now: Instant) -> Option<MemberId> {
    let probe = member.driver.probe();
    let report = probe.health_report.as_deref()?;
    let is_old = |id: MemberId| {
        report.get(id).is_some_and(|reported| (1..COMMANDS_VERSION_MIN).contains(&reported.version))
    };
    if is_old(member.member_id) {
        return None;
    }
    let liveness = Liveness::of(report, now);
    probe.membership.voters().find(|voter| is_old(*voter) && liveness.is_alive(*voter))
}

/// A new leader has applied the entries of earlier ones by then.
const INHERITED_WITHIN: Duration = Duration::from_secs(1);

/// An old leader that has handed over because it stops has fallen silent by then.
const RETURN_AFTER: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_during_its_leadership_show_old_writers() {
        let mut writers = OldWriters::default();
        for (ms, leads, last_write, expected) in [
            (0, true, 5, false),
            (500, true, 9, false),
            (5_000, true, 9, false),
            (6_000, true, 10, true),
            (9_000, true, 10, true),
            (9_500, false, 11, false),
            (9_900, true, 12, false),
            (20_000, true, 12, false),
        ] {
            let now = Instant::ZERO + Duration::from_millis(ms);
            assert_eq!(
                writers.are_at_work(now, leads, LogIndex::new(last_write)),
                expected,
                "{ms}"
            );
        }
    }
}
