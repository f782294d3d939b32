//! Notices a quorum that was set back to old copies of its volumes, and has elected a leader.
//!
//! That happens if no replica could show them to be [old copies](super::old_copy). The member
//! notices it itself if it follows that leader. But a leader does not contact a member that joined
//! after the copy.

use std::time::Duration;

use quorate_types::Instant;
use tracing::warn;

use super::Supervisor;
use super::directory::FRESH;
use crate::replica::report::{DataState, Report};

impl Supervisor {
    /// Returns how a leader that a quorum follows contradicts what this member has applied.
    pub(super) fn contradiction(&self, now: Instant) -> Option<String> {
        // Earlier reports may be older than the last entry that was applied.
        let from = self.applied.1.max(self.member_led) + FRESH + self.election_time() / 2;
        let later = || {
            let heard = self.directory.within(FRESH, now).filter(|heard| heard.at >= from);
            heard.map(|heard| &heard.report).filter(|it| it.cluster == self.own.cluster)
        };
        let is_followed = |leader: &&Report| {
            leader.is_quorum(|id| later().any(|it| it.member == id && it.leader == leader.address))
        };
        let leader = later().filter(|it| it.leads()).find(is_followed)?;
        let lacks_entries = leader.index < self.applied.0;
        lacks_entries.then(|| format!("{} leads with an old copy of its data", leader.name))
    }

    /// Remembers the diverged replicas, so that a restart or a move of one makes no choice.
    pub(super) fn note_diverged(&mut self, now: Instant) {
        let cluster = self.own.cluster;
        for heard in self.directory.within(FRESH, now) {
            let report = &heard.report;
            let is_newer = self.diverged.get(&report.name).is_none_or(|(at, _)| *at < heard.at);
            match report.state() {
                DataState::Diverged if is_newer => {
                    self.diverged.insert(report.name.clone(), (heard.at, report.clone()));
                }
                DataState::Empty | DataState::Running if is_newer => {
                    self.diverged.remove(&report.name);
                }
                _ => {}
            }
        }
        self.diverged.retain(|replica, (at, report)| {
            let is_gone = now >= *at + self.settings.wish.forget_after;
            if is_gone {
                warn!(replica, "going on with older data, because the newer ones stay away");
            }
            report.cluster == cluster && !is_gone
        });
    }

    /// Returns the newest of the replicas that have committed entries which the leader lacks, or
    /// one that is about to continue from them.
    pub(super) fn diverged(&self, now: Instant) -> Option<&Report> {
        let heard = self.directory.within(SUCCESSOR_MEMORY, now).map(|heard| &heard.report);
        let successors = heard.filter(|it| it.predecessors.contains(&self.own.cluster));
        let all = self.diverged.values().map(|(_, report)| report).chain(successors);
        let own = Some(&self.own).filter(|own| own.state() == DataState::Diverged);
        all.chain(own).max_by_key(|report| report.recency())
    }

    /// Returns whether the cluster waits for the operator to choose between two sets of data.
    pub(super) fn is_diverged(&self, now: Instant) -> bool {
        self.own.state() == DataState::Diverged
            || self.verdict(now).is_some_and(|verdict| !verdict.diverged.is_empty())
    }
}

/// The time within which a replica that continues from its data has a leader.
const SUCCESSOR_MEMORY: Duration = Duration::from_secs(15);
