//! What keeps a replica from serving, in the words that its readiness shows.

use quorate_kv_api::generation::Phase;
use quorate_types::Instant;

use super::Supervisor;
use super::serving::Stage;
use crate::archive::start::ArchiveEnd;
use crate::mailbox::AskFailure;
use crate::readiness::WaitCause;
use crate::report::{KnownMember, path_of};
use crate::timing::RIVAL_MEMORY;

impl Supervisor {
    /// Returns what keeps the replica from serving on any route: the first of these causes.
    pub(super) fn obstacle(
        &self,
        folder_wait: Option<WaitCause>,
        now: Instant,
    ) -> Option<WaitCause> {
        self.dispute(now)
            .or_else(|| self.folder_obstacle(now))
            .or(folder_wait)
            .or_else(|| self.frozen_obstacle(now))
            .or_else(|| self.wrong_archive_settings(now))
            .or_else(|| self.lack_of_leader(now))
            .or_else(|| self.lease_obstacle(now))
            .or_else(|| self.lack_of_remote_access(now))
    }

    /// Returns why the operator may give up these data, and with them each further write.
    pub(super) fn dispute(&self, now: Instant) -> Option<WaitCause> {
        // A long lack of a quorum has advice of its own. Requests wait all the same.
        let is_recent = self.known.led.is_some_and(|led| now < led + RIVAL_MEMORY);
        self.directory.dispute().filter(|_| is_recent).or_else(|| self.choice_for_own_side(now))
    }

    /// Describes a folder that cannot be used. A replica that has served goes on as a client.
    fn folder_obstacle(&self, now: Instant) -> Option<WaitCause> {
        let fault = self.fault.as_ref()?;
        let can_be_client = self.was_led_lately(now)
            && self.settings.has_remote_access
            && matches!(self.stage, Stage::Serving(_))
            && !self.other_member_addresses().is_empty();
        (!can_be_client).then(|| WaitCause::Folder { cause: fault.cause.clone() })
    }

    /// Describes a frozen cluster, unless it needs the operator because it has no quorum.
    fn frozen_obstacle(&self, now: Instant) -> Option<WaitCause> {
        if self.is_generation_open(now) {
            return None;
        }
        let fault = self.archive_fault_at_leader(now).or_else(|| self.archive.fault());
        let fault = fault.or_else(|| self.own_archive_fault(now));
        let may_have_leader = now < self.leaderless_since() + self.election_time() * 2;
        let cause = if self.is_forked_from_archive() {
            self.advice_in_fork()
        } else if self.has_lost_archive() {
            self.advice_without_archive(fault)
        } else if let Some(fault) = fault {
            format!("cannot use the archive: {fault}")
        } else if self.own.generation.phase() == Phase::Claiming && self.awaits_former_lease(now) {
            "waiting until the lease of the former cluster has passed".to_owned()
        } else if may_have_leader || self.archive.is_complete() {
            "the data are on their way to or from the archive".to_owned()
        } else {
            return None;
        };
        Some(WaitCause::Archive { cause })
    }

    fn advice_without_archive(&self, fault: Option<String>) -> String {
        let mut text = "the data are frozen, and need their archive".to_owned();
        if let Some(fault) = fault {
            text += &format!(" ({fault})");
        }
        if let Some(order) = &self.settings.order {
            text += "; only if no other replicas have started from it, or will, ";
            text += &format!("run `touch {}` on one", order.display());
        }
        text
    }

    /// Says how the operator chooses between the replica's data and those in the archive.
    pub(super) fn advice_in_fork(&self) -> String {
        let mut text = "the archive has another history of these data, as after a start on copies \
                        of the volumes, and both are kept; to take that of the archive, start the \
                        replicas with empty folders"
            .to_owned();
        if let Some(order) = &self.settings.order {
            text += "; to give it up, and stop any cluster that still writes it, ";
            text += &format!("run `touch {}` on one replica with data", order.display());
        }
        text
    }

    fn lack_of_leader(&self, now: Instant) -> Option<WaitCause> {
        if self.was_led_lately(now) {
            return None;
        }
        // No advice is given before the others could report.
        if now < self.awake_since + self.election_time() {
            return Some(WaitCause::Joining);
        }
        Some(self.choice_after_set_back(now).unwrap_or_else(|| self.advice_without_leader(now)))
    }

    /// Describes a replica that would have to send its requests to others, and cannot.
    fn lack_of_remote_access(&self, now: Instant) -> Option<WaitCause> {
        let verdict = self.verdict(now).filter(|_| !self.settings.has_remote_access)?;
        if verdict.is_bypassed {
            return Some(WaitCause::Folder { cause: "its disk is full or stuck".to_owned() });
        }
        (!verdict.is_needed && !self.own.has_member()).then_some(WaitCause::NoRemoteAccess)
    }

    /// Describes a cluster that has had no leader for longer than an election takes.
    fn advice_without_leader(&self, now: Instant) -> WaitCause {
        if self.continuer(now).is_some() {
            return WaitCause::Joining;
        }
        if let Some(cause) = self.recovery_wait(now) {
            return cause;
        }
        let Some(other) = self.led_reports(now).find(|other| other.cluster != self.own.cluster)
        else {
            return self.advice_without_quorum(now);
        };
        // The replica is about to follow a cluster that was made from its own.
        let is_restored = other.origin != 0 && other.origin == self.own.cluster;
        let is_continued = other.predecessors.contains(&self.own.cluster);
        if is_continued || !other.generation.is_open() || (is_restored && !self.is_stuck(now)) {
            return WaitCause::Joining;
        }
        let cause = format!(
            "{} serves another cluster; wipe the replicas of the one that you give up",
            other.name
        );
        WaitCause::Unreachable { cause }
    }

    fn advice_without_quorum(&self, now: Instant) -> WaitCause {
        let members = self.newest_members(now);
        let voters = || members.iter().filter(|member| member.is_voter);
        let reports = || self.directory.fresh(now).chain([&self.own]);
        let runs = |voter: &KnownMember| {
            reports().any(|report| report.member == voter.id && report.is_running())
        };
        let missing: Vec<&KnownMember> = voters().filter(|voter| !runs(voter)).collect();
        let survivor = self.survivor(now);
        // The voters of a new cluster have no data until their first election.
        if survivor.is_none() && !members.is_empty() && missing.is_empty() {
            return WaitCause::Joining;
        }
        let is_wiped = |voter: &KnownMember| reports().any(|report| report.supersedes(voter));
        let wiped = missing.iter().filter(|voter| is_wiped(voter)).count();
        let is_lost = wiped > 0 && 2 * wiped >= voters().count();
        let sought = if members.is_empty() {
            self.first_addresses()
        } else {
            missing.iter().map(|voter| voter.address.clone()).collect()
        };
        if !is_lost
            && !sought.is_empty()
            && let Some(cause) = self.reason_to_doubt_absence(&sought)
        {
            return WaitCause::Unreachable { cause: format!("no leader is reached: {cause}") };
        }
        if survivor.is_none() && self.has_archive() {
            return self.advice_beside_open_archive(now);
        }
        let order = match survivor {
            Some(survivor) => path_of(&survivor.order),
            None if self.own.is_half_fetched => None,
            None => path_of(&self.own.order),
        };
        WaitCause::NoQuorum {
            missing: missing.iter().map(|voter| voter.name.clone()).collect(),
            is_lost,
            survivor: survivor.map(|survivor| survivor.name.clone()),
            order,
        }
    }

    /// Says what a start from the archive would lose.
    pub(super) fn advice_beside_open_archive(&self, now: Instant) -> WaitCause {
        let catalog = match self.usable_catalog() {
            Ok(catalog) => catalog,
            Err(cause) => return WaitCause::Archive { cause },
        };
        let is_early = now < self.awake_since + self.election_time();
        let is_being_restored = self.directory.fresh(now).any(|other| other.is_restoring());
        let has_ended = self.archive.end() != ArchiveEnd::Open && !catalog.is_blank();
        if is_early || is_being_restored || has_ended {
            return WaitCause::Joining;
        }
        if let Some(cause) = self.reason_to_doubt_absence(&self.first_addresses()) {
            return WaitCause::Unreachable { cause: format!("no leader is reached: {cause}") };
        }
        let mut doubt = self.archive.fault().or_else(|| catalog.damage.clone());
        if let Some(last) = self.chain_to_outwait(now) {
            // Each sign of life asks for new reports, so only the end shows who is silent.
            let has_waited = self.archive.has_outwaited(&last, now);
            let objection = || self.objection_to_seal(&last, now).filter(|_| has_waited);
            let Some(objection) = doubt.or_else(objection) else {
                let cause = format!(
                    "no replica has data; waiting until the former cluster's lease of {} s has \
                     passed without a sign of life",
                    last.lease_seconds
                );
                return WaitCause::Archive { cause };
            };
            doubt = Some(format!("the replicas would do that by themselves, but {objection}"));
        }
        let mut loss = match self.archive.plan() {
            Some(plan) if self.archive.is_known_damaged() => {
                let revision = plan.backup.revision;
                format!("the writes after the damage, at worst all after revision {revision}")
            }
            Some(plan) => {
                let minutes = catalog.time.saturating_sub(plan.time) / 60;
                let revision = plan.revision;
                format!("all writes after revision {revision}, which was saved {minutes} min ago")
            }
            None => "all data".to_owned(),
        };
        if let Some(doubt) = doubt {
            loss += &format!(" ({doubt})");
        }
        WaitCause::NoFinalBackup { loss, order: self.settings.order.clone() }
    }

    /// Returns why the replicas at these addresses may run although they do not respond. The
    /// operator must then get no advice to give them up.
    pub(super) fn reason_to_doubt_absence(&self, sought: &[String]) -> Option<String> {
        use AskFailure::{Blocked, OtherService, Refused};
        let failure = |address: &String| self.directory.failure(address);
        // They may have moved to any listed address.
        let mut listed = self.listing.addresses.iter().filter_map(failure);
        let mut sought = sought.iter().filter_map(failure);
        let found = listed
            .find(|failure| matches!(failure, Refused(_) | OtherService(_)))
            .or_else(|| sought.find(|failure| matches!(failure, Refused(_) | Blocked(_))));
        found.map(AskFailure::text).or(self.source_failure.clone())
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv_api::generation::Phase;

    use super::super::cases::TestReplica;

    #[test]
    fn advice_is_given_only_after_an_election_could_have_ended() {
        for (seconds, expected) in [(3, "joining the cluster"), (5, "no leader (missing: b, c)")] {
            let readiness = TestReplica::voter(Phase::Open).run_for(seconds).readiness.to_string();
            assert!(readiness.contains(expected), "{readiness}");
        }
    }
}
