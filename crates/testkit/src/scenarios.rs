//! Quorate's own tests: what the simulator runs to find the bugs of Quorate. All other modules are
//! what applications test with.
//!
//! They are in this crate because the command `simulate` runs them, and because releases have made
//! some of them public here. Without the feature `scenarios`, only those are compiled.

#[cfg(feature = "scenarios")]
pub mod leadership;
#[cfg(feature = "mutants")]
pub mod mutants;
#[cfg(feature = "scenarios")]
pub mod platform;
pub mod recipes;
