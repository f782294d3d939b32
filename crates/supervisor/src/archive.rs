//! The rules of an archive. It must not be continued twice, nor while its cluster still writes.
//!
//! The life of the data is divided into numbered *generations*. A cluster writes in one only after
//! it has created the *archive claim* of that number, which the store permits once.
//!
//! | file | decides or holds |
//! |---|---|
//! | `ownership.rs` | whose archive it is, and whether it has gone on without a cluster |
//! | `phases.rs` | the leader's next step: back up, freeze, claim, or let the replicas stop |
//! | `start.rs` | what an empty replica does with an archive |
//! | `state.rs` | what a replica has read of its archive, and the one task that it runs there |

#[cfg(test)]
pub(crate) mod cases;
pub(crate) mod ownership;
pub(crate) mod phases;
pub(crate) mod start;
pub(crate) mod state;
