//! The entries of the log in a segment; see `docs/disk_format.md`.

use bytes::Bytes;
use prost::Message as _;
use quorate_archive::SegmentHead;
use quorate_storage::{EntryKind, LogEntry};
use quorate_types::{LogIndex, LogPosition, Term};

#[derive(Clone, PartialEq, prost::Message)]
struct SegmentBody {
    /// Their indexes follow from the head.
    #[prost(message, repeated, tag = "1")]
    entries: Vec<ShippedEntry>,
    /// The record of the restore before the entries, in the first segment of a restored cluster.
    #[prost(bytes = "bytes", tag = "2")]
    succession: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ShippedEntry {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(bool, tag = "2")]
    is_membership: bool,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

pub(crate) fn encode(succession: Bytes, entries: Vec<LogEntry>) -> Vec<u8> {
    let shipped = |entry: LogEntry| ShippedEntry {
        term: entry.position.term.get(),
        is_membership: entry.kind == EntryKind::Membership,
        data: entry.data,
    };
    SegmentBody { entries: entries.into_iter().map(shipped).collect(), succession }.encode_to_vec()
}

/// Returns the succession and the entries of a segment; `None` unless its head names those entries.
pub(super) fn decode(head: &SegmentHead, body: Vec<u8>) -> Option<(Bytes, Vec<LogEntry>)> {
    let SegmentBody { entries: shipped, succession } =
        SegmentBody::decode(Bytes::from(body)).ok()?;
    let is_complete = head.last().checked_sub(head.after) == Some(shipped.len() as u64);
    if !is_complete || !shipped.is_sorted_by_key(|entry| entry.term) {
        return None;
    }
    let entry = |(before, entry): (u64, ShippedEntry)| LogEntry {
        position: LogPosition::new(Term::new(entry.term), LogIndex::new(before + 1)),
        kind: if entry.is_membership { EntryKind::Membership } else { EntryKind::Normal },
        data: entry.data,
    };
    Some((succession, (head.after..head.last()).zip(shipped).map(entry).collect()))
}

#[cfg(test)]
mod tests {
    use quorate_types::lineage::Lineage;

    use super::*;

    #[test]
    fn golden_entries() {
        let position = |index| LogPosition::new(Term::new(2), LogIndex::new(index));
        let entries = vec![
            LogEntry { position: position(8), kind: EntryKind::Normal, data: "a".into() },
            LogEntry { position: position(9), kind: EntryKind::Membership, data: Bytes::new() },
        ];
        let body = encode("s".into(), entries.clone());
        assert_eq!(body, b"\x0a\x05\x08\x02\x1a\x01a\x0a\x04\x08\x02\x10\x01\x12\x01s");
        let lineage = Lineage::after(position(9)).record(1);
        let head = |after| SegmentHead { after, lineage: lineage.clone(), ..Default::default() };
        assert_eq!(decode(&head(7), body.clone()), Some(("s".into(), entries)));
        assert_eq!([6, 10].map(|after| decode(&head(after), body.clone())), [None, None]);
    }
}
