//! Whether a replica can use its archive. It shows that before anything depends on it.
//!
//! An outage of the store hits all replicas, and no change of roles helps then. So a replica is
//! held back, or loses the leadership, only while another one does better.

use std::time::Duration;

use quorate_archive::Encryption;
use quorate_kv_api::generation::Phase;
use quorate_types::{Backoff, Instant};

use super::{Step, Supervisor};
use crate::host::ArchiveTask;
use crate::readiness::WaitCause;
use crate::report::verdict::ArchiveHealth;
use crate::report::{ArchiveAbility, Report};
use crate::timing::FRESH;

/// What the others have said about the archive of the cluster. This outlasts their reports.
#[derive(Default)]
pub(super) struct HeardArchive {
    /// Whether another replica has used one.
    exists: bool,
    /// Whether the last other leader encrypts.
    is_encrypted: bool,
    /// Since when the leader has been unable to use it.
    leader_fails_since: Option<Instant>,
    /// Since when this replica has been unable to.
    unable_since: Option<Instant>,
}

impl Supervisor {
    /// Brings the ability in the replica's own report up to date.
    pub(super) fn judge_ability(&mut self, now: Instant) {
        let at_leader = self.archive_at_other_leader(now);
        let fails = at_leader.is_some_and(|health| !health.is_usable());
        let is_encrypted = at_leader.map(|health| health.is_encrypted);
        let is_used = |other: &Report| match other.ability {
            ArchiveAbility::Able => other.generation.number > 0,
            // A leader needs no probe while its work succeeds.
            ArchiveAbility::Untested => other.generation.number > 0 && other.leads(),
            ArchiveAbility::Unstated | ArchiveAbility::Unable => false,
        };
        let exists = self.of_cluster(FRESH, now).any(is_used);
        let heard = &mut self.heard_archive;
        heard.exists |= exists;
        heard.is_encrypted = is_encrypted.unwrap_or(heard.is_encrypted);
        heard.leader_fails_since = fails.then(|| heard.leader_fails_since.unwrap_or(now));

        let passed = self.archive.probes.passed;
        self.own.ability = if self.own_archive_fault(now).is_some() {
            ArchiveAbility::Unable
        } else if !self.has_archive() {
            ArchiveAbility::Unstated
        } else if passed.is_some() && passed >= self.heard_archive.leader_fails_since {
            ArchiveAbility::Able
        } else {
            ArchiveAbility::Untested
        };
        let since = &mut self.heard_archive.unable_since;
        *since = (self.own.ability == ArchiveAbility::Unable).then(|| since.unwrap_or(now));
    }

    /// Returns why the replica could not keep the archive of its cluster up to date.
    pub(super) fn own_archive_fault(&self, now: Instant) -> Option<String> {
        if !self.has_archive() {
            let has_lease = self.own.generation.lease_seconds > 0 && self.own.is_running();
            let is_needed = self.heard_archive.exists && !self.settings.ends_archive;
            return (has_lease || is_needed).then(|| NO_SETTING.to_owned());
        }
        self.read_fault(now).or_else(|| Some(self.archive.probes.failure.as_ref()?.cause.clone()))
    }

    /// Returns that fault once it has lasted.
    pub(super) fn lasting_archive_fault(&self, now: Instant) -> Option<String> {
        let has_lasted = now >= self.heard_archive.unable_since? + FAULT_LASTS_AFTER;
        self.own_archive_fault(now).filter(|_| has_lasted)
    }

    /// Returns the fault that a listing shows.
    pub(super) fn read_fault(&self, now: Instant) -> Option<String> {
        let archive = &self.archive;
        let hangs = matches!(
            archive.task,
            Some((ArchiveTask::List | ArchiveTask::Probe, begun)) if now >= begun + HANGS_AFTER
        );
        archive
            .list_fault
            .clone()
            .or_else(|| self.own_archive_conflict())
            .or_else(|| self.lacks_claim_of_leader(now).then(|| NOT_SHARED.to_owned()))
            .or_else(|| archive.key_fault.clone())
            .or_else(|| self.would_write_in_clear().then(|| NO_KEY.to_owned()))
            .or_else(|| hangs.then(|| "the store does not respond".to_owned()))
    }

    /// Returns whether the replica finds no claim where its leader has saved the data.
    fn lacks_claim_of_leader(&self, now: Instant) -> bool {
        let has_saved = |health: &ArchiveHealth| health.is_usable() && health.saved_revision > 0;
        self.archive.catalog().is_some_and(|catalog| catalog.claim.is_none())
            && self.shares_archive_with_leader(now)
            && self.archive_at_other_leader(now).is_some_and(has_saved)
    }

    /// Returns whether the settings of its leader name the same archive as its own.
    pub(super) fn shares_archive_with_leader(&self, now: Instant) -> bool {
        self.of_cluster(FRESH, now)
            .any(|other| other.leads() && other.archive_id == self.own.archive_id)
    }

    /// Returns whether the data must be encrypted, as far as this replica knows.
    pub(super) fn needs_encryption(&self) -> bool {
        match self.settings.archive.map(|archive| archive.encryption) {
            Some(Encryption::On) => true,
            Some(Encryption::Unstated) => self.would_write_in_clear(),
            Some(Encryption::Ended) | None => false,
        }
    }

    /// Returns whether the replica must write no data, because it has no key. No backup and no
    /// shipment begins then.
    pub(super) fn would_write_in_clear(&self) -> bool {
        let lacks_key =
            self.settings.archive.is_some_and(|archive| archive.encryption == Encryption::Unstated);
        let is_encrypted = self.archive.last_catalog.as_ref().is_some_and(|it| it.is_encrypted());
        lacks_key && (is_encrypted || self.heard_archive.is_encrypted)
    }

    /// Begins a probe if one is due. None touches an archive that is not, or no longer, its own.
    pub(super) fn probe_if_due(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let has_ended = matches!(self.own.generation.phase(), Phase::Superseded | Phase::Forked);
        let may_probe = self.archive.catalog().is_some()
            && self.own_archive_conflict().is_none()
            && !has_ended
            && !self.may_be_old_copy(now);
        if !may_probe || !self.is_probe_due(now) {
            return;
        }
        if self.may_backup_hide_hang(now) {
            self.archive.yielded_backups += 1;
            self.archive.begin(ArchiveTask::Probe, step.host, now);
        } else {
            self.archive.offer(ArchiveTask::Probe, step.host, now);
        }
    }

    /// Returns whether a backup that the chain can do without keeps the probe from showing why the
    /// shipments are late. On a slow link it is the backup itself, so each further one gets longer.
    fn may_backup_hide_hang(&self, now: Instant) -> bool {
        let delay_max = Backoff::new(BACKUP_YIELDS_AFTER, BACKUP_YIELDS_AFTER_MAX)
            .pause_at(self.archive.yielded_backups);
        matches!(self.archive.task, Some((ArchiveTask::Backup { .. }, _)))
            && self.own_head().is_some_and(|head| head.is_whole())
            && self.archive.shipping.delay(now) >= delay_max
    }

    fn is_probe_due(&self, now: Instant) -> bool {
        let probes = &self.archive.probes;
        let is_old = probes.passed.is_none_or(|passed| now >= passed + FRESH);
        if !self.own.leads() {
            let is_doubted = self.heard_archive.leader_fails_since.is_some() && is_old;
            let is_untested = self.own.ability == ArchiveAbility::Untested;
            return self.archive_at_other_leader(now).is_some()
                && (probes.failure.is_some() || is_untested || is_doubted);
        }
        // The work of a leader is its test, until that fails, or another replica does.
        let is_doubted = self.archive.shipping.delay(now) >= SHIPMENT_DOUBTED_AFTER
            || self.archive.failed_at() > probes.passed
            || self.archive.rotation_failed_at() > probes.passed
            || self.of_cluster(FRESH, now).any(|other| other.ability == ArchiveAbility::Unable);
        probes.failure.is_some() || (is_doubted && is_old)
    }

    /// Returns whether the replica can use an archive, or has failed only for a moment.
    pub(super) fn is_archive_usable(&self, now: Instant) -> bool {
        self.has_archive() && self.read_fault(now).is_none() && self.is_archive_writable(now)
    }

    pub(super) fn is_archive_writable(&self, now: Instant) -> bool {
        let failure = self.archive.probes.failure.as_ref();
        failure.is_none_or(|failure| now < failure.since + FRESH)
    }

    /// Returns whether the leader keeps a new replica from the data, because its archive may fail.
    pub(super) fn awaits_probe_of(&self, other: &Report, now: Instant) -> bool {
        let is_unproven =
            matches!(other.ability, ArchiveAbility::Untested | ArchiveAbility::Unable);
        is_unproven && !other.has_been_ready() && self.is_archive_usable(now)
    }

    /// Returns whether it fails, and has had the time for further attempts. The leader waits for no
    /// such replica.
    pub(super) fn is_barred(&self, other: &Report, leads_since: Instant, now: Instant) -> bool {
        let has_waited = now >= leads_since + BARRED_AFTER;
        has_waited && other.ability == ArchiveAbility::Unable && self.awaits_probe_of(other, now)
    }

    /// Stalls an update whose settings of the archive fail, while those of the leader work.
    ///
    /// Otherwise the mistake would show only at the last stop, when it costs the data.
    pub(super) fn wrong_archive_settings(&self, now: Instant) -> Option<WaitCause> {
        let at_leader = self.archive_at_other_leader(now).filter(|_| !self.own.has_been_ready())?;
        let fault = if !self.has_archive() {
            (!self.settings.ends_archive).then(|| NO_SETTING.to_owned())
        } else if at_leader.is_usable() {
            self.own_archive_fault(now)
        } else if at_leader.is_readable {
            self.read_fault(now)
        } else {
            None
        };
        if let Some(fault) = fault {
            let cause = format!("cannot use the archive, unlike the leader: {fault}");
            return Some(WaitCause::Archive { cause });
        }
        let is_untested = self.own.ability == ArchiveAbility::Untested && at_leader.is_usable();
        let is_unread = self.has_archive() && self.archive.last_catalog.is_none();
        (is_untested || (is_unread && at_leader.is_readable)).then_some(WaitCause::Joining)
    }

    /// Returns what the leader says about its archive, unless that is this replica.
    pub(super) fn archive_at_other_leader(&self, now: Instant) -> Option<&ArchiveHealth> {
        self.verdict(now).filter(|_| !self.own.leads())?.archive.as_ref()
    }
}

const NO_SETTING: &str = "the settings name no archive; to end it, state without_archive";
const NOT_SHARED: &str =
    "it is empty here, but not at the leader; give all replicas the same volume or endpoint";
const NO_KEY: &str =
    "it is encrypted, and the settings have no key; to end that, state unencrypted";

/// After an outage, each replica has tried again and has reported within this time.
pub(super) const FAULT_LASTS_AFTER: Duration = Duration::from_secs(6);

/// A start waits so long for replicas whose requests fail, since they would be its further voters.
const BARRED_AFTER: Duration = Duration::from_secs(15);

/// A bucket has repeated a request twice by then. A folder may never respond.
const HANGS_AFTER: Duration = Duration::from_secs(20);

/// The segments matter more than a further backup.
const BACKUP_YIELDS_AFTER: Duration = Duration::from_secs(10);
const BACKUP_YIELDS_AFTER_MAX: Duration = Duration::from_hours(1);

/// A single put often fails, and its repetition succeeds.
const SHIPMENT_DOUBTED_AFTER: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::super::cases::TestReplica;
    use super::*;

    #[test]
    fn a_new_replica_waits_if_only_its_own_settings_of_the_archive_fail() {
        // What the leader can do, and what the replica says.
        for (archive, leader, expected) in [
            ("own 3", "reads writes", "ready"),
            ("fails", "reads writes", "the bucket is down"),
            ("foreign 1", "reads writes", "each cluster needs its own"),
            ("read-only", "reads writes", "no permission"),
            ("hangs", "reads writes", "joining"),
            ("own 3", "reads writes encrypts", "no key"),
            ("none", "reads writes", "without_archive"),
            ("ended", "reads writes", "ready"),
            ("read-only", "reads", "ready"),
            ("fails", "reads", "the bucket is down"),
            ("fails", "", "ready"),
        ] {
            let mut replica = TestReplica::voter(Phase::Open).led().archive(archive);
            replica.host.verdict.archive = Some(ArchiveHealth {
                is_readable: leader.contains("reads"),
                is_writable: Some(leader.contains("writes")),
                is_encrypted: leader.contains("encrypts"),
                ..ArchiveHealth::default()
            });
            let readiness = replica.run_for(5).readiness.to_string();
            assert!(readiness.contains(expected), "{archive}, {leader}: {readiness}");
        }
    }
}
