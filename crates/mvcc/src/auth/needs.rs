//! What each operation requires of its caller.
//!
//! The matches on commands have no wildcard, and the writes are destructured completely. A new
//! command, or a new option of a write, therefore does not compile until it has a rule here.

use quorate_kv_api::Access::{Read, Write};
use quorate_kv_api::delivery::{self, Advance, DeliveryRequest, DeliveryStep, POSITION};
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::{
    Access, AlarmAction, Api, AuthQuery, Command, DeleteRangeRequest, GuardedRestoreRequest,
    KeySpan, OpRequest, Operation, PutRequest, TxnRequest, prefix_end,
};

use crate::RequestError;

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
    /// Being the owner of a lease, or the right to write its keys, of which it has at least one.
    Lease(i64),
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

/// The requirements of an operation.
pub(super) trait Needs {
    /// Calls `check` with each requirement, until it returns an error.
    fn needs(self, check: &mut impl FnMut(Need<'_>) -> AuthTarget) -> AuthTarget;
}

impl Needs for Operation<'_> {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M203, M204, M205, M212))]
    fn needs(self, check: &mut impl FnMut(Need<'_>) -> AuthTarget) -> AuthTarget {
        match self {
            Self::Apply(command) => of_command(command, check),
            // Watches and recipes ask for the revision, whatever keys their caller may read.
            Self::Range(range) if range.is_header_only() => Ok(()),
            Self::Range(range) => check(keys(Read, &range.key, &range.range_end)),
            Self::Txn(txn) => of_txn(txn, check),
            Self::Watch(KeySpan::Key(key)) => check(keys(Read, key, b"")),
            Self::Watch(KeySpan::From(start)) => check(keys(Read, start, b"\0")),
            Self::Watch(KeySpan::Range { start, end }) => check(keys(Read, start, end)),
            Self::TimeToLive(request) if request.keys => of_lease(Read, request.id, check),
            Self::TimeToLive(request) => check(Need::Lease(request.id)),
            Self::Inspect => check(Need::AnyUser),
            Self::Leases => check(Need::Attached { access: Read, lease: None }),
            Self::Nodes { path, recursive } => check(Need::Nodes { access: Read, path, recursive }),
            Self::Administer => check(Need::Root),
            Self::Manage(api) => check(Need::RootOf(api)),
            Self::Query(query) => of_query(query).map_or(Ok(()), check),
            Self::View(query) => {
                query.span().as_ref().map_or(Operation::Inspect, Operation::Watch).needs(check)
            }
            // An operation without a rule is refused, except to root.
            _ => check(Need::Root),
        }
    }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M213, M302))]
fn of_command(command: &Command, check: &mut impl FnMut(Need<'_>) -> AuthTarget) -> AuthTarget {
    match command {
        Command::Put(put) => of_put(put, check),
        Command::DeleteRange(delete) => of_delete(delete, check),
        Command::Txn(txn) => of_txn(txn, check),
        Command::Extended(request) => of_extended(request, check),
        Command::Group(group) => group.requests().try_for_each(|it| of_extended(it, check)),
        Command::Job(request) => {
            of_prefix(Write, &request.folder, check)?;
            of_prefix(Read, &request.folder, check)
        }
        Command::Renew(request) => {
            check(keys(Write, &request.key, b""))?;
            check(keys(Read, &request.key, b""))
        }
        Command::LeaseGrant(_) | Command::SessionGrant(_) => check(Need::AnyUser),
        Command::LeaseRevoke(request) => of_lease(Write, request.id, check),
        Command::LeaseKeepAlive(request) => of_lease(Write, request.id, check),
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
            of_prefix(Read, prefix, check)
        }
        // Only its client knows the tag.
        Command::Withdraw(_) => Ok(()),
        Command::Alarm(_)
        | Command::ForgetClients(_)
        | Command::Tick(_)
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
        | Command::Generation(_)
        | Command::Jump(_)
        | Command::Version(_) => check(Need::Root),
    }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M201, M202))]
fn of_put(put: &PutRequest, check: &mut impl FnMut(Need<'_>) -> AuthTarget) -> AuthTarget {
    let PutRequest { key, lease, prev_kv, value: _, ignore_value: _, ignore_lease: _ } = put;
    check(keys(Write, key, b""))?;
    if *lease != 0 {
        // Otherwise the key would keep the owner of the lease from renewing or revoking it.
        of_lease(Write, *lease, check)?;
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

fn of_extended(
    request: &ExtendedRequest,
    check: &mut impl FnMut(Need<'_>) -> AuthTarget,
) -> AuthTarget {
    // The rule for an idempotency key depends on the cluster version: `authorize_once` has it.
    let ExtendedRequest { txn, receipt: _, options: _, turn: _, details: _ } = request;
    of_txn(txn, check)?;
    for (put, options) in request.puts() {
        // The response to either tells something about the value.
        if options.addition.is_some() || options.unless_equal {
            check(keys(Read, &put.key, b""))?;
        }
        if let Some(prefix) = options.written_prefix(&put.key) {
            of_prefix(Write, prefix, check)?;
        }
    }
    Ok(())
}

fn of_prefix(
    access: Access,
    prefix: &[u8],
    check: &mut impl FnMut(Need<'_>) -> AuthTarget,
) -> AuthTarget {
    let first = if prefix.is_empty() { &[0] } else { prefix };
    check(keys(access, first, &prefix_end(prefix)))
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

fn of_lease(
    access: Access,
    lease: i64,
    check: &mut impl FnMut(Need<'_>) -> AuthTarget,
) -> AuthTarget {
    check(Need::Attached { access, lease: Some(lease) })?;
    check(Need::Lease(lease))
}
