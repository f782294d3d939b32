//! The leader's next step with the archive, in each phase of a generation.
//!
//! ```text
//!            the last replicas stop            a quorum stays
//!   open N ─────────────────────────▶ frozen N ──────────────▶ claiming N ──▶ open N + 1
//!                                        │                             has the claim
//!                                        ▼
//!                              final segment, and all stop
//! ```
//!
//! From each phase, an archive that has gone on without the cluster leads to *superseded*, and one
//! with the history of a copy to *forked*. Segments are shipped beside these steps.

use quorate_archive::{Catalog, Claim, SegmentHead, SegmentKind};
use quorate_kv_api::generation::{Generation, Phase};

use self::PhaseStep::{EndWork, Enter, ReleaseAll, Run};
use super::comparison::{ChainRelation, Coverage};
use super::lease::LeaseFacts;
use super::ownership::{Standing, opened_by};
use crate::deadlines::{Milestone, StopProgress};
use crate::host::{ArchiveTask, BackupKind};
use crate::roles::stops::Remainder;

/// What the leader does next.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum PhaseStep {
    Run(ArchiveTask),
    /// Proposes the command that changes the generation to this one. If that is the present one,
    /// it only adds an entry to the log.
    Enter(Generation),
    /// Lets the stopping replicas give their jobs back while they still can.
    EndWork,
    /// Lets all replicas stop, because the archive has their data.
    ReleaseAll,
}

/// All that the leader's step depends on.
#[derive(Clone, Debug)]
pub(crate) struct PhaseFacts<'a> {
    pub(crate) standing: Standing,
    /// The name of the service.
    pub(crate) service: &'a str,
    pub(crate) revision: i64,
    /// Whether a replica has committed entries that the leader lacks.
    pub(crate) knows_of_fork: bool,

    /// The archive of this cluster, as the leader has read it in its term.
    pub(crate) catalog: &'a Catalog,
    pub(crate) relation: ChainRelation,
    pub(crate) coverage: Coverage,
    /// Whether a start from the archive would lose nothing.
    pub(crate) is_archive_complete: bool,
    /// Whether the newest backup is too old.
    pub(crate) is_backup_due: bool,
    /// Whether a backup is about to become the base.
    pub(crate) has_new_backup: bool,
    /// Whether the next sign of life would have no entry.
    pub(crate) is_idle: bool,
    pub(crate) lease: LeaseFacts,
    /// Whether the lease has passed that the chain of the leader's generation promises.
    pub(crate) has_outwaited_chain: bool,
    /// Whether the last attempt to write an archive claim has only just failed.
    pub(crate) is_claim_backing_off: bool,
    /// Whether the leader has proposed to claim in its term. The command may still be applied.
    pub(crate) has_proposed_claiming: bool,
    /// Whether the leader has just let all replicas stop.
    pub(crate) has_released_all: bool,

    pub(crate) remainder: Remainder,
    /// `None` unless the leader is stopping.
    pub(crate) own_stop: Option<StopProgress>,
    /// The progress of the voter whose stop has come furthest.
    pub(crate) furthest_stop: StopProgress,
    /// Whether a stopping replica still runs handlers, and all replicas have time for that.
    pub(crate) is_work_finishing: bool,
    /// Whether a new member has reported lately. If it has crashed, the platform brings another.
    pub(crate) expects_successor: bool,
    /// Whether a listed replica may stay, and has yet to find this new leader.
    pub(crate) expects_reports: bool,
    /// Whether further replicas are about to vote.
    pub(crate) expects_voters: bool,
}

impl PhaseFacts<'_> {
    /// Returns the leader's next step, if one is due.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M474, M476))]
    pub(crate) fn next_step(&self) -> Option<PhaseStep> {
        let step = match self.standing.generation.phase() {
            Phase::Superseded | Phase::Forked => None,
            _ if self.has_other_writer() => self.step_beside_other_writer(),
            Phase::Open => self.step_while_open(),
            Phase::Frozen => self.step_while_frozen(),
            Phase::Claiming => self.step_while_claiming(),
        }?;
        self.assert_sound(&step);
        Some(step)
    }

    /// Asserts what keeps a write from being lost, and two clusters from writing.
    fn assert_sound(&self, step: &PhaseStep) {
        let own = self.standing.generation;
        let is_sound = match step {
            Enter(next) if *next == own => true,
            Enter(next) if next.is_open() => self.own_archive_claim(next.number).is_some(),
            Enter(next) => next.number == own.number && next.phase() as i32 > own.phase() as i32,
            Run(ArchiveTask::Backup { generation, .. }) => {
                self.own_archive_claim(*generation).is_some()
            }
            Run(ArchiveTask::Seal(seal)) => seal.generation == own.given_up,
            Run(ArchiveTask::Claim(claim)) if claim.generation > own.number.max(1) => {
                own.phase() == Phase::Claiming
            }
            ReleaseAll => !own.is_open() && self.is_archive_complete,
            Run(_) | EndWork => true,
        };
        assert!(is_sound, "{step:?} may lose writes: {self:?}");
    }

    /// Returns whether the archive has something that this leader's log does not lead to.
    fn has_other_writer(&self) -> bool {
        self.standing.is_outlasted_by(self.catalog) || self.relation != ChainRelation::Prefix
    }

    /// Ends the cluster's writes, and writes nothing to the archive.
    ///
    /// The replicas of a superseded cluster give way. So that needs a generation that has ended,
    /// and no final segment that contradicts their writes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M500))]
    fn step_beside_other_writer(&self) -> Option<PhaseStep> {
        let own = self.standing.generation;
        let is_forked = self.relation == ChainRelation::Forked;
        let is_closed = self.own_head().is_some_and(|head| !head.is_open());
        let has_ended = self.standing.is_outlasted_by(self.catalog) || (is_forked && is_closed);
        if has_ended && self.coverage != Coverage::Contradicted {
            return Some(Enter(own.in_phase(Phase::Superseded)));
        }
        if !has_ended && !is_forked {
            // This leader is deposed, or an idle original. One more entry shows which.
            return Some(Enter(own));
        }
        Some(Enter(own.in_phase(Phase::Forked)))
    }

    fn step_while_open(&self) -> Option<PhaseStep> {
        let own = self.standing.generation;
        // A running cluster that has just got an archive is in generation 0, and claims the first.
        let number = own.number.max(1);
        let Some(claim) = self.own_archive_claim(number) else {
            return Some(Run(self.claim_task(number)));
        };
        if own.number == 0 {
            return Some(Enter(opened_by(claim)));
        }
        // For a stopping leader the end of the generation is more urgent.
        if self.own_stop.is_none()
            && let Some(task) = self.renaming_task()
        {
            return Some(Run(task));
        }
        // A side of a fork must not pass for the whole.
        if self.knows_of_fork {
            return None;
        }
        if self.is_last_stop(Milestone::Freeze) {
            // A frozen cluster takes no writes, so jobs can be given back only before.
            return Some(if self.is_work_finishing {
                EndWork
            } else {
                Enter(own.in_phase(Phase::Frozen))
            });
        }
        if let Some(next) = self.lease.next_change(own) {
            return Some(Enter(next));
        }
        // A copy of the volumes lacks this entry, and so finds a fork instead of an equal tip.
        if self.is_idle {
            return Some(Enter(own));
        }
        let kind = self.backup_while_open()?;
        Some(Run(ArchiveTask::Backup { generation: number, kind }))
    }

    fn backup_while_open(&self) -> Option<BackupKind> {
        let periodic = self.is_backup_due.then_some(BackupKind::Periodic);
        // A base must be newer than the start of its chain.
        let head = self.own_head().filter(|_| !self.has_new_backup)?;
        if head.is_whole() {
            return periodic.filter(|_| self.own_stop.is_none());
        }
        let is_awaited = self.standing.generation.lease_seconds > 0 || self.own_stop.is_some();
        Some(if is_awaited { BackupKind::Awaited } else { BackupKind::Periodic })
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M476))]
    fn step_while_frozen(&self) -> Option<PhaseStep> {
        let own = self.standing.generation;
        let claiming = Enter(own.in_phase(Phase::Claiming));
        // The replicas must not stop while a claim can follow: its generation would have no end.
        if self.has_proposed_claiming || self.can_go_on() {
            return Some(claiming);
        }
        if self.is_archive_complete && self.catalog.generation() == own.number {
            return self.step_after_end();
        }
        // The votes move to the replica that has the data, at the latest when a voter is late. Then
        // the cluster can go on.
        if self.remainder.has_holder {
            return None;
        }
        // These data continue an unfinished generation of another cluster, or their own chain has
        // lost its base since its end. They need a new generation.
        let is_closed = self.own_head().is_some_and(|head| !head.is_open());
        if self.own_archive_claim(own.number).is_none() || is_closed {
            return Some(claiming);
        }
        backup_while_frozen(own.number, self.own_head(), self.has_new_backup).map(Run)
    }

    fn step_after_end(&self) -> Option<PhaseStep> {
        // Without the new name, the next replicas would take the archive for another service's.
        let is_late = self.own_stop.is_some_and(|stop| stop.has_reached(Milestone::Late));
        if !is_late
            && !self.is_claim_backing_off
            && let Some(task) = self.renaming_task()
        {
            return Some(Run(task));
        }
        self.is_last_stop(Milestone::Late).then_some(ReleaseAll)
    }

    /// Asks for the next generation until the archive shows the claim, also during a stop.
    ///
    /// A put may arrive after its caller has given up. So there is no way back from this phase: the
    /// cluster opens the generation, and freezes it again if it has to stop.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M474))]
    fn step_while_claiming(&self) -> Option<PhaseStep> {
        let own = self.standing.generation;
        let next = own.number + 1;
        let Some(claim) = self.own_archive_claim(next) else {
            let lease_seconds = self.lease.wanted.unwrap_or(0);
            return Some(Run(ArchiveTask::Claim(Claim { lease_seconds, ..self.new_claim(next) })));
        };
        // The cluster that was given up may still run. The seal stops it at its next put.
        let given_up = self.catalog.heads.get(&own.number).filter(|_| own.given_up == own.number);
        match given_up {
            Some(head) if head.is_open() => {
                Some(Run(ArchiveTask::Seal(head.sealed(self.has_outwaited_chain))))
            }
            Some(head) if head.kind() == SegmentKind::Seal && !self.has_outwaited_chain => None,
            _ => Some(Enter(opened_by(claim))),
        }
    }

    /// Returns whether a frozen cluster is fit to take writes again.
    ///
    /// A crash before the claim leaves the archive as it was. One after it must leave a quorum, so
    /// the replicas that run have to vote first.
    fn can_go_on(&self) -> bool {
        self.remainder.is_complete && !self.expects_voters && !self.has_released_all
    }

    /// Returns whether the data would end with the stopping replicas.
    ///
    /// No replica that stays has the data. If one may still fetch them, the voters wait for that
    /// until the first of them reaches the milestone `wait_until`.
    fn is_last_stop(&self, wait_until: Milestone) -> bool {
        if self.own_stop.is_none() || self.remainder.has_holder {
            return false;
        }
        let may_get_replica = self.remainder.has_replica
            || self.expects_reports
            || (self.expects_successor && self.standing.generation.is_open());
        !may_get_replica || self.furthest_stop.has_reached(wait_until)
    }

    /// Returns the task that records a new name of the service: the same claim once more.
    fn renaming_task(&self) -> Option<ArchiveTask> {
        let claim = self.own_archive_claim(self.standing.generation.number.max(1))?;
        (!self.catalog.has_name(self.service)).then(|| self.claim_task(claim.generation))
    }

    fn own_archive_claim(&self, number: u64) -> Option<&Claim> {
        self.standing.own_archive_claim(self.catalog, number)
    }

    /// Returns the last head of the leader's generation, if its cluster has made that chain.
    fn own_head(&self) -> Option<&SegmentHead> {
        let head = self.catalog.heads.get(&self.standing.generation.number)?;
        (head.cluster == self.standing.cluster).then_some(head)
    }

    fn claim_task(&self, number: u64) -> ArchiveTask {
        ArchiveTask::Claim(self.new_claim(number))
    }

    fn new_claim(&self, number: u64) -> Claim {
        self.standing.new_archive_claim(number, self.service, self.revision)
    }
}

/// Returns the backup without which a frozen generation cannot end. Mostly there is none: a chain
/// that is whole ends with one small segment.
pub(crate) fn backup_while_frozen(
    generation: u64,
    head: Option<&SegmentHead>,
    has_new_backup: bool,
) -> Option<ArchiveTask> {
    let lacks_base = head.is_some_and(|head| !head.is_whole()) && !has_new_backup;
    lacks_base.then_some(ArchiveTask::Backup { generation, kind: BackupKind::Awaited })
}

#[cfg(test)]
mod tests {
    use Phase::{Claiming, Forked, Frozen, Open, Superseded};

    use super::super::cases::{OWN, catalog, generation};
    use super::super::start::ArchiveEnd;
    use super::*;

    /// Returns the step in generation `number`, in words. Without `words`, all replicas stay.
    fn step(number: u64, phase: Phase, archive: &str, words: &str) -> String {
        let catalog = catalog(archive);
        let has = |word: &str| words.split(", ").any(|given| given == word);
        let is_stop = has("all stop") || has("voters stop");
        let progress = [("freeze time", Milestone::Freeze), ("late", Milestone::Late)]
            .into_iter()
            .find(|(word, _)| has(word))
            .map_or(StopProgress(0), |(_, milestone)| StopProgress(milestone as u32));
        let given_up = if has("after a loss") { number } else { 0 };
        let generation = Generation { given_up, ..generation(number, phase) };
        let relation =
            if has("chain ahead") { ChainRelation::Ahead } else { ChainRelation::Prefix };
        let wanted = has("wants lease").then_some(10);
        let facts = PhaseFacts {
            standing: Standing { cluster: OWN, generation },
            relation: if has("chain forked") { ChainRelation::Forked } else { relation },
            coverage: if has("own writes") { Coverage::Contradicted } else { Coverage::Whole },
            has_new_backup: has("new backup"),
            is_idle: has("idle"),
            lease: LeaseFacts { wanted, is_renewed: true, is_generation_shipped: true },
            has_outwaited_chain: has("waited"),
            service: "shop",
            revision: 100,
            knows_of_fork: has("fork"),
            catalog: &catalog,
            is_archive_complete: !has("own writes")
                && ArchiveEnd::of(&catalog, catalog.plan(|_| true)) == ArchiveEnd::Complete,
            is_backup_due: has("backup due"),
            is_claim_backing_off: has("put failed"),
            has_proposed_claiming: has("proposed"),
            has_released_all: has("released"),
            remainder: Remainder {
                has_replica: !has("all stop"),
                has_holder: !is_stop || has("a holder stays"),
                is_complete: !is_stop,
            },
            own_stop: is_stop.then_some(progress),
            furthest_stop: progress,
            is_work_finishing: has("jobs"),
            expects_successor: has("successor crashed"),
            expects_reports: has("new leader"),
            expects_voters: has("others join"),
        };
        match facts.next_step() {
            None => "wait".to_owned(),
            Some(Enter(next)) if next == generation => "an entry".to_owned(),
            Some(Enter(next)) if next.lease_seconds > 0 => "lease".to_owned(),
            Some(Enter(next)) => format!("{:?} {}", next.phase(), next.number),
            Some(Run(ArchiveTask::Claim(claim))) => format!("claim {}", claim.generation),
            Some(Run(ArchiveTask::Seal(seal))) => format!("seal for {} s", seal.lease_seconds),
            Some(Run(ArchiveTask::Backup { kind: BackupKind::Periodic, .. })) => {
                "backup".to_owned()
            }
            Some(Run(ArchiveTask::Backup { kind, .. })) => {
                format!("{kind:?} backup").to_lowercase()
            }
            Some(step) => format!("{step:?}"),
        }
    }

    #[test]
    fn an_open_cluster_claims_its_archive_and_backs_up() {
        for (number, archive, words, expected) in [
            (0, "", "", "claim 1"),
            (0, "own 1", "", "Open 1"),
            (3, "", "", "claim 3"),
            (3, "own 3", "", "wait"),
            (3, "own 3 log=a", "backup due, fork", "wait"),
            (3, "renamed 3", "backup due", "claim 3"),
            (3, "other 4", "", "Superseded 3"),
            (3, "own 3", "backup due", "wait"),
            (3, "own 3 log=a broken", "", "backup"),
            (3, "own 3 log=a broken", "new backup", "wait"),
            (3, "own 3 log=a", "", "wait"),
            (3, "own 3 log=a", "backup due", "backup"),
            (3, "own 3 log=a", "idle", "an entry"),
            (3, "own 3 log=a", "wants lease", "lease"),
        ] {
            assert_eq!(step(number, Open, archive, words), expected, "{archive}; {words}");
        }
    }

    #[test]
    fn an_open_cluster_freezes_when_its_data_would_end() {
        for (words, expected) in [
            ("all stop", "Frozen 3"),
            ("all stop, jobs", "EndWork"),
            ("all stop, fork", "wait"),
            ("all stop, new leader", "wait"),
            ("all stop, successor crashed", "wait"),
            ("all stop, successor crashed, freeze time", "Frozen 3"),
            ("voters stop", "wait"),
            ("voters stop, freeze time", "Frozen 3"),
            ("voters stop, late, a holder stays", "wait"),
        ] {
            assert_eq!(step(3, Open, "own 3", words), expected, "{words}");
        }
    }

    #[test]
    fn a_frozen_cluster_goes_on_or_saves_its_data() {
        for (archive, words, expected) in [
            ("own 3", "all stop", "wait"),
            ("own 3 final", "all stop", "ReleaseAll"),
            ("own 3 final", "all stop, proposed", "Claiming 3"),
            ("own 3 log=a broken", "voters stop", "awaited backup"),
            ("own 3 log=a broken", "voters stop, a holder stays", "wait"),
            ("own 3 final", "voters stop", "wait"),
            ("own 3 final", "voters stop, late", "ReleaseAll"),
            ("renamed 3 final", "all stop", "claim 3"),
            ("renamed 3 final", "all stop, put failed", "ReleaseAll"),
            // It was restored from the backup of another cluster.
            ("other 3 final", "", "Claiming 3"),
            ("other 3 final", "others join", "wait"),
            ("other 3 final", "released", "wait"),
            ("other 3 final", "all stop", "ReleaseAll"),
            ("other 3 backup", "all stop", "Claiming 3"),
            // The final segment is shipped beside these steps.
            ("own 3 log=a", "all stop", "wait"),
            ("own 3 log=a broken", "all stop", "awaited backup"),
            ("own 3 log=a closed", "all stop", "ReleaseAll"),
        ] {
            assert_eq!(step(3, Frozen, archive, words), expected, "{archive}; {words}");
        }
    }

    #[test]
    fn a_claiming_cluster_opens_only_with_its_own_claim() {
        for (archive, words, expected) in [
            ("other 3 final", "", "claim 4"),
            ("other 3 final", "all stop", "claim 4"),
            ("own 4", "", "Open 4"),
            ("own 4", "all stop", "Open 4"),
            ("other 4", "", "Superseded 3"),
        ] {
            assert_eq!(step(3, Claiming, archive, words), expected, "{archive}; {words}");
        }
    }

    #[test]
    fn a_successor_seals_the_chain_that_it_gives_up_and_waits_for_its_lease() {
        for (archive, words, expected) in [
            ("other 3 log=a leased", "after a loss", "claim 4"),
            ("other 3 log=a leased own 4", "after a loss", "seal for 10 s"),
            ("other 3 log=a leased own 4", "after a loss, waited", "seal for 0 s"),
            ("other 3 log=a leased sealed own 4", "after a loss", "wait"),
            ("other 3 log=a leased sealed own 4", "after a loss, waited", "Open 4"),
            ("other 3 log=a leased closed own 4", "after a loss", "Open 4"),
            ("own 3 log=a leased own 4", "", "Open 4"),
        ] {
            assert_eq!(step(3, Claiming, archive, words), expected, "{archive}; {words}");
        }
    }

    #[test]
    fn a_cluster_gives_way_to_a_copy_only_if_that_has_ended_with_all_its_writes() {
        for (phase, archive, words, expected) in [
            (Open, "own 3 log=a", "chain ahead, backup due", "an entry"),
            (Open, "own 3 log=a", "chain forked, backup due", "Forked 3"),
            (Open, "own 3 log=a closed", "chain forked", "Superseded 3"),
            (Open, "own 3 log=a closed", "chain forked, own writes", "Forked 3"),
            (Open, "own 3 log=a closed other 4", "chain forked, own writes", "Forked 3"),
            (Frozen, "own 3 log=a closed", "chain forked", "Superseded 3"),
            (Open, "own 3 log=a sealed", "", "Superseded 3"),
            // A copy has ended the generation with the final backup of an old release.
            (Open, "own 3 final", "own writes", "Forked 3"),
            (Frozen, "own 3 final", "own writes", "Claiming 3"),
            (Frozen, "own 3 final other 4", "own writes", "Forked 3"),
        ] {
            assert_eq!(step(3, phase, archive, words), expected, "{archive}; {words}");
        }
    }

    #[test]
    fn a_superseded_or_forked_cluster_does_nothing() {
        for phase in [Superseded, Forked] {
            assert_eq!(step(3, phase, "own 3", "backup due"), "wait");
        }
    }
}
