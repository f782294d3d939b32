//! The released forms of commands and responses, as adapters to those of [`protocol`].
//!
//! [`protocol`]: crate::protocol

#![expect(deprecated, reason = "this module defines the deprecated items")]

mod command;
pub(crate) mod names;
mod positional;
mod proposal;
mod query;
mod response;

pub use command::{Command, CommandKind};
pub use proposal::{NativeCommand, Proposal};
pub use query::{NativeQuery, NativeResponse};
pub use response::CommandResponse;
