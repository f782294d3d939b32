//! What clients ask of members, and what members write to the log: all commands and all queries.
//!
//! For the crates of this workspace; applications must not use this module. Its enums are
//! exhaustive, so that the compiler names every place that a new variant concerns.

pub use crate::command::{Command, CommandRow};
pub use crate::key_writes::KeyWrite;
pub use crate::proposal::Proposal;
pub use crate::query::{Query, Response, ViewQuery};
pub use crate::response::{CommandResponse, RestoreResponse};
