//! How a cluster backs up, freezes and claims its generations; see `docs/without_volumes.md`.

use std::time::Duration;

use quorate_archive::{Catalog, Claim};
use quorate_kv_api::generation::{Generation, GenerationRequest, Phase};
use quorate_kv_api::protocol::CommandRow as _;
use quorate_types::Instant;
use tracing::{error, info};

use self::GenerationStep::{EndWork, Enter, Release, Run};
use super::directory::FRESH;
use super::leading::{Leadership, REPORTS_WITHIN};
use super::stopping::LATE_PERCENT;
use super::{Step, Supervisor};
use crate::member::roles::final_stops::Remainder;
use crate::replica::host::{ArchiveTask, MemberView};
use crate::replica::report::Report;

/// What the leader does next.
enum GenerationStep {
    Run(ArchiveTask),
    Enter(Generation),
    /// Lets the stopping replicas give their jobs back while they still can.
    EndWork,
    /// Lets all replicas stop.
    Release,
}

/// What the leader decides from.
struct GenerationFacts<'a> {
    own: Generation,
    view: &'a MemberView,
    leadership: &'a Leadership,
    rest: Remainder,
    catalog: &'a Catalog,
    now: Instant,
}

impl Supervisor {
    /// Takes the leader's next step. It has read the archive in its term.
    pub(super) fn lead_generation(&mut self, view: &MemberView, step: &mut Step<'_>) {
        let now = step.now;
        let from = view.members.generation();
        let next = self.next_step(view, now);
        if let Some(state) = self.state.running_mut().and_then(|it| it.leadership.as_mut()) {
            state.ends_work = matches!(next, Some(EndWork));
            let is_released = matches!(next, Some(Release));
            state.archived_since = state.archived_since.or(is_released.then_some(now));
            // A restarted replica has kept the quorum.
            state.archived_since.take_if(|since| now >= *since + FRESH && !is_released);
        }
        match next {
            Some(Run(task)) => self.archive.offer(task, step),
            Some(Enter(to)) => {
                let timeout = self.settings.election_timeout;
                let is_awaited =
                    self.archive.proposed.is_some_and(|(it, at)| it == to && now < at + timeout);
                if is_awaited || view.members.version() < GenerationRequest::SINCE {
                    return;
                }
                match to.phase() {
                    Phase::Superseded if from.is_open() => {
                        error!("the archive has gone on without this cluster")
                    }
                    phase => info!(generation = to.number, ?phase, "entering a phase"),
                }
                self.archive.proposed = Some((to, now));
                step.host.propose(GenerationRequest { from, to }.into());
            }
            Some(EndWork | Release) | None => {}
        }
    }

    fn next_step(&self, view: &MemberView, now: Instant) -> Option<GenerationStep> {
        let own = view.members.generation();
        let leadership = self.state.running()?.leadership.as_ref()?;
        let catalog = self.archive.catalog()?;
        let facts =
            GenerationFacts { own, view, leadership, rest: leadership.remainder?, catalog, now };
        // A cluster that has lost the claim does nothing more, and its replicas leave.
        if view.consensus.applied.term != view.consensus.term
            || self.archive_conflict(self.own.cluster, own).is_some()
            || !own.is_open() && self.is_replaced(&self.own, now)
        {
            return None;
        }
        match own.phase() {
            Phase::Superseded => None,
            _ if has_ended(catalog, self.own.cluster, own) => {
                Some(Enter(own.in_phase(Phase::Superseded)))
            }
            Phase::Open => self.step_while_open(&facts),
            Phase::Frozen => self.step_while_frozen(&facts),
            Phase::Claiming => Some(self.step_while_claiming(&facts)),
        }
    }

    fn step_while_open(&self, facts: &GenerationFacts<'_>) -> Option<GenerationStep> {
        let GenerationFacts { own, view, catalog, now, .. } = *facts;
        let generation = own.number.max(1);
        let can_freeze = view.members.version() >= GenerationRequest::SINCE;
        let Some(claim) = self.own_claim(catalog, generation) else {
            return Some(Run(self.claim(generation, own)));
        };
        if own.number == 0 && can_freeze {
            return Some(Enter(opened_by(claim)));
        }
        // A final backup is more urgent.
        if let Some(task) = self.renaming(facts).filter(|_| !self.own.is_leaving) {
            return Some(Run(task));
        }
        // A side of a fork must not pass for the whole.
        if self.knows_of_fork(now) {
            return None;
        }
        if can_freeze && self.is_last(facts, FREEZING_PERCENT) {
            let all = || self.of_cluster(FRESH, now);
            let waits = all().any(|it| it.is_finishing)
                && all().all(|it| it.grace_used_percent < WORK_PERCENT_MAX);
            return Some(if waits { EndWork } else { Enter(own.in_phase(Phase::Frozen)) });
        }
        let interval = self.settings.archive_interval?;
        let is_due = self.archive_age(now).is_none_or(|age| age >= interval);
        is_due.then_some(Run(ArchiveTask::Backup { generation, is_final: false }))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M476))]
    fn step_while_frozen(&self, facts: &GenerationFacts<'_>) -> Option<GenerationStep> {
        let GenerationFacts { own, view, leadership, rest, catalog, now } = *facts;
        let claiming = own.in_phase(Phase::Claiming);
        let may_be_claiming =
            self.archive.proposed.is_some_and(|(to, at)| to == claiming && at >= leadership.since);
        let can_go_on = rest.is_complete
            && !self.awaits_others(view, leadership.since, now)
            && leadership.archived_since.is_none();
        if may_be_claiming || can_go_on {
            return Some(Enter(claiming));
        }
        if self.archive.is_complete() && catalog.generation() == own.number {
            let has_time = self.own.grace_used_percent < LATE_PERCENT;
            let renaming =
                self.renaming(facts).filter(|it| has_time && !self.archive.backs_off(it, now));
            return renaming.map(Run).or(self.is_last(facts, LATE_PERCENT).then_some(Release));
        }
        match self.own_claim(catalog, own.number) {
            _ if rest.has_holder => None,
            Some(_) => Some(Run(ArchiveTask::Backup { generation: own.number, is_final: true })),
            // It has continued a generation of another cluster, and needs one of its own.
            None => Some(Enter(claiming)),
        }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M474))]
    fn step_while_claiming(&self, facts: &GenerationFacts<'_>) -> GenerationStep {
        let own = facts.own;
        match self.own_claim(facts.catalog, own.number + 1) {
            Some(claim) => Enter(opened_by(claim)),
            None => Run(self.claim(own.number + 1, own)),
        }
    }

    /// Returns the task that records a new name of the service: its claim once more.
    fn renaming(&self, facts: &GenerationFacts<'_>) -> Option<ArchiveTask> {
        let claim = self.own_claim(facts.catalog, facts.own.number.max(1))?;
        let is_new = !facts.catalog.has_name(&self.settings.services[0]);
        is_new.then(|| self.claim(claim.generation, facts.own))
    }

    /// Returns the last claim, if this cluster has made it for that generation.
    fn own_claim<'a>(&self, catalog: &'a Catalog, generation: u64) -> Option<&'a Claim> {
        let claim = catalog.claim.as_ref()?;
        (claim.cluster == self.own.cluster && claim.generation == generation).then_some(claim)
    }

    /// Returns whether no replica that stays has the data, or can get them before the voters have
    /// used so much of their time.
    fn is_last(&self, facts: &GenerationFacts<'_>, percent: u32) -> bool {
        let GenerationFacts { leadership, rest, now, .. } = *facts;
        // A platform restarts or replaces a successor that has crashed.
        let grace = self.settings.grace_period;
        let is_successor =
            |it: &Report| it.member != 0 && !it.is_leaving && it.tenure(Duration::ZERO).age < grace;
        let expects_successor =
            facts.own.is_open() && self.askers(grace / 3, now).any(is_successor);
        let has_replica =
            rest.has_replica || expects_successor || self.expects_reports(leadership.since, now);
        let mut voters = self.of_cluster(FRESH, now).filter(|it| {
            self.own.members.iter().any(|member| member.is_voter && member.id == it.member)
        });
        self.own.is_leaving
            && !rest.has_holder
            && (!has_replica || voters.any(|it| it.grace_used_percent >= percent))
    }

    /// Returns whether a listed replica may stay, and has not yet found this new leader.
    fn expects_reports(&self, leads_since: Instant, now: Instant) -> bool {
        let may_stay = |it: &String| {
            !self.is_own(it)
                && !self.directory.has_failed_since(it, leads_since)
                && self.directory.at(it).is_none_or(|heard| !heard.report.is_leaving)
        };
        now < leads_since + REPORTS_WITHIN && self.listing.addresses.iter().any(may_stay)
    }

    /// Returns whether further replicas are about to vote. Until then, the loss of one machine
    /// would lose writes.
    fn awaits_others(&self, view: &MemberView, leads_since: Instant, now: Instant) -> bool {
        let is_unknown = |it: &&String| {
            !self.is_own(it)
                && self.directory.outcome(it).is_none()
                && self.directory.at(it).is_none()
        };
        let unknown = self.listing.addresses.iter().filter(is_unknown).count();
        let others = self.directory.fresh(now).filter(|it| !it.is_leaving).count() + unknown;
        let voters = self.own.members.iter().filter(|member| member.is_voter).count();
        let lacks = voters < self.leader_wish(view.voters, now).voters.min(others | 1);
        let wait = if lacks { self.settings.wish.replace_after } else { FRESH / 10 };
        now < leads_since + wait || !super::leading::is_settled(view)
    }

    /// Returns whether it leads a restored cluster alone, and another one should have the claim.
    pub(super) fn gives_way(&self, now: Instant) -> bool {
        let own = self.own.generation;
        let voters = |it: &Report| it.members.iter().filter(|member| member.is_voter).count();
        let rank = |it: &Report| (it.generation.phase, voters(it), it.cluster);
        let is_further = |it: &Report| {
            it.leads()
                && !it.is_leaving
                && it.generation.in_phase(Phase::Frozen) == own
                && it.generation.phase() != Phase::Superseded
                && rank(it) > rank(&self.own)
        };
        own.phase() == Phase::Frozen
            && self.own.leads()
            && voters(&self.own) == 1
            && self.archive.proposed.is_none()
            && self.archive.is_complete()
            && self.archive.verified == self.archive.newest_intact()
            && self.archive_conflict(self.own.cluster, own).is_none()
            && self.directory.fresh(now).any(is_further)
    }

    fn claim(&self, generation: u64, own: Generation) -> ArchiveTask {
        let Generation { origin, given_up, .. } = own;
        let cluster = self.own.cluster;
        ArchiveTask::Claim(Claim {
            generation,
            cluster,
            origin: if origin == 0 { cluster } else { origin },
            given_up,
            service: self.settings.services[0].clone(),
            revision: self.archive.revision,
        })
    }

    /// Claims an empty archive for a leader whose settings may not name it yet. The next replicas
    /// then cannot take it for that of a new service.
    pub(super) fn reserve_archive(&mut self, step: &mut Step<'_>) {
        let leader = self.led(step.now).find(|it| it.cluster == self.own.cluster && it.leads());
        if let Some(own) = leader.map(|it| it.generation).filter(Generation::is_open) {
            self.archive.offer(self.claim(own.number.max(1), own), step);
        }
    }

    /// Returns whether the replica's requests may go to its cluster. A folder that returns may
    /// belong to a generation that has ended, so it waits a moment for the archive.
    pub(super) fn is_generation_open(&self, now: Instant) -> bool {
        let own = self.own.generation;
        let may_be_old = self.has_archive() && self.own.is_restarted && self.own.ready_ms.is_none();
        let is_doubtful = may_be_old
            && match self.archive.catalog() {
                Some(catalog) => {
                    has_ended(catalog, self.own.cluster, own)
                        && self.own.cluster != 0
                        && self.archive_conflict(self.own.cluster, own).is_none()
                }
                None => self.archive.list_fault.is_none() && now < self.launched + FRESH,
            };
        own.is_open() && !is_doubtful
    }

    /// Writes the final backup that a leader has not finished. A stopping member of an open
    /// generation saves what it has.
    pub(super) fn save_without_leader(&mut self, view: &MemberView, step: &mut Step<'_>) {
        let own = view.members.generation();
        let led = self.state.running().map_or(step.now, |member| member.led);
        let Some(catalog) = self.archive.catalog().filter(|_| led < self.archive.listed.0) else {
            return;
        };
        let claim = catalog.claim.as_ref().map(|claim| (claim.cluster, claim.generation));
        let is_newest = self.survivor(step.now).is_some_and(|it| it.address == self.own.address);
        let is_due = match own.phase() {
            Phase::Open => self.own.is_leaving && is_newest && catalog.revision() < view.revision,
            Phase::Frozen | Phase::Claiming => true,
            Phase::Superseded => false,
        };
        if is_due
            && claim == Some((self.own.cluster, own.number))
            && !self.archive.is_complete()
            && self.archive_conflict(self.own.cluster, own).is_none()
            && step.now >= led + self.election_time() / 2
        {
            self.archive.offer(
                ArchiveTask::Backup { generation: own.number, is_final: !own.is_open() },
                step,
            );
        }
    }

    pub(super) fn is_writing_last_backup(&self) -> bool {
        self.own.leader.is_empty()
            && matches!(self.archive.task, Some((ArchiveTask::Backup { .. }, _)))
    }
}

/// Returns the generation that a claim permits.
pub(super) fn opened_by(claim: &Claim) -> Generation {
    let Claim { generation: number, origin, given_up, .. } = *claim;
    Generation { number, phase: Phase::Open.into(), origin, given_up }
}

/// Returns whether the archive is further than a cluster in this state can have brought it. The
/// state may be outdated, so only a command that names it can act on that.
fn has_ended(catalog: &Catalog, cluster: u64, own: Generation) -> bool {
    let last = catalog.generation();
    let is_foreign =
        catalog.claim.as_ref().is_some_and(|it| it.generation == last && it.cluster != cluster);
    let newest = catalog.backups.last().filter(|backup| backup.generation == last);
    match own.phase() {
        Phase::Open if last == own.number.max(1) => {
            is_foreign || newest.is_some_and(|it| it.is_final)
        }
        Phase::Claiming if last == own.number + 1 => is_foreign || newest.is_some(),
        _ => last > own.number,
    }
}

/// A backup takes about twice as long as a copy to another replica, because it is read again.
const FREEZING_PERCENT: u32 = 33;

/// The data matter more than the attempts of jobs.
const WORK_PERCENT_MAX: u32 = 50;
