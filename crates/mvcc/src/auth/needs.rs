//! What each operation requires of its caller.
//!
//! The matches on commands have no wildcard, and the writes are destructured completely. A new
//! command, or a new option of a write, therefore does not compile until it has a rule here.

#![expect(deprecated, reason = "three operations keep their released types")]

use quorate_kv_api::Access::{Read, Write};
use quorate_kv_api::delivery::{self, Advance, DeliveryRequest, DeliveryStep, POSITION};
use quorate_kv_api::protocol::{Command, Query, ViewQuery};
use quorate_kv_api::{
    Access, AlarmAction, Api, AuthQuery, DeleteRangeRequest, GuardedRestoreRequest, KeySpan,
    LeaseTimeToLiveRequest, OpRequest, PutRequest, RangeRequest, TxnRequest, V2Read, V2Wait,
    prefix_end,
};

use crate::RequestError;

/// Something that a caller wants to do.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Operation<'a> {
    /// Applies a command.
    #[doc(hidden)]
    Apply(&'a Command),
    /// Reads history or usage.
    #[doc(hidden)]
    View(&'a ViewQuery),
    /// Applies a command of the released form.
    Command(&'a quorate_kv_api::CommandKind),
    /// Reads keys.
    Range(&'a RangeRequest),
    /// Runs a read-only transaction.
    Txn(&'a TxnRequest),
    /// Receives the events of keys.
    Watch(&'a KeySpan),
    /// Reads a lease.
    TimeToLive(&'a LeaseTimeToLiveRequest),
    /// Lists all leases.
    Leases,
    /// Reads or watches a node of the v2 store.
    Nodes {
        /// The path of the node.
        path: &'a str,
        /// Whether the nodes below it are included.
        recursive: bool,
    },
    /// Reads members, alarms or the status.
    Inspect,
    /// Hashes, copies or reorganizes the whole store, or moves the leadership.
    Administer,
    /// Changes the users and roles of an API.
    Manage(Api),
    /// Reads users and roles.
    Query(&'a AuthQuery),
    /// Applies a native command.
    Native(&'a quorate_kv_api::NativeCommand),
    /// Reads history or usage.
    NativeQuery(&'a quorate_kv_api::NativeQuery),
}

/// One requirement of an operation.
#[derive(Clone, Copy, Debug)]
pub(super) enum Need<'a> {
    /// Valid credentials, which all other needs include.
    AnyUser,
    Keys {
        access: Access,
        key: &'a [u8],
        range_end: &'a [u8],
    },
    /// Access to all keys of a lease; of all leases if it is `None`.
    Attached {
        access: Access,
        lease: Option<i64>,
    },
    Nodes {
        access: Access,
        path: &'a str,
        recursive: bool,
    },
    /// Being this user, or root.
    User(&'a str),
    /// Having this role, or being root.
    Role(&'a str),
    Root,
    /// Being the root of an API.
    RootOf(Api),
}

type AuthTarget = Result<(), RequestError>;

impl<'a> Operation<'a> {
    /// Returns what the caller of a query must be permitted to do.
    #[doc(hidden)]
    pub fn of(query: &'a Query) -> Self {
        match query {
            Query::Range(read) => Self::Range(&read.range),
            Query::ReadTxn(txn) => Self::Txn(txn),
            Query::LeaseTimeToLive(request) => Self::TimeToLive(request),
            Query::Leases => Self::Leases,
            Query::Alarms | Query::Members | Query::HealthReport => Self::Inspect,
            Query::Hash(_) | Query::GarbageCollection(_) => Self::Administer,
            Query::Watch(query) | Query::WatchNow(query) => Self::Watch(&query.span),
            Query::V2(V2Read { path, recursive, .. })
            | Query::V2Wait(V2Wait { path, recursive, .. }) => {
                Self::Nodes { path, recursive: *recursive }
            }
            Query::Auth(query) => Self::Query(query),
            Query::View(query) => Self::View(query),
            Query::Known(query) => Self::of(query),
        }
    }
}

impl Operation<'_> {
    /// Returns the name for the audit: `Put`, `Range`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Apply(command) => command.name(),
            Self::Range(_) => "Range",
            Self::Txn(_) => "Txn",
            Self::Watch(_) => "Watch",
            Self::TimeToLive(_) => "LeaseTimeToLive",
            Self::Leases => "Leases",
            Self::Nodes { .. } => "Tree",
            Self::Inspect | Self::Query(AuthQuery::MayInspect) => "Inspect",
            Self::Administer | Self::Query(AuthQuery::MayAdminister) => "Administer",
            Self::Manage(_) | Self::Query(_) => "Auth",
            Self::View(query) => query.name(),
            Self::Command(_) | Self::Native(_) | Self::NativeQuery(_) => {
                self.in_present_form(|it| it.name())
            }
        }
    }

    /// Calls `look` with this operation, after converting a released command or query in it.
    fn in_present_form<T>(self, look: impl FnOnce(Operation<'_>) -> T) -> T {
        match self {
            Self::Command(kind) => look(Operation::Apply(&kind.clone().into())),
            Self::Native(command) => look(Operation::Apply(&command.clone().into())),
            Self::NativeQuery(query) => look(Operation::View(&query.clone().into())),
            other => look(other),
        }
    }

    /// Calls `check` with each requirement, until it returns an error.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M203, M204, M205, M212))]
    pub(super) fn needs(self, check: &mut impl FnMut(Need<'_>) -> AuthTarget) -> AuthTarget {
        match self {
            Self::Apply(command) => of_command(command, check),
            // Watches and recipes ask for the revision, whatever keys their caller may read.
            Self::Range(range) if range.is_header_only() => Ok(()),
            Self::Range(range) => check(keys(Read, &range.key, &range.range_end)),
            Self::Txn(txn) => of_txn(txn, check),
            Self::Watch(KeySpan::Key(key)) => check(keys(Read, key, b"")),
            Self::Watch(KeySpan::From(start)) => check(keys(Read, start, b"\0")),
            Self::Watch(KeySpan::Range { start, end }) => check(keys(Read, start, end)),
            Self::TimeToLive(request) if request.keys => check(attached(Read, request.id)),
            Self::TimeToLive(_) | Self::Inspect => check(Need::AnyUser),
            Self::Leases => check(Need::Attached { access: Read, lease: None }),
            Self::Nodes { path, recursive } => check(Need::Nodes { access: Read, path, recursive }),
            Self::Administer => check(Need::Root),
            Self::Manage(api) => check(Need::RootOf(api)),
            Self::Query(query) => of_query(query).map_or(Ok(()), check),
            Self::Command(_) | Self::Native(_) | Self::NativeQuery(_) => {
                self.in_present_form(|it| it.needs(check))
            }
            Self::View(query) => {
                query.span().as_ref().map_or(Operation::Inspect, Operation::Watch).needs(check)
            }
        }
    }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M213, M302))]
fn of_command(command: &Command, check: &mut impl FnMut(Need<'_>) -> AuthTarget) -> AuthTarget {
    match command {
        Command::Put(put) => of_put(put, check),
        Command::DeleteRange(delete) => of_delete(delete, check),
        Command::Txn(txn) => of_txn(txn, check),
        Command::LeaseGrant(_) => check(Need::AnyUser),
        Command::LeaseRevoke(request) => check(attached(Write, request.id)),
        Command::LeaseKeepAlive(request) => check(attached(Write, request.id)),
        Command::Alarm(alarm) if alarm.action == AlarmAction::Get as i32 => check(Need::AnyUser),
        Command::V2(request) => {
            check(Need::Nodes { access: Write, path: &request.path, recursive: request.recursive })
        }
        Command::Auth(change) => check(Need::RootOf(change.api())),
        // A restore needs both rights, because its counts and its condition reveal earlier content.
        // The leases of its keys are checked when it has found them.
        Command::Restore(request)
        | Command::GuardedRestore(GuardedRestoreRequest { restore: request, .. }) => {
            check(keys(Write, &request.key, &request.range_end))?;
            check(keys(Read, &request.key, &request.range_end))
        }
        Command::HoldHistory(request) => check(keys(Write, &request.key, b"")),
        Command::Delivery(DeliveryRequest { folder, prefix, step, revisions_max: _ }) => {
            check(keys(Write, &delivery::key(folder, POSITION), b""))?;
            if let Some(DeliveryStep::Advance(Advance { position, failed: Some(_), .. })) = step {
                check(keys(Write, &delivery::failed_key(folder, *position), b""))?;
            }
            // The position reveals when the prefix has changed.
            let first = if prefix.is_empty() { &[0] } else { &prefix[..] };
            check(keys(Read, first, &prefix_end(prefix)))
        }
        // Only its client knows the tag.
        Command::Withdraw(_) => Ok(()),
        Command::Alarm(_)
        | Command::ForgetClients(_)
        | Command::MarkTime(_)
        | Command::SetLimits(_)
        | Command::ReleaseHistory(_)
        | Command::Compaction(_)
        | Command::LeaseCheckpoint(_)
        | Command::LeaseExpire(_)
        | Command::HashMark(_)
        | Command::HashReport(_)
        | Command::MembersFound(_)
        | Command::MembersChange(_)
        | Command::MemberPublish(_)
        | Command::Version(_) => check(Need::Root),
    }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M201, M202))]
fn of_put(put: &PutRequest, check: &mut impl FnMut(Need<'_>) -> AuthTarget) -> AuthTarget {
    let PutRequest { key, lease, prev_kv, value: _, ignore_value: _, ignore_lease: _ } = put;
    check(keys(Write, key, b""))?;
    if *lease != 0 {
        // Otherwise the key would keep the owner of the lease from renewing or revoking it.
        check(attached(Write, *lease))?;
    }
    if *prev_kv { check(keys(Read, key, b"")) } else { Ok(()) }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M303))]
fn of_delete(
    delete: &DeleteRangeRequest,
    check: &mut impl FnMut(Need<'_>) -> AuthTarget,
) -> AuthTarget {
    let DeleteRangeRequest { key, range_end, prev_kv } = delete;
    check(keys(Write, key, range_end))?;
    if *prev_kv { check(keys(Read, key, range_end)) } else { Ok(()) }
}

/// Checks both branches, so that a refusal says nothing about the compares.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M200))]
fn of_txn(txn: &TxnRequest, check: &mut impl FnMut(Need<'_>) -> AuthTarget) -> AuthTarget {
    let TxnRequest { compare, success, failure } = txn;
    check(Need::AnyUser)?;
    for compare in compare {
        check(keys(Read, &compare.key, &compare.range_end))?;
    }
    for op in success.iter().chain(failure).filter_map(|op| op.request.as_ref()) {
        match op {
            OpRequest::Range(range) => check(keys(Read, &range.key, &range.range_end))?,
            OpRequest::Put(put) => of_put(put, check)?,
            OpRequest::DeleteRange(delete) => of_delete(delete, check)?,
            OpRequest::Txn(nested) => of_txn(nested, check)?,
        }
    }
    Ok(())
}

fn of_query(query: &AuthQuery) -> Option<Need<'_>> {
    Some(match query {
        AuthQuery::Status => return None,
        AuthQuery::User(user) => Need::User(user),
        AuthQuery::Role(role) => Need::Role(role),
        AuthQuery::MayInspect => Need::AnyUser,
        AuthQuery::MayAdminister => Need::Root,
        AuthQuery::MayManage(api) => Need::RootOf(*api),
        _ => Need::RootOf(Api::V3),
    })
}

fn keys<'a>(access: Access, key: &'a [u8], range_end: &'a [u8]) -> Need<'a> {
    Need::Keys { access, key, range_end }
}

fn attached(access: Access, lease: i64) -> Need<'static> {
    Need::Attached { access, lease: Some(lease) }
}
