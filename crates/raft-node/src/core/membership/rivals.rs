//! Detects a second cluster in the place of this one. Its members refuse the messages of this
//! cluster, so only contact requests reach them.
//!
//! - A bootstrap member that has lost its folder creates the cluster again, with the same ids. It
//!   responds that it is not the incarnation that the caller knows, and is dismissed.
//! - Lists of different members give different cluster ids, but a member that is in both has the
//!   same id in both. The side that was created a moment ago stops, if the other one has a leader.
//!   Otherwise neither is better: they only report each other.
//!
//! A removal notice names the boot id from a response. So the caller has noted the conflict before
//! the other side stops, and an old request stops no later incarnation.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{ClusterId, Instant, LogIndex, MemberId};

use super::peers::RemovalReason;
use crate::core::health::report::MEMBERS_MAX;
use crate::core::{Core, CoreError};
use crate::wire::{ContactMessage, RemovalNotice, Sender, Seniority};

/// A process that claims the place of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RivalClaim {
    /// A member runs without the data that the cluster knows.
    LostData {
        /// The member.
        member: MemberId,
    },
    /// A copy of a member's folder was opened.
    Copy {
        /// The member.
        member: MemberId,
    },
    /// A member has committed other entries than this one.
    Fork {
        /// The member.
        member: MemberId,
        /// The first index that may differ.
        first: LogIndex,
    },
    /// Another cluster runs at the address of a member, or expects a member at this one's.
    OtherCluster {
        /// The other cluster.
        cluster: ClusterId,
    },
}

/// The conflicts that a member has seen.
pub(crate) struct Rivals {
    /// With the time of the last sign; for lost data, of the first.
    conflicts: BTreeMap<RivalClaim, Instant>,
    pub(crate) have_changed: bool,
    /// When it was opened, if it is a bootstrap member and was empty then.
    bootstrap_at: Option<Instant>,
    /// Why this member must stop at the next poll.
    pub(crate) verdict: Option<CoreError>,
}

impl Rivals {
    /// `bootstraps` says whether this is a bootstrap member without data.
    pub(crate) fn new(bootstraps: bool, now: Instant) -> Self {
        let bootstrap_at = bootstraps.then_some(now);
        Self { conflicts: BTreeMap::new(), have_changed: false, bootstrap_at, verdict: None }
    }

    pub(crate) fn note(&mut self, conflict: RivalClaim, now: Instant) {
        let is_known = self.conflicts.contains_key(&conflict);
        let is_due = match is_known {
            true => !matches!(conflict, RivalClaim::LostData { .. }),
            false => self.conflicts.len() < MEMBERS_MAX,
        };
        if is_due {
            self.conflicts.insert(conflict, now);
            self.have_changed |= !is_known;
        }
    }

    pub(crate) fn conflicts(&self) -> Vec<RivalClaim> {
        self.conflicts.keys().copied().collect()
    }

    /// Returns the ids of the members that have lost their data.
    pub(crate) fn lost(&self) -> Vec<u64> {
        let lost = self.conflicts.keys().filter_map(|conflict| match conflict {
            RivalClaim::LostData { member } => Some(member.get()),
            _ => None,
        });
        lost.collect()
    }
}

impl<T, R> Core<T, R> {
    /// Forgets the conflicts that are over. A loss lasts until its member is removed, or is back
    /// with its data.
    pub(in crate::core) fn forget_conflicts(&mut self, now: Instant) {
        for (conflict, noted) in self.rivals.conflicts.clone() {
            let age = now.saturating_since(noted);
            let is_over = match conflict {
                RivalClaim::LostData { member } => {
                    let silence = self.known_silence(member, now);
                    let is_back = silence.is_some_and(|it| it.saturating_add(REPORT_DELAY) < age);
                    is_back || !self.peers.is_listed(member)
                }
                _ => age > REPORTED_FOR,
            };
            if is_over {
                self.rivals.conflicts.remove(&conflict);
                self.rivals.have_changed = true;
            }
        }
    }

    /// Returns what this member says about the age of its cluster.
    pub(in crate::core) fn seniority(&self, now: Instant) -> Seniority {
        let age = self.rivals.bootstrap_at.map(|bootstrap_at| now.saturating_since(bootstrap_at));
        Seniority {
            age: age.and_then(|age| age.as_millis().try_into().ok()),
            is_formed: self.peers.target().is_some(),
            has_leader: self.leads() || self.follows_live_leader(now),
        }
    }

    /// Handles a request for this member whose sender knows other data of it. Returns the boot id
    /// for the response.
    pub(in crate::core) fn admit_loss(
        &mut self,
        from: MemberId,
        request: &ContactMessage,
        now: Instant,
    ) -> Option<u64> {
        let own = self.peers.sender()?;
        let reason = RemovalReason::DataLost as u32;
        if request.removal == Some(RemovalNotice::new(own.boot_id, reason)) {
            self.rivals.note(RivalClaim::LostData { member: self.member }, now);
            // One member without a quorum does not outweigh the peers that accept this one.
            // Contacts do not make it one of those: an empty member takes them from any process.
            let is_member = self.membership_shown.members().contains(&from);
            let is_alone = self.decides_alone() && !is_member;
            let has_quorum = request.seniority.is_some_and(|it| it.has_leader);
            if is_alone || has_quorum {
                self.rivals.verdict = Some(CoreError::DataLost);
            }
            return None;
        }
        Some(own.boot_id)
    }

    /// Handles the response of a peer that is not the incarnation that this member knows.
    pub(in crate::core) fn notify_lost(&mut self, peer: MemberId, boot_id: u64, now: Instant) {
        self.rivals.note(RivalClaim::LostData { member: peer }, now);
        self.send_removal_notice(
            peer,
            peer,
            RemovalNotice::new(boot_id, RemovalReason::DataLost as u32),
        );
    }

    /// Handles a response that another member gives at the address of `meant`. If that is a removed
    /// one with other data, it has bootstrapped again where its successor was.
    pub(in crate::core) fn notify_former(
        &mut self,
        meant: MemberId,
        (from, sender): (MemberId, Sender),
        now: Instant,
    ) {
        let known = self.peers.known_origin(from).filter(|_| !self.peers.is_listed(from));
        if known.is_some_and(|known| known.data.get() != sender.data) {
            self.rivals.note(RivalClaim::LostData { member: meant }, now);
            let notice = RemovalNotice::new(sender.boot_id, RemovalReason::DataLost as u32);
            self.send_removal_notice(from, meant, notice);
        }
    }

    /// Handles a contact request of another cluster, and returns the boot id for the response.
    pub(in crate::core) fn respond_to_other_cluster(
        &mut self,
        cluster: ClusterId,
        request: &ContactMessage,
        now: Instant,
    ) -> Option<u64> {
        self.rivals.note(RivalClaim::OtherCluster { cluster }, now);
        let own = self.peers.sender().filter(|_| request.to == self.member.get())?;
        if request.removal != Some(RemovalNotice::new(own.boot_id, IS_SECOND_CLUSTER)) {
            return Some(own.boot_id);
        }
        if gives_way(self.seniority(now), request.seniority?) {
            self.rivals.verdict = Some(CoreError::SecondCluster { first: cluster });
        }
        None
    }

    /// Handles the response of a member of another cluster to a request that was meant for `to`.
    ///
    /// # Errors
    ///
    /// [`CoreError::SecondCluster`] if this member has just created a cluster beside that one.
    pub(in crate::core) fn on_other_cluster(
        &mut self,
        cluster: ClusterId,
        to: Option<MemberId>,
        response: &ContactMessage,
        now: Instant,
    ) -> Result<(), CoreError> {
        self.rivals.note(RivalClaim::OtherCluster { cluster }, now);
        // Any other id belongs to an unrelated cluster that has got the address.
        let peer = to.filter(|to| to.get() == response.from && *to != self.member);
        let (Some(peer), Some(boot_id), Some(other)) = (peer, response.boot_id, response.seniority)
        else {
            return Ok(());
        };
        let own = self.seniority(now);
        if gives_way(own, other) {
            return Err(CoreError::SecondCluster { first: cluster });
        }
        if gives_way(other, own) {
            self.send_removal_notice(peer, peer, RemovalNotice::new(boot_id, IS_SECOND_CLUSTER));
        }
        Ok(())
    }

    /// Sends a removal notice of `peer` to each address of `at`. Only the process with its boot id
    /// heeds it.
    fn send_removal_notice(&mut self, peer: MemberId, at: MemberId, notice: RemovalNotice) {
        for address in self.peers.address_of(at).split(',') {
            let request = ContactMessage { removal: Some(notice), ..ContactMessage::default() };
            self.send_contact_request(Some(peer), address.to_owned(), request);
        }
    }
}

/// Returns whether a member stops for a member of another cluster.
fn gives_way(own: Seniority, other: Seniority) -> bool {
    let young = own.age.filter(|age| Duration::from_millis(*age) < YOUNG_FOR);
    // A member without a quorum may be all that is left of an abandoned cluster.
    let is_working = other.is_formed && other.has_leader;
    is_working && young.is_some_and(|own| other.age.is_none_or(|other| own < other))
}

/// The [`RemovalNotice`] reason for a member of a cluster that was created beside an older one.
const IS_SECOND_CLUSTER: u32 = 5;

/// How long a new cluster gives way. Later it may hold more of value than the older one.
const YOUNG_FOR: Duration = Duration::from_mins(10);

/// How long a copy or another cluster is reported after its last sign.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// A health report may make a member seem to have been heard this much later than it was.
const REPORT_DELAY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_young_cluster_gives_way_and_only_to_an_older_one_that_works() {
        let side = |age, is_formed| Seniority { age, is_formed, has_leader: true };
        for (own, other, expected) in [
            (Some(5), side(None, true), true),
            (Some(5), side(Some(6), true), true),
            (Some(5), side(Some(5), true), false),
            (Some(5), side(None, false), false),
            (Some(5), Seniority { has_leader: false, ..side(None, true) }, false),
            (Some(600_000), side(None, true), false),
            (None, side(None, true), false),
        ] {
            assert_eq!(gives_way(side(own, true), other), expected, "{own:?} {other:?}");
        }
    }
}
