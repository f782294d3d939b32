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

#[doc(hidden)]
pub mod addresses;
mod backoff;
#[doc(hidden)]
pub mod codec;
mod command;
#[cfg(feature = "durations")]
mod duration;
pub mod errors;
mod ids;
#[doc(hidden)]
pub mod lineage;
mod log;
mod mutant;
#[cfg(feature = "mutants")]
#[doc(hidden)]
pub mod mutants;
pub mod positional;
mod random;
mod sequence_map;
mod size;
mod snapshot;
pub mod status;
mod task;
mod throttle;
mod time;
mod wait_queue;

#[doc(hidden)]
pub use backoff::Backoff;
#[doc(hidden)]
pub use command::CommandId;
#[doc(hidden)]
#[cfg(feature = "durations")]
pub use duration::{ParseDurationError, parse_duration};
pub use ids::{ClusterId, DataId, MemberId};
#[doc(hidden)]
pub use log::{CommittedEntry, LoggedCommand};
pub use log::{LogIndex, LogPosition, Term};
#[doc(hidden)]
#[cfg(feature = "mutants")]
pub use quorate_mutate::{seed, seeded};
#[doc(hidden)]
pub use random::SplitMix64;
#[doc(hidden)]
pub use sequence_map::SequenceMap;
pub use size::{ByteSize, ParseByteSizeError};
#[doc(hidden)]
pub use snapshot::SnapshotPart;
#[doc(hidden)]
pub use task::Task;
#[doc(hidden)]
pub use throttle::Throttle;
pub use time::Instant;
#[doc(hidden)]
pub use wait_queue::{WaitQueue, WaitTicket};
