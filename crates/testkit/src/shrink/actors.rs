//! Reduces the number of actors and their time.

use quorate_types::Instant;

use super::ShrinkSearch;
use super::lists::{PARTS, round_up};
use crate::plan::{Plan, PlannedActors};

impl ShrinkSearch<'_> {
    /// Removes actors, and stops the others early.
    ///
    /// Checks of the actors' work do not help here: without actors they fail, too, but for another
    /// reason. So if the same promise breaks without any actors, all of them run to their end.
    pub(super) fn fewer_actors(&mut self) {
        let playing = self.plan.actors.clone().filter(|actors| !actors.numbers.is_empty());
        let Some(actors) = playing else { return };
        if self.is_over() || (self.is_of_test() && self.fails_without_actors(&actors)) {
            return;
        }
        self.remove_parts(actors.numbers.len(), |plan, kept| {
            with_actors(plan, |actors| {
                let mut position = 0..;
                actors.numbers.retain(|_| position.next().is_some_and(kept));
            })
        });
        let noticed = round_up(self.failure.at - Instant::ZERO);
        self.accepts(with_actors(&self.plan, |actors| {
            actors.lasting = actors.lasting.min(noticed);
        }));
        while PARTS.iter().any(|eighths| {
            self.accepts(with_actors(&self.plan, |actors| {
                actors.lasting = round_up(actors.lasting * *eighths / 8).min(actors.lasting);
            }))
        }) {}
    }

    /// Returns whether the promise is one of the test, not of the cluster.
    fn is_of_test(&self) -> bool {
        self.failure.violation.promise().is_none()
    }

    fn fails_without_actors(&mut self, actors: &PlannedActors) -> bool {
        let no_actors = PlannedActors { numbers: Vec::new(), ..actors.clone() };
        self.fails(&Plan { actors: Some(no_actors), ..self.plan.clone() }).is_some()
    }
}

fn with_actors(plan: &Plan, change: impl FnOnce(&mut PlannedActors)) -> Plan {
    let mut plan = plan.clone();
    if let Some(actors) = &mut plan.actors {
        change(actors);
    }
    plan
}
