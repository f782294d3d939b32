//! How a member comes to exist: its configuration, identity and data, and how it enters a cluster.

pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod data;
#[cfg(feature = "discovery")]
pub(crate) mod discover;
pub(crate) mod engine;
pub(crate) mod first_start;
pub(crate) mod given_addresses;
pub(crate) mod identity;
pub(crate) mod join;
pub(crate) mod successor;
