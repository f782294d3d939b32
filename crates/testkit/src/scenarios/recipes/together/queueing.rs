//! Queues, whose items restores delete and bring back.

use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat};
use crate::actors::actor::ActorError;
use crate::actors::record::{Note, RunHistory};
use crate::check::{self, Checker};
use crate::oracle::facts::Facts;
use crate::recipes::queues::{self, TIMED_WAYS};

pub(super) const FEATURE: Feature = Feature {
    actors: &[
        |me| repeat(me.through(tenant::user), 500, queues::add_one),
        |me| repeat(me.through(tenant::user), 500, |me| queues::take_one(me, TIMED_WAYS)),
        |me| repeat(me.through(tenant::owner), 900, |me| queues::take_one(me, TIMED_WAYS)),
    ],
    trial: |me| queues::take_all(me, &tenant::user(me.db())),
    audit,
    ..Feature::NONE
};

/// Checks that each item is taken once. A restore that deletes an item takes it, and one that
/// brings it back undoes a take.
fn audit(history: &RunHistory, facts: &Facts<'_>) -> Outcome {
    let mut notes = history.notes.clone();
    let prefix = format!("{HOME}queues/");
    let restored = facts.changes_of(&prefix).filter(|change| facts.is_of_restore(change));
    let items = restored.filter(|change| change.key.windows(6).any(|part| part == b"/item/"));
    let mut returned = Vec::new();
    for change in items {
        let Some(item) = change.now.as_ref().or(change.before.as_ref()) else { continue };
        let value = String::from_utf8_lossy(&item.value).into_owned();
        match change.now {
            Some(_) => returned.push(value),
            None => {
                let at = quorate::Instant::ZERO;
                notes.push(Note { at, actor: 0, name: "taken".to_owned(), value });
            }
        }
    }
    for item in returned {
        let take = notes.iter().position(|note| note.name == "taken" && note.value == item);
        take.map(|position| notes.remove(position));
    }
    let history = RunHistory { notes, is_cut_short: history.is_cut_short, ..RunHistory::default() };
    check::queue()
        .check(&history)
        .map_err(|problem| ActorError::broken(format!("queue: {problem}")))
}
