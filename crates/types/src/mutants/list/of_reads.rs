//! The seeded bugs of pages and their directions.

/// Declares the given bugs, and these after them.
macro_rules! with_bugs_of_reads {
    ($($others:tt)*) => {
        with_bugs_of_orders! {
            $($others)*
            /// A range by descending keys applies its limit to the first keys.
            M513,
            /// A page in a transaction covers only its last key, and so misses earlier ones.
            M514,
        }
    };
}

pub(super) use with_bugs_of_reads;
