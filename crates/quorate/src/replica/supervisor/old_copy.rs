//! Notices that the replica's own data are an old copy, before they take part in an election.
//!
//! Another replica has *newer data* if it knows a start of this member that the folder has not
//! recorded, or that the member has acknowledged more than its log holds. The member of that
//! replica refuses the copy, but cannot keep a quorum of old copies from electing a leader.

use std::collections::BTreeMap;

use quorate_types::Instant;
use tracing::warn;

use super::directory::FRESH;
use super::{Step, Supervisor};
use crate::replica::host::MemberView;
use crate::replica::readiness::WaitCause;
use crate::replica::report::{DataState, MemberStart, NewerReplica, Report, path_of};

/// What a replica knows while it keeps its member closed as an old copy.
pub(super) struct OldCopy {
    since: Instant,
    /// Whether it has gone on with other old copies, and may have writes that the newer data lack.
    has_own_writes: bool,
    /// By name. They are remembered, so that a restart or a move of one makes no choice.
    newer: BTreeMap<String, NewerData>,
}

struct NewerData {
    /// The start of this member that they had recorded.
    start: MemberStart,
    report: Report,
    at: Instant,
}

/// The committed entries that the members have acknowledged to a leader.
#[derive(Default)]
pub(super) struct Acknowledgements {
    /// The time of the last health report.
    taken: Option<Instant>,
    pub(super) last_by_member: BTreeMap<u64, u64>,
}

impl Acknowledgements {
    /// Takes a new health report. `committed` is from before its arrival, because the entries after
    /// that index may have been replaced since.
    pub(super) fn note(&mut self, view: &MemberView, committed: u64) {
        let Some(report) = view.consensus.survey.as_deref() else { return };
        if self.taken.replace(report.taken) == Some(report.taken) {
            return;
        }
        for member in &report.members {
            let last = self.last_by_member.entry(member.member.get()).or_default();
            *last = member.matched.get().min(committed).max(*last);
        }
        self.last_by_member.retain(|id, _| view.members.get(*id).is_some());
    }
}

impl Supervisor {
    /// Records a start of the member. A start that is missing proves nothing, so the member also
    /// runs on a full disk.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M417))]
    pub(super) fn record_start(&mut self, start: MemberStart, step: &mut Step<'_>) {
        let starts = &mut self.note.starts;
        if starts.last() == Some(&start) {
            return;
        }
        starts.retain(|earlier| earlier.incarnation < start.incarnation);
        starts.push(start);
        starts.drain(..starts.len().saturating_sub(STARTS_MAX));
        if let Err(cause) = step.host.store_note(&self.note) {
            warn!(cause, "cannot record the start of the member");
        }
    }

    /// Closes the member if another replica has newer data. Returns whether it does.
    pub(super) fn close_if_old_copy(&mut self, view: &MemberView, step: &mut Step<'_>) -> bool {
        // The cluster has gone on without the data of a removed member.
        let counts = |it: &&Report| view.members.removed().iter().all(|gone| gone.id != it.member);
        let proof = |it: &Report| Some((it.name.clone(), self.newer_start(it)?));
        let Some((replica, newer)) = self.directory.fresh(step.now).filter(counts).find_map(proof)
        else {
            return false;
        };
        warn!(replica, "the data are an old copy, because another replica knows newer ones");
        let has_own_writes = self.own.start_of(self.own.member).is_some_and(|own| {
            own == view.start || own != newer && own.incarnation >= newer.incarnation
        });
        self.close(step);
        self.own.set_state(DataState::Rejected);
        self.old_copy = Some(OldCopy { since: step.now, has_own_writes, newer: BTreeMap::new() });
        self.tend_old_copy(step);
        true
    }

    /// Puts an old copy aside once a quorum works without it, or opens it again once no newer data
    /// are left.
    pub(super) fn tend_old_copy(&mut self, step: &mut Step<'_>) {
        let Some(mut copy) = self.old_copy.take() else { return };
        self.note_newer_data(&mut copy.newer, step.now);
        let newest =
            copy.newer.values().max_by_key(|it| (it.report.newer.is_none(), it.report.recency()));
        let Some(newest) = newest else {
            warn!("going on with older data, because no replica has the newer ones");
            return self.close(step);
        };
        let Report { name, order, term, index, .. } = newest.report.clone();
        self.own.newer = Some(NewerReplica { name, order, start: Some(newest.start), term, index });
        // Earlier reports may name the leader from before the set-back.
        let from = copy.since + self.election_time();
        let is_led = copy.newer.values().any(|it| it.at >= from && !it.report.leader.is_empty());
        let is_kept = copy.has_own_writes;
        self.old_copy = Some(copy);
        if is_led || self.verdict(step.now).is_some_and(|verdict| verdict.is_removed) {
            self.put_aside(is_kept, step);
        }
    }

    fn note_newer_data(&self, newer: &mut BTreeMap<String, NewerData>, now: Instant) {
        for heard in self.directory.within(FRESH, now) {
            let report = &heard.report;
            let known = newer.get(&report.name);
            let is_successor = report.predecessors.contains(&self.own.cluster);
            let is_opening = report.state() == DataState::Closed;
            if is_successor || known.is_some_and(|it| is_opening || it.at >= heard.at) {
                continue;
            }
            // The proof ends with a restart of that replica, or with the removal of this member.
            let remains = |it: &&NewerData| {
                it.report.member == report.member
                    && report.has_data()
                    && report.start_of(self.own.member).as_ref() != self.note.starts.last()
            };
            let start = self.newer_start(report).or(known.filter(remains).map(|it| it.start));
            newer.remove(&report.name);
            if let Some(start) = start {
                let data = NewerData { start, report: report.clone(), at: heard.at };
                newer.insert(report.name.clone(), data);
            }
        }
        newer.retain(|_, it| now < it.at + self.settings.wish.forget_after);
    }

    /// Returns the start of this member that another replica knows, if it has newer data.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M418))]
    fn newer_start(&self, report: &Report) -> Option<MemberStart> {
        let is_peer = report.cluster == self.own.cluster && report.member != self.own.member;
        let known = report.members.iter().find(|member| member.id == self.own.member)?;
        let start = known.start.filter(|_| is_peer && report.has_data())?;
        let is_newer = self.own.has_missed(start) || known.acknowledged > self.own.index;
        (is_newer && self.own.starts.last() != Some(&start)).then_some(start)
    }

    /// Returns whether the cluster has gone on from an old copy, so that these data may have the
    /// only copy of some writes.
    pub(super) fn knows_lost_start(&self, now: Instant) -> bool {
        let mut others = self.led(now).filter(|report| report.cluster == self.own.cluster);
        others.any(|it| self.own.start_of(it.member).is_some_and(|start| it.has_missed(start)))
    }

    /// Returns whether the data of a replica are from before a set-back, or continue old copies.
    /// Their term and index then say nothing.
    pub(super) fn is_behind_set_back(&self, report: &Report, now: Instant) -> bool {
        self.of_cluster(FRESH, now).any(|copy| {
            let known = copy.newer.as_ref().zip(report.start_of(copy.member));
            known.is_some_and(|(newer, start)| newer.start != Some(start))
        })
    }

    /// Returns the operator's choice if old copies would be a quorum without the newer data.
    pub(super) fn set_back(&self, now: Instant) -> Option<WaitCause> {
        let all = || self.of_cluster(FRESH, now).filter(|report| report.has_data());
        let is_old = |it: &Report| it.newer.is_some() || self.is_behind_set_back(it, now);
        let has_quorum = |copy: &&Report| {
            copy.newer.is_some()
                && copy.is_quorum(|id| all().any(|it| it.member == id && is_old(it)))
        };
        let named = all().filter(has_quorum).filter_map(|copy| copy.newer.as_ref());
        let newer = named.max_by_key(|newer| newer.recency())?;
        let (name, order) = match self.survivor(now).filter(|it| it.recency() > newer.recency()) {
            Some(survivor) => (&survivor.name, &survivor.order),
            None => (&newer.name, &newer.order),
        };
        Some(WaitCause::Diverged { survivor: name.clone(), order: path_of(order) })
    }
}

/// An old copy that was opened more often without meeting the newer data is not recognized.
const STARTS_MAX: usize = 64;
