//! Peer messages as described in `docs/wire_format.md`, encoded and decoded without the crate's own
//! types, so that tests can send any value.
//!
//! All numbers are 64 bits wide; small values are encoded the same way.

use bytes::Bytes;
use prost::Message as _;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PeerMessage {
    #[prost(oneof = "PeerBody", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 20, 21")]
    pub(crate) kind: Option<PeerBody>,
    #[prost(message, optional, tag = "15")]
    pub(crate) sender: Option<Sender>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Sender {
    #[prost(fixed64, tag = "1")]
    pub(crate) data: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) boot_id: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) version: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) changed: u64,
    #[prost(bytes = "bytes", tag = "8")]
    pub(crate) tip: Bytes,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum PeerBody {
    #[prost(message, tag = "1")]
    Raft(RaftMessage),
    #[prost(message, tag = "2")]
    Commands(CommandBatch),
    #[prost(message, tag = "3")]
    ReadIndexRequest(ReadIndexRequest),
    #[prost(message, tag = "4")]
    ReadIndexResponse(ReadIndexResponse),
    #[prost(message, tag = "5")]
    TransferLeader(TransferLeader),
    #[prost(message, tag = "6")]
    Contacts(Contacts),
    #[prost(message, tag = "7")]
    RemovalNotice(RemovalNotice),
    #[prost(message, tag = "8")]
    ViewPart(ViewPart),
    #[prost(message, tag = "9")]
    ViewQuestion(ViewName),
    #[prost(message, tag = "10")]
    HealthReport(HealthReport),
    #[prost(message, tag = "11")]
    HealthReportRequest(HealthReportRequest),
    /// Not taken apart: no test changes its fields.
    #[prost(bytes = "bytes", tag = "12")]
    Resources(Bytes),
    /// Not taken apart either.
    #[prost(bytes = "bytes", tag = "13")]
    Clock(Bytes),
    #[prost(message, tag = "14")]
    SnapshotRequest(SnapshotRequest),
    #[prost(message, tag = "20")]
    EarlyResponses(CommandBatch),
    #[prost(bytes = "bytes", tag = "21")]
    Lineage(Bytes),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SnapshotRequest {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HealthReportRequest {}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Contacts {
    #[prost(uint64, tag = "1")]
    pub(crate) changed: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) members: Vec<Contact>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Contact {
    #[prost(fixed64, tag = "1")]
    pub(crate) member: u64,
    #[prost(string, tag = "2")]
    pub(crate) address: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RemovalNotice {
    #[prost(fixed64, tag = "1")]
    pub(crate) boot_id: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) reason: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) last: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HealthReport {
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) members: Vec<MemberReport>,
    #[prost(uint64, optional, tag = "3")]
    pub(crate) known_change: Option<u64>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(crate) resources: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub(crate) clocks: Vec<Bytes>,
    #[prost(fixed64, repeated, tag = "6")]
    pub(crate) lost: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct MemberReport {
    #[prost(fixed64, tag = "1")]
    pub(crate) member: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) matched: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) silent: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) version: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RaftMessage {
    #[prost(uint64, tag = "1")]
    pub(crate) kind: u64,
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
    pub(crate) entries: Vec<Entry>,
    #[prost(uint64, tag = "8")]
    pub(crate) commit: u64,
    #[prost(uint64, tag = "9")]
    pub(crate) commit_term: u64,
    #[prost(uint64, tag = "10")]
    pub(crate) reject: u64,
    #[prost(uint64, tag = "11")]
    pub(crate) reject_hint: u64,
    #[prost(bytes = "bytes", tag = "12")]
    pub(crate) context: Bytes,
    #[prost(message, optional, tag = "13")]
    pub(crate) snapshot: Option<Snapshot>,
    #[prost(bytes = "bytes", repeated, tag = "14")]
    pub(crate) eras: Vec<Bytes>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) kind: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Snapshot {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) membership: Bytes,
    #[prost(message, optional, tag = "4")]
    pub(crate) after: Option<ViewPart>,
    #[prost(uint64, tag = "5")]
    pub(crate) is_requested: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ViewName {
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) number: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) index: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ViewPart {
    #[prost(message, optional, tag = "1")]
    pub(crate) name: Option<ViewName>,
    #[prost(uint64, tag = "2")]
    pub(crate) blocks: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) size: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) digest: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommandBatch {
    #[prost(message, repeated, tag = "1")]
    pub(crate) commands: Vec<Command>,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Command {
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

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReadIndexRequest {
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) id: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) term: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReadIndexResponse {
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) id: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TransferLeader {
    #[prost(fixed64, tag = "1")]
    pub(crate) to: u64,
}

impl PeerBody {
    pub(crate) fn into_bytes(self) -> Bytes {
        PeerMessage { kind: Some(self), sender: None }.encode_to_vec().into()
    }

    /// Decodes a member's message, and checks that it contains no unknown field.
    pub(crate) fn from_member(bytes: &Bytes) -> Self {
        let message = PeerMessage::decode(bytes.clone()).expect("members send what is described");
        assert_eq!(message.encode_to_vec(), *bytes, "a field is missing in the description");
        message.kind.expect("members send what is described")
    }

    /// Replaces sender and receiver wherever the message names them.
    pub(crate) fn readdress(&mut self, from: u64, to: u64) {
        match self {
            Self::Raft(message) => (message.from, message.to) = (from, to),
            Self::Commands(batch) => {
                batch.commands.iter_mut().for_each(|command| command.origin = from);
            }
            Self::EarlyResponses(batch) => {
                batch.commands.iter_mut().for_each(|command| command.origin = to);
            }
            Self::ReadIndexRequest(_)
            | Self::ReadIndexResponse(_)
            | Self::TransferLeader(_)
            | Self::Contacts(_)
            | Self::RemovalNotice(_)
            | Self::HealthReport(_)
            | Self::HealthReportRequest(_)
            | Self::Resources(_)
            | Self::Clock(_)
            | Self::SnapshotRequest(_)
            | Self::Lineage(_)
            | Self::ViewPart(_)
            | Self::ViewQuestion(_) => {}
        }
    }

    /// Returns every number in the message, in the order of the fields.
    pub(crate) fn numbers(&mut self) -> Vec<&mut u64> {
        match self {
            Self::Raft(message) => message.numbers(),
            Self::Commands(batch) | Self::EarlyResponses(batch) => {
                batch.commands.iter_mut().flat_map(Command::numbers).collect()
            }
            Self::ReadIndexRequest(request) => {
                vec![&mut request.incarnation, &mut request.id, &mut request.term]
            }
            Self::ReadIndexResponse(response) => {
                vec![&mut response.incarnation, &mut response.id, &mut response.index]
            }
            Self::TransferLeader(transfer) => vec![&mut transfer.to],
            Self::ViewPart(part) => part.numbers(),
            Self::ViewQuestion(name) => name.numbers().into(),
            Self::Contacts(contacts) => {
                let members = contacts.members.iter_mut().map(|contact| &mut contact.member);
                members.chain([&mut contacts.changed]).collect()
            }
            Self::RemovalNotice(notice) => {
                vec![&mut notice.boot_id, &mut notice.reason, &mut notice.last]
            }
            Self::HealthReport(report) => {
                let members = report.members.iter_mut();
                members.flat_map(|it| [&mut it.member, &mut it.matched, &mut it.silent]).collect()
            }
            Self::SnapshotRequest(request) => vec![&mut request.index],
            Self::HealthReportRequest(_)
            | Self::Resources(_)
            | Self::Lineage(_)
            | Self::Clock(_) => Vec::new(),
        }
    }
}

impl RaftMessage {
    fn numbers(&mut self) -> Vec<&mut u64> {
        let mut numbers = vec![
            &mut self.kind,
            &mut self.to,
            &mut self.from,
            &mut self.term,
            &mut self.log_term,
            &mut self.index,
            &mut self.commit,
            &mut self.commit_term,
            &mut self.reject,
            &mut self.reject_hint,
        ];
        for entry in &mut self.entries {
            numbers.extend([&mut entry.kind, &mut entry.term, &mut entry.index]);
        }
        if let Some(snapshot) = &mut self.snapshot {
            numbers.extend([&mut snapshot.term, &mut snapshot.index]);
            numbers.extend(snapshot.after.iter_mut().flat_map(ViewPart::numbers));
        }
        numbers
    }
}

impl ViewName {
    fn numbers(&mut self) -> [&mut u64; 4] {
        [&mut self.incarnation, &mut self.number, &mut self.term, &mut self.index]
    }
}

impl ViewPart {
    fn numbers(&mut self) -> Vec<&mut u64> {
        let name = self.name.iter_mut().flat_map(ViewName::numbers);
        name.chain([&mut self.blocks, &mut self.size, &mut self.digest]).collect()
    }
}

impl Command {
    fn numbers(&mut self) -> [&mut u64; 4] {
        [&mut self.origin, &mut self.incarnation, &mut self.sequence, &mut self.floor]
    }
}
