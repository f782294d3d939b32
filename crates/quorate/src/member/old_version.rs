//! A member in a cluster below [`COMMANDS_VERSION_MIN`], as after an update that has skipped a
//! release. It votes and serves reads, and leaves all writes of data to the members of the old
//! release. Its state keeps the old format, so that release can open its folder again.

use std::time::Duration;

use quorate_kv_api::COMMANDS_VERSION_MIN;
use quorate_types::{Instant, MemberId};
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
        let name = holder.map(|member| format!("{:?} ({:x})", member.name, member.id));
        Problem::of_cluster_version(members.version(), name)
    }
}

impl Problem {
    /// Returns the problem of a cluster with this version, which `member` holds down.
    pub(crate) fn of_cluster_version(version: u32, member: Option<String>) -> Option<Self> {
        (1..COMMANDS_VERSION_MIN).contains(&version).then_some(Self::OldVersion { version, member })
    }
}

/// Gives the leadership back to a voter of the old release. Only that one expires leases, compacts
/// and writes to the archive, which its clients need while they go on writing.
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

/// An old leader that has handed over because it stops has fallen silent by then.
const RETURN_AFTER: Duration = Duration::from_secs(4);
