//! The seeded bugs of expiries, fences, namespaces, indexes, jumps, leases, singletons and caches.

/// Declares the given bugs, and these after them.
macro_rules! with_bugs_of_values {
    ($($others:tt)*) => {
        mutants! {
            $($others)*
            /// A put that must not end an expiry overlooks a time to live.
            M520,
            /// Two versions of a key count as equal if only their times to live differ.
            M521,
            /// Reads are served after a restart before the overdue keys are deleted.
            M522,
            /// An operation that was built in another namespace is sent.
            M523,
            /// A fence does not protect the branch `or_else`.
            M524,
            /// A lock counts the keys of the locks below its name.
            M525,
            /// A typed put ends the expiry of a value that its transaction has read.
            M526,
            /// The first use of an index compares no value with its entries.
            M527,
            /// A unique term is taken before the first build has ended.
            M528,
            /// The first leader after a loss adds nothing to the fixed gap.
            M529,
            /// Any user may use a lease without keys.
            M530,
            /// Replicas that may lose data never give the order to continue.
            M531,
            /// A runner does not start a handler again that has failed.
            M532,
            /// The transaction of a shard has no fence.
            M533,
            /// A cache that is loaded does not look for the last valid value of a key.
            M534,
        }
    };
}

pub(super) use with_bugs_of_values;
