//! The log: appends, replication to followers, and how much of it is kept.

pub(super) mod appends;
pub(super) mod fetches;
pub(super) mod flushes;
mod in_flight;
mod notices;
pub(super) mod probes;
pub(super) mod retention;
mod sizes;
pub(super) mod tail;
