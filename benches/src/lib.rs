//! Code that the benchmarks share: members to measure, and tools for measurements.

pub mod arguments;
pub mod cluster;
pub mod container;
pub mod disk;
pub mod error;
pub mod folder;
pub mod grpc;
pub mod keys;
pub mod latency;
pub mod process;
pub mod random;
pub mod servers;
