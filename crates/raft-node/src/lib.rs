//! Part of Quorate: the Raft core and its driver. Applications use the crate `quorate`.
//!
//! - [`core`] makes all decisions; it does no I/O and reads no clock.
//! - [`driver`] carries out the decisions of the core, with threads for consensus, log, state
//!   machine, flushes and snapshots.
//! - `StateMachine` is the interface to the replicated state, of which this crate knows nothing
//!   else.

mod bootstrap;
pub mod core;
pub mod driver;
mod log_group;
mod machine;
mod membership;
#[cfg(feature = "mutants")]
mod mutations;
mod rate_limit;
mod recovery;
mod wire;

pub use bootstrap::{BootstrapCommand, BootstrapMember};
pub use log_group::LogGroup;
pub use machine::MachineError;
pub use machine::{
    DamageHandler, EarlyCodec, EarlyParts, Flusher, Lookahead, RepairOrder, SnapshotSource, Staged,
    Stager, StateMachine, go_on_after,
};
pub use membership::Membership;
pub use membership::target::{Origin, RemovedPeer, TargetMember, TargetMembership};
pub use rate_limit::RateLimit;
pub use recovery::RecoveryError;
pub use recovery::{begin, committed_entry, recover, recover_machine};
