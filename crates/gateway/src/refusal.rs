//! Errors as in etcd: clients compare codes and texts.

use quorate::Error;
use quorate::auth::AuthError;
use quorate::error::KvError;
use tonic::{Code, Status};

/// Converts an error into the status that etcd sends.
pub(crate) fn status(error: Error) -> Status {
    match error {
        // etcd has no such error, so no client compares its text.
        Error::Refused(
            cause @ (KvError::HistoryHeld { .. }
            | KvError::MemberNotUpdated { .. }
            | KvError::MemberNotStarted { .. }),
        ) => Status::new(code(&cause), format!("{}: {cause}", cause.etcd_message())),
        Error::Refused(cause) => Status::new(code(&cause), cause.etcd_message()),
        // etcd defines a code for this error but sends it without one.
        Error::Overloaded => Status::unknown("etcdserver: too many requests"),
        Error::TimedOut | Error::OutcomeUnknown => {
            Status::unavailable("etcdserver: request timed out")
        }
        Error::ResponseLost => Status::unavailable(
            "etcdserver: request timed out, waiting for the applied index took too long",
        ),
        Error::Stopped(_) => stopped(),
        // The member repairs its state, and another one may serve the client.
        error @ Error::Store(_) if error.is_retryable() => Status::unavailable(error.to_string()),
        error @ Error::Remote(_) => Status::unavailable(error.to_string()),
        Error::NoSuchMember { .. } => bad_transferee(),
        Error::NotTransferred { .. } => Status::unavailable(
            "etcdserver: request timed out, possibly due to previous leader failure",
        ),
        Error::UnsafeChange { .. } | Error::NoLeader => {
            Status::unavailable("etcdserver: unhealthy cluster")
        }
        Error::NotCaughtUp { .. } => Status::failed_precondition(
            "etcdserver: can only promote a learner member which is in sync with leader",
        ),
        other => Status::unknown(other.to_string()),
    }
}

/// Returns the error for a member that has stopped. Another member may serve the client.
pub(crate) fn stopped() -> Status {
    Status::unavailable("etcdserver: server stopped")
}

/// Returns the error for a member without a leader since its start. Clients retry.
pub(crate) fn not_ready() -> Status {
    Status::unavailable("etcdserver: server is not ready: there has been no leader yet")
}

/// Says why a call cannot be passed on to a member.
pub(crate) const NO_DATA: &str = "this replica holds no data; ask one that does";

/// Returns the error for a member that has lost its leader.
pub(crate) fn no_leader() -> Status {
    Status::unavailable("etcdserver: no leader")
}

fn code(cause: &KvError) -> Code {
    Code::from_i32(cause.grpc_code())
}

/// Returns the error for the id 0, which no member has.
pub(crate) fn no_member() -> Status {
    status(Error::Refused(KvError::MemberNotFound { member: 0 }))
}

/// Returns the error for a member that cannot become the leader.
pub(crate) fn bad_transferee() -> Status {
    Status::failed_precondition("etcdserver: bad leader transferee")
}

/// Converts an error about users and roles.
pub(crate) fn auth(cause: AuthError) -> Status {
    status(Error::Refused(cause.into()))
}

/// Returns why a watch is refused or has ended. Go's client compares the text to log in again.
pub(crate) fn cancel_reason(error: Error) -> String {
    match error {
        Error::Refused(cause @ KvError::Auth(_)) => {
            format!("rpc error: code = {:?} desc = {}", code(&cause), cause.etcd_message())
        }
        Error::Refused(cause) => cause.etcd_message().to_owned(),
        other => other.to_string(),
    }
}
