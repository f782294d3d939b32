//! Compares the histories in the reports of replicas. Members compare theirs themselves, but they
//! hear only the members that they know, and only while those run.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;
use quorate_types::lineage::{Lineage, Relation};
use tracing::{error, warn};

use super::directory::FRESH;
use super::state::{Disposal, FolderState};
use super::{Step, Supervisor};
use crate::replica::host::MemberView;
use crate::replica::readiness::WaitCause;
use crate::replica::report::{DataState, NewerReplica, Report, Verdict, path_of};

/// The history of a replica, and the others that are no part of it.
#[derive(Default)]
pub(super) struct Histories {
    /// That of its member when that last ran.
    pub(super) own: Lineage,
    /// By name, with the time of the report. They outlast a restart or a move of their replica,
    /// which would else make the operator's choice.
    others: BTreeMap<String, (Instant, Report)>,
}

impl Histories {
    fn relation_of(&self, report: &Report) -> Option<Relation> {
        report.tip.map(|tip| self.own.relation_of(&tip))
    }

    fn is_diverged(&self, report: &Report) -> bool {
        match self.relation_of(report) {
            Some(Relation::Prefix) => false,
            relation => relation == Some(Relation::Forked) || report.state() == DataState::Diverged,
        }
    }

    /// Returns the leader's comparison of a report with its own history.
    pub(super) fn verdict_on(&self, report: &Report) -> Verdict {
        let relation = self.relation_of(report).unwrap_or(Relation::Prefix);
        let is_of_last_era =
            report.tip.zip(self.own.tip()).is_some_and(|(it, own)| it.is_same(&own));
        let differs =
            relation == Relation::Forked || relation == Relation::Ahead && !is_of_last_era;
        let lineage = differs.then(|| self.own.record(SENT_ERAS_MAX));
        Verdict { tip: report.tip, relation: relation.into(), lineage, ..Verdict::default() }
    }
}

impl Supervisor {
    /// Remembers the replicas of its cluster that have committed what this one lacks.
    pub(super) fn note_histories(&mut self, view: Option<&MemberView>, now: Instant) {
        let mut others = std::mem::take(&mut self.histories.others);
        let histories = &self.histories;
        let is_removed =
            |id| view.is_some_and(|it| it.members.removed().iter().any(|it| it.id == id));
        let counts = |it: &Report| {
            let is_ahead = view.is_some() && histories.relation_of(it) == Some(Relation::Ahead);
            // The cluster has gone on without a removed one, whose replica keeps the data.
            it.cluster == self.own.cluster
                && matches!(it.state(), DataState::Running | DataState::Diverged)
                && (histories.is_diverged(it) || is_ahead)
                && !is_removed(it.member)
        };
        for heard in self.directory.within(FRESH, now) {
            let report = &heard.report;
            let is_news = others.get(&report.name).is_none_or(|(at, _)| *at < heard.at);
            if is_news
                && report.state() != DataState::Closed
                && !report.predecessors.contains(&self.own.cluster)
            {
                others.remove(&report.name);
                others.extend(
                    counts(report).then(|| (report.name.clone(), (heard.at, report.clone()))),
                );
            }
        }
        others.retain(|replica, (at, report)| {
            let is_gone = now >= *at + self.settings.wish.forget_after;
            if is_gone {
                warn!(replica, "no longer waiting for a replica with newer data");
            }
            !is_gone && (counts(report) || view.is_none() && report.cluster == self.own.cluster)
        });
        self.histories.others = others;
    }

    /// Keeps a member without a leader from electing a log that lacks committed entries.
    pub(super) fn hold_election(&mut self, view: Option<&MemberView>, step: &mut Step<'_>) {
        self.own.newer = None;
        let Some(view) = view.filter(|_| self.own.leader.is_empty()) else { return };
        let others = self.histories.others.values().map(|(_, report)| report);
        let ahead = others.filter(|it| self.histories.relation_of(it) == Some(Relation::Ahead));
        let tips = ahead.filter_map(|report| Some((report.tip?, report)));
        let Some((tip, newest)) = tips.max_by_key(|(tip, it)| (tip.end(), it.recency())) else {
            return;
        };
        step.host.note_committed(tip);
        if self.own.index < tip.last || view.consensus.term.get() < tip.term {
            let Report { name, order, term, index, .. } = newest.clone();
            self.own.newer = Some(NewerReplica { name, order, term, index });
        }
    }

    /// Returns the fork between its member and a leader, if this side has to give way.
    pub(super) fn fork(&self, now: Instant) -> Option<String> {
        let verdict = self.verdict(now)?;
        let other = Lineage::from(verdict.lineage.clone()?);
        let own = &self.histories.own;
        let is_forked = verdict.relation() == Relation::Forked
            || other.tip().is_some_and(|tip| own.relation_of(&tip) == Relation::Forked);
        // If both sides have a leader, both order them alike.
        let rank = |side: &Lineage| side.tip().map(|tip| (tip.term, tip.first));
        let gives_way = self.own.leader.is_empty() || self.own.leads() && rank(own) <= rank(&other);
        own.conflict_with(&other).filter(|_| is_forked && gives_way).map(|it| it.to_string())
    }

    /// Returns what the history of its closed member is to that of a leader, once that is known.
    pub(super) fn relation_to_leader(&self, now: Instant) -> Option<Relation> {
        let own = self.own.tip?;
        let is_shown = self.led(now).filter_map(|it| it.tip).any(|tip| tip.contains(&own));
        let verdict = self.verdict(now).filter(|verdict| verdict.tip == Some(own));
        is_shown.then_some(Relation::Prefix).or(verdict.map(Verdict::relation))
    }

    /// Keeps diverged data, and joins again, if the leader does not wait for the operator's choice.
    pub(super) fn leave_fork(&mut self, step: &mut Step<'_>) {
        let verdict =
            self.verdict(step.now).filter(|it| it.diverged.is_empty() && it.tip == self.own.tip);
        let is_prefix = self.relation_to_leader(step.now) == Some(Relation::Prefix);
        if verdict.is_some_and(|it| it.is_removed || is_prefix) {
            self.keep_own_side(step);
        }
    }

    /// Keeps data without which the cluster goes on, and reports how they differ.
    pub(super) fn keep_own_side(&mut self, step: &mut Step<'_>) {
        let leader = self.verdict(step.now).and_then(|it| it.lineage.clone()).map(Lineage::from);
        let conflict = leader.and_then(|it| self.histories.own.conflict_with(&it));
        let cause = conflict.map(|it| it.to_string());
        let last = self.own.index;
        let is_prefix = self.relation_to_leader(step.now) == Some(Relation::Prefix);
        if self.put_aside(Disposal::Keep, step) && !is_prefix {
            error!(cause, last, "kept data may have acknowledged writes that the cluster lacks");
        }
    }

    /// Returns the newest of the replicas that have committed entries which the leader lacks, or
    /// one that is about to continue from them.
    pub(super) fn diverged(&self, now: Instant) -> Option<&Report> {
        let heard = self.directory.within(SUCCESSOR_MEMORY, now).map(|heard| &heard.report);
        let successors = heard.filter(|it| it.predecessors.contains(&self.own.cluster));
        let others = self.histories.others.values().map(|(_, report)| report);
        let all = others.filter(|it| self.histories.is_diverged(it)).chain(successors);
        all.max_by_key(|report| report.recency())
    }

    /// Returns whether this replica or the last leader has found diverged data.
    pub(super) fn knows_of_fork(&self, now: Instant) -> bool {
        self.diverged(now).is_some()
            || matches!(self.directory.dispute(), Some(WaitCause::Diverged { .. }))
    }

    /// Returns the operator's choice if this replica is on the side of a fork that has given way.
    pub(super) fn choice(&self, now: Instant) -> Option<WaitCause> {
        matches!(self.state, FolderState::Diverged).then_some(())?;
        let side = self.of_cluster(FRESH, now).filter(|it| it.state() == DataState::Diverged);
        let newest = side.max_by_key(|it| it.recency())?;
        Some(WaitCause::Diverged { survivor: newest.name.clone(), order: path_of(&newest.order) })
    }

    /// Returns the operator's choice if a quorum lacks a committed entry, and so elects no leader.
    pub(super) fn set_back(&self, now: Instant) -> Option<WaitCause> {
        let old = || self.of_cluster(FRESH, now).filter(|report| report.newer.is_some());
        let latest = old().filter(|it| it.is_voter()).max_by_key(|it| it.changed)?;
        latest.is_quorum(|id| old().any(|it| it.member == id)).then_some(())?;
        let newer = old().filter_map(|it| it.newer.as_ref()).max_by_key(|it| it.recency())?;
        let (name, order) = match self.survivor(now).filter(|it| it.recency() > newer.recency()) {
            Some(survivor) => (&survivor.name, &survivor.order),
            None => (&newer.name, &newer.order),
        };
        Some(WaitCause::Diverged { survivor: name.clone(), order: path_of(order) })
    }
}

/// The time within which a replica that continues from its data has a leader.
const SUCCESSOR_MEMORY: Duration = Duration::from_secs(15);
/// They take a quarter of a response.
const SENT_ERAS_MAX: usize = 512;
