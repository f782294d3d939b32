//! A deterministic simulator of whole Quorate clusters, with faults and checkers.
//!
//! One thread and one virtual time run the production code of every member: consensus
//! (`quorate_raft_node::core::Core`), recovery (`quorate_raft_node::recover`) and the state
//! machine, on in-memory stores that can lose unsynced data. The simulator only replaces threads,
//! disks, clocks and the network. A seed determines everything, so a run that finds a bug can be
//! repeated as often as needed.
//!
//! ```
//! use quorate_testkit::{Options, run_seed};
//! let first = run_seed(7, &Options::default())?;
//! let again = run_seed(7, &Options::default())?;
//! assert_eq!(first, again);
//! # Ok::<(), Box<quorate_testkit::Failure>>(())
//! ```
//!
//! The checkers use what the simulator knows and no member can know: which data is persisted, what
//! every member applied, and which caller got which response at what time. [`Sabotage`] injects
//! bugs, to show that the checkers find them.
//!
//! [`Sim`] tests blocking code of an application. With the feature `tokio`, the module `service`
//! tests whole services.

#![warn(missing_debug_implementations)]
#![cfg_attr(
    not(feature = "scenarios"),
    expect(dead_code, reason = "only Quorate's own scenarios read some facts of a run")
)]

mod actors;
pub mod calls;
pub mod check;
mod cluster_size;
mod counts;
pub mod coverage;
#[doc(hidden)]
pub mod exemptions;
pub mod export;
mod live;
mod member;
mod network;
mod oracle;
mod panics;
pub mod plan;
mod report;
mod response;
pub mod rng;
mod runner;
mod sabotage;
#[cfg(test)]
#[path = "../../../tests/common/sampling.rs"]
mod sampling;
mod scenarios;
#[cfg(feature = "tokio")]
pub mod service;
pub mod shrink;
mod sim;
pub mod timeline;
mod trace;
mod violation;
mod world;

pub use actors::actor::{Actor, ActorError};
pub use actors::record::{CallRecord, Note, Notes, RunHistory};
pub use cluster_size::{MembersRange, MembersRangeError};
pub use counts::{Counts, FaultKind};
pub use live::Live;
pub use plan::{FaultClass, Faults, Level, Plan, PlanError};
pub use quorate::Instant;
#[doc(inline)]
pub use quorate_linear::{self as linear, record};
pub use report::{Failure, Report};
pub use runner::{Options, run_plan, run_seed};
pub use sabotage::Sabotage;
#[cfg(feature = "mutants")]
pub use scenarios::mutants;
pub use scenarios::recipes;
#[cfg(feature = "scenarios")]
#[doc(hidden)]
pub use scenarios::{leadership, platform};
pub use sim::{Found, Manual, Nemesis, Nodes, Shape, Sim, Summary, Workload, manual, millis, secs};
pub use timeline::Timeline;
pub use violation::Violation;
