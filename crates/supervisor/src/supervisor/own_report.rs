//! What a replica reports about itself.

use std::time::Duration;

use quorate_types::Instant;

use super::Supervisor;
use super::folder_state::CatchUp;
use crate::host::MemberView;
use crate::report::{DiskHealth, LeaderContact, RestoreStage};
use crate::timing::FRESH;

impl Supervisor {
    /// Brings the replica's own report up to date.
    pub(super) fn update_own_report(&mut self, view: Option<&MemberView>, now: Instant) {
        self.describe_process(now);
        let cluster = self.own.cluster;
        self.describe_folder();
        if self.own.may_lose_data {
            self.own.revision *= i64::from(self.own.cluster == cluster);
            let heard = self.of_cluster(FRESH, now).map(|report| report.revision);
            self.own.revision = heard.chain(view.map(|view| view.revision)).max().unwrap_or(0);
        }
        if let Some(view) = view {
            self.describe_member(view);
            self.describe_progress(view, now);
            self.describe_disk(view, now);
        }
    }

    fn describe_process(&mut self, now: Instant) {
        let others = self.directory.fresh(now);
        let cut_off = others.filter(|other| other.is_running() && !other.hears_leader());
        self.own.heard = cut_off.map(|other| other.member).collect();
        self.own.voters = self.wish(None).voters as u32;
        self.own.age_ms = now.saturating_since(self.launched).as_millis() as u64 + 1;
        self.own.stop = self.stop_progress(now);
        self.own.restore = if self.note.is_restoring || self.is_continuing() {
            RestoreStage::Running
        } else if self.archive.is_offering {
            RestoreStage::Offered
        } else {
            RestoreStage::Idle
        };
    }

    fn describe_folder(&mut self) {
        let own = &mut self.own;
        if let Some(stored) = &self.stored {
            own.name.clone_from(&stored.name);
            own.cluster = stored.cluster.get();
            own.member = stored.id.get();
            own.origin = stored.predecessor.map_or(0, |cluster| cluster.get());
        } else {
            own.name.clone_from(&self.settings.name);
            own.cluster = self.note.cluster;
            own.member = 0;
            own.origin = 0;
            own.members.clone_from(&self.known.members);
        }
        own.is_witness = own.knows_cluster() && own.cluster == self.note.cluster;
        let note = self.continuation.note().unwrap_or(&self.note);
        own.predecessors.clone_from(&note.predecessors);
        own.continued_index = note.continued_index;
        own.pact.clone_from(&self.note.pact);
    }

    fn describe_member(&mut self, view: &MemberView) {
        let stored = self.stored.as_ref().expect("a running member has an identity");
        let own = &mut self.own;
        own.members = if view.members.is_empty() {
            stored.bootstrap_members.clone()
        } else {
            view.members.iter().map(|member| member.known.clone()).collect()
        };
        own.changed = if view.has_member(own.member) { view.changed } else { 0 };
        own.is_half_fetched = !own.knows_member(own.member) && !view.removed.contains(&own.member);
        own.term = view.consensus.applied.term.get();
        own.index = view.consensus.log_last.get();
    }

    /// Returns the address of the leader that the member hears.
    fn heard_leader(&self, view: &MemberView, now: Instant) -> Option<String> {
        let leader = view.consensus.leader?.get();
        if leader == self.own.member {
            return Some(self.own.address.clone());
        }
        // A learner never forgets a leader that is gone, but the health reports of that one end.
        if !view.health.as_ref()?.is_leader_alive {
            return None;
        }
        let reported =
            self.directory.fresh(now).find(|other| other.member == leader && other.leads());
        let address = match reported {
            Some(report) => &report.address,
            None => &self.own.members.iter().find(|member| member.id == leader)?.address,
        };
        // This replica may have got the former address of the leader.
        (!address.is_empty() && *address != self.own.address).then(|| address.clone())
    }

    /// Says whether the member hears a leader, and whether it can serve.
    fn describe_progress(&mut self, view: &MemberView, now: Instant) {
        let leader = self.heard_leader(view, now);
        let election_time = self.election_time();
        let member = self.state.running_mut().expect("a member with a view runs");
        if leader.is_some() {
            member.led = now;
        }
        let health =
            view.health.as_ref().filter(|health| health.is_leader_alive && member.led == now);
        let leader_last = health.map_or(u64::MAX, |health| health.report.last.get());
        let is_close = health.is_some()
            && view.member(self.own.member).is_some_and(|recorded| recorded.is_caught_up);
        member.progress = match member.progress {
            CatchUp::Current(_) if is_close => CatchUp::Current(now),
            CatchUp::Current(at) if now < at + election_time => CatchUp::Current(at),
            // The goal stays where it was first seen, or a busy leader would stay ahead for ever.
            CatchUp::Behind(goal) if is_close => {
                let goal = goal.min(leader_last);
                let has_applied = view.consensus.applied.index.get() >= goal;
                if has_applied { CatchUp::Current(now) } else { CatchUp::Behind(goal) }
            }
            _ => CatchUp::Behind(leader_last),
        };
        let is_behind = !self.can_serve();
        let activity = self.own.activity_mut().expect("a member with a view runs");
        activity.contact = leader.map_or(LeaderContact::Lost, LeaderContact::Hears);
        activity.is_behind = is_behind;
    }

    fn describe_disk(&mut self, view: &MemberView, now: Instant) {
        let member = self.state.running_mut().expect("a member with a view runs");
        let timeout = self.settings.election_timeout;
        let writing = view.consensus.writing_for.unwrap_or_default();
        // Only longer writes stay before this one, so the first is the longest.
        let memory = timeout * SLOW_FOR_TIMEOUTS;
        member.slow_writes.retain(|(time, at)| *time > writing && now < *at + memory);
        member.slow_writes.push((writing, now));
        let (longest, _) = member.slow_writes[0];
        self.own.disk = if view.lacks_room {
            DiskHealth::Full
        } else if writing >= timeout * STUCK_AFTER_TIMEOUTS {
            DiskHealth::Stuck(millis(writing))
        } else {
            DiskHealth::Working(millis(longest))
        };
    }

    /// Detaches a stand-by as the leader asks. It stays detached until the membership changes, even
    /// if the leader changes its mind.
    pub(super) fn follow_detachment(&mut self, view: &MemberView, now: Instant) {
        let must_detach =
            self.verdict(now).is_some_and(|verdict| verdict.must_detach) && !self.own.is_voter();
        let changed = self.own.changed;
        let member = self.state.running_mut().expect("a member with a view runs");
        // A removed member no longer knows the membership, and reports 0.
        if changed != 0 && member.detached_at != Some(changed) {
            member.detached_at = None;
        }
        if must_detach {
            member.detached_at.get_or_insert(changed);
        }
        let activity = self.own.activity_mut().expect("a member with a view runs");
        activity.is_detached = member.detached_at.is_some() && view.is_detached;
    }
}

fn millis(time: Duration) -> u32 {
    time.as_millis().try_into().unwrap_or(u32::MAX)
}

/// A write to the log that takes so many election timeouts shows a disk that is stuck.
const STUCK_AFTER_TIMEOUTS: u32 = 2;

/// A disk counts as slow for so many election timeouts after a slow write.
const SLOW_FOR_TIMEOUTS: u32 = 30;
