//! The seeded bugs of inserts and of unique terms.

/// Declares the given bugs, and these after them.
macro_rules! with_bugs_of_orders {
    ($($others:tt)*) => {
        mutants! {
            $($others)*
            /// An insert overlooks a value that has its unique term without an entry.
            M515,
            /// The repetition of an insert is refused, because its name is taken.
            M516,
            /// A writer takes a unique term whose entry has come and gone since its read.
            M517,
        }
    };
}

pub(super) use with_bugs_of_orders;
