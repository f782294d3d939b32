//! Execution of commands, with one file for each kind of state.
//!
//! Each request type of a command implements [`Execute`](crate::apply::execute::Execute) in one
//! of these files.

pub(crate) mod audit;
pub(crate) mod changeset;
pub(crate) mod cluster_state;
mod compaction;
mod delivery;
mod dispatch;
pub(crate) mod execute;
mod health;
mod keys;
pub(crate) mod large_run;
mod leases;
mod membership;
mod native;
mod restore;
mod v2;

use quorate_kv_api::{CommandKind, command_table};

use crate::apply::execute::Execute;

macro_rules! define_execution {
    ($($(#[$doc:meta])* $kind:ident($request:ident) = $tag:tt,)*) => {
        /// Returns the request of a command as [`Execute`].
        pub(crate) fn of_kind(kind: &CommandKind) -> &dyn Execute {
            match kind {
                $(CommandKind::$kind(request) => request,)*
            }
        }
    };
}

command_table!(define_execution);
