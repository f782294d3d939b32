//! The seeded bugs of inserts, of unique terms, of timers, and of the gate of versions.

/// Declares the given bugs, and these after them.
macro_rules! with_bugs_of_orders {
    ($($others:tt)*) => {
        with_bugs_of_values! {
            $($others)*
            /// An insert overlooks a value that has its unique term without an entry.
            M515,
            /// The repetition of an insert is refused, because its name is taken.
            M516,
            /// A writer takes a unique term whose entry has come and gone since its read.
            M517,
            /// A timer of an earlier cluster version is looked for by its revision.
            M518,
            /// A write passes the gate one cluster version too early.
            M519,
        }
    };
}

pub(super) use with_bugs_of_orders;
