//! The format of a report; see `docs/wire_format.md`.
//!
//! The message has a field for each flag. Decoding ignores a flag that cannot hold beside the
//! others, such as a leader of a member that does not run.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::generation::Generation;
use quorate_types::lineage::Era;

use super::verdict::Verdict;
use super::{
    ArchiveAbility, DataState, DiskHealth, KnownMember, LeaderContact, MemberActivity,
    NewerReplica, Report, RestoreStage, Work,
};
use crate::deadlines::StopProgress;
use crate::note::NotedAddress;

#[derive(Clone, PartialEq, prost::Message)]
struct ReportMessage {
    #[prost(fixed64, tag = "1")]
    nonce: u64,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, tag = "3")]
    address: String,
    #[prost(string, tag = "4")]
    zone: String,
    #[prost(fixed64, tag = "5")]
    cluster: u64,
    #[prost(fixed64, repeated, tag = "6")]
    predecessors: Vec<u64>,
    #[prost(fixed64, tag = "7")]
    member: u64,
    #[prost(enumeration = "StateCode", tag = "8")]
    state: i32,
    #[prost(string, tag = "9")]
    leader: String,
    #[prost(uint64, tag = "10")]
    term: u64,
    #[prost(uint64, tag = "11")]
    index: u64,
    #[prost(message, repeated, tag = "12")]
    members: Vec<KnownMember>,
    #[prost(uint64, tag = "13")]
    changed: u64,
    #[prost(message, repeated, tag = "14")]
    pact: Vec<KnownMember>,
    #[prost(fixed64, repeated, tag = "15")]
    heard: Vec<u64>,
    #[prost(bool, tag = "16")]
    is_stopping: bool,
    #[prost(bool, tag = "17")]
    is_detached: bool,
    #[prost(message, optional, tag = "18")]
    verdict: Option<Verdict>,
    #[prost(fixed64, tag = "19")]
    origin: u64,
    #[prost(bool, tag = "20")]
    is_impaired: bool,
    #[prost(string, tag = "21")]
    order: String,
    #[prost(uint32, tag = "24")]
    voters: u32,
    #[prost(bool, tag = "25")]
    is_witness: bool,
    #[prost(message, optional, tag = "26")]
    newer: Option<NewerReplica>,
    #[prost(uint32, tag = "27")]
    write_ms: u32,
    #[prost(message, optional, tag = "29")]
    tip: Option<Era>,
    #[prost(bool, tag = "30")]
    is_behind: bool,
    #[prost(bool, tag = "31")]
    is_half_fetched: bool,
    #[prost(string, repeated, tag = "32")]
    services: Vec<String>,
    #[prost(message, repeated, tag = "33")]
    records: Vec<NotedAddress>,
    #[prost(uint64, tag = "34")]
    age_ms: u64,
    #[prost(uint64, optional, tag = "35")]
    ready_ms: Option<u64>,
    #[prost(bool, tag = "36")]
    is_restarted: bool,
    #[prost(bool, tag = "37")]
    is_without_volume: bool,
    #[prost(uint32, tag = "38")]
    stop_percent: u32,
    #[prost(message, required, tag = "39")]
    generation: Generation,
    #[prost(bool, tag = "40")]
    offers_restore: bool,
    #[prost(bool, tag = "41")]
    is_restoring: bool,
    #[prost(bool, tag = "42")]
    has_work: bool,
    #[prost(bool, tag = "43")]
    is_finishing: bool,
    #[prost(enumeration = "ArchiveAbility", tag = "44")]
    ability: i32,
    #[prost(fixed32, tag = "45")]
    archive_id: u32,
    #[prost(uint32, tag = "46")]
    lease_seconds: u32,
    #[prost(uint64, tag = "47")]
    continued_index: u64,
    #[prost(bool, tag = "48")]
    may_lose_data: bool,
    #[prost(int64, tag = "49")]
    revision: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
enum StateCode {
    Empty = 0,
    Closed = 1,
    Running = 2,
    Rejected = 3,
    Diverged = 4,
}

/// Returns whether a contact request is a report.
pub(crate) fn is_report(bytes: &[u8]) -> bool {
    bytes.first() == Some(&MARK)
}

impl Report {
    /// Returns the bytes of a request, or of a response with the leader's verdict.
    pub(crate) fn to_bytes(&self, verdict: Option<Verdict>) -> Bytes {
        let mut bytes = vec![MARK];
        message_of(self.clone(), verdict).encode(&mut bytes).expect("a vector grows");
        bytes.into()
    }

    /// Reads a request, or a response with the leader's verdict.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<(Self, Option<Verdict>), String> {
        let body = bytes.strip_prefix(&[MARK]);
        match body.and_then(|body| ReportMessage::decode(body).ok()) {
            Some(mut message) if message.nonce != 0 && !message.address.is_empty() => {
                let verdict = message.verdict.take();
                Ok((report_of(message), verdict))
            }
            _ => Err("malformed report of a replica".to_owned()),
        }
    }
}

fn message_of(report: Report, verdict: Option<Verdict>) -> ReportMessage {
    let state = match report.state {
        DataState::Empty => StateCode::Empty,
        DataState::Closed => StateCode::Closed,
        DataState::Running(_) => StateCode::Running,
        DataState::Rejected { .. } => StateCode::Rejected,
        DataState::Diverged => StateCode::Diverged,
    };
    ReportMessage {
        verdict,
        state: state.into(),
        leader: report.leader().unwrap_or_default().to_owned(),
        newer: report.awaited_replica().cloned(),
        is_behind: report.is_behind(),
        is_detached: report.is_detached(),
        is_stopping: report.is_stopping(),
        stop_percent: report.stop.unwrap_or_default().0,
        has_work: report.work != Work::Idle,
        is_finishing: report.work == Work::Finishing,
        offers_restore: report.restore == RestoreStage::Offered,
        is_restoring: report.is_restoring(),
        is_impaired: report.disk.is_impaired(),
        write_ms: report.disk.write_ms(),
        ability: report.ability.into(),
        archive_id: report.archive_id,
        lease_seconds: report.lease_seconds,
        nonce: report.nonce,
        name: report.name,
        address: report.address,
        zone: report.zone,
        cluster: report.cluster,
        predecessors: report.predecessors,
        continued_index: report.continued_index,
        member: report.member,
        term: report.term,
        index: report.index,
        members: report.members,
        changed: report.changed,
        pact: report.pact,
        heard: report.heard,
        origin: report.origin,
        order: report.order,
        voters: report.voters,
        is_witness: report.is_witness,
        tip: report.tip,
        is_half_fetched: report.is_half_fetched,
        services: report.services,
        records: report.records,
        age_ms: report.age_ms,
        ready_ms: report.ready_ms,
        is_restarted: report.is_restarted,
        is_without_volume: report.is_without_volume,
        generation: report.generation,
        may_lose_data: report.may_lose_data,
        revision: report.revision,
    }
}

fn report_of(message: ReportMessage) -> Report {
    Report {
        state: message.data_state(),
        stop: message.is_stopping.then_some(StopProgress(message.stop_percent)),
        work: message.work(),
        restore: message.restore_stage(),
        disk: message.disk_health(),
        ability: message.ability(),
        archive_id: message.archive_id,
        lease_seconds: message.lease_seconds,
        nonce: message.nonce,
        name: message.name,
        address: message.address,
        zone: message.zone,
        cluster: message.cluster,
        predecessors: message.predecessors,
        continued_index: message.continued_index,
        member: message.member,
        term: message.term,
        index: message.index,
        members: message.members,
        changed: message.changed,
        pact: message.pact,
        heard: message.heard,
        origin: message.origin,
        order: message.order,
        voters: message.voters,
        is_witness: message.is_witness,
        tip: message.tip,
        is_half_fetched: message.is_half_fetched,
        services: message.services,
        records: message.records,
        age_ms: message.age_ms,
        ready_ms: message.ready_ms,
        is_restarted: message.is_restarted,
        is_without_volume: message.is_without_volume,
        generation: message.generation,
        may_lose_data: message.may_lose_data,
        revision: message.revision,
    }
}

impl ReportMessage {
    fn data_state(&self) -> DataState {
        match self.state() {
            StateCode::Empty => DataState::Empty,
            StateCode::Closed => DataState::Closed,
            StateCode::Running => DataState::Running(MemberActivity {
                contact: self.leader_contact(),
                is_behind: self.is_behind,
                is_detached: self.is_detached,
            }),
            StateCode::Rejected => DataState::Rejected { newer: self.newer.clone() },
            StateCode::Diverged => DataState::Diverged,
        }
    }

    fn leader_contact(&self) -> LeaderContact {
        if !self.leader.is_empty() {
            return LeaderContact::Hears(self.leader.clone());
        }
        self.newer.clone().map_or(LeaderContact::Lost, LeaderContact::Awaits)
    }

    fn work(&self) -> Work {
        match (self.has_work, self.is_finishing) {
            (_, true) => Work::Finishing,
            (true, false) => Work::Claimed,
            (false, false) => Work::Idle,
        }
    }

    fn restore_stage(&self) -> RestoreStage {
        match (self.offers_restore, self.is_restoring) {
            (_, true) => RestoreStage::Running,
            (true, false) => RestoreStage::Offered,
            (false, false) => RestoreStage::Idle,
        }
    }

    fn disk_health(&self) -> DiskHealth {
        match (self.is_impaired, self.write_ms) {
            (false, write_ms) => DiskHealth::Working(write_ms),
            (true, u32::MAX) => DiskHealth::Full,
            (true, write_ms) => DiskHealth::Stuck(write_ms),
        }
    }
}

/// The first byte of a report. Neither a protobuf message nor a probe begins so.
const MARK: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    /// The mark, the nonce 7 and the address `a`.
    const HEAD: &[u8] = b"\x01\x09\x07\0\0\0\0\0\0\0\x1a\x01a";
    /// The empty generation, which is always sent.
    const GENERATION: &[u8] = b"\xba\x02\x00";

    fn report(change: fn(&mut Report)) -> Report {
        let mut report = Report { nonce: 7, address: "a".to_owned(), ..Report::default() };
        change(&mut report);
        report
    }

    fn running(contact: LeaderContact, is_behind: bool, is_detached: bool) -> DataState {
        DataState::Running(MemberActivity { contact, is_behind, is_detached })
    }

    /// The bytes are written by hand from the numbers of the fields: those before and after the
    /// generation.
    #[test]
    fn each_state_has_the_documented_fields() {
        type Row = (fn(&mut Report), &'static [u8], &'static [u8]);
        let rows: [Row; 19] = [
            (|report| report.state = DataState::Closed, b"\x40\x01", b""),
            (|report| report.state = DataState::Rejected { newer: None }, b"\x40\x03", b""),
            // An old copy at a replica of release 0.1.2.
            (
                |report| {
                    let newer = Some(NewerReplica { term: 5, ..NewerReplica::default() });
                    report.state = DataState::Rejected { newer };
                },
                b"\x40\x03\xd2\x01\x02\x20\x05",
                b"",
            ),
            (|report| report.state = DataState::Diverged, b"\x40\x04", b""),
            (
                |report| report.state = running(LeaderContact::Hears("b".into()), false, true),
                b"\x40\x02\x4a\x01b\x88\x01\x01",
                b"",
            ),
            (
                |report| {
                    let newer = NewerReplica { term: 5, ..NewerReplica::default() };
                    report.state = running(LeaderContact::Awaits(newer), true, false);
                },
                b"\x40\x02\xd2\x01\x02\x20\x05\xf0\x01\x01",
                b"",
            ),
            (|report| report.stop = Some(StopProgress(9)), b"\x80\x01\x01\xb0\x02\x09", b""),
            (|report| report.disk = DiskHealth::Working(9), b"\xd8\x01\x09", b""),
            (|report| report.disk = DiskHealth::Stuck(9), b"\xa0\x01\x01\xd8\x01\x09", b""),
            (
                |report| report.disk = DiskHealth::Full,
                b"\xa0\x01\x01\xd8\x01\xff\xff\xff\xff\x0f",
                b"",
            ),
            (|report| report.restore = RestoreStage::Offered, b"", b"\xc0\x02\x01"),
            (|report| report.restore = RestoreStage::Running, b"", b"\xc8\x02\x01"),
            (|report| report.ability = ArchiveAbility::Unable, b"", b"\xe0\x02\x03"),
            (|report| report.archive_id = 9, b"", b"\xed\x02\x09\0\0\0"),
            (|report| report.lease_seconds = 9, b"", b"\xf0\x02\x09"),
            (|report| report.may_lose_data = true, b"", b"\x80\x03\x01"),
            (|report| report.revision = 9, b"", b"\x88\x03\x09"),
            (|report| report.work = Work::Claimed, b"", b"\xd0\x02\x01"),
            (|report| report.work = Work::Finishing, b"", b"\xd0\x02\x01\xd8\x02\x01"),
        ];
        for (change, before, after) in rows {
            let report = report(change);
            let bytes = [HEAD, before, GENERATION, after].concat();
            assert_eq!(report.to_bytes(None), bytes, "{report:?}");
            assert_eq!(Report::from_bytes(&bytes), Ok((report, None)));
        }
    }

    #[test]
    fn flags_that_cannot_hold_are_ignored() {
        // A closed member with a leader that is behind, and the progress of a stop without one.
        let bytes = [HEAD, b"\x40\x01\x4a\x01b\xf0\x01\x01\xb0\x02\x09"].concat();
        let closed = report(|report| report.state = DataState::Closed);
        assert_eq!(Report::from_bytes(&bytes), Ok((closed, None)));
    }

    #[test]
    fn a_report_needs_its_mark_a_nonce_and_an_address() {
        for bytes in [&HEAD[1..], &HEAD[..10], b"\x01\x1a\x01a", b"\x01\xff", b""] {
            assert!(Report::from_bytes(bytes).is_err(), "{bytes:?}");
        }
    }
}
