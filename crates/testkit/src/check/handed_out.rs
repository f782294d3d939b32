//! Checks of queues by the notes of actors: each item is taken once.

use std::collections::{BTreeMap, BTreeSet};

use super::Checker;
use crate::actors::record::RunHistory;

/// Returns a check that everything added to a queue is taken exactly once. Actors note, with the
/// item as value, `added` and `taken`; with an unknown outcome they note `maybe added` with the
/// item, and `maybe taken` with any value. Items must be unique, and the queue must be empty at the
/// end.
pub fn queue() -> impl Checker {
    QueueCheck
}

struct QueueCheck;

impl Checker for QueueCheck {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn applies_to(&self, history: &RunHistory) -> bool {
        history.notes("added").count() + history.notes("taken").count() > 0
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        let mut added: BTreeMap<&str, bool> = BTreeMap::new();
        for (name, surely) in [("added", true), ("maybe added", false)] {
            for item in history.notes(name).iter() {
                if added.insert(item, surely).is_some() {
                    return Err(format!("the actors added {item} twice"));
                }
            }
        }
        let taken = history.notes("taken");
        if !taken.all_unique() {
            return Err(format!("taken more than once: {:?}", taken.duplicates()));
        }
        let taken: BTreeSet<&str> = taken.iter().collect();
        if let Some(stranger) = taken.iter().find(|item| !added.contains_key(*item)) {
            return Err(format!("{stranger} was taken, but never added"));
        }
        let left = added.iter().filter(|(item, surely)| **surely && !taken.contains(*item));
        let left: Vec<&str> = left.map(|(item, _)| *item).collect();
        let excused = history.notes("maybe taken").count();
        if left.len() > excused && !history.is_cut_short {
            return Err(format!("never taken: {left:?}; {excused} takes have an unknown outcome"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::Instant;

    use super::*;
    use crate::actors::record::Note;

    fn check(notes: &[(&str, &str)]) -> Result<(), String> {
        let note = |(name, value): &(&str, &str)| Note {
            at: Instant::ZERO,
            actor: 0,
            name: (*name).to_owned(),
            value: (*value).to_owned(),
        };
        let notes = notes.iter().map(note).collect();
        queue().check(&RunHistory { notes, ..RunHistory::default() })
    }

    #[test]
    fn every_item_is_taken_exactly_once() {
        let a = ("added", "a");
        let b = ("added", "b");
        assert_eq!(check(&[a, b, ("taken", "b"), ("taken", "a")]), Ok(()));
        let twice = check(&[a, ("taken", "a"), ("taken", "a")]);
        assert!(twice.is_err_and(|problem| problem.contains("more than once")));
        let lost = check(&[a, b, ("taken", "b")]);
        assert!(lost.is_err_and(|problem| problem.contains("never taken: [\"a\"]")));
        assert_eq!(check(&[a, b, ("taken", "b"), ("maybe taken", "?")]), Ok(()));
        assert_eq!(check(&[("maybe added", "a")]), Ok(()));
        assert_eq!(check(&[("maybe added", "a"), ("taken", "a")]), Ok(()));
        assert!(check(&[("taken", "a")]).is_err_and(|problem| problem.contains("never added")));
        assert!(check(&[a, a]).is_err_and(|problem| problem.contains("added a twice")));
    }
}
