//! The seeded bugs of an archive and its log, and of a full store.

/// Declares the given bugs, and these after them.
macro_rules! with_bugs_of_shipping {
    ($($others:tt)*) => {
        with_bugs_of_jobs! {
            $($others)*
            /// A replica takes given-up data as saved, because a later final backup exists.
            M493,
            /// A full store judges only what a command adds.
            M494,
            /// Keys that expire or are deleted stay in the reserve of a full store.
            M495,
            /// A replica never clears its alarm, although it has room again.
            M496,
            /// Data that have forked from the archive count as a part of its history.
            M497,
            /// A successor does not wait for the lease of the former cluster.
            M498,
            /// A chain goes on although the log has a gap behind its last segment.
            M499,
            /// Data that contradict the archive are given up like those that it contains.
            M500,
            /// A leader that cannot use the archive keeps its office.
            M501,
            /// A pod is ready before it has written to the archive.
            M502,
            /// Replicas continue by themselves while a listed pod does not respond.
            M503,
            /// A member does not check the lease on the archive.
            M504,
            /// A shipper does not look for the claim of a successor.
            M505,
            /// A wait for the archive ends before the revision is there.
            M506,
        }
    };
}

pub(super) use with_bugs_of_shipping;
