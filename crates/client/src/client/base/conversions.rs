//! Converts the status and the errors of consensus into those of a client.

use quorate_kv_api::RequestError;
use quorate_types::Instant;
use quorate_types::errors::ProposeError;
use quorate_types::status::Probe;

use crate::client::base::error::Error;
use crate::client::base::status::Consensus;

impl Consensus {
    /// Converts `probe` into the status at `now`.
    pub fn seen(probe: Probe, now: Instant) -> Self {
        Self {
            term: probe.term,
            role: probe.role,
            leader: probe.leader,
            commit: probe.commit,
            applied: probe.applied,
            log_start: probe.log_start,
            log_last: probe.log_last,
            log_size: probe.log_size,
            members: probe.members,
            membership: probe.membership,
            health_report: probe.health_report,
            requests_pending: probe.commands_pending,
            writing_for: probe.writing_since.map(|since| now - since),
            counters: probe.counters,
        }
    }
}

impl From<ProposeError> for Error {
    fn from(cause: ProposeError) -> Self {
        match cause {
            ProposeError::Overloaded => Self::Overloaded,
            ProposeError::TimedOut => Self::TimedOut,
            ProposeError::ResponseLost => Self::ResponseLost,
            _ => Self::OutcomeUnknown,
        }
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused(cause) => Self::Refused(cause),
            RequestError::Failed(cause) => Self::Store(cause),
            other => unreachable!("no other kind of request error exists: {other}"),
        }
    }
}
