//! When a stopping replica ends.

use std::time::Duration;

use quorate_types::Instant;
use tracing::warn;

use super::Supervisor;
use super::folder_state::RunningMember;
use super::serving::Stage;
use crate::deadlines::{Milestone, StopProgress};
use crate::host::ArchiveTask;
use crate::report::{KnownMember, Work};
use crate::timing::FRESH;

/// The times of a replica's own stop.
#[derive(Clone, Copy)]
pub(super) struct Departure {
    /// When the platform kills the process.
    kill: Instant,
    /// When the replica began to hand over.
    since: Instant,
}

impl Supervisor {
    /// Begins to hand over, unless the replica has begun already. The platform will `kill` it then.
    pub fn begin_stop(&mut self, kill: Instant, now: Instant) {
        if !self.own.is_stopping() {
            self.own.stop = Some(StopProgress::default());
            self.stage = Stage::Stopping(Departure { kill, since: now });
        }
    }

    /// Notes whether the application has claimed jobs. Returns whether it must give them back now.
    pub fn note_work(&mut self, has_work: bool, has_signal: bool, now: Instant) -> bool {
        self.own.work = match (has_work, has_signal) {
            (false, _) => Work::Idle,
            (true, false) => Work::Claimed,
            (true, true) => Work::Finishing,
        };
        self.own.work == Work::Finishing
            && self.verdict(now).is_some_and(|verdict| verdict.ends_work)
    }

    /// Returns how far the replica's stop has come; `None` if it has not begun.
    pub(super) fn stop_progress(&self, now: Instant) -> Option<StopProgress> {
        let Stage::Stopping(departure) = self.stage else { return None };
        Some(self.settings.deadlines.progress(departure.kill.saturating_since(now)))
    }

    /// Returns the result of the stop, once the replica may or must end.
    pub(super) fn stop_outcome(&self, now: Instant) -> Option<Result<(), String>> {
        let Stage::Stopping(departure) = self.stage else { return None };
        if self.is_continuing() {
            return None;
        }
        let may_end = self.may_end(departure.since, now);
        if !self.own.has_reached(Milestone::GiveUp) {
            return (may_end && !self.is_saving_without_leader()).then_some(Ok(()));
        }
        let Some(cause) = self.reason_for_being_needed(now).filter(|_| !may_end) else {
            return Some(Ok(()));
        };
        if self.settings.is_without_volume || self.has_archive() {
            return Some(Err(cause));
        }
        // Its data stay on its volume.
        warn!(cause, "stopping although no other replica has taken over");
        Some(Ok(()))
    }

    /// Returns why a replica that has run out of time was not released; `None` if it is not needed.
    fn reason_for_being_needed(&self, now: Instant) -> Option<String> {
        if !self.own.hears_leader() {
            return Some("the cluster has no leader".to_owned());
        }
        if !self.own.is_voter() {
            return None;
        }
        Some(match self.archive_fault_at_leader(now) {
            Some(fault) => format!("no replica has taken its vote, and the archive fails: {fault}"),
            None if !self.own.generation.is_open() => {
                "the archive has not got all writes".to_owned()
            }
            None => "no replica has taken its vote".to_owned(),
        })
    }

    /// Returns whether the replica may end. It has been handing over `since` then.
    fn may_end(&self, since: Instant, now: Instant) -> bool {
        let Some(member) = self.state.running() else {
            return self.may_end_without_member(since, now);
        };
        if self.is_released(now) {
            return true;
        }
        // A platform that removes all replicas starts no successor.
        let is_last = self.directory.fresh(now).all(|other| other.is_stopping());
        if self.own.may_lose_data && is_last && now >= since + self.settings.deadlines.drain() {
            return true;
        }
        // Its copy may be the last one, so it stays with or without a leader.
        if self.settings.is_without_volume && self.has_whole_data() {
            return false;
        }
        match self.own.leader() {
            None => self.may_end_without_leader(member, since, now),
            // A leader that is no replica gives no verdict.
            Some(leader) => {
                self.verdict(now).is_none()
                    && now >= since + FRESH
                    && self.directory.has_failed_since(leader, since)
            }
        }
    }

    /// Returns whether the data of a running member are known to be safe without it.
    fn is_released(&self, now: Instant) -> bool {
        let by_leader = self.verdict(now).is_some_and(|verdict| verdict.may_stop);
        let has_lost_claim =
            !self.own.generation.is_open() && self.successor_generation(&self.own, now).is_some();
        let by_archive = !self.own.hears_leader() && self.is_in_archive(&self.own, now);
        // The cluster serves nothing until the operator has chosen, and the volume keeps its side.
        let waits_on_volume = self.is_forked_from_archive() && !self.settings.is_without_volume;
        by_leader || has_lost_claim || by_archive || waits_on_volume
    }

    fn may_end_without_member(&self, since: Instant, now: Instant) -> bool {
        if !self.is_led(now) {
            return !self.may_have_closed_copy() || self.is_in_archive(&self.own, now);
        }
        // Unless the leader hears of this stop, it counts on the replica as a successor.
        let may_be_awaited = self.settings.is_without_volume || self.has_archive();
        !may_be_awaited || now >= since + LAST_REPORT_TIME
    }

    /// Returns whether a member that can do no harm by ending has waited enough for a leader. It
    /// waits because the others may need its vote to elect one.
    fn may_end_without_leader(&self, member: &RunningMember, since: Instant, now: Instant) -> bool {
        let is_away = |voter: &&KnownMember| {
            self.directory.has_failed_since(&voter.address, since)
                || self.directory.fresh(now).any(|other| other.supersedes(voter))
        };
        let away = self.own.known_voters().filter(is_away).count();
        let is_election_possible = 2 * away < self.own.known_voters().count();
        let wait = if self.own.is_voter() && self.has_whole_data() {
            self.settings.deadlines.leader_awaited()
        } else {
            self.election_time()
        };
        !is_election_possible || now >= member.led + wait
    }

    fn has_whole_data(&self) -> bool {
        self.own.index > 0 && !self.own.is_half_fetched
    }

    fn is_saving_without_leader(&self) -> bool {
        let is_backing_up = matches!(self.archive.task, Some((ArchiveTask::Backup { .. }, _)));
        !self.own.hears_leader() && (is_backing_up || self.archive.shipping.running.is_some())
    }
}

/// The time within which the last report of a replica without data reaches the leader.
const LAST_REPORT_TIME: Duration = Duration::from_millis(300);

#[cfg(test)]
mod tests {
    use quorate_kv_api::generation::Phase::{Frozen, Open};

    use super::super::cases::TestReplica;

    #[test]
    fn a_replica_ends_when_its_data_are_safe_or_its_time_is_over() {
        let voter = TestReplica::voter;
        let mut released = voter(Open).led();
        released.host.verdict.may_stop = true;
        let no_successor = "27 s: no replica has taken its vote";
        let no_leader = "27 s: the cluster has no leader";
        for (mut replica, ending, actions) in [
            (released, "0 s", ""),
            (voter(Open).led(), no_successor, ""),
            (voter(Open).led().with_volume(), "27 s", ""),
            (voter(Open), no_leader, ""),
            // The other voters are down, so it could elect no leader.
            (voter(Open).with_volume(), "0 s", ""),
            (voter(Frozen).archive("own 3 final"), "0 s", ""),
            (voter(Frozen).in_old_cluster().archive("own 3"), no_leader, "backup"),
            (voter(Frozen).archive("own 3 log=aaa"), "1 s", "final segment"),
            (voter(Frozen).archive("fails"), no_leader, ""),
            // These are not final, because the leader may have had more.
            (voter(Open).in_old_cluster().archive("own 3"), no_leader, "backup"),
            (voter(Open).archive("own 3 log=aaa"), no_leader, "segment"),
            (TestReplica::empty().led(), "0 s", ""),
        ] {
            replica.run_for(1);
            assert_eq!((&*replica.stop(), &*replica.actions()), (ending, actions));
        }
    }
}
