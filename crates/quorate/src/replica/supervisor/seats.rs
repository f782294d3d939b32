//! What the leader makes of its health report and of the reports of the replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Instant, MemberId};

use super::Supervisor;
use super::directory::{FRESH, Heard, MEMORY};
use super::leading::Leadership;
use super::stopping::LATE_PERCENT;
use crate::client::liveness::Liveness;
use crate::member::roles::final_stops::Tenure;
use crate::member::roles::{Candidate, Seat};
use crate::replica::host::MemberView;
use crate::replica::report::{DataState, KnownMember, Report};

impl Supervisor {
    pub(super) fn seats(
        &self,
        view: &MemberView,
        health: &Liveness<'_>,
        state: &mut Leadership,
        now: Instant,
    ) -> Vec<Seat> {
        self.forget_former_members(view, state, now);
        let mut seats = Vec::new();
        for known in &self.own.members {
            let id = known.id;
            let report = self.report_of(id, now);
            let takers = || self.directory.fresh(now).filter(|it| self.takes_over(it, known));
            let silence_max =
                self.settings.election_timeout / if takers().next().is_some() { 4 } else { 1 };
            let heard = view.consensus.survey.as_ref().zip(MemberId::from_u64(id));
            let heard = heard.and_then(|(health, id)| health.get(id));
            let is_alive = heard.is_some_and(|it| it.silent < silence_max)
                && !state.released.iter().any(|(released, _)| *released == id);
            let is_vouched = is_alive || self.is_vouched_for(id, now);
            // If its replica reaches this one, no link is cut: the member is stuck.
            let is_absent = !is_vouched || !is_alive && known.is_voter && self.is_fresh(id, now);
            let absent = lasting(&mut state.absent_since, id, is_absent, now);
            // A learner whose replica reports is about to be heard.
            let is_coming = !known.is_voter
                && self.is_fresh(id, now)
                && report.is_some_and(|it| !it.is_leaving && it.state() != DataState::Closed);
            // What a member said to an earlier leader, it may have revoked since.
            let is_recent =
                |it: &Heard| it.asked.is_some_and(|at| at >= state.since) && now < it.at + FRESH;
            let has_reported =
                id == self.own.member || self.heard_of(id, now).is_some_and(is_recent);
            // What was heard at its former address says nothing about a member that has moved.
            let is_reached = is_alive && report.is_none_or(|it| it.address == known.address);
            let record = view
                .members
                .get(id)
                .filter(|_| is_reached && report.is_none_or(|it| !it.is_behind && it.member == id));
            let is_caught_up = record.is_some_and(|record| health.check_caught_up(record).is_ok());
            let behind = lasting(&mut state.behind_since, id, !is_caught_up && is_coming, now);
            seats.push(Seat {
                id,
                name: known.name.clone(),
                zone: report.filter(|_| has_reported).map(|report| report.zone.clone()),
                is_voter: known.is_voter,
                is_leader: id == self.own.member,
                replaces: view.members.get(id).map_or(0, |member| member.replaces),
                absent: (!is_alive && !is_coming).then_some(absent),
                is_unconfirmed: !has_reported && now < state.since + self.election_time() / 2,
                is_superseded: !is_vouched && !is_coming && takers().next().is_some(),
                is_in_the_way: takers().any(|it| it.address == known.address),
                has_moved: self.has_moved(known, now),
                is_caught_up,
                is_slow: behind >= self.settings.wish.replace_after,
                impaired: None,
                is_leaving: report.is_some_and(|report| report.is_leaving),
                is_late: report.is_some_and(|report| report.grace_used_percent >= LATE_PERCENT),
                tenure: report.map(|report| self.tenure(report, now)).unwrap_or_default(),
                is_detached: report
                    .is_some_and(|it| it.is_detached && it.changed == view.members.changed()),
            });
        }
        self.note_impaired(&mut seats, state, now);
        seats
    }

    fn forget_former_members(&self, view: &MemberView, state: &mut Leadership, now: Instant) {
        state.absent_since.retain(|id, _| view.members.get(*id).is_some());
        state.behind_since.retain(|id, _| view.members.get(*id).is_some());
        state.impaired_since.retain(|id, _| view.members.get(*id).is_some());
        state.released.retain(|(id, nonce)| {
            view.members.get(*id).is_some()
                && self.report_of(*id, now).is_none_or(|it| it.nonce == *nonce)
        });
    }

    /// Marks the members with a full or stuck disk, if another one is far better. Otherwise no
    /// change helps.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M419))]
    fn note_impaired(&self, seats: &mut [Seat], state: &mut Leadership, now: Instant) {
        let reports =
            seats.iter().filter(|it| it.is_caught_up).filter_map(|it| self.report_of(it.id, now));
        let fastest_ms = reports.filter(|it| !it.is_impaired).map(|it| it.write_ms).min();
        // A replica that reports no time is judged by its flag alone.
        let is_worse = |report: &Report| {
            let is_slower =
                |fastest_ms| report.write_ms == 0 || report.write_ms / SLOWER_BY > fastest_ms;
            report.is_impaired && fastest_ms.is_some_and(is_slower)
        };
        for seat in seats {
            let runs = seat.absent.is_none() || self.is_fresh(seat.id, now);
            let holds = runs && self.report_of(seat.id, now).is_some_and(is_worse);
            let time = lasting(&mut state.impaired_since, seat.id, holds, now);
            seat.impaired = holds.then_some(time);
        }
    }

    /// Returns whether the replica of a member has come back empty, or is another member by now.
    fn takes_over(&self, report: &Report, known: &KnownMember) -> bool {
        let is_other =
            report.member != known.id && self.own.members.iter().any(|it| it.id == report.member);
        report.supersedes(known) || is_other && report.name == known.name
    }

    pub(super) fn candidates(&self, now: Instant) -> Vec<Candidate> {
        let is_free = |report: &&Report| {
            report.state() == DataState::Empty
                && !report.is_leaving
                && report.pact.is_empty()
                && report.cluster == self.own.cluster
                && !self.own.members.iter().any(|member| member.id == report.nonce)
        };
        let candidate = |report: &Report| Candidate {
            id: report.nonce,
            name: report.name.clone(),
            zone: report.zone.clone(),
            tenure: self.tenure(report, now),
            is_blocked: self.own.members.iter().any(|member| member.address == report.address),
        };
        self.askers(FRESH, now).filter(is_free).map(candidate).collect()
    }

    /// Returns whether an empty replica has responded, which is or will soon be a candidate.
    pub(super) fn expects_candidate(&self, now: Instant) -> bool {
        let is_ours = |it: &&Report| [0, self.own.cluster].contains(&it.cluster);
        let mut reports = self.directory.fresh(now).filter(is_ours);
        reports.any(|it| it.state() == DataState::Empty && !it.is_leaving)
    }

    /// Returns how long the replica of a report has run by now.
    pub(super) fn tenure(&self, report: &Report, now: Instant) -> Tenure {
        let heard = self.directory.at(&report.address).map_or(now, |heard| heard.at);
        report.tenure(now.saturating_since(heard))
    }

    /// Returns the last reports of the replicas that have asked this one within `age`.
    pub(super) fn askers(&self, age: Duration, now: Instant) -> impl Iterator<Item = &Report> {
        let has_asked = move |heard: &&Heard| heard.asked.is_some_and(|at| now < at + age);
        self.directory.within(age, now).filter(has_asked).map(|heard| &heard.report)
    }

    /// Returns the last report of the replica that is, or is about to be, member `id`.
    pub(super) fn report_of(&self, id: u64, now: Instant) -> Option<&Report> {
        if id == self.own.member {
            return Some(&self.own);
        }
        self.heard_of(id, now).map(|heard| &heard.report)
    }

    fn heard_of(&self, id: u64, now: Instant) -> Option<&Heard> {
        let is_it = |heard: &&Heard| match heard.report.state() {
            DataState::Empty => heard.report.nonce == id,
            DataState::Running | DataState::Closed => heard.report.member == id,
            DataState::Rejected | DataState::Diverged => false,
        };
        self.directory.within(MEMORY, now).filter(is_it).max_by_key(|heard| heard.at)
    }

    fn is_fresh(&self, id: u64, now: Instant) -> bool {
        self.heard_of(id, now).is_some_and(|heard| now < heard.at + FRESH)
    }

    /// A member publishes a new address itself, but not without the state, or if it moves back.
    fn has_moved(&self, known: &KnownMember, now: Instant) -> bool {
        let is_it = |it: &&Report| it.member == known.id && it.state() == DataState::Running;
        let mut reports = self.directory.fresh(now).chain([&self.own]).filter(is_it).peekable();
        reports.peek().is_some() && reports.all(|report| report.address != known.address)
    }

    /// Returns whether another replica hears a member. Then only a link is cut.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M413))]
    fn is_vouched_for(&self, id: u64, now: Instant) -> bool {
        self.directory.fresh(now).any(|report| report.heard.contains(&id))
    }
}

/// Returns for how long something has held for a member without a break.
fn lasting(since: &mut BTreeMap<u64, Instant>, id: u64, holds: bool, now: Instant) -> Duration {
    if !holds {
        since.remove(&id);
        return Duration::ZERO;
    }
    now.saturating_since(*since.entry(id).or_insert(now))
}

/// A disk gives way to one whose writes are so many times as fast. Equal disks differ by less,
/// although a write may have waited for the one before.
const SLOWER_BY: u32 = 8;
