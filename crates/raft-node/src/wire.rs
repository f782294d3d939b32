//! Encoding of messages between members and of commands in log entries, with prost.
//!
//! Field numbers are fixed in `docs/wire_format.md`. Bytes from a peer are decoded in this module
//! only.

mod commands;
mod contact_request;
mod scan;

use bytes::Bytes;
use prost::Message as _;
use quorate_storage::{EntryKind, LogEntry};
use quorate_types::lineage::{Era, LineageRecord};
use quorate_types::{
    CommandId, LogIndex, LogPosition, LoggedCommand, MemberId, SnapshotPart, Term,
};
use raft::eraftpb;

pub(crate) use self::commands::{decode_commands, visit_commands};
pub(crate) use self::contact_request::{ContactMessage, MoveClaim, Seniority};
use self::scan::FieldScanner;
use crate::core::DiskRoom;

/// Every message between two members on the message channel.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PeerMessage {
    #[prost(oneof = "PeerBody", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 20, 21")]
    pub(crate) kind: Option<PeerBody>,
    /// The sender. Members of the first release do not set it.
    #[prost(message, optional, tag = "15")]
    pub(crate) sender: Option<Sender>,
}

/// What a member reports about itself with each message.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Sender {
    /// Its data folder.
    #[prost(fixed64, tag = "1")]
    pub(crate) data: u64,
    /// Its incarnation on that folder.
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) boot_id: u64,
    /// The newest command version that it supports.
    #[prost(uint32, tag = "4")]
    pub(crate) version: u32,
    /// The last membership change that it has applied.
    #[prost(uint64, tag = "5")]
    pub(crate) changed: u64,
    /// The last committed entry that belongs to an era. Release 0.1.2 uses the numbers 6 and 7.
    #[prost(message, optional, tag = "8")]
    pub(crate) tip: Option<Era>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum PeerBody {
    /// A message of the Raft algorithm.
    #[prost(message, tag = "1")]
    Raft(RaftMessage),
    /// Commands of the sender's callers, to be proposed by the leader.
    #[prost(message, tag = "2")]
    Commands(CommandBatch),
    /// Asks for an index up to which the sender must apply before it reads.
    #[prost(message, tag = "3")]
    ReadIndexRequest(ReadIndexRequest),
    /// The leader's response.
    #[prost(message, tag = "4")]
    ReadIndexResponse(ReadIndexResponse),
    /// Asks the leader to transfer its leadership.
    #[prost(message, tag = "5")]
    TransferLeader(TransferLeader),
    /// The current members, for a receiver that has not applied the newest membership change.
    #[prost(message, tag = "6")]
    Contacts(Contacts),
    /// Notifies the receiver that it must stop taking part.
    #[prost(message, tag = "7")]
    RemovalNotice(RemovalNotice),
    /// The part of the receiver's snapshot that the sender already has; also says that it can
    /// resume from there.
    #[prost(message, tag = "8")]
    ViewPart(ViewPart),
    /// Asks which part of the sender's snapshot the receiver has.
    #[prost(message, tag = "9")]
    ViewQuestion(ViewName),
    /// The leader's health report about the members.
    #[prost(message, tag = "10")]
    HealthReport(WireHealthReport),
    /// Asks the leader to contact all members now and to return a health report.
    #[prost(message, tag = "11")]
    HealthReportRequest(HealthReportRequest),
    /// What the sender uses; its response to a health report that has resources.
    #[prost(message, tag = "12")]
    Resources(WireResources),
    /// The sender's time of day; its response to a health report that has clocks.
    #[prost(message, tag = "13")]
    Clock(WireClock),
    /// Asks for a snapshot, because the sender's state is damaged.
    #[prost(message, tag = "14")]
    SnapshotRequest(SnapshotRequest),
    /// Responses to commands of the receiver, with the responses in place of the payloads.
    #[prost(message, tag = "20")]
    EarlyResponses(CommandBatch),
    /// The sender's history, for a receiver whose tip is no part of it.
    #[prost(message, tag = "21")]
    Lineage(LineageNotice),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LineageNotice {
    #[prost(message, optional, tag = "1")]
    pub(crate) lineage: Option<LineageRecord>,
    /// Whether a quorum follows the sender.
    #[prost(bool, tag = "2")]
    pub(crate) leads: bool,
}

/// A message of the Raft algorithm. Unlike the `raft` crate's own encoding, it is decoded by prost
/// only.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RaftMessage {
    #[prost(uint32, tag = "1")]
    pub(crate) kind: u32,
    #[prost(fixed64, tag = "2")]
    pub(crate) to: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) from: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) log_term: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) index: u64,
    #[prost(message, repeated, tag = "7")]
    pub(crate) entries: Vec<WireEntry>,
    #[prost(uint64, tag = "8")]
    pub(crate) commit: u64,
    #[prost(uint64, tag = "9")]
    pub(crate) commit_term: u64,
    #[prost(bool, tag = "10")]
    pub(crate) reject: bool,
    #[prost(uint64, tag = "11")]
    pub(crate) reject_hint: u64,
    #[prost(bytes = "bytes", tag = "12")]
    pub(crate) context: Bytes,
    #[prost(message, optional, tag = "13")]
    pub(crate) snapshot: Option<WireSnapshot>,
    /// The eras of an append, or the sender's record of the last era of a snapshot's receiver.
    #[prost(message, repeated, tag = "14")]
    pub(crate) eras: Vec<Era>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WireEntry {
    #[prost(uint32, tag = "1")]
    pub(crate) kind: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

/// The header of a snapshot; its content is sent as a bulk stream.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WireSnapshot {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) membership: Bytes,
    /// The part of the snapshot that is not sent because the receiver has it. Missing if the sender
    /// cannot resume snapshots.
    #[prost(message, optional, tag = "4")]
    pub(crate) after: Option<ViewPart>,
    /// Whether it responds to a [`SnapshotRequest`]. The sender need not be the leader then.
    #[prost(bool, tag = "5")]
    pub(crate) is_requested: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct SnapshotRequest {
    /// The last log entry that the snapshot must contain.
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
}

/// Identifies a snapshot of a member's state. It is unique among the snapshots that this member
/// sends while it leads in one term.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ViewName {
    /// A random number drawn each time that member is opened.
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    /// The number of the snapshot in that incarnation, counted from 1.
    #[prost(uint64, tag = "2")]
    pub(crate) number: u64,
    /// The last log entry in the snapshot.
    #[prost(uint64, tag = "3")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) index: u64,
}

/// The first blocks of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ViewPart {
    #[prost(message, optional, tag = "1")]
    pub(crate) name: Option<ViewName>,
    #[prost(uint64, tag = "2")]
    pub(crate) blocks: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) size: u64,
    #[prost(uint32, tag = "4")]
    pub(crate) digest: u32,
}

impl ViewPart {
    pub(crate) fn new(name: ViewName, part: SnapshotPart) -> Self {
        let SnapshotPart { blocks, size, digest } = part;
        Self { name: Some(name), blocks, size, digest }
    }

    pub(crate) fn part(&self) -> SnapshotPart {
        SnapshotPart { blocks: self.blocks, size: self.size, digest: self.digest }
    }
}

/// The payload of a log entry, and of forwarded commands.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommandBatch {
    #[prost(message, repeated, tag = "1")]
    pub(crate) commands: Vec<WireCommand>,
    /// The term of the member that forwards them; 0 in the log, and from releases up to 0.1.3.
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
}

impl CommandBatch {
    pub(crate) fn new(commands: Vec<WireCommand>) -> Self {
        Self { commands, term: 0 }
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WireCommand {
    #[prost(fixed64, tag = "1")]
    pub(crate) origin: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) sequence: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) floor: u64,
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) payload: Bytes,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(crate) struct ReadIndexRequest {
    /// A random number drawn each time the requester is opened, so that a response to an earlier
    /// incarnation is not mistaken for one to this incarnation.
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) id: u64,
    /// The term of the requester; 0 from earlier versions.
    #[prost(uint64, tag = "3")]
    pub(crate) term: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ReadIndexResponse {
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) id: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TransferLeader {
    #[prost(fixed64, tag = "1")]
    pub(crate) to: u64,
}

/// The current members, for a peer that has missed membership changes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Contacts {
    /// The last membership change that the sender has applied.
    #[prost(uint64, tag = "1")]
    pub(crate) changed: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) members: Vec<Contact>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Contact {
    #[prost(fixed64, tag = "1")]
    pub(crate) member: u64,
    #[prost(string, tag = "2")]
    pub(crate) address: String,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct RemovalNotice {
    /// The boot id of the receiver that is meant; later incarnations ignore the message.
    #[prost(fixed64, tag = "1")]
    pub(crate) boot_id: u64,
    /// 1 if the receiver was removed, 2 if its data were lost or are an older copy, 3 if it has
    /// committed more than its leader's log holds, 4 if it is a copy, 5 if its cluster is a second
    /// one.
    #[prost(uint32, tag = "2")]
    pub(crate) reason: u32,
    /// With reason 3: the last index of the leader's log.
    #[prost(uint64, tag = "3")]
    pub(crate) last: u64,
}

impl RemovalNotice {
    pub(crate) fn new(boot_id: u64, reason: u32) -> Self {
        Self { boot_id, reason, last: 0 }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct HealthReportRequest {}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct WireHealthReport {
    /// The last index of the leader's log.
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) members: Vec<WireMemberReport>,
    /// The last membership change that a quorum knows to be committed.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) known_change: Option<u64>,
    /// What the leader and the members that have responded use.
    #[prost(message, repeated, tag = "4")]
    pub(crate) resources: Vec<WireResources>,
    /// The times of day of the leader and of the members that have responded.
    #[prost(message, repeated, tag = "5")]
    pub(crate) clocks: Vec<WireClock>,
    /// The members that have responded without their data.
    #[prost(fixed64, repeated, tag = "6")]
    pub(crate) lost: Vec<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct WireClock {
    /// Only set by the leader.
    #[prost(fixed64, tag = "1")]
    pub(crate) member: u64,
    /// Microseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub(crate) time_us: u64,
    /// How long ago the clock showed that time; only set by the leader.
    #[prost(uint64, tag = "3")]
    pub(crate) age_us: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct WireResources {
    /// Only set by the leader.
    #[prost(fixed64, tag = "1")]
    pub(crate) member: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) applied: u64,
    /// In bytes.
    #[prost(uint64, tag = "3")]
    pub(crate) disk: u64,
    #[prost(uint64, optional, tag = "4")]
    pub(crate) memory: Option<u64>,
    /// In microseconds; only set by the leader.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) round_trip: Option<u64>,
    #[prost(message, optional, tag = "6")]
    pub(crate) room: Option<DiskRoom>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct WireMemberReport {
    #[prost(fixed64, tag = "1")]
    pub(crate) member: u64,
    /// The last index up to which it has the leader's log durably.
    #[prost(uint64, tag = "2")]
    pub(crate) matched: u64,
    /// How long the leader has received nothing from it, in milliseconds.
    #[prost(uint64, tag = "3")]
    pub(crate) silent: u64,
    /// The newest command version that it supports.
    #[prost(uint32, tag = "4")]
    pub(crate) version: u32,
}

impl PeerMessage {
    /// Decodes a message; the error says what is wrong with the bytes.
    pub(crate) fn from_bytes(bytes: Bytes) -> Result<(PeerBody, Option<Sender>), String> {
        check_part_count(&bytes)?;
        let message = Self::decode(bytes).map_err(|e| e.to_string())?;
        let kind = message.kind.ok_or_else(|| "unknown message kind".to_owned())?;
        Ok((kind, message.sender))
    }
}

impl PeerBody {
    /// Encodes the body as a [`PeerMessage`] from `sender`.
    pub(crate) fn into_bytes(self, sender: Option<Sender>) -> Bytes {
        PeerMessage { kind: Some(self), sender }.encode_to_vec().into()
    }
}

impl WireCommand {
    pub(crate) fn new(command: LoggedCommand) -> Self {
        let LoggedCommand { id, floor, payload } = command;
        Self {
            origin: id.origin.get(),
            incarnation: id.incarnation,
            sequence: id.sequence,
            floor,
            payload,
        }
    }

    /// Returns the id of the command if it came from `origin`.
    pub(crate) fn id_from(&self, origin: MemberId) -> CommandId {
        CommandId { origin, incarnation: self.incarnation, sequence: self.sequence }
    }

    /// Returns the bytes that this command adds to an entry, within a few bytes.
    pub(crate) fn size(&self) -> usize {
        self.payload.len() + COMMAND_OVERHEAD
    }
}

/// Rejects a message with so many parts that they would take far more memory than the message.
fn check_part_count(message: &[u8]) -> Result<(), String> {
    let mut count = 0;
    for kind in FieldScanner::of(message) {
        let (number, body) = kind?;
        for part in FieldScanner::of(body) {
            let (_, part) = part?;
            count += if number == LINEAGE_FIELD {
                FieldScanner::of(part).take(PARTS_MAX).count()
            } else {
                0
            } + 1;
            if count > PARTS_MAX {
                return Err(format!("message with more than {PARTS_MAX} parts"));
            }
        }
    }
    Ok(())
}

/// Converts an entry to the log store's type.
pub(crate) fn to_log_entry(entry: &eraftpb::Entry) -> LogEntry {
    let kind = match entry.get_entry_type() {
        eraftpb::EntryType::EntryNormal => EntryKind::Normal,
        eraftpb::EntryType::EntryConfChange | eraftpb::EntryType::EntryConfChangeV2 => {
            EntryKind::Membership
        }
    };
    LogEntry {
        position: LogPosition::new(Term::new(entry.term), LogIndex::new(entry.index)),
        kind,
        data: entry.data.clone(),
    }
}

/// Converts an entry to the `raft` crate's type. Membership entries always become `ConfChangeV2`.
pub(crate) fn from_log_entry(entry: &LogEntry) -> eraftpb::Entry {
    let mut raft = eraftpb::Entry::default();
    raft.set_entry_type(match entry.kind {
        EntryKind::Normal => eraftpb::EntryType::EntryNormal,
        EntryKind::Membership => eraftpb::EntryType::EntryConfChangeV2,
    });
    raft.term = entry.position.term.get();
    raft.index = entry.position.index.get();
    raft.data = entry.data.clone();
    raft
}

/// The greatest valid term or log index, so that incrementing one never overflows.
pub(crate) const NUMBER_MAX: u64 = 1 << 62;

/// The most entries or commands in one message. In a message of many parts, which has at most a
/// megabyte, each part takes at least twenty bytes on the wire and less than a hundred in memory.
const PARTS_MAX: usize = 1 << 17;

/// The only body whose list is in a further message.
const LINEAGE_FIELD: usize = 21;

/// Field keys, lengths, the origin and three numbers of usual size.
const COMMAND_OVERHEAD: usize = 40;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_survive_encoding() {
        let id = CommandId { origin: MemberId::new(7), incarnation: 2, sequence: 300 };
        let command = LoggedCommand { id, floor: 299, payload: Bytes::from_static(b"put") };
        let batch = CommandBatch::new(vec![WireCommand::new(command.clone())]);
        assert_eq!(decode_commands(&batch.encode_to_vec().into()), Ok(vec![command]));
    }

    #[test]
    fn invalid_bytes_are_rejected() {
        assert!(PeerMessage::from_bytes(Bytes::new()).is_err());
        assert!(PeerMessage::from_bytes(Bytes::from_static(&[0xff; 9])).is_err());
        assert!(decode_commands(&Bytes::from_static(&[0x0a, 0x00])).is_err());
    }

    #[test]
    fn a_message_with_too_many_parts_is_rejected_before_decoding() {
        let parts = [0x3a, 0x00].repeat(PARTS_MAX + 1);
        let mut message = vec![0x0a];
        prost::encode_length_delimiter(parts.len(), &mut message).expect("room");
        message.extend(parts);
        let refused = PeerMessage::from_bytes(message.into()).expect_err("too many");
        assert!(refused.contains("parts"), "{refused}");
    }

    #[test]
    fn snapshot_part_encoding_is_fixed() {
        let name = ViewName { incarnation: 2, number: 1, term: 3, index: 9 };
        let part = ViewPart::new(name, SnapshotPart::default());
        assert_eq!(
            PeerBody::ViewPart(part).into_bytes(None)[..],
            [0x42, 10, 10, 8, 8, 2, 16, 1, 24, 3, 32, 9]
        );
    }

    #[test]
    fn command_encoding_is_fixed() {
        let id = CommandId { origin: MemberId::new(1), incarnation: 2, sequence: 3 };
        let command = LoggedCommand { id, floor: 3, payload: Bytes::from_static(b"x") };
        let batch = CommandBatch::new(vec![WireCommand::new(command)]);
        assert_eq!(
            batch.encode_to_vec(),
            [10, 18, 9, 1, 0, 0, 0, 0, 0, 0, 0, 16, 2, 24, 3, 32, 3, 42, 1, b'x']
        );
    }
}
