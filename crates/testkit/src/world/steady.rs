//! Runs under steady conditions: the leader stays while the actors make their calls. Then it fails,
//! and another one must take over under the same conditions.

use std::time::Duration;

use quorate_kv_api::{Limits, PutRequest};
use quorate_types::Instant;

use super::World;
use crate::counts::FaultKind;
use crate::oracle::history::Call;
use crate::plan::conditions::Conditions;
use crate::violation::Violation;
use crate::world::queue::Event;

/// The state of a steady run.
pub(super) struct SteadyRun {
    conditions: Conditions,
    phase: Phase,
}

#[derive(Clone, Copy)]
enum Phase {
    Setup,
    /// The actors make their calls, while this member leads in this term.
    Calls {
        leader: usize,
        term: u64,
        until: Instant,
    },
    /// The leader of this term has failed.
    Failover {
        term: u64,
        until: Instant,
    },
    Over,
}

impl SteadyRun {
    pub(super) fn new(conditions: Conditions) -> Self {
        Self { conditions, phase: Phase::Setup }
    }
}

impl World<'_> {
    /// Returns the steady conditions that hold now.
    pub(super) fn conditions(&self) -> Option<&Conditions> {
        let SteadyRun { conditions, phase } = self.steady.as_ref()?;
        match phase {
            Phase::Setup => conditions.hold_from_start.then_some(conditions),
            Phase::Calls { .. } | Phase::Failover { .. } => Some(conditions),
            Phase::Over => None,
        }
    }

    /// Ends the faults, unless this is a steady run that has not passed all its phases.
    pub(super) fn heal_when_due(&mut self) -> Result<(), Violation> {
        let Some(SteadyRun { conditions, phase }) = self.steady.take() else { return self.heal() };
        let phase = self.advance_steady(&conditions, phase)?;
        self.steady = Some(SteadyRun { conditions, phase });
        if matches!(phase, Phase::Over) {
            return self.heal();
        }
        self.queue.push(self.now + LOOK_INTERVAL, Event::Heal);
        Ok(())
    }

    fn advance_steady(
        &mut self,
        conditions: &Conditions,
        phase: Phase,
    ) -> Result<Phase, Violation> {
        let present = self.leader().map(|slot| (slot, self.members[slot].last.term));
        match (phase, present) {
            (Phase::Setup, Some((leader, term))) => {
                let until = self.now + conditions.limit(self.plan) * CALLS_LIMITS;
                Ok(Phase::Calls { leader, term, until })
            }
            (Phase::Calls { until, .. }, _) if self.now > until => {
                Err(Violation::new("steady-calls", format!("calls still wait: {conditions:?}")))
            }
            (Phase::Calls { leader: old, term: before, until }, Some((leader, term))) => {
                let does_better = conditions.sync(leader) < conditions.sync(old);
                Violation::unless(term == before || does_better, "steady-term", || {
                    let old = old + 1;
                    let new = leader + 1;
                    format!("member {new} replaced member {old} in term {term}: {conditions:?}")
                })?;
                match self.players.as_ref().is_some_and(|it| it.cast.unfinished().is_empty()) {
                    true => self.fail_leader(conditions, leader),
                    false => Ok(Phase::Calls { leader, term, until }),
                }
            }
            (Phase::Failover { term, until }, _) => {
                let running = self.members.iter().filter_map(|member| member.running.as_ref());
                let applied = running.map(|running| running.core.probe().applied.term.get()).max();
                if applied > Some(term) {
                    return Ok(Phase::Over);
                }
                let checker =
                    if conditions.ends_with_crash { "liveness-elect" } else { "stalled-leader" };
                Violation::unless(self.now <= until, checker, || {
                    format!("no leader of a term after {term} has committed: {conditions:?}")
                })?;
                Ok(phase)
            }
            _ => Ok(phase),
        }
    }

    /// Crashes the leader or stops its disk, if the others are a quorum.
    fn fail_leader(&mut self, conditions: &Conditions, leader: usize) -> Result<Phase, Violation> {
        if self.plan.members < 3 {
            return Ok(Phase::Over);
        }
        let term = self.members[leader].last.term;
        let elections = self.plan.limits.election_timeout * FAILOVER_TIMEOUTS;
        let time = elections + conditions.limit(self.plan) * FAILOVER_LIMITS;
        if conditions.ends_with_crash {
            self.crash(leader, time, FaultKind::Crash);
        } else {
            self.members[leader].stalled_until = Instant::MAX;
            self.counts.note(FaultKind::Stall);
            let write = Call::write(PutRequest::new("stuck", ""));
            self.call_of_client(leader, write, Limits::default(), time)?;
        }
        Ok(Phase::Failover { term, until: self.now + time })
    }
}

const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// More than the limits of all calls of an actor together.
const CALLS_LIMITS: u32 = 200;

/// A failover may take so many election timeouts and limits of a request: enough for several split
/// votes.
const FAILOVER_TIMEOUTS: u32 = 12;
const FAILOVER_LIMITS: u32 = 4;
