//! Seeded bugs that can be selected for a run, to prove that the tests find them.
//!
//! Each bug is a [`mutant!`](crate::mutant) in the file `src/mutations.rs` of its crate. At first
//! none is selected. A selection belongs to a thread; [`inherit`] passes it on to another one.
//!
//! ```
//! use quorate_types::mutant;
//! use quorate_types::mutants::{self, Mutant, Selection};
//!
//! let selected = mutants::select(Selection::of(Mutant::M39));
//! assert_eq!(mutant!(M39, "good", "bad"), "bad");
//! assert_eq!(selected.hits(), 1);
//! drop(selected);
//! assert_eq!(mutant!(M39, "good", "bad"), "good");
//! ```

mod list;

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use list::Mutant;

/// Which bug is active, in which member, and from when.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Selection {
    /// The bug.
    pub mutant: Mutant,
    /// The id of the only member that has the bug; with `None` all members have it.
    pub member: Option<u64>,
    /// How often the code at the bug's place runs correctly before the bug becomes active.
    pub after_hits: u64,
}

impl Selection {
    /// Selects a bug for all members from the start.
    pub fn of(mutant: Mutant) -> Self {
        Self { mutant, member: None, after_hits: 0 }
    }
}

/// An active selection. Dropping it restores the thread's previous selection.
#[derive(Debug)]
#[must_use = "the selection ends when this is dropped"]
pub struct SelectionGuard {
    active: Arc<ActiveBug>,
    before: Option<Arc<ActiveBug>>,
}

/// A selection to be passed to another thread.
#[derive(Clone, Debug)]
pub struct SelectionCopy(Arc<ActiveBug>);

#[derive(Debug)]
struct ActiveBug {
    selection: Selection,
    /// The id of the member that runs now; 0 if unknown.
    member: AtomicU64,
    passed: AtomicU64,
    hits: AtomicU64,
}

thread_local! {
    static ACTIVE: RefCell<Option<Arc<ActiveBug>>> = const { RefCell::new(None) };
}

/// Selects a bug for this thread.
pub fn select(selection: Selection) -> SelectionGuard {
    let zero = || AtomicU64::new(0);
    enter(Arc::new(ActiveBug { selection, member: zero(), passed: zero(), hits: zero() }))
}

/// Returns the selection of this thread, to be shared with another thread.
pub fn inherit() -> Option<SelectionCopy> {
    ACTIVE.with_borrow(Clone::clone).map(SelectionCopy)
}

/// Sets the id of the member that this thread runs from now on.
pub fn run_as(member: u64) {
    ACTIVE.with_borrow(|active| {
        if let Some(active) = active {
            active.member.store(member, Ordering::Relaxed);
        }
    });
}

/// Whether this thread has selected the bug, for any member and any start.
pub fn is_selected(mutant: Mutant) -> bool {
    ACTIVE.with_borrow(|active| {
        active.as_ref().is_some_and(|active| active.selection.mutant == mutant)
    })
}

/// Whether the bug is active now. If so, this counts as a hit.
pub fn take(mutant: Mutant) -> bool {
    ACTIVE.with_borrow(|active| active.as_ref().is_some_and(|active| active.take(mutant)))
}

fn enter(active: Arc<ActiveBug>) -> SelectionGuard {
    let before = ACTIVE.replace(Some(active.clone()));
    SelectionGuard { active, before }
}

impl SelectionGuard {
    /// Returns how often the bug was active.
    pub fn hits(&self) -> u64 {
        self.active.hits.load(Ordering::Relaxed)
    }
}

impl Drop for SelectionGuard {
    fn drop(&mut self) {
        ACTIVE.set(self.before.take());
    }
}

impl SelectionCopy {
    /// Selects the same bug for this thread; hits are counted together.
    pub fn enter(self) -> SelectionGuard {
        enter(self.0)
    }
}

impl ActiveBug {
    fn take(&self, mutant: Mutant) -> bool {
        let Selection { mutant: selected, member, after_hits } = self.selection;
        let elsewhere = |only| only != self.member.load(Ordering::Relaxed);
        if selected != mutant || member.is_some_and(elsewhere) {
            return false;
        }
        let acts = self.passed.fetch_add(1, Ordering::Relaxed) >= after_hits;
        if acts {
            self.hits.fetch_add(1, Ordering::Relaxed);
        }
        acts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bad() -> bool {
        crate::mutant!(M39, false, true)
    }

    #[test]
    fn no_bug_is_active_unless_selected() {
        assert!(!bad());
        let selected = select(Selection::of(Mutant::M40));
        assert!(!bad() && is_selected(Mutant::M40) && !is_selected(Mutant::M39));
        assert_eq!(selected.hits(), 0);
    }

    #[test]
    fn a_bug_can_be_limited_to_one_member_and_a_later_time() {
        let selection = Selection { mutant: Mutant::M39, member: Some(2), after_hits: 1 };
        let selected = select(selection);
        let mut seen = Vec::new();
        for member in [1, 2, 1, 2, 2] {
            run_as(member);
            seen.push(bad());
        }
        assert_eq!(seen, [false, false, false, true, true]);
        assert_eq!(selected.hits(), 2);
    }

    #[test]
    fn other_threads_have_a_bug_only_if_they_inherit_it() {
        let selected = select(Selection::of(Mutant::M39));
        let inherited = inherit().expect("just selected");
        let seen = std::thread::spawn(move || {
            let before = bad();
            let _selected = inherited.enter();
            (before, bad())
        });
        assert_eq!(seen.join().expect("it does not panic"), (false, true));
        assert_eq!(selected.hits(), 1);
        drop(selected);
        assert!(inherit().is_none());
    }

    #[test]
    fn selections_nest() {
        let _outer = select(Selection::of(Mutant::M39));
        drop(select(Selection::of(Mutant::M40)));
        assert!(bad());
    }
}
