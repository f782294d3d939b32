//! Work that one replica claims at a time: jobs, ticks, shards and deliveries.

pub(crate) mod assignment;
pub(crate) mod delivery;
pub(crate) mod jobs;
pub(crate) mod runner;
pub(crate) mod schedule;
pub(crate) mod stop;
mod task;
