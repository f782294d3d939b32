//! Comparison of the members' hashes through the log.
//!
//! The leader proposes a mark. Every member hashes its store as of that log entry and proposes the
//! hash as a report. All members see the same reports and come to the same result.

mod majority;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::HashReportRequest;
use quorate_storage::WriteBatch;
use quorate_types::MemberId;

pub(crate) use self::majority::{HashVerdict, UNKNOWN_MEMBER};
use crate::tables::codec::{Decoder, Malformed, put_varint};
use crate::{META, StoreError};

/// The key of the current comparison in the table `meta`.
pub(crate) const COMPARISON_KEY: &[u8] = b"comparison";

const COMPARISON_VERSION: u8 = 1;

/// The last byte of the record while the hashes differ without a majority.
const UNDECIDED: u8 = 1;

/// The log position at which all members hash their stores.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HashMark {
    /// The log index of the mark.
    pub index: u64,
    /// The revision of the store at that log index.
    pub revision: i64,
}

/// The report of one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct HashReport {
    compact_revision: i64,
    hash: u32,
}

/// The latest mark and the reports for it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct HashComparison {
    mark: Option<HashMark>,
    /// Keyed by member id.
    reports: BTreeMap<u64, HashReport>,
    /// Whether a comparison has raised the alarm, and no later one has found a majority.
    is_undecided: bool,
    /// The members that the current run of entries has found to differ from a majority, each with
    /// the revision of the comparison.
    outvoted: Vec<(u64, i64)>,
    has_changed: bool,
}

impl HashComparison {
    /// Decodes the record of the table; a missing record means no mark.
    pub(crate) fn load(record: Option<Bytes>) -> Result<Self, StoreError> {
        let Some(record) = record else { return Ok(Self::default()) };
        decode(&record).map_err(|detail| StoreError::corrupt(META, COMPARISON_KEY, detail))
    }

    /// Returns the mark at which a member has to hash its store, or `None` if it has already
    /// reported.
    pub(crate) fn mark_for(&self, member: MemberId) -> Option<HashMark> {
        self.mark.filter(|_| !self.reports.contains_key(&member.get()))
    }

    /// Starts a comparison. If one log entry contains two marks, only the last one is used.
    pub(crate) fn begin(&mut self, mark: HashMark) {
        let before = self.mark.map_or(0, |before| before.index);
        assert!(mark.index >= before, "a mark at {} after {before}", mark.index);
        self.mark = Some(mark);
        self.reports.clear();
        self.has_changed = true;
    }

    /// Adds a report by the rule of earlier cluster versions. Among the members with the same
    /// compact revision, returns those that differ from the most frequent hash. If several hashes
    /// are equally frequent, returns only [`UNKNOWN_MEMBER`].
    pub(crate) fn add(&mut self, report: &HashReportRequest) -> Vec<u64> {
        if self.record(report) { self.suspects(report.compact_revision) } else { Vec::new() }
    }

    /// Stores a report, unless it is for an earlier mark. Returns whether it did.
    fn record(&mut self, report: &HashReportRequest) -> bool {
        if self.mark.is_none_or(|mark| mark.index != report.mark)
            || self.reports.len() >= REPORTS_MAX
        {
            return false;
        }
        let HashReportRequest { member_id, compact_revision, hash, .. } = *report;
        self.reports.insert(member_id, HashReport { compact_revision, hash });
        self.has_changed = true;
        true
    }

    fn suspects(&self, compact_revision: i64) -> Vec<u64> {
        let comparable =
            || self.reports.iter().filter(|(_, it)| it.compact_revision == compact_revision);
        let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
        for (_, report) in comparable() {
            *counts.entry(report.hash).or_default() += 1;
        }
        if counts.len() < 2 {
            return Vec::new();
        }
        let most = counts.values().copied().max().unwrap_or(0);
        let mut leading = counts.iter().filter(|(_, count)| **count == most);
        match (leading.next(), leading.next()) {
            (Some((trusted, _)), None) => comparable()
                .filter(|(_, report)| report.hash != *trusted)
                .map(|(member, _)| *member)
                .collect(),
            _ => vec![UNKNOWN_MEMBER],
        }
    }

    /// Appends the record to `batch` if it has changed; returns whether it has.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) -> bool {
        let has_changed = std::mem::take(&mut self.has_changed);
        if has_changed {
            batch.put(META, COMPARISON_KEY, self.encode());
        }
        has_changed
    }

    fn encode(&self) -> Bytes {
        let mark = self.mark.unwrap_or(HashMark { index: 0, revision: 0 });
        let mut out = vec![COMPARISON_VERSION];
        out.extend_from_slice(&mark.index.to_be_bytes());
        out.extend_from_slice(&mark.revision.to_be_bytes());
        put_varint(&mut out, self.reports.len() as u64);
        for (member, report) in &self.reports {
            out.extend_from_slice(&member.to_be_bytes());
            out.extend_from_slice(&report.compact_revision.to_be_bytes());
            out.extend_from_slice(&report.hash.to_be_bytes());
        }
        out.extend(self.is_undecided.then_some(UNDECIDED));
        out.into()
    }
}

fn decode(record: &[u8]) -> Result<HashComparison, Malformed> {
    let mut decoder = Decoder::new(record);
    decoder.version(COMPARISON_VERSION)?;
    let mark = HashMark { index: decoder.u64()?, revision: decoder.i64()? };
    let mut reports = BTreeMap::new();
    for _ in 0..decoder.varint()? {
        let member = decoder.u64()?;
        let report = HashReport { compact_revision: decoder.i64()?, hash: decoder.u32()? };
        reports.insert(member, report);
    }
    let is_undecided = match decoder.rest() {
        [] => false,
        [UNDECIDED] => true,
        _ => return Err("unexpected bytes at the end"),
    };
    Ok(HashComparison { mark: Some(mark), reports, is_undecided, ..HashComparison::default() })
}

/// More than the largest number of members. Further reports cannot come from members.
const REPORTS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use quorate_types::{LogIndex, LogPosition, Term};

    use super::*;

    fn comparison() -> HashComparison {
        let applied = LogPosition::new(Term::new(1), LogIndex::new(9));
        let mut comparison = HashComparison::default();
        comparison.begin(HashMark { index: applied.index.get(), revision: 5 });
        comparison
    }

    fn report(member_id: u64, compact_revision: i64, hash: u32) -> HashReportRequest {
        HashReportRequest { mark: 9, member_id, compact_revision, hash }
    }

    #[test]
    fn members_with_a_minority_hash_are_reported() {
        let mut comparison = comparison();
        assert_eq!(comparison.mark_for(MemberId::new(1)).map(|mark| mark.revision), Some(5));
        assert_eq!(comparison.add(&report(1, -1, 7)), []);
        assert_eq!(comparison.mark_for(MemberId::new(1)), None);
        assert_eq!(comparison.add(&report(2, 3, 8)), [], "compacted in between");
        assert_eq!(comparison.add(&report(3, -1, 8)), [0], "no hash is more frequent");
        assert_eq!(comparison.add(&report(4, -1, 7)), [3]);
        assert_eq!(comparison.add(&HashReportRequest { mark: 8, ..report(5, -1, 1) }), []);
    }

    #[test]
    fn golden() {
        let mut comparison = comparison();
        comparison.add(&report(0x0102, -1, 7));
        let record = comparison.encode();
        let expected = b"\x01\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x05\x01\
            \0\0\0\0\0\0\x01\x02\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\x07";
        assert_eq!(record, &expected[..]);
        comparison.has_changed = false;
        assert_eq!(decode(&record), Ok(comparison));
        for length in 0..record.len() {
            assert!(decode(&record[..length]).is_err());
        }
    }
}
