//! Tests of the simulator, of what runs in it, and of the command `simulate`.

#[cfg(feature = "cli")]
mod applications;
mod check_command;
#[cfg(feature = "cli")]
mod command;
mod coverage;
#[cfg(all(feature = "tokio", target_os = "linux", target_env = "gnu"))]
mod deployments;
mod plans;
#[cfg(all(feature = "scenarios", target_os = "linux", target_env = "gnu"))]
mod platform;
#[cfg(feature = "scenarios")]
mod recipes;
#[cfg(feature = "scenarios")]
mod remote;
#[path = "../../../../tests/common/sampling.rs"]
mod sampling;
mod shrink;
mod shrink_search;
mod sim;
mod user_api;
mod watch_actors;

/// The allocator of the command `simulate`, with which runs are faster.
#[cfg(feature = "cli")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
