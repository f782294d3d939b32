//! Execution of commands, with one file for each kind of state.
//!
//! Each request type of a command implements [`Execute`](crate::apply::execute::Execute) in one
//! of these files.

pub(crate) mod audit;
pub(crate) mod changeset;
pub(crate) mod cluster_state;
mod compaction;
mod delivery;
mod dispatch;
pub(crate) mod execute;
mod expiry;
mod extended;
mod follow_up;
mod group;
mod health;
mod history;
mod idempotency;
mod job_groups;
mod jobs;
mod keys;
mod labelled_jobs;
pub(crate) mod large_run;
mod leases;
mod membership;
mod queues;
mod receipts;
mod restore;
mod room;
mod users;
mod v2;
