//! Checks whether a member of a cluster runs at an address, without becoming its peer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_types::{ClusterId, MemberId};

use super::connection::{Patience, Registry, dial};
use super::pace::Pace;
use super::security::{Security, Side};
use super::tls::Source;
use super::tuning::{PROGRESS_RATE_MIN, PROGRESS_TIMEOUT};
use super::wire::{ANSWER_SIZE, Answer, AnswerCode, Hello, StreamKind};
use crate::TransportError;
use crate::stop::Stop;
use crate::strangers::deadline_after;

/// The kind of program that runs at an address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Presence {
    /// No member of the cluster: nothing answers in time, or something else does, such as a member
    /// of another cluster.
    Absent,
    /// A member of an unknown cluster, because its TLS settings or its version differ.
    Unrecognized,
    /// A member of the cluster.
    Member,
}

/// Checks whether a member of `cluster` runs at `address`, which is `host:port` or several
/// separated by commas. The call identifies itself as `member`, which must belong to that cluster
/// and not be running. `security` must be that of the cluster. The contacted member notices only a
/// connection that it refuses.
///
/// Blocks for at most `timeout`, which an address without an answer uses up.
///
/// # Errors
///
/// [`TransportError::InvalidTls`] if a certificate, key or other TLS setting cannot be used.
pub fn find_presence(
    address: &str,
    (cluster, member): (ClusterId, MemberId),
    security: &Security,
    timeout: Duration,
) -> Result<Presence, TransportError> {
    let source = security.open(Some((cluster, member)))?;
    let deadline = deadline_after(timeout);
    // The hello names the same member as sender and receiver, which no real connection does. So
    // every member of the cluster answers `WrongMember`, and no connection of a peer is replaced.
    let hello = Hello { cluster, from: member, to: member, kind: StreamKind::Message };
    let answered = call(address, &hello, source.as_ref(), deadline);
    // Without TLS, a member reveals at least that it is one.
    let answered = match source {
        Some(_) => answered.or_else(|| call(address, &hello, None, deadline)),
        None => answered,
    };
    Ok(match answered {
        None | Some(AnswerCode::ForeignCluster) => Presence::Absent,
        Some(AnswerCode::OtherSecurity | AnswerCode::UnsupportedVersion) => Presence::Unrecognized,
        Some(
            AnswerCode::Welcome
            | AnswerCode::WrongMember
            | AnswerCode::UnknownCaller
            | AnswerCode::OtherCertificate
            | AnswerCode::NotAllowed,
        ) => Presence::Member,
    })
}

/// Returns the answer to a handshake, if a member answers it.
fn call(
    address: &str,
    hello: &Hello,
    source: Option<&Source>,
    deadline: Instant,
) -> Option<AnswerCode> {
    let stream = dial(address.to_owned(), Patience::Until(deadline), &Stop::new()).ok()?;
    let mut connection = Arc::<Registry>::default().add(stream).ok()?;
    let pace = Pace::new(PROGRESS_TIMEOUT, PROGRESS_RATE_MIN);
    connection.secure(source, Side::Caller, pace, deadline).ok()?;
    let mut bytes = [0; ANSWER_SIZE];
    connection.write_all_by(&hello.encode(), deadline).ok()?;
    connection.read_exact_by(&mut bytes, deadline).ok()?;
    Answer::decode(&bytes).ok().map(|answer| answer.code)
}

/// Returns whether a member of another cluster than `cluster` runs at `address`. The arguments are
/// those of [`find_presence`].
pub fn runs_other_cluster(
    address: &str,
    (cluster, member): (ClusterId, MemberId),
    security: &Security,
    timeout: Duration,
) -> bool {
    let Ok(source) = security.open(Some((cluster, member))) else { return false };
    let hello = Hello { cluster, from: member, to: member, kind: StreamKind::Message };
    let answered = call(address, &hello, source.as_ref(), deadline_after(timeout));
    matches!(answered, Some(AnswerCode::ForeignCluster))
}
