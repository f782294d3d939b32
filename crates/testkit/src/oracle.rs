//! Checks of invariants during a run, and of its whole history afterwards.

pub(crate) mod applied;
pub(crate) mod consensus;
pub(crate) mod duties;
pub(crate) mod facts;
pub(crate) mod flush;
pub(crate) mod history;
pub(crate) mod invariants;
pub(crate) mod lease_times;
pub(crate) mod log_terms;
pub(crate) mod logged;
pub(crate) mod maintenance;
pub(crate) mod memberships;
pub(crate) mod model;
pub(crate) mod remote;
pub(crate) mod state_hash;
pub(crate) mod watch;
