//! The interface between a member and the network.

use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::MemberId;

use crate::TransportError;

/// Receives what a transport delivers. Called from the transport's threads, possibly from several
/// at once. An inbox may send from within a call. Only known peers are delivered.
pub trait Inbox: Send + Sync {
    /// Takes a message from `from`, unaltered.
    ///
    /// An inbox without room for the message may block in the call, as long as it returns soon once
    /// the member stops, since `stop` waits for it. Until then, the transport reads no more from
    /// that peer (the in-process hub: from any peer), and the peer's further messages wait in the
    /// peer's own bounded queue.
    fn message(&self, from: MemberId, message: Bytes);

    /// Handles a bulk stream that `from` opened with the given header. The call runs on a thread of
    /// its own and may take as long as the stream does; when it returns, the stream is closed. `Ok`
    /// accepts the stream, and counts only if all of it was read; an `Err` notifies the sender that
    /// the stream failed. When `stop` waits for a call, `source` fails, and the call should return
    /// soon. The same happens when the sender opens a newer stream, which is delivered once this
    /// call has returned.
    fn bulk(
        &self,
        from: MemberId,
        header: Bytes,
        source: &mut dyn BulkSource,
    ) -> Result<(), TransportError>;

    /// Reports that messages to `peer` are being lost: the connection broke or a queue overflowed.
    /// Called at most once per [`UNREACHABLE_INTERVAL`](crate::UNREACHABLE_INTERVAL) for one peer,
    /// however many are lost.
    fn unreachable(&self, peer: MemberId);

    /// Serves a request from an unknown peer, such as a join request; `Err` refuses it with a
    /// reason for people. Nothing is known of the sender but the request: its identity and its
    /// permission must follow from that. Request and response have at most
    /// [`CONTACT_SIZE_MAX`](crate::CONTACT_SIZE_MAX).
    ///
    /// The call runs on a thread of its own and may take seconds, to ask the cluster; at most
    /// [`CONTACT_COUNT_MAX`](crate::CONTACT_COUNT_MAX) run at the same time. It is the
    /// only call that `stop` does not wait for: it may end later, and then its response is lost.
    fn introduced(&self, _request: Bytes) -> Result<Bytes, String> {
        Err("this member does not accept requests of unknown peers".to_owned())
    }

    /// Takes the response to a request that [`Transport::introduce`] sent. `to` is the member that
    /// the request was meant for; the response may come from another one. May be called while
    /// `stop` runs or after it returned.
    fn answered(&self, _to: Option<MemberId>, _response: Bytes) {}
}

/// A peer and its address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerAddress {
    /// The peer.
    pub member: MemberId,
    /// The peer's address in the transport's own form: `host:port` over TCP, or several of them,
    /// separated by commas and tried in turn. Empty if unknown: then the peer may connect to this
    /// member, but not the other way round. The in-process hub needs none.
    pub address: String,
}

/// Carries messages from one member to its peers.
///
/// A member calls [`set_peers`](Self::set_peers), then [`start`](Self::start), and finally
/// [`stop`](Self::stop). A transport needs no other source of peers. It must carry messages of up
/// to [`MESSAGE_SIZE_MAX`](crate::MESSAGE_SIZE_MAX). The defaults of [`introduce`](Self::introduce)
/// and [`contact`](Self::contact) suffice only for a cluster whose members never change. Check an
/// implementation with [`conformance`](crate::conformance).
pub trait Transport: Send + Sync {
    /// Starts delivery into `inbox`. Called once.
    ///
    /// # Errors
    ///
    /// [`TransportError::Listen`] if the member's own address cannot be used,
    /// [`TransportError::AlreadyStarted`] or [`TransportError::Stopped`] if called a second time or
    /// after `stop`.
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError>;

    /// Queues `message` for `to` and returns at once. The message is lost if `to` is unknown,
    /// unreachable or slow: queues are bounded and drop their oldest message first. It is also lost
    /// if it is longer than the transport's limit, before `start`, and after `stop`.
    fn send(&self, to: MemberId, message: Bytes);

    /// Opens a bulk stream of at most `size_max` bytes to `to`. The header arrives first and whole,
    /// together with `size_max`: a receiver refuses the stream at once if that is more than it
    /// accepts, and later refuses every byte beyond it. An earlier stream to the same peer breaks.
    /// Blocks while connecting and while writing; use a thread of its own.
    ///
    /// # Errors
    ///
    /// [`TransportError::Unreachable`] if `to` cannot be reached now, or does not know this member;
    /// [`TransportError::ForeignCluster`] if it belongs to another cluster;
    /// [`TransportError::Bulk`] if the header is longer than a message may be;
    /// [`TransportError::Stopped`] before `start` and after `stop`.
    fn open_bulk(
        &self,
        to: MemberId,
        header: Bytes,
        size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError>;

    /// Replaces the set of peers that this member communicates with. May be called at any time.
    /// The first call comes before `start`.
    ///
    /// New peers are connected and accepted from now on. Connections to removed peers are closed,
    /// and their queued messages dropped. If an address has changed, the connections to the old one
    /// are closed, their queued messages are dropped, and the next connections go to the new
    /// address. Unchanged peers are not disturbed. The member itself is ignored if it is listed; of
    /// a member that is listed twice, the last address counts.
    ///
    /// Returns at once, and never fails: a failure for one peer does not affect the others, and is
    /// recorded and retried as if the connection had broken. Does nothing after `stop`.
    fn set_peers(&self, peers: &[PeerAddress]);

    /// Sends `request` to the member at `address`, even if the two members do not know each other,
    /// and passes the response to [`Inbox::answered`]. `to` is the member that the request is meant
    /// for, if known; a transport without addresses uses it to find the receiver.
    ///
    /// Returns at once. No response comes if the receiver refuses or does not respond within
    /// [`CONTACT_TIMEOUT`], or if [`CONTACT_COUNT_MAX`] requests of this member are
    /// already waiting. With a transport that does nothing here, members that do not know each
    /// other yet cannot find each other.
    ///
    /// [`CONTACT_TIMEOUT`]: crate::CONTACT_TIMEOUT
    /// [`CONTACT_COUNT_MAX`]: crate::CONTACT_COUNT_MAX
    fn introduce(&self, _to: Option<MemberId>, _address: &str, _request: Bytes) {}

    /// Sends `request` to [`Inbox::introduced`] of the member at `address`, whatever its cluster,
    /// and blocks for at most `timeout` until the response. A member joins its cluster with this
    /// call, and a repair finds running members with it.
    ///
    /// It must work before `start`, without peers, and without the ids of this transport: those of
    /// a joining member are placeholders. A member finds out whether the transport implements the
    /// method by a call with an empty address, which must fail at once.
    ///
    /// # Errors
    ///
    /// [`TransportError::AddressUnreachable`] if no member runs at `address`;
    /// [`TransportError::Refused`] with the reason of the inbox, or if the response is too long;
    /// [`TransportError::Busy`] if the member already handles
    /// [`CONTACT_COUNT_MAX`](crate::CONTACT_COUNT_MAX) requests; [`TransportError::AnswerLost`] if
    /// it stops before it responds; [`TransportError::TimedOut`];
    /// [`TransportError::InvalidConfig`] with the field `request` if that is longer than
    /// [`CONTACT_SIZE_MAX`](crate::CONTACT_SIZE_MAX). Only the default returns
    /// [`TransportError::ContactUnsupported`].
    fn contact(
        &self,
        _address: &str,
        _request: Bytes,
        _timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        Err(TransportError::ContactUnsupported)
    }

    /// Stops delivery and joins the transport's threads. After this returned, no `Inbox` call runs
    /// or starts, except [`Inbox::introduced`] and [`Inbox::answered`]; when called from within one
    /// of the other `Inbox` calls, it waits for none. Open bulk streams break. Further sends are
    /// dropped. Idempotent.
    fn stop(&self);
}

/// The writing end of a bulk stream. Dropping it without [`BulkSink::finish`] notifies the receiver
/// that the stream is incomplete. Writing more than the announced size fails.
pub trait BulkSink: Write + Send {
    /// Ends the stream and waits until the receiver has read and accepted all of it.
    ///
    /// # Errors
    ///
    /// [`TransportError::Bulk`] if the connection broke, or the receiver refused the stream or did
    /// not respond in time.
    fn finish(self: Box<Self>) -> Result<(), TransportError>;
}

/// The reading end of a bulk stream. `read` returns 0 only at the true end; a broken stream returns
/// an error.
pub trait BulkSource: Read + Send {}
