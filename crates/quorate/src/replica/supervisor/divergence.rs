//! Notices a quorum that was set back to old copies of its volumes, and has elected a leader.
//!
//! The member notices that itself if it follows that leader. But it refuses a leader of which it
//! knows a later start, and a leader does not contact a member that joined after the copy.

use quorate_types::Instant;

use super::Supervisor;
use super::directory::FRESH;
use crate::replica::host::MemberView;
use crate::replica::report::{DataState, Report};

impl Supervisor {
    /// Returns how a leader that a quorum follows contradicts what this member has applied.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M417))]
    pub(super) fn contradiction(&self, view: &MemberView, now: Instant) -> Option<String> {
        // Earlier reports may be older than the last entry that was applied.
        let from = self.applied.1.max(self.member_led) + FRESH + self.election_time() / 2;
        let later = || {
            let heard = self.directory.within(FRESH, now).filter(|heard| heard.at >= from);
            heard.map(|heard| &heard.report).filter(|it| it.cluster == self.own.cluster)
        };
        let is_followed = |leader: &&Report| {
            let voters = || leader.members.iter().filter(|member| member.is_voter);
            let follows = |id| later().any(|it| it.member == id && it.leader == leader.address);
            voters().filter(|voter| follows(voter.id)).count() > voters().count() / 2
        };
        let leader = later().filter(|it| it.leads()).find(is_followed)?;
        let is_earlier_start = view.members.get(leader.member).is_some_and(|known| {
            leader.incarnation < known.life
                || leader.incarnation == known.life && leader.boot_id != known.boot_id()
        });
        let lacks_entries = leader.index < self.applied.0 || is_earlier_start;
        lacks_entries.then(|| format!("{} leads with an old copy of its data", leader.name))
    }

    /// Returns whether the cluster waits for the operator to choose between two sets of data.
    pub(super) fn is_diverged(&self, now: Instant) -> bool {
        self.own.state() == DataState::Diverged
            || self.verdict(now).is_some_and(|verdict| !verdict.diverged.is_empty())
    }
}
