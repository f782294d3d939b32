//! The cluster itself: its users, members, alarms and health.

// The page of `Client` lists its methods in the order of these modules.
pub mod auth;

pub(crate) mod alarm;

mod health;

pub mod members;

pub mod liveness;
