//! The entry point for users: application code on simulated clusters, seed after seed.

mod builder;
mod environment;
mod manual;
mod outcome;
mod parallel;
mod seeds;
mod traits;

pub use self::builder::{Nodes, Sim, millis, secs};
pub(crate) use self::environment::EnvVars;
pub use self::manual::{Manual, manual};
pub use self::outcome::{Found, Summary};
pub(crate) use self::parallel::first_found;
pub use self::traits::{Nemesis, Shape, Workload};
