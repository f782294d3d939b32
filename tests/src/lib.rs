//! Code that the test binaries of `tests/tests` share.
//!
//! - [`tidy`] contains the rules for the project's own source code that `tests/tests/tidy.rs`
//!   enforces.

pub mod tidy;

/// The code of the README, compiled as it is pasted into a program.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
mod readme {}

/// The code of the guide and of the pages for operators, compiled and run.
#[cfg(doctest)]
mod guide {
    macro_rules! chapters {
        ($($chapter:ident: $file:literal,)*) => {
            $(#[doc = include_str!(concat!("../../docs/guide/src/", $file))] mod $chapter {})*
        };
    }

    chapters! {
        // `tests/tutorial/run` runs the whole tutorial, with the blocks that need other files.
        first_steps: "first_steps.md",
        tutorial_replicas: "tutorial_replicas.md",
        tutorial_orders: "tutorial_orders.md",
        leader: "leader.md",
        deploying_replicas: "deploying_replicas.md",
        without_volumes: "without_volumes.md",
        three_machines: "three_machines.md",
        workers: "workers.md",
        transports: "transports.md",
        reads: "reads.md",
        errors: "errors.md",
        watches: "watches.md",
        delivery: "delivery.md",
        cached: "cached.md",
        history: "history.md",
        leases_and_locks: "leases_and_locks.md",
        counters: "counters.md",
        typed_values: "typed_values.md",
        transactions: "transactions.md",
        lists: "lists.md",
        changing_data: "changing_data.md",
        jobs: "jobs.md",
        payment: "payment.md",
        schedules: "schedules.md",
        shards: "shards.md",
        permissions: "permissions.md",
        limits: "limits.md",
        sizing: "sizing.md",
        full_store: "full_store.md",
        monitoring: "monitoring.md",
        operations: "../../operations.md",
        security: "../../security.md",
        dead_members: "dead_members.md",
        testing: "testing.md",
    }
}
