//! Transactions that read, decide and write, and are repeated after a conflict.

pub(crate) mod rate_limit;
pub(crate) mod transact;
