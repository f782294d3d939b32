//! Known bugs of this and other systems, seeded into the production code, and how fast the
//! simulator finds them.
//!
//! The bugs are in the crates under test, as `quorate_types::mutant!`; [`TABLE`] names the source
//! of each. [`measure`] runs the usual seeds with one bug selected until a promise is broken.
//!
//! ```
//! use quorate_testkit::Options;
//! use quorate_testkit::mutants::{Mutant, measure, row};
//!
//! let measured = measure(row(Mutant::M31), 1, 0, &Options::default());
//! assert!(measured.is_found());
//! ```

mod measure;
mod scenario;
mod table;

pub use quorate_types::mutants::{Mutant, Selection};

pub use measure::{BugSearch, Finding, measure};
pub use scenario::Scenario;
pub use table::{EXCLUDED, TABLE};

use std::time::Duration;

/// Amount of work that it may take to find a bug.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Class {
    /// Ten seeds, or a second.
    S,
    /// 500 seeds, or ten seconds.
    M,
    /// 10,000 seeds, or two minutes.
    L,
    /// 100,000 seeds, or twenty minutes.
    Xl,
}

impl Class {
    /// Returns how many seeds one search may take.
    pub fn seeds(self) -> u64 {
        match self {
            Self::S => 10,
            Self::M => 500,
            Self::L => 10_000,
            Self::Xl => 100_000,
        }
    }

    /// Returns how much time on one core a search may take, if it takes more seeds.
    pub fn time(self) -> Duration {
        match self {
            Self::S => Duration::from_secs(1),
            Self::M => Duration::from_secs(10),
            Self::L => Duration::from_mins(2),
            Self::Xl => Duration::from_mins(20),
        }
    }
}

/// Facts about one seeded bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Row {
    /// The bug.
    pub mutant: Mutant,
    /// How fast it must be found.
    pub class: Class,
    /// Where it was seen; empty if it is our own idea.
    pub source: &'static str,
    /// File that contains it, within `crates`.
    pub file: &'static str,
    /// Scenario that finds it.
    pub scenario: Scenario,
}

/// A bug that no run can reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExcludedBug {
    /// The bug.
    pub mutant: Mutant,
    /// Why no run reaches it.
    pub reason: &'static str,
    /// File of the test that finds it, within the repository.
    pub test: &'static str,
}

/// Returns the row of a bug.
///
/// # Panics
///
/// Panics if the table has no row for it, as for the bugs in [`EXCLUDED`]; a test checks that all
/// others have one.
pub fn row(mutant: Mutant) -> &'static Row {
    let row = TABLE.iter().find(|row| row.mutant == mutant);
    row.expect("every mutant stands in the table")
}

/// Records which member runs the code from now on, by its position; `None` stands for no member.
pub(crate) fn run_as(slot: Option<usize>) {
    quorate_types::mutants::run_as(slot.map_or(0, |slot| slot as u64 + 1));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_has_one_row_or_is_excluded_once() {
        for mutant in Mutant::ALL {
            let rows = TABLE.iter().filter(|row| row.mutant == *mutant).count();
            let excluded = EXCLUDED.iter().filter(|excluded| excluded.mutant == *mutant).count();
            assert_eq!(rows + excluded, 1, "{mutant:?}");
        }
        assert_eq!(TABLE.len() + EXCLUDED.len(), Mutant::ALL.len());
    }

    #[test]
    fn tests_of_excluded_mutants_exist_and_name_them() {
        let repository = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for excluded in EXCLUDED {
            let text = std::fs::read_to_string(repository.join(excluded.test)).expect("it exists");
            assert!(
                text.contains(&format!("{:?}", excluded.mutant)) && !excluded.reason.is_empty()
            );
        }
    }
}
