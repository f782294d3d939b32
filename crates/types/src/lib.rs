//! Part of Quorate: the plain types that its crates share. Applications use the crate `quorate`.
//!
//! Plain types that all Quorate crates share: ids, log positions, time, sizes, and the failures and
//! the status that members pass to their clients.
//!
//! No code here does I/O or reads a clock. Time is a number that the caller passes in: see
//! [`Instant`].

#[cfg(all(feature = "unix", not(unix)))]
compile_error!(
    "members of Quorate need Linux or macOS. On this system, depend only on `quorate-client` and \
     connect to members that run elsewhere, or build in WSL"
);

pub mod addresses;
mod backoff;
pub mod codec;
mod command;
#[cfg(feature = "durations")]
mod duration;
pub mod errors;
mod ids;
pub mod lineage;
mod log;
mod mutant;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod positional;
mod random;
mod sequence_map;
pub mod since;
mod size;
mod snapshot;
pub mod status;
mod task;
mod throttle;
mod time;
mod wait_queue;

pub use backoff::Backoff;
pub use command::CommandId;
#[cfg(feature = "durations")]
pub use duration::{ParseDurationError, parse_duration};
pub use ids::{ClusterId, DataId, MemberId};
pub use log::{CommittedEntry, LoggedCommand};
pub use log::{LogIndex, LogPosition, Term};
#[cfg(feature = "mutants")]
pub use quorate_mutate::{seed, seeded};
pub use random::SplitMix64;
pub use sequence_map::SequenceMap;
pub use size::{ByteSize, ParseByteSizeError};
pub use snapshot::SnapshotPart;
pub use task::Task;
pub use throttle::Throttle;
pub use time::Instant;
pub use wait_queue::{WaitQueue, WaitTicket};
