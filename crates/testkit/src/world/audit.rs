//! What the simulation of all features needs beyond other actors: members that come and go, and a
//! comparison of the actors' notes with the log.

use std::time::Duration;

use super::World;
use super::memberships::slot_of;
use crate::exemptions::Exemption;
use crate::oracle::facts::Facts;
use crate::violation::Violation;

impl World<'_> {
    /// Returns the member of the actors of a node. They move to another one when it is removed.
    pub(super) fn host(&self, node: usize) -> usize {
        let removed = &self.applied.model().cluster().removed;
        if removed.contains(&(node as u64 + 1)) { self.slot(node) } else { node }
    }

    /// Stops removed members that have not learned of it long after the faults, as an operator
    /// would. Their actors may wait for events that never come.
    pub(super) fn stop_removed_members(&mut self, healed_for: Duration) {
        if healed_for < NOTICED_WITHIN {
            return;
        }
        for id in self.applied.model().cluster().removed.clone() {
            let slot = slot_of(id);
            if Exemption::RemovedUnnoticed.applies(self.members[slot].running.is_some()) {
                self.recorder.stopped(self.now, slot, "it was removed");
                self.end_incarnation(slot);
                self.members[slot].enrollment.is_retired = true;
            }
        }
    }

    pub(super) fn audit(&self) -> Result<(), Violation> {
        let Some(cast) = self.players.as_ref().map(|players| &players.cast) else { return Ok(()) };
        let Some(audit) = cast.audit else { return Ok(()) };
        let mut history = cast.notebook().history();
        let planned = self.plan.actors.as_ref();
        history.is_cut_short = planned.is_some_and(|it| !it.is_all_of(cast.actors().len()));
        let facts = Facts::new(&self.applied, &self.lease_times.progress);
        audit(&history, &facts).map_err(|problem| {
            Violation::new("user-check", problem.to_string()).found_at(problem.location())
        })
    }
}

/// As long as all members may take to agree.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);
