//! What operators use: membership changes, health, metrics, backups and repair.

pub(crate) mod audit;
pub mod backup;
pub(crate) mod change_stream;
pub(crate) mod clocks;
pub(crate) mod health;
pub(crate) mod liveness;
pub(crate) mod logins;
pub mod members;
pub(crate) mod metrics;
pub mod migration;
pub(crate) mod operator;
pub(crate) mod problems;
pub(crate) mod readiness;
pub mod repair;
pub(crate) mod resources;
