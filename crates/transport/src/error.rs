//! Errors of communication between members.

use std::io;
use std::sync::Arc;

use quorate_types::{ClusterId, MemberId};
use thiserror::Error;

/// A failure of the network, or of what a peer sent.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The transport cannot listen on the member's own address.
    #[error("cannot listen on {address}: {cause}")]
    Listen {
        /// The address, as configured.
        address: String,
        /// The error of the operating system.
        cause: Arc<io::Error>,
    },
    /// The peer cannot be reached now.
    #[error("member {peer} is unreachable{}", because(cause))]
    Unreachable {
        /// The peer.
        peer: MemberId,
        /// The error of the operating system, if there was one.
        cause: Option<Arc<io::Error>>,
    },
    /// A bulk stream broke before its end, or the receiver refused it.
    #[error("bulk stream with member {peer} failed: {detail}")]
    Bulk {
        /// The peer.
        peer: MemberId,
        /// What happened.
        detail: String,
    },
    /// A peer sent bytes that are not a valid frame: wrong magic, version, checksum or length.
    #[error("malformed frame from {peer}: {detail}")]
    MalformedFrame {
        /// The sender: an address, or a member if known.
        peer: String,
        /// The expected and the found value.
        detail: String,
    },
    /// This member connected to a member of another cluster, or the other way round.
    #[error(
        "{peer} belongs to {}, expected cluster {expected}: check that both have the same initial \
         members, addresses and token",
        name(*found)
    )]
    ForeignCluster {
        /// The other side: a member if this one connected, else an address.
        peer: String,
        /// This member's cluster.
        expected: ClusterId,
        /// The other side's cluster; `None` if this member connected, since a cluster's id is not
        /// disclosed to unknown peers.
        found: Option<ClusterId>,
    },
    /// This member closed the connection because TLS does not prove the other member's identity.
    #[error("{peer} was refused: {fault}{}", because(cause))]
    Untrusted {
        /// The other member: its id if this member connected or knows it, else an address.
        peer: String,
        /// What is wrong.
        fault: TlsFault,
        /// The error of the TLS library, if that refused the connection.
        cause: Option<Arc<io::Error>>,
    },
    /// Another member closed the connection because TLS does not prove this member's identity.
    #[error("{peer} refuses this member: {fault}{}", because(cause))]
    Distrusted {
        /// The other member: its id, or the address that this member connected to.
        peer: String,
        /// What is wrong from the other member's point of view.
        fault: TlsFault,
        /// The error of the TLS library, if that refused the connection.
        cause: Option<Arc<io::Error>>,
    },
    /// A certificate, key or other TLS setting cannot be used.
    #[error("cannot use {what} for TLS: {detail}")]
    InvalidTls {
        /// A file, or the setting's name.
        what: String,
        /// What is wrong with it.
        detail: String,
    },
    /// A request to an unknown member could not be sent.
    #[error("cannot connect to {address}: {cause}")]
    AddressUnreachable {
        /// The address, as given.
        address: String,
        /// The error of the operating system or the hub.
        cause: Arc<io::Error>,
    },
    /// The request was sent, and the other member closed the connection before it responded.
    #[error("lost the connection to {address} before its answer: {cause}")]
    AnswerLost {
        /// The address, as given.
        address: String,
        /// The error of the operating system or the hub.
        cause: Arc<io::Error>,
    },
    /// The request took longer than its timeout.
    #[error("{address} did not answer in time")]
    TimedOut {
        /// The address, as given.
        address: String,
    },
    /// The other member already handles the most requests of unknown peers that it allows.
    #[error("{address} is handling too many requests: retry later")]
    Busy {
        /// The address, as given.
        address: String,
    },
    /// The other member refused the request.
    #[error("{address} refused: {reason}")]
    Refused {
        /// The address, as given.
        address: String,
        /// The reason, for people.
        reason: String,
    },
    /// The other member speaks a version without requests of unknown peers.
    #[error("{address} uses protocol version {found}, which does not support this request")]
    UnsupportedVersion {
        /// The address, as given.
        address: String,
        /// The version that the other member speaks.
        found: u16,
    },
    /// A setting is outside its range.
    #[error("invalid {field}: found {found}, expected {expected}")]
    InvalidConfig {
        /// The field, as spelled in the configuration.
        field: &'static str,
        /// Its value.
        found: String,
        /// What is allowed.
        expected: &'static str,
    },
    /// `start` was called a second time.
    #[error("the transport is already started")]
    AlreadyStarted,
    /// The transport was stopped.
    #[error("the transport is stopped")]
    Stopped,
    /// The transport does not implement [`Transport::contact`](crate::Transport::contact).
    #[error("the transport does not implement `Transport::contact`")]
    ContactUnsupported,
}

/// Returns the cause as the end of a message, if there is one.
fn because(cause: &Option<Arc<io::Error>>) -> String {
    cause.as_ref().map_or_else(String::new, |cause| format!(": {cause}"))
}

/// Why TLS keeps two members from connecting. Each text is true from both sides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Error)]
#[non_exhaustive]
pub enum TlsFault {
    /// The certificate is not signed by an authority that the refusing member trusts.
    #[error(
        "no trusted authority has signed the certificate, or the shared secrets differ, often by \
         a trailing newline"
    )]
    UnknownAuthority,
    /// The certificate has expired.
    #[error("the certificate has expired")]
    Expired,
    /// The certificate is not valid yet, or a clock is wrong.
    #[error("the certificate is not valid yet")]
    NotYetValid,
    /// The certificate has expired or is not valid yet; the other member does not report which.
    #[error("the certificate is not valid at this time")]
    OutOfDate,
    /// No certificate was presented.
    #[error("no certificate was presented")]
    NoCertificate,
    /// The certificate is on the revocation list.
    #[error("the certificate was revoked")]
    Revoked,
    /// The certificate does not allow this use: members need one that is valid for servers and
    /// clients alike.
    #[error("the certificate is not valid for both servers and clients")]
    WrongUsage,
    /// The certificate contains neither the member's name nor the host of its address.
    #[error("the certificate belongs to another member")]
    OtherMember,
    /// The certificate names members, but none of this cluster.
    #[error("the certificate is for another cluster")]
    OtherCluster,
    /// The certificate contains none of the allowed names.
    #[error("the certificate has none of the allowed names")]
    NotAllowed,
    /// The certificate cannot be parsed, its signature is wrong, or it needs an unsupported
    /// extension.
    #[error("the certificate is invalid or not supported")]
    InvalidCertificate,
    /// The listening member requires TLS, and the connecting member does not use it.
    #[error("the connecting member does not use TLS, but the listening member requires it")]
    PlaintextCaller,
    /// The connecting member uses TLS, and the listening member does not.
    #[error("the connecting member uses TLS, but the listening member does not")]
    PlaintextListener,
    /// The TLS protocol was violated, or data was altered in transit.
    #[error("the TLS protocol was violated")]
    Broken,
}

impl TlsFault {
    /// Returns `false`: a certificate, a setting or a clock must be corrected first.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: a refused connection carries no request.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

impl TransportError {
    /// Returns whether the same call may succeed later.
    pub fn is_retryable(&self) -> bool {
        let away = matches!(self, Self::Unreachable { .. } | Self::AddressUnreachable { .. });
        away || matches!(self, Self::Busy { .. }) || self.is_outcome_unknown()
    }

    /// Returns whether the bytes may have arrived in spite of the error.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::Bulk { .. } | Self::AnswerLost { .. } | Self::TimedOut { .. })
    }
}

fn name(cluster: Option<ClusterId>) -> String {
    cluster.map_or_else(|| "another cluster".to_owned(), |cluster| format!("cluster {cluster}"))
}
