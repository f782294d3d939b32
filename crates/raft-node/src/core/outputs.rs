//! Inputs and outputs of the core.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_storage::{LogBatch, LogEntry};
use quorate_transport::PeerAddress;
pub use quorate_types::errors::ProposeError;
pub use quorate_types::status::{Counters, Probe, Role};
use quorate_types::{CommandId, Instant, LogIndex, LogPosition, MemberId, SnapshotPart};

use crate::core::elections::role_change::RoleChange;
use crate::membership::Membership;
use crate::membership::target::TargetMembership;

/// An input of the core. `T` is the driver's ticket for a caller, `R` a response of the state
/// machine.
#[derive(Debug)]
pub enum Input<T, R> {
    /// A message from a peer arrived on the message channel.
    Message {
        /// The sender, as authenticated by the transport.
        from: MemberId,
        /// The received bytes.
        message: Bytes,
    },
    /// A caller of this member proposes a command. It gets one response, in [`Outputs::responses`].
    Propose {
        /// Returned with the response.
        ticket: T,
        /// The command.
        payload: Bytes,
        /// The caller's deadline.
        deadline: Instant,
    },
    /// A caller of this member requests a linearizable read. It gets one response, in
    /// [`Outputs::responses`] or [`Outputs::readable`].
    Read {
        /// Returned with the response.
        ticket: T,
        /// The caller's deadline.
        deadline: Instant,
        /// Whether a leader with a valid leader lease may serve the read without asking its
        /// followers.
        by_clock: bool,
    },
    /// The log contains every append up to and including this number, durably where requested.
    Appended {
        /// From [`Append::number`].
        number: u64,
    },
    /// Entries were applied.
    Applied {
        /// The position of the last one.
        position: LogPosition,
        /// The responses to the commands that were applied just now.
        responses: Vec<(CommandId, R)>,
        /// The new cluster members, if the entries changed them.
        target: Option<Arc<TargetMembership>>,
    },
    /// The state is durable up to a position.
    Flushed {
        /// From [`Outputs::flush`].
        position: LogPosition,
    },
    /// The next flush writes about this many bytes, however little changed: from now on the core
    /// orders one only when the log has grown as much. Zero, as at first, has no effect.
    FlushSize {
        /// The size in bytes.
        size: u64,
    },
    /// Entries were fetched from the log.
    Fetched {
        /// From [`Fetch::id`].
        id: u64,
        /// The entries; empty if the log no longer contains them.
        entries: Vec<LogEntry>,
    },
    /// A snapshot for a peer was opened.
    SnapshotOpened {
        /// The peer.
        to: MemberId,
        /// The last entry that it contains.
        position: LogPosition,
        /// The encoded membership at that position; empty if none was applied.
        membership: Bytes,
    },
    /// The stream of a snapshot for a peer has ended.
    SnapshotSent {
        /// The peer.
        to: MemberId,
        /// How it ended.
        end: SnapshotEnd,
    },
    /// A peer offers a snapshot. It gets one response, in [`Outputs::offers`].
    SnapshotOffered {
        /// The driver's id for the offer.
        id: u64,
        /// The sender.
        from: MemberId,
        /// The header, which precedes the content.
        head: Bytes,
    },
    /// The stream of an accepted snapshot broke before its end.
    SnapshotBroken {
        /// The driver's id for the received part, unique among all parts and snapshots.
        id: u64,
        /// The sender.
        from: MemberId,
        /// How much was received. A part without blocks is not worth keeping.
        part: SnapshotPart,
    },
    /// A peer's snapshot was received completely; the current state is unchanged.
    SnapshotStaged {
        /// The driver's id for it, unique among all parts and snapshots.
        id: u64,
        /// The sender.
        from: MemberId,
        /// The header that came with it, or with the last part of it.
        head: Bytes,
        /// The last entry that it contains.
        position: LogPosition,
    },
    /// A staged snapshot has replaced the state, durably.
    Installed {
        /// The last entry that it contains.
        position: LogPosition,
        /// The cluster members recorded in the new state.
        target: Option<Arc<TargetMembership>>,
        /// The commands of [`Install::awaited`] that the new state has applied.
        applied: Vec<CommandId>,
    },
    /// A peer responded to a contact request.
    ContactResponse {
        /// From [`OutboundContact::to`].
        to: Option<MemberId>,
        /// The received bytes.
        response: Bytes,
    },
    /// Messages to a peer are being lost.
    Unreachable {
        /// The peer.
        peer: MemberId,
    },
    /// Transfer leadership to a member; nothing happens if that is impossible.
    TransferLeader {
        /// The next leader.
        to: MemberId,
    },
}

/// The actions that the driver must carry out, in the order of the fields.
#[derive(Debug)]
pub struct Outputs<T, R> {
    /// Connect to exactly these peers from now on. Until this is first set, the configured peers
    /// are used.
    pub peers: Option<Vec<PeerAddress>>,
    /// Send at once, in order.
    pub messages: Vec<Outbound>,
    /// Send to peers that may not know this member. Responses are reported by
    /// [`Input::ContactResponse`].
    pub contact_requests: Vec<OutboundContact>,
    /// Write to the log, in order. Each append is reported by [`Input::Appended`]; several may
    /// share a sync.
    pub appends: Vec<Append>,
    /// Apply to the state machine, in order with `install`. Reported by [`Input::Applied`].
    pub apply: Vec<LogEntry>,
    /// Replace the state, after all entries handed out earlier are applied. Reported by
    /// [`Input::Installed`].
    pub install: Option<Install>,
    /// Replies to snapshots that peers have offered, by offer id.
    pub offers: Vec<(u64, OfferReply)>,
    /// Discard these staged snapshots and parts; they are obsolete.
    pub discard: Vec<u64>,
    /// Read entries from the log. Each fetch is reported by [`Input::Fetched`].
    pub fetches: Vec<Fetch>,
    /// Open, send or close snapshots for peers.
    pub snapshots: Vec<SnapshotOrder>,
    /// Make the state durable up to this position. Reported by [`Input::Flushed`].
    pub flush: Option<LogPosition>,
    /// Purge the log up to and including this position, after `appends`.
    pub purge: Option<LogPosition>,
    /// Responses to callers of [`Input::Propose`], and failures of [`Input::Read`].
    pub responses: Vec<(T, Result<R, ProposeError>)>,
    /// Reads that may be served now from this member's applied state.
    pub readable: Vec<T>,
    /// Changes of this member's role or leader, for observers.
    pub role_changes: Vec<RoleChange>,
    /// Memberships that have taken effect, each with the index of its log entry, for observers.
    pub memberships: Vec<(LogIndex, Membership)>,
    /// Round-trip times of heartbeats by peer, for observers.
    pub round_trips: Vec<(MemberId, Duration)>,
    /// When to poll again if there is no input before.
    pub deadline: Option<Instant>,
}

impl<T, R> Default for Outputs<T, R> {
    fn default() -> Self {
        Self {
            peers: None,
            messages: Vec::new(),
            contact_requests: Vec::new(),
            appends: Vec::new(),
            apply: Vec::new(),
            install: None,
            offers: Vec::new(),
            discard: Vec::new(),
            fetches: Vec::new(),
            snapshots: Vec::new(),
            flush: None,
            purge: None,
            responses: Vec::new(),
            readable: Vec::new(),
            role_changes: Vec::new(),
            memberships: Vec::new(),
            round_trips: Vec::new(),
            deadline: None,
        }
    }
}

/// A contact request: a message to a peer that may not know this member; see
/// `Transport::introduce`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutboundContact {
    /// The intended receiver, if known.
    pub to: Option<MemberId>,
    /// The receiver's address in the transport's format.
    pub address: String,
    /// The encoded request.
    pub request: Bytes,
}

/// A message to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outbound {
    /// The receiver.
    pub to: MemberId,
    /// The encoded message.
    pub message: Bytes,
}

/// A write to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// Increases with every append.
    pub number: u64,
    /// The data to write; may be empty.
    pub batch: LogBatch,
    /// Whether it must be durable before it is reported.
    pub sync: bool,
    /// Messages to send once this append and all before it are durable.
    pub then_send: Vec<Outbound>,
}

/// A staged snapshot that is to replace the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Install {
    /// From [`Input::SnapshotStaged`].
    pub id: u64,
    /// The last entry that it contains.
    pub position: LogPosition,
    /// Commands with callers that wait for a response. Those that the snapshot has already applied
    /// are reported in [`Input::Installed`]. They will never be applied on this member, so their
    /// callers get no other response.
    pub awaited: Vec<CommandId>,
}

/// The reply to a snapshot that a peer offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfferReply {
    /// Reject it; it is not needed.
    Refuse,
    /// Receive it from its beginning. Ends with [`Input::SnapshotStaged`] or
    /// [`Input::SnapshotBroken`].
    Begin,
    /// Resume after the part received earlier; ends in the same ways.
    GoOn {
        /// From [`Input::SnapshotBroken`].
        id: u64,
    },
}

/// How a snapshot stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotEnd {
    /// The peer has received all of it. The snapshot is closed.
    Delivered,
    /// The stream broke, or the peer rejected it. The snapshot is still open.
    Broken,
    /// The snapshot cannot be resumed at the requested position. It is still open.
    Useless,
}

/// Entries to read from the log store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// Identifies the request.
    pub id: u64,
    /// The first entry to read.
    pub first: LogIndex,
    /// The index after the last entry to read.
    pub end: LogIndex,
    /// The limit on payload bytes. At least one entry is read.
    pub bytes_max: u64,
}

/// An action on a snapshot for a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotOrder {
    /// Open a consistent snapshot of the applied state. Reported by [`Input::SnapshotOpened`].
    Open {
        /// The peer.
        to: MemberId,
    },
    /// Send the open snapshot as a bulk stream. Reported by [`Input::SnapshotSent`].
    Send {
        /// The peer.
        to: MemberId,
        /// The header of the stream.
        head: Bytes,
        /// The part that the peer already has and that is not sent again.
        after: SnapshotPart,
    },
    /// Close the snapshot; it is no longer needed. If it is being sent, the stream ends soon and is
    /// reported as usual.
    Close {
        /// The peer.
        to: MemberId,
    },
}
