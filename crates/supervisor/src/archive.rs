//! The rules of an archive. It must not be continued twice, nor while its cluster still writes.
//!
//! The life of the data is divided into numbered *generations*. A cluster writes in one only after
//! it has created the *archive claim* of that number, which the store permits once. Its log then
//! goes into the *chain* of that generation, one create-only *segment* after the other.
//!
//! | file | decides or holds |
//! |---|---|
//! | `ownership.rs` | whose archive it is, and whether it has gone on without a cluster |
//! | `comparison.rs` | what the history in the archive is to that of a replica |
//! | `phases.rs` | the leader's next step: back up, freeze, claim, seal, or let the replicas stop |
//! | `shipping.rs` | when a segment is due, and what its head says |
//! | `lease.rs` | how the lease on the archive is renewed, changed and waited out |
//! | `start.rs` | what an empty replica does with an archive |
//! | `state.rs`, `lanes.rs` | what a replica has read of its archive, and what it runs there |

#[cfg(test)]
pub(crate) mod cases;
pub(crate) mod comparison;
#[cfg(test)]
mod exploration;
pub(crate) mod inheritance;
pub(crate) mod lanes;
pub(crate) mod lease;
pub(crate) mod ownership;
pub(crate) mod phases;
pub(crate) mod shipping;
pub(crate) mod start;
pub(crate) mod state;
