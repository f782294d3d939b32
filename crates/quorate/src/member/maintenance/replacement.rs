//! Replacement of dead voters by waiting learners.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_kv_api::{Command, Member, MemberChangeKind, MembersChangeRequest};
use quorate_mvcc::Members;
use quorate_raft_node::core::HealthReport;
use quorate_supervisor::internal::{RoleChange, Seat, next_fixed_change};
use quorate_transport::events::defer;
use quorate_types::{Instant, MemberId};
use tracing::{Level, warn};

use super::membership::fixed_seat;
use crate::client::cluster::liveness::{ALIVE_WITHIN, Liveness};
use crate::member::monitoring::problems::Problem;

/// Observes which voters are silent. Every member does, so that a new leader need not start again.
#[derive(Debug)]
pub(crate) struct VoterReplacer {
    after: Duration,
    /// When each voter was first seen to be silent, in an unbroken series of fresh health reports.
    /// A member that was suspended itself has no such series, so it blames no other.
    silent_since: BTreeMap<u64, Instant>,
    last_look: Instant,
    /// The membership change that the observations follow.
    changed: u64,
    next_attempt: Instant,
    problems: Vec<Problem>,
}

impl VoterReplacer {
    pub(crate) fn new(after: Duration) -> Self {
        Self {
            after,
            silent_since: BTreeMap::new(),
            last_look: Instant::ZERO,
            changed: 0,
            next_attempt: Instant::ZERO,
            problems: Vec::new(),
        }
    }

    /// Returns the silent voters as of the last step.
    pub(crate) fn problems(&self) -> &[Problem] {
        &self.problems
    }

    /// Returns the change that replaces one voter, if this member leads and one is due.
    pub(crate) fn step(
        &mut self,
        now: Instant,
        leads: bool,
        members: &Members,
        report: Option<&HealthReport>,
    ) -> Option<Command> {
        let all: Vec<Member> = members.list().cloned().collect();
        let is_settled =
            report.and_then(|it| it.known_change).is_some_and(|it| it.get() >= members.changed());
        let health = report.map(|report| Liveness::of(report, now)).filter(Liveness::is_fresh);
        self.observe(now, members.changed(), &all, health.as_ref());
        self.problems.clear();
        let health = health?;
        let mut due = None;
        for (dead, since) in &self.silent_since {
            let member = MemberId::from_u64(*dead)?;
            let silent = now.saturating_since(*since);
            let learner = successor(&all, *dead, &health);
            let replaced_in = self.after.saturating_sub(silent);
            let successor = learner.and_then(MemberId::from_u64);
            self.problems.push(Problem::MemberDown { member, successor, replaced_in });
            due =
                due.or(successor.filter(|_| replaced_in.is_zero()).map(|it| (member, it, silent)));
        }
        let (dead, learner, silent) =
            due.filter(|_| leads && is_settled && now >= self.next_attempt)?;
        self.next_attempt = now + ATTEMPT_INTERVAL;
        defer(Level::WARN, move || {
            warn!(%dead, %learner, ?silent, "replacing a silent member by a learner");
        });
        let changes = swap(dead.get(), learner.get()).map(Into::into).into();
        Some(MembersChangeRequest { after: members.changed(), changes }.into())
    }

    /// After any change of the membership all times start again, so there is one replacement at a
    /// time.
    fn observe(
        &mut self,
        now: Instant,
        changed: u64,
        all: &[Member],
        health: Option<&Liveness<'_>>,
    ) {
        let has_gap = now.saturating_since(self.last_look) > ALIVE_WITHIN;
        if has_gap || changed != self.changed || health.is_none() {
            self.silent_since.clear();
        }
        self.last_look = now;
        self.changed = changed;
        let Some(health) = health else { return };
        for voter in all.iter().filter(|member| !member.is_learner) {
            if MemberId::from_u64(voter.id).is_some_and(|id| health.is_alive(id)) {
                self.silent_since.remove(&voter.id);
            } else {
                self.silent_since.entry(voter.id).or_insert(now);
            }
        }
    }
}

/// Returns the learner that would get the vote of `dead` now. One that is on its way to become a
/// voter does not stand by.
fn successor(all: &[Member], dead: u64, health: &Liveness<'_>) -> Option<u64> {
    let stands_by = |learner: &Member| !learner.is_joining && learner.replaces == 0;
    let concerned = all.iter().filter(|member| !member.is_learner || stands_by(member));
    let seat = |member: &Member| {
        if member.id == dead {
            Seat::of_fixed(member, Some(Duration::MAX), false)
        } else {
            fixed_seat(member, health)
        }
    };
    if !concerned.clone().any(|member| member.id == dead) {
        return None;
    }
    let seats: Vec<Seat> = concerned.map(seat).collect();
    let voters = all.iter().filter(|member| !member.is_learner).count();
    match next_fixed_change(&seats, voters)? {
        RoleChange::Swap { learner, .. } => Some(learner),
        _ => None,
    }
}

fn swap(dead: u64, learner: u64) -> [MemberChangeKind; 2] {
    [MemberChangeKind::Promote(learner), MemberChangeKind::Remove(dead)]
}

/// A proposal that is not applied by then is lost.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(3);
