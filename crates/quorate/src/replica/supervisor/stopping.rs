//! When a replica that is shutting down ends.

use std::time::Duration;

use quorate_types::Instant;
use tracing::warn;

use super::Supervisor;
use super::directory::FRESH;
use super::serving::Stage;
use crate::member::roles::{Seat, Situation};
use crate::replica::report::KnownMember;

#[derive(Clone, Copy)]
pub(super) struct Departure {
    /// When the grace period ends.
    pub(super) deadline: Instant,
    /// When the application had finished its requests.
    pub(super) since: Instant,
}

impl Supervisor {
    /// Notes whether the application has claimed work. Returns whether it must give that back now.
    pub(crate) fn note_work(&mut self, has_work: bool, is_stopping: bool, now: Instant) -> bool {
        self.own.has_work = has_work;
        self.own.is_finishing = has_work && is_stopping;
        self.own.is_finishing && self.verdict(now).is_some_and(|verdict| verdict.ends_work)
    }

    /// Returns whether a member has to stay for handlers, at its own replica or at another one.
    pub(super) fn is_needed_for_work(
        &self,
        seat: &Seat,
        situation: &Situation<'_>,
        now: Instant,
    ) -> bool {
        let is_of_quorum = seat.is_voter && (seat.is_leader || !situation.runs_without(seat));
        // The signal of another replica may be late, but one that stays would claim without end.
        let is_early =
            self.report_of(seat.id, now).is_some_and(|it| it.grace_used_percent < EARLY_PERCENT);
        let mut working =
            self.of_cluster(FRESH, now).filter(|it| it.is_finishing || it.has_work && is_early);
        working.any(|it| is_of_quorum || it.member == seat.id)
    }

    /// Returns how much of the time for the shutdown is over.
    pub(super) fn grace_used_percent(&self, now: Instant) -> u32 {
        let Stage::Leaving(departure) = self.stage else { return 0 };
        let grace = self.settings.grace_period;
        let usable = grace - CLOSING_TIME.min(grace / 5);
        let used = grace.saturating_sub(departure.deadline.saturating_since(now));
        (used.as_millis() * 100 / usable.as_millis()).min(100) as u32
    }

    /// Returns the result of the shutdown, once the replica may or must end.
    pub(super) fn outcome(&self, now: Instant) -> Option<Result<(), String>> {
        let Stage::Leaving(departure) = self.stage else { return None };
        let is_late = self.own.grace_used_percent >= 100;
        if self.may_stop(departure.since, now) && (is_late || !self.is_writing_last_backup()) {
            return Some(Ok(()));
        }
        is_late.then_some(())?;
        let cause = match self.archive_fault(now) {
            _ if self.own.leader.is_empty() => "the cluster has no leader".to_owned(),
            _ if !self.own.is_voter() => return Some(Ok(())),
            Some(fault) => format!("no replica has taken its vote, and the archive fails: {fault}"),
            None if !self.own.generation.is_open() => "the final backup has not ended".to_owned(),
            None => "no replica has taken its vote".to_owned(),
        };
        if self.settings.is_without_volume || self.has_archive() {
            return Some(Err(cause));
        }
        warn!(cause, "stopping although no other replica has taken over");
        Some(Ok(()))
    }

    fn may_stop(&self, since: Instant, now: Instant) -> bool {
        let has_data = self.own.index > 0 && !self.own.is_half_fetched;
        let is_released = self.verdict(now).is_some_and(|verdict| verdict.may_stop);
        let Some(member) = self.state.running() else {
            if self.may_have_closed_copy() && !self.is_led(now) {
                return self.is_in_archive(&self.own, now);
            }
            // Otherwise the leader would count on it for some seconds.
            let reports =
                (self.settings.is_without_volume || self.has_archive()) && self.is_led(now);
            return !reports || now >= since + LAST_REPORT_TIME;
        };
        let has_lost_claim =
            !self.own.generation.is_open() && self.successor_of(&self.own, now).is_some();
        if is_released
            || has_lost_claim
            || self.own.leader.is_empty() && self.is_in_archive(&self.own, now)
        {
            return true;
        }
        if self.settings.is_without_volume && has_data {
            return false;
        }
        let is_away = |it: &&KnownMember| {
            self.directory.has_failed_since(&it.address, since)
                || self.directory.fresh(now).any(|report| report.supersedes(it))
        };
        let voters = || self.own.members.iter().filter(|member| member.is_voter);
        let wait = if self.own.is_voter() && has_data {
            self.settings.grace_period / 2
        } else {
            self.election_time()
        };
        match &*self.own.leader {
            "" => {
                2 * voters().filter(is_away).count() >= voters().count() || now >= member.led + wait
            }
            // A leader that is no replica gives no verdict.
            leader => {
                self.verdict(now).is_none()
                    && now >= since + FRESH
                    && self.directory.has_failed_since(leader, since)
            }
        }
    }
}

/// The rest of the time is enough for some changes of the membership.
pub(super) const LATE_PERCENT: u32 = 75;
const EARLY_PERCENT: u32 = 15;
/// The time in which the member closes and the process ends.
const CLOSING_TIME: Duration = Duration::from_secs(3);
const LAST_REPORT_TIME: Duration = Duration::from_millis(300);
