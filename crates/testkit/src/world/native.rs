//! Queries of a view, time marks, the kept history, and the replacement of dead members.

use std::time::{Duration, SystemTime};

use quorate::Error;
use quorate::error::StopCause;
use quorate::simulation::KeptHistory;
use quorate_kv_api::{Caller, Command, Limits, MemberChangeKind, Response, ViewQuery};
use quorate_mvcc::{Operation, RequestError};
use quorate_raft_node::core::HealthReport;
use quorate_types::{Instant, MemberId};

use super::World;
use super::maintenance::CHORE_TIMEOUT;
use crate::oracle::history::Call;
use crate::rng::{Purpose, Stream};
use crate::violation::Violation;

impl World<'_> {
    /// Serves a query from an incarnation of a member, and compares the result with the model.
    pub(super) fn query_view(
        &self,
        (slot, incarnation): (usize, u64),
        caller: &Caller,
        query: &ViewQuery,
    ) -> Result<Result<Response, Error>, Violation> {
        let Some(running) = self.members[slot].process(incarnation) else {
            return Ok(Err(Error::Stopped(StopCause::Closed)));
        };
        let reader = running.machine.kv.store().reader();
        if let Err(repairing) = reader.check_intact() {
            return Ok(Err(Error::Store(repairing)));
        }
        let read = || reader.query_view()?.read(query);
        let result = match reader.authorized(caller, Operation::View(query), read) {
            Ok(response) => Ok(response),
            Err(RequestError::Refused(cause)) => Err(cause),
            Err(error) => return Err(Violation::new("state-readable", error.to_string())),
        };
        let moment = self.applied.moment(reader.applied().index);
        self.applied.model().check_query(caller, query, moment, &result).map_err(|problem| {
            Violation::new("native-query", format!("{problem}: member {}: {query:?}", slot + 1))
        })?;
        Ok(result.map_err(Error::Refused))
    }

    /// Returns the history that the members keep, if the simulation sets one.
    pub(super) fn kept_history(&self) -> Option<KeptHistory> {
        self.players.as_ref()?.cast.kept_history
    }

    /// Proposes the time mark and the compaction that are due at a member.
    pub(super) fn keep_history(&mut self, slot: usize) -> Result<(), Violation> {
        let kept = self.kept_history().filter(|_| !self.awaits_repair(slot));
        let member = &mut self.members[slot];
        let local = member.local_time(self.now);
        let (Some(running), Some(kept)) = (&mut member.running, kept) else { return Ok(()) };
        let Some(history) = &mut running.chores.history else { return Ok(()) };
        let others = running.core.observations().times_of_day(local);
        let mut time = SystemTime::UNIX_EPOCH + (self.now - Instant::ZERO);
        running.core.set_time_of_day(self.now - Instant::ZERO, local);
        history.set_other_clocks(others.iter().map(|_| time).collect());
        // The clock of the first member jumps ahead while it knows two others, which outvote it.
        if slot == 0 && others.len() >= 2 {
            time += CLOCK_JUMP;
        }
        let work = match history.step(local, running.core.leads(), || time) {
            Ok(work) => work,
            Err(error) => return self.storage_failed(slot, &error.to_string()),
        };
        for command in work.other_commands() {
            self.call(slot, Call::write(command), Limits::default(), CHORE_TIMEOUT)?;
        }
        let Some(compaction) = work.compaction else { return Ok(()) };
        let reached = self.lease_times.progress.reached_at(compaction.revision);
        // Marks are rounded down to microseconds.
        let is_old = |reached| self.now - reached + Duration::from_micros(1) >= kept.duration;
        let may_be_full = self.applied.model().history_size_max() >= kept.size.bytes();
        Violation::unless(reached.is_some_and(is_old) || may_be_full, "compaction-early", || {
            format!("leader {} proposes {compaction:?} of {reached:?} with {kept:?}", slot + 1)
        })?;
        self.call(slot, Call::write(compaction), Limits::default(), CHORE_TIMEOUT).map(drop)
    }

    /// Returns after how long dead voters are replaced: in half of the runs with changing members.
    pub(super) fn replace_dead_members(&self) -> Option<Duration> {
        let mut noise = Stream::new(self.plan.seed, Purpose::JoiningMembers, REPLACEMENTS, 0);
        let after = noise.duration(Duration::from_secs(1), Duration::from_secs(3));
        (self.plan.joining_members > 0 && noise.below(2) == 0).then_some(after)
    }

    /// Checks that the maintenance removes a member only with that setting, in exchange for one
    /// learner, and if the leader has not heard of it for that long. Other checkers see to it that
    /// a quorum stays alive.
    pub(super) fn check_replacement(
        &mut self,
        command: &Command,
        report: Option<&HealthReport>,
    ) -> Result<(), Violation> {
        use MemberChangeKind::{Promote, Remove};
        let Command::MembersChange(request) = command else { return Ok(()) };
        let changes: Vec<_> = request.changes.iter().flat_map(|change| &change.kind).collect();
        let is_due = match (&changes[..], self.replace_dead_members(), report) {
            _ if !changes.iter().any(|change| matches!(change, Remove(_))) => return Ok(()),
            ([Promote(_), Remove(dead)], Some(after), Some(report)) => {
                let heard = MemberId::from_u64(*dead).and_then(|dead| report.get(dead));
                heard.is_none_or(|heard| heard.silent >= after)
            }
            _ => false,
        };
        self.counts.dead_members_replaced += 1;
        Violation::unless(is_due, "replacement-early", || format!("{changes:?} with {report:?}"))
    }
}

const CLOCK_JUMP: Duration = Duration::from_secs(30 * 86_400);

/// The random stream of that setting; members use their positions as streams.
const REPLACEMENTS: u64 = u64::MAX;
