//! The requests and responses of a [`RunHistory`](crate::RunHistory) and of
//! [`Manual`](crate::Manual).
//!
//! These are the commands and queries that members serve. Each release may add variants, so match
//! them with a wildcard.

pub use quorate_kv_api::{Command, CommandResponse, Query, Response};

/// What a caller has asked of a member.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Request {
    /// A change to be replicated.
    Write(Command),
    /// A request that changes nothing.
    Read(Query),
}

impl Request {
    /// Returns whether a history records the request. Those about users, the history of keys and
    /// the recipes' own commands have no checker, and are left out.
    pub(crate) fn is_recorded(&self) -> bool {
        match self {
            Self::Write(command) => matches!(
                command,
                Command::Put(_)
                    | Command::DeleteRange(_)
                    | Command::Txn(_)
                    | Command::Compaction(_)
                    | Command::LeaseGrant(_)
                    | Command::LeaseRevoke(_)
                    | Command::LeaseKeepAlive(_)
                    | Command::Alarm(_)
                    | Command::MembersChange(_)
                    | Command::V2(_)
            ),
            Self::Read(Query::Known(query)) => Self::Read((**query).clone()).is_recorded(),
            Self::Read(query) => !matches!(
                query,
                Query::Auth(_)
                    | Query::View(_)
                    | Query::HealthReport
                    | Query::TimeOfDay
                    | Query::Gateway(_)
            ),
        }
    }
}
