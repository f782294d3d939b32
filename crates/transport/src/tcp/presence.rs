//! Checks whether a member of a cluster runs at an address, without becoming its peer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_streams::Dialer;
use quorate_types::{ClusterId, MemberId};

use super::connection::{DialTimeout, SocketSet, dial};
use super::pace::WaitBudget;
use super::security::{Security, Side};
use super::tls::CertSource;
use super::tuning::{PROGRESS_RATE_MIN, PROGRESS_TIMEOUT};
use super::wire::{Hello, HelloReply, REPLY_SIZE, ReplyCode, StreamKind};
use crate::TransportError;
use crate::stop::StopFlag;
use crate::strangers::deadline_after;

/// The kind of program that runs at an address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Presence {
    /// No member of the cluster: nothing responds in time, or something else does, such as a member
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
/// Blocks for at most `timeout`, which an address without a reply uses up.
///
/// # Errors
///
/// [`TransportError::InvalidTls`] if a certificate, key or other TLS setting cannot be used.
pub fn find_presence(
    address: &str,
    ids: (ClusterId, MemberId),
    security: &Security,
    timeout: Duration,
) -> Result<Presence, TransportError> {
    find_presence_with(&Dialer::default(), address, ids, security, timeout)
}

/// Does what [`find_presence`] does, on connections of `dialer`. Applications must not use it.
///
/// # Errors
///
/// Those of [`find_presence`].
#[doc(hidden)]
pub fn find_presence_with(
    dialer: &Dialer,
    address: &str,
    (cluster, member): (ClusterId, MemberId),
    security: &Security,
    timeout: Duration,
) -> Result<Presence, TransportError> {
    let source = security.open(Some((cluster, member)))?;
    let deadline = deadline_after(timeout);
    // The hello names the same member as sender and receiver, which no real connection does. So
    // every member of the cluster responds to `WrongMember`, and no connection of a peer is
    // replaced.
    let hello = Hello { cluster, from: member, to: member, kind: StreamKind::Message };
    let result = call(dialer, address, &hello, source.as_ref(), deadline);
    // Without TLS, a member reveals at least that it is one.
    let result = match source {
        Some(_) => result.or_else(|| call(dialer, address, &hello, None, deadline)),
        None => result,
    };
    Ok(match result {
        None | Some(ReplyCode::ForeignCluster) => Presence::Absent,
        Some(ReplyCode::OtherSecurity | ReplyCode::UnsupportedVersion) => Presence::Unrecognized,
        Some(
            ReplyCode::Welcome
            | ReplyCode::WrongMember
            | ReplyCode::UnknownCaller
            | ReplyCode::OtherCertificate
            | ReplyCode::NotAllowed,
        ) => Presence::Member,
    })
}

/// Returns the reply to a handshake, if a member responds to it.
fn call(
    dialer: &Dialer,
    address: &str,
    hello: &Hello,
    source: Option<&CertSource>,
    deadline: Instant,
) -> Option<ReplyCode> {
    let stream =
        dial(dialer, address.to_owned(), DialTimeout::Until(deadline), &StopFlag::new()).ok()?;
    let mut connection = Arc::<SocketSet>::default().add(stream).ok()?;
    let pace = WaitBudget::new(PROGRESS_TIMEOUT, PROGRESS_RATE_MIN);
    connection.secure(source, Side::Caller, pace, deadline).ok()?;
    let mut bytes = [0; REPLY_SIZE];
    connection.write_all_by(&hello.encode(), deadline).ok()?;
    connection.read_exact_by(&mut bytes, deadline).ok()?;
    HelloReply::decode(&bytes).ok().map(|reply| reply.code)
}

/// Returns whether a member of another cluster than `cluster` runs at `address`. The arguments are
/// those of [`find_presence`].
pub fn runs_other_cluster(
    address: &str,
    ids: (ClusterId, MemberId),
    security: &Security,
    timeout: Duration,
) -> bool {
    runs_other_cluster_with(&Dialer::default(), address, ids, security, timeout)
}

/// Does what [`runs_other_cluster`] does, on a connection of `dialer`. Applications must not use
/// it.
#[doc(hidden)]
pub fn runs_other_cluster_with(
    dialer: &Dialer,
    address: &str,
    (cluster, member): (ClusterId, MemberId),
    security: &Security,
    timeout: Duration,
) -> bool {
    let Ok(source) = security.open(Some((cluster, member))) else { return false };
    let hello = Hello { cluster, from: member, to: member, kind: StreamKind::Message };
    let result = call(dialer, address, &hello, source.as_ref(), deadline_after(timeout));
    matches!(result, Some(ReplyCode::ForeignCluster))
}
