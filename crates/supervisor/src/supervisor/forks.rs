//! Compares the lineages in the reports of replicas, to find committed entries that a leader lacks.
//!
//! That happens when a quorum returns on old copies of its volumes. Members compare their lineages
//! themselves, but they hear only the members that they know, and only while those run.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;
use quorate_types::lineage::{Lineage, Relation};
use tracing::{error, warn};

use super::folder_state::{Disposal, FolderState};
use super::{Step, Supervisor};
use crate::host::MemberView;
use crate::readiness::WaitCause;
use crate::report::verdict::Verdict;
use crate::report::{DataState, LeaderContact, NewerReplica, Report, path_of};
use crate::timing::FRESH;

/// The lineage of a replica, and the replicas that have committed what it lacks.
#[derive(Default)]
pub(super) struct Lineages {
    /// That of its member when that last ran.
    pub(super) own: Lineage,
    /// By name, with the time of the report. They outlast a restart or a move of their replica.
    /// Otherwise its absence would make the choice that is the operator's.
    others: BTreeMap<String, (Instant, Report)>,
}

impl Lineages {
    fn relation_of(&self, other: &Report) -> Option<Relation> {
        other.tip.map(|tip| self.own.relation_of(&tip))
    }

    fn is_diverged(&self, other: &Report) -> bool {
        match self.relation_of(other) {
            Some(Relation::Prefix) => false,
            Some(Relation::Forked) => true,
            // Only the owner of the longer lineage can compare the two.
            Some(Relation::Ahead | Relation::Unknown) | None => other.state == DataState::Diverged,
        }
    }

    fn others(&self) -> impl Iterator<Item = &Report> {
        self.others.values().map(|(_, report)| report)
    }

    /// Adds the leader's comparison of a report with its own lineage to a verdict.
    pub(super) fn add_comparison(&self, other: &Report, verdict: &mut Verdict) {
        let relation = self.relation_of(other).unwrap_or(Relation::Prefix);
        let is_of_last_era = match (other.tip, self.own.tip()) {
            (Some(tip), Some(own)) => tip.is_same(&own),
            _ => false,
        };
        let may_differ = match relation {
            Relation::Forked => true,
            Relation::Ahead => !is_of_last_era,
            Relation::Prefix | Relation::Unknown => false,
        };
        verdict.tip = other.tip;
        verdict.relation = relation.into();
        verdict.lineage = may_differ.then(|| self.own.record(SENT_ERAS_MAX));
    }
}

impl Supervisor {
    /// Remembers the replicas of its cluster that have committed what this one lacks.
    pub(super) fn compare_lineages(&mut self, view: Option<&MemberView>, now: Instant) {
        let mut others = std::mem::take(&mut self.lineages.others);
        for heard in self.directory.within(FRESH, now) {
            let other = &heard.report;
            let is_news = others.get(&other.name).is_none_or(|(at, _)| *at < heard.at);
            // A replica that is opening its member, or continues this cluster, still has the data.
            let is_in_transit =
                other.state == DataState::Closed || other.predecessors.contains(&self.own.cluster);
            if !is_news || is_in_transit {
                continue;
            }
            if self.has_lacking_entries(other, view) {
                others.insert(other.name.clone(), (heard.at, other.clone()));
            } else {
                others.remove(&other.name);
            }
        }
        others.retain(|replica, (at, other)| {
            if now >= *at + self.settings.wish.forget_after {
                warn!(replica, "no longer waiting for a replica with newer data");
                return false;
            }
            let cannot_compare = view.is_none() && other.cluster == self.own.cluster;
            cannot_compare || self.has_lacking_entries(other, view)
        });
        self.lineages.others = others;
    }

    /// Returns whether another member of the cluster has committed entries that this one lacks.
    fn has_lacking_entries(&self, other: &Report, view: Option<&MemberView>) -> bool {
        let is_ahead = view.is_some() && self.lineages.relation_of(other) == Some(Relation::Ahead);
        // The cluster has gone on without a removed member, whose replica keeps the data.
        let is_removed = view.is_some_and(|view| view.removed.contains(&other.member));
        other.cluster == self.own.cluster
            && matches!(other.state, DataState::Running(_) | DataState::Diverged)
            && (is_ahead || self.lineages.is_diverged(other))
            && !is_removed
    }

    /// Keeps a member without a leader from electing a log that lacks committed entries.
    pub(super) fn prevent_election_of_old_log(&mut self, view: &MemberView, step: &mut Step<'_>) {
        if self.own.hears_leader() {
            return;
        }
        let is_ahead = |other: &&Report| self.lineages.relation_of(other) == Some(Relation::Ahead);
        let tips =
            self.lineages.others().filter(is_ahead).filter_map(|other| Some((other.tip?, other)));
        let Some((tip, newest)) = tips.max_by_key(|(tip, other)| (tip.end(), other.recency()))
        else {
            return;
        };
        step.host.note_committed(tip);
        let lacks_tip = self.own.index < tip.last || view.consensus.term.get() < tip.term;
        if lacks_tip && let Some(activity) = self.own.activity_mut() {
            let Report { name, order, term, index, .. } = newest.clone();
            activity.contact = LeaderContact::Awaits(NewerReplica { name, order, term, index });
        }
    }

    /// Describes the fork between its member and a leader, if this side has to give way.
    pub(super) fn fork_to_give_way_in(&self, now: Instant) -> Option<String> {
        let verdict = self.verdict(now)?;
        let other = Lineage::from(verdict.lineage.clone()?);
        let own = &self.lineages.own;
        let is_forked = verdict.relation() == Relation::Forked
            || other.tip().is_some_and(|tip| own.relation_of(&tip) == Relation::Forked);
        // If both sides have a leader, both order them alike.
        let rank = |side: &Lineage| side.tip().map(|tip| (tip.term, tip.first));
        let is_lesser_leader = self.own.leads() && rank(own) <= rank(&other);
        let gives_way = !self.own.hears_leader() || is_lesser_leader;
        if !is_forked || !gives_way {
            return None;
        }
        own.conflict_with(&other).map(|conflict| conflict.to_string())
    }

    /// Returns what the lineage of its closed member is to that of a leader, once that is known.
    pub(super) fn relation_to_leader(&self, now: Instant) -> Option<Relation> {
        let own = self.own.tip?;
        if self.led_reports(now).filter_map(|other| other.tip).any(|tip| tip.contains(&own)) {
            return Some(Relation::Prefix);
        }
        self.verdict(now).filter(|verdict| verdict.tip == Some(own)).map(Verdict::relation)
    }

    /// Keeps diverged data, and joins again, if the leader does not wait for the operator's choice.
    pub(super) fn leave_fork(&mut self, step: &mut Step<'_>) {
        let Some(verdict) = self.verdict(step.now) else { return };
        let is_decided = verdict.diverged.is_empty() && verdict.tip == self.own.tip;
        let is_prefix = self.relation_to_leader(step.now) == Some(Relation::Prefix);
        if is_decided && (verdict.is_removed || is_prefix) {
            self.keep_own_side(step);
        }
    }

    /// Keeps data without which the cluster goes on, and logs how they differ.
    pub(super) fn keep_own_side(&mut self, step: &mut Step<'_>) {
        let of_leader = self.verdict(step.now).and_then(|verdict| verdict.lineage.clone());
        let conflict = of_leader.and_then(|other| self.lineages.own.conflict_with(&other.into()));
        let cause = conflict.map(|conflict| conflict.to_string());
        let last = self.own.index;
        let is_prefix = self.relation_to_leader(step.now) == Some(Relation::Prefix);
        let disposal = if is_prefix { Disposal::Spare } else { Disposal::Keep };
        if self.put_aside(disposal, step) && !is_prefix {
            error!(cause, last, "kept data may have acknowledged writes that the cluster lacks");
        }
    }

    /// Returns the newest of the replicas that have committed entries which the leader lacks, or
    /// one that is about to continue from them.
    pub(super) fn diverged_replica(&self, now: Instant) -> Option<&Report> {
        let diverged = self.lineages.others().filter(|other| self.lineages.is_diverged(other));
        let continuing = self
            .directory
            .reports(CONTINUED_WITHIN, now)
            .filter(|other| other.predecessors.contains(&self.own.cluster));
        diverged.chain(continuing).max_by_key(|other| other.recency())
    }

    /// Returns whether another replica is about to give up the writes of this cluster.
    pub(super) fn hears_of_continuation(&self, now: Instant) -> bool {
        self.directory.fresh(now).any(|other| other.predecessors.contains(&self.own.cluster))
    }

    /// Returns whether this replica or the last leader has found diverged data.
    pub(super) fn knows_of_fork(&self, now: Instant) -> bool {
        self.diverged_replica(now).is_some()
            || matches!(self.directory.dispute(), Some(WaitCause::Diverged { .. }))
    }

    /// Returns the operator's choice if this replica is on the side of a fork that has given way.
    pub(super) fn choice_for_own_side(&self, now: Instant) -> Option<WaitCause> {
        if !matches!(self.state, FolderState::Diverged) {
            return None;
        }
        let side = self.of_cluster(FRESH, now).filter(|report| report.state == DataState::Diverged);
        let newest = side.max_by_key(|report| report.recency())?;
        Some(choice_of(&newest.name, &newest.order))
    }

    /// Returns the operator's choice if a quorum lacks a committed entry, and so elects no leader.
    pub(super) fn choice_after_set_back(&self, now: Instant) -> Option<WaitCause> {
        let old =
            || self.of_cluster(FRESH, now).filter(|report| report.awaited_replica().is_some());
        let best_informed =
            old().filter(|report| report.is_voter()).max_by_key(|report| report.changed)?;
        if !best_informed.is_quorum(|id| old().any(|report| report.member == id)) {
            return None;
        }
        let newer =
            old().filter_map(Report::awaited_replica).max_by_key(|newer| newer.recency())?;
        match self.survivor(now) {
            Some(survivor) if survivor.recency() > newer.recency() => {
                Some(choice_of(&survivor.name, &survivor.order))
            }
            _ => Some(choice_of(&newer.name, &newer.order)),
        }
    }
}

fn choice_of(survivor: &str, order: &str) -> WaitCause {
    WaitCause::Diverged { survivor: survivor.to_owned(), order: path_of(order) }
}

/// The time within which a replica that continues from its data has a leader.
const CONTINUED_WITHIN: Duration = Duration::from_secs(15);

/// So many eras take a quarter of a response.
const SENT_ERAS_MAX: usize = 512;
