//! What operators observe of a running member: problems, metrics, changes and the audit.

pub(crate) mod audit;
pub(crate) mod change_stream;
pub(crate) mod clocks;
pub(crate) mod cluster_log;
pub(crate) mod inquiry;
pub(crate) mod metrics;
pub(crate) mod problems;
mod readiness;
pub(crate) mod resources;
