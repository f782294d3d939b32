//! Part of Quorate: the workloads of its simulator. Applications use the crate `quorate-testkit`.
//!
//! Quorate's own workloads: applications that use every feature through the public API, and check
//! the promises of the guide. Applications must not use this crate.
//!
//! `simulate platform` runs them in simulated replicas, and implements the trait in `platform.rs`
//! for them. They are a crate of their own because they are much code that runs seldom: a build
//! can leave it unoptimized, and need not have it at all.

pub mod caller;
pub mod conditions;
pub mod filling;
mod intercept;
pub mod platform;
pub mod rounds;
pub mod unreliable;
