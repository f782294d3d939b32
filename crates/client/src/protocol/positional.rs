//! Version 1 of the protocol, which release 0.1.2 speaks. These tables never change.

use quorate_types::errors::{MachineError, StopCause, StorageError, StoreError};
use quorate_types::positional::{Wire as _, is_known, wire_enum, wire_struct};

use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::remote_error::RemoteError;
use crate::client::base::status::{Consensus, Progress, Status};
use crate::protocol::{
    ClientMessage, Heartbeat, Hello, MemberContact, MemberMessage, Message, Refusal, RequestHead,
    Welcome, WriteBody,
};

wire_enum! {
    Error {
        0 => Refused(cause),
        1 => Overloaded,
        2 => TimedOut,
        3 => OutcomeUnknown,
        4 => ResponseLost,
        5 => Stopped(cause),
        6 => Store(cause),
        7 => NoSuchMember { member },
        8 => NotTransferred { to },
        9 => NoLeader,
        10 => UnsafeChange { missing },
        11 => NotCaughtUp { member, behind },
        12 => Malformed { key, revision, cause },
        13 => Recipe(cause),
        14 => Remote(cause),
    }
    RemoteError { 0 => Unreachable { causes }, 1 => Refused { address, reason }, 2 => HistoryLost }
    RecipeError {
        0 => SessionLost { lease },
        1 => AlreadyHeld { name, lease },
        2 => NotLeader { name },
        3 => CountsDiffer { name, count },
        4 => ZeroCount { name },
        5 => TooManyConflicts { attempts },
        6 => InvalidName { name },
        7 => TakenOver { key, lease },
        8 => BadValue { key, revision, reason },
        9 => NoDelivery { name },
        10 => RequirementFailed { index, key },
        11 => NotUnique { index, term, owner },
        12 => ClaimLost { name, token },
        13 => InvalidSetting { setting, reason },
        14 => OtherNamespace,
        15 => IndexNotReady { index, reason },
    }
    Progress {
        0 => CatchingUp { applied, commit },
        1 => Snapshot(progress),
        2 => Collecting { collected, target },
        3 => Hashing { hashed, target },
    }
}

wire_struct! {
    Status { name, cluster_id, member_id, revision, version, damage, consensus, progress }
    Consensus {
        term, role, leader, commit, applied, log_start, log_last, log_size, members, membership,
        health_report, requests_pending, writing_for, counters,
    }
}

wire_enum!(ClientMessage {
    0 => Hello(hello),
    1 => Ping,
    2 => Write(head, body),
    3 => Query(head, revision_min, query),
    4 => Status(id),
    5 => Cancel(id),
    6 => Reserve(id, span),
});

wire_enum!(MemberMessage {
    0 => Refusal(refusal),
    1 => Welcome(welcome),
    2 => Heartbeat(heartbeat),
    3 => Reply(id, result),
    4 => Status(id, now, status),
});

wire_struct! {
    Hello { version, client, login }
    RequestHead { id, timeout, caller }
    WriteBody { tag, payload }
    Refusal { is_final, reason }
    Welcome {
        version, cluster, member, zone, user, limits, requests_max, requests_size_max,
        confirmed_revision, heartbeat
    }
    Heartbeat { leader, applied, cluster_version, is_leaving, members }
    MemberContact { id, data_id, address }
}

impl Message for ClientMessage {
    fn unrecognized(id: u64) -> Self {
        Self::Unrecognized(id)
    }
}

impl Message for MemberMessage {
    fn unrecognized(id: u64) -> Self {
        Self::Unrecognized(id)
    }

    /// Replaces what a client of 0.1.2 cannot decode, because it would close its connection.
    fn put_version_1(&self, out: &mut Vec<u8>) {
        match self {
            Self::Reply(id, Err(error)) if !is_known(error) => {
                Self::Reply(*id, Err(nearest_error(error))).put(out);
            }
            Self::Status(id, now, status) if !is_known(status) => {
                let mut status = status.clone();
                status.progress.retain(is_known);
                status.damage = status.damage.map(nearest_damage);
                status.consensus = status.consensus.map_err(nearest_cause);
                Self::Status(*id, *now, status).put(out);
            }
            known => known.put(out),
        }
    }
}

/// Returns an error with the same flags, and with the same text where one has room for it.
fn nearest_error(error: &Error) -> Error {
    match error {
        Error::Stopped(cause) => Error::Stopped(nearest_cause(cause.clone())),
        _ if error.is_outcome_unknown() => Error::OutcomeUnknown,
        _ if error.is_retryable() => RemoteError::Unreachable { causes: error.to_string() }.into(),
        _ => {
            let address = "this connection".to_owned();
            RemoteError::Refused { address, reason: error.to_string() }.into()
        }
    }
}

fn nearest_cause(cause: StopCause) -> StopCause {
    if is_known(&cause) { cause } else { StopCause::Machine(MachineError::new(cause)) }
}

fn nearest_damage(damage: StoreError) -> StoreError {
    let detail = damage.to_string();
    let corrupt = StorageError::Corrupt { path: "state".into(), offset: 0, detail };
    if is_known(&damage) { damage } else { corrupt.into() }
}
