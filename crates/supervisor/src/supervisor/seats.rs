//! What the leader makes of its health report and of the reports of the replicas: the seats and the
//! candidates of a situation.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Instant, MemberId};

use super::Supervisor;
use super::ability::FAULT_LASTS_AFTER;
use super::leading::Leadership;
use crate::directory::HeardReport;
use crate::host::{MemberView, RecordedMember};
use crate::report::{ArchiveAbility, DataState, KnownMember, Report};
use crate::roles::seat::{Candidate, Seat};
use crate::roles::tenure::Tenure;
use crate::timing::{FRESH, MEMORY};

/// Since when each member has been in a bad state without a break.
#[derive(Default)]
pub(super) struct SeatTimers {
    /// A learner is catching up.
    behind: StateTimer,
    /// No replica hears the member.
    absent: StateTimer,
    /// Its disk is full or stuck.
    impaired: StateTimer,
    /// It cannot use the archive, while another member can.
    unable: StateTimer,
}

/// Since when one state has held, by member.
#[derive(Default)]
struct StateTimer(BTreeMap<u64, Instant>);

impl SeatTimers {
    pub(super) fn is_impaired(&self, id: u64) -> bool {
        self.impaired.0.contains_key(&id)
    }
}

impl StateTimer {
    /// Notes whether the state holds for a member, and returns for how long it has.
    fn observe(&mut self, id: u64, holds: bool, now: Instant) -> Duration {
        if !holds {
            self.0.remove(&id);
            return Duration::ZERO;
        }
        now.saturating_since(*self.0.entry(id).or_insert(now))
    }
}

impl Supervisor {
    /// Describes all members.
    pub(super) fn seats(
        &self,
        view: &MemberView,
        leadership: &mut Leadership,
        now: Instant,
    ) -> Vec<Seat> {
        let SeatTimers { behind, absent, impaired, unable } = &mut leadership.timers;
        for timer in [behind, absent, impaired, unable] {
            timer.0.retain(|id, _| view.has_member(*id));
        }
        // A release ends with the process that has got it.
        leadership.released.retain(|(id, nonce)| {
            view.has_member(*id)
                && self.report_of(*id, now).is_none_or(|report| report.nonce == *nonce)
        });
        let mut seats = Vec::new();
        for member in &view.members {
            seats.push(self.seat_of(member, view, leadership, now));
        }
        self.mark_impaired(&mut seats, &mut leadership.timers, now);
        self.mark_unable(&mut seats, &mut leadership.timers, now);
        seats
    }

    fn seat_of(
        &self,
        member: &RecordedMember,
        view: &MemberView,
        leadership: &mut Leadership,
        now: Instant,
    ) -> Seat {
        let known = &member.known;
        let id = known.id;
        let report = self.report_of(id, now);
        let is_fresh = self.has_fresh_report(id, now);
        let takers = || self.directory.fresh(now).filter(|other| self.has_taken_over(other, known));
        let is_taken_over = takers().next().is_some();

        let is_released = leadership.released.iter().any(|(released, _)| *released == id);
        let is_heard = self.is_heard(id, is_taken_over, view) && !is_released;
        let is_vouched_for = is_heard || self.is_heard_by_others(id, now);
        // If the replica of a voter reaches the leader, no link is cut: the member is stuck.
        let is_stuck = !is_heard && known.is_voter && is_fresh;
        let absent = leadership.timers.absent.observe(id, !is_vouched_for || is_stuck, now);
        // A learner whose replica reports is about to be heard.
        let is_coming = !known.is_voter
            && is_fresh
            && report
                .is_some_and(|report| !report.is_stopping() && report.state != DataState::Closed);

        // What was heard at its former address says nothing about a member that has moved.
        let denies_progress = report.is_some_and(|report| {
            report.address != known.address || report.is_behind() || report.member != id
        });
        let is_caught_up = is_heard && member.is_caught_up && !denies_progress;
        let behind = leadership.timers.behind.observe(id, is_coming && !is_caught_up, now);

        let has_reported = self.has_reported_since(id, leadership.since, now);
        Seat {
            id,
            name: known.name.clone(),
            has_reported,
            zone: report.filter(|_| has_reported).map(|report| report.zone.clone()),
            is_voter: known.is_voter,
            is_leader: id == self.own.member,
            replaces: member.replaces,
            absent: (!is_heard && !is_coming).then_some(absent),
            is_unconfirmed: !has_reported && now < leadership.since + self.election_time() / 2,
            is_superseded: is_taken_over && !is_vouched_for && !is_coming,
            is_in_the_way: takers().any(|other| other.address == known.address),
            has_moved: self.has_moved(known, now),
            is_caught_up,
            is_slow: behind >= self.settings.wish.replace_after,
            impaired: None,
            lacks_archive: false,
            may_lack_archive: false,
            stop: report.and_then(|report| report.stop),
            tenure: report.map(|report| self.tenure(report, now)).unwrap_or_default(),
            is_detached: report
                .is_some_and(|report| report.is_detached() && report.changed == view.changed),
        }
    }

    /// Returns whether the leader's member hears a member. A short silence is enough to deny that
    /// if the replica of the member has come back without it.
    fn is_heard(&self, id: u64, is_taken_over: bool, view: &MemberView) -> bool {
        let timeout = self.settings.election_timeout;
        let silence_max = if is_taken_over { timeout / 4 } else { timeout };
        let Some((health, id)) = view.health.as_ref().zip(MemberId::from_u64(id)) else {
            return false;
        };
        health.report.get(id).is_some_and(|member| member.silent < silence_max)
    }

    /// Returns whether another replica hears a member. Then only a link is cut.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M413))]
    fn is_heard_by_others(&self, id: u64, now: Instant) -> bool {
        self.directory.fresh(now).any(|other| other.heard.contains(&id))
    }

    /// Returns whether the replica of a member has reported to this leader, and lately. What it has
    /// said to an earlier leader, it may have revoked since.
    fn has_reported_since(&self, id: u64, leads_since: Instant, now: Instant) -> bool {
        let is_recent = |heard: &HeardReport| {
            heard.asked.is_some_and(|asked| asked >= leads_since) && now < heard.at + FRESH
        };
        id == self.own.member || self.heard_of(id, now).is_some_and(is_recent)
    }

    /// Marks the members with a full or stuck disk, if another one is far better. Otherwise no
    /// change helps.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M419))]
    fn mark_impaired(&self, seats: &mut [Seat], timers: &mut SeatTimers, now: Instant) {
        let with_data = seats.iter().filter(|seat| seat.is_caught_up);
        let disks = with_data.filter_map(|seat| Some(self.report_of(seat.id, now)?.disk));
        let fastest_ms = disks.filter(|disk| !disk.is_impaired()).map(|disk| disk.write_ms()).min();
        let is_worse = |report: &Report| {
            // A replica that reports no time is judged by its flag alone.
            let write_ms = report.disk.write_ms();
            let is_slower = |fastest_ms: u32| write_ms == 0 || write_ms / SLOWER_BY > fastest_ms;
            report.disk.is_impaired() && fastest_ms.is_some_and(is_slower)
        };
        for seat in seats {
            let runs = seat.is_alive() || self.has_fresh_report(seat.id, now);
            let is_impaired = runs && self.report_of(seat.id, now).is_some_and(is_worse);
            let time = timers.impaired.observe(seat.id, is_impaired, now);
            seat.impaired = is_impaired.then_some(time);
        }
    }

    /// Marks the members that cannot use the archive, if another one can.
    fn mark_unable(&self, seats: &mut [Seat], timers: &mut SeatTimers, now: Instant) {
        use ArchiveAbility::{Able, Unable, Untested};
        let leader_works = self.is_archive_usable(now);
        let is_able = |seat: &Seat| {
            seat.is_eligible() && self.report_of(seat.id, now).is_some_and(|it| it.ability == Able)
        };
        let is_any_able = leader_works || seats.iter().any(is_able);
        for seat in seats {
            let Some(report) = self.report_of(seat.id, now) else { continue };
            // While the leader fails, the others have to show that they do better.
            let fails = match report.ability {
                Unable if seat.is_leader => !leader_works,
                Untested => !leader_works && !seat.is_leader,
                ability => ability == Unable,
            };
            let is_worse = fails && is_any_able;
            let time = timers.unable.observe(seat.id, is_worse, now);
            // The settings of a replica that has never been ready are probably wrong.
            let is_new = !report.has_been_ready() && !seat.is_leader;
            // Only this leader can end the lease that its archive has been promised.
            let would_leave_promise = leader_works
                && self.own.generation.lease_seconds > 0
                && report.archive_id != self.own.archive_id;
            seat.may_lack_archive = is_worse;
            seat.lacks_archive =
                (is_worse && (is_new || time >= FAULT_LASTS_AFTER)) || would_leave_promise;
        }
    }

    /// Returns whether `other` is the replica of `member`, and is empty or another member by now.
    fn has_taken_over(&self, other: &Report, member: &KnownMember) -> bool {
        let is_another_member = other.member != member.id && self.own.knows_member(other.member);
        other.supersedes(member) || (is_another_member && other.name == member.name)
    }

    /// Returns whether a member runs only at other addresses than the recorded one. It publishes a
    /// new address itself, but not without the state, or if it moves back.
    fn has_moved(&self, member: &KnownMember, now: Instant) -> bool {
        let reports = self.directory.fresh(now).chain([&self.own]);
        let mut running =
            reports.filter(|report| report.member == member.id && report.is_running()).peekable();
        running.peek().is_some() && running.all(|report| report.address != member.address)
    }

    /// Describes the replicas of the cluster that could become members.
    pub(super) fn candidates(&self, leads_since: Instant, now: Instant) -> Vec<Candidate> {
        let is_free = |other: &&Report| {
            other.is_empty()
                && !other.is_stopping()
                && other.pact.is_empty()
                && other.cluster == self.own.cluster
                && !self.own.knows_member(other.nonce)
                && !self.is_barred(other, leads_since, now)
        };
        let candidate = |other: &Report| Candidate {
            id: other.nonce,
            name: other.name.clone(),
            zone: other.zone.clone(),
            tenure: self.tenure(other, now),
            is_blocked: self.own.members.iter().any(|member| member.address == other.address)
                || self.awaits_probe_of(other, now),
        };
        self.directory.askers(FRESH, now).filter(is_free).map(candidate).collect()
    }

    /// Returns whether an empty replica has responded, which is or will soon be a candidate.
    pub(super) fn expects_candidate(&self, leads_since: Instant, now: Instant) -> bool {
        self.directory.fresh(now).filter(|other| !self.is_barred(other, leads_since, now)).any(
            |other| {
                let may_join = !other.knows_cluster() || other.cluster == self.own.cluster;
                may_join && other.is_empty() && !other.is_stopping()
            },
        )
    }

    /// Returns how long the replica of a report has run by now.
    pub(super) fn tenure(&self, report: &Report, now: Instant) -> Tenure {
        let heard_at = self.directory.at(&report.address).map_or(now, |heard| heard.at);
        report.tenure(now.saturating_since(heard_at))
    }

    /// Returns the last report of the replica that is, or is about to be, member `id`.
    pub(super) fn report_of(&self, id: u64, now: Instant) -> Option<&Report> {
        if id == self.own.member {
            return Some(&self.own);
        }
        self.heard_of(id, now).map(|heard| &heard.report)
    }

    fn heard_of(&self, id: u64, now: Instant) -> Option<&HeardReport> {
        let is_member = |heard: &&HeardReport| match heard.report.state {
            DataState::Empty => heard.report.nonce == id,
            DataState::Running(_) | DataState::Closed => heard.report.member == id,
            DataState::Rejected { .. } | DataState::Diverged => false,
        };
        self.directory.within(MEMORY, now).filter(is_member).max_by_key(|heard| heard.at)
    }

    fn has_fresh_report(&self, id: u64, now: Instant) -> bool {
        self.heard_of(id, now).is_some_and(|heard| now < heard.at + FRESH)
    }
}

/// A disk gives way to one whose writes are so many times as fast. Equal disks differ by less,
/// although a write may have waited for the one before.
const SLOWER_BY: u32 = 8;
