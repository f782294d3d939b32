//! The seeded bugs of the steps and the fate of jobs.

/// Declares the given bugs, and these after them.
macro_rules! with_bugs_of_jobs {
    ($($others:tt)*) => {
        with_bugs_of_reads! {
            $($others)*
            /// A claim does not return the label, so a later attempt misses the stored steps.
            M507,
            /// The steps of a job stay when it ends.
            M508,
            /// A restore leaves the state of a job whose payload it has removed.
            M509,
            /// Steps whose names begin alike share a result, so one is skipped.
            M510,
            /// A step that is a transaction commits without its claim.
            M511,
            /// A claim whose response was lost is not withdrawn.
            M512,
        }
    };
}

pub(super) use with_bugs_of_jobs;
