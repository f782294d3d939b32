//! The conformance suite for each store, and tests of individual stores.

#[cfg(test)]
#[path = "storage/buffer.rs"]
mod buffer;
#[cfg(test)]
#[cfg(feature = "durable")]
#[path = "storage/checkpoint.rs"]
mod checkpoint;
#[cfg(test)]
#[path = "storage/differential.rs"]
mod differential;
#[cfg(test)]
#[cfg(feature = "durable")]
#[path = "storage/disk.rs"]
mod disk;
#[cfg(test)]
#[path = "storage/harness.rs"]
mod harness;
#[cfg(test)]
#[cfg(feature = "rocksdb")]
#[path = "storage/ingestion.rs"]
mod ingestion;
#[cfg(test)]
#[cfg(feature = "durable")]
#[path = "storage/log_owner.rs"]
mod log_owner;
#[cfg(test)]
#[path = "storage/log_steps.rs"]
mod log_steps;
#[cfg(test)]
#[path = "storage/memory.rs"]
mod memory;
#[cfg(test)]
#[cfg(feature = "durable")]
#[path = "storage/opening.rs"]
mod opening;
#[cfg(test)]
#[cfg(feature = "durable")]
#[path = "storage/power_loss.rs"]
mod power_loss;
#[cfg(test)]
#[cfg(feature = "durable")]
#[path = "storage/raft_engine_log.rs"]
mod raft_engine_log;
#[cfg(test)]
#[cfg(feature = "rocksdb")]
#[path = "storage/rocks.rs"]
mod rocks;
#[cfg(test)]
#[cfg(feature = "durable")]
#[path = "storage/scrubbing.rs"]
mod scrubbing;
#[cfg(test)]
#[path = "storage/tombstones.rs"]
mod tombstones;
