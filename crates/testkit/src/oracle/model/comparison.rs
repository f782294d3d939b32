//! Comparisons of hashes in the model: a member that differs from most others gets an alarm.

use std::collections::{BTreeMap, BTreeSet};

use quorate_kv_api::{AlarmMember, HashReportRequest, ResponseHeader};

use super::Model;
use super::alarms::CORRUPT;

/// The comparison in progress.
#[derive(Debug, Default)]
pub(super) struct HashRound {
    /// Index of the log entry that began it.
    mark: Option<u64>,
    /// By member: the compact revision of its hash, and the hash.
    reports: BTreeMap<u64, (i64, u32)>,
}

impl HashRound {
    /// Adds a report. Returns the members with a hash that differs from the most frequent one with
    /// the same compact revision, or 0 if no hash is more frequent than every other one.
    fn add(&mut self, report: &HashReportRequest) -> Vec<u64> {
        if self.mark != Some(report.mark) {
            return Vec::new();
        }
        self.reports.insert(report.member_id, (report.compact_revision, report.hash));
        let mut members: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        for (member, (compact_revision, hash)) in &self.reports {
            if *compact_revision == report.compact_revision {
                members.entry(*hash).or_default().push(*member);
            }
        }
        let most = members.values().map(Vec::len).max().unwrap_or(0);
        let (trusted, others): (Vec<_>, Vec<_>) =
            members.into_values().partition(|members| members.len() == most);
        if trusted.len() > 1 { vec![0] } else { others.concat() }
    }
}

impl Model {
    pub(super) fn hash_mark(&mut self) -> ResponseHeader {
        self.comparison = HashRound { mark: Some(self.index), reports: BTreeMap::new() };
        ResponseHeader::at(self.revision)
    }

    pub(super) fn hash_report(&mut self, report: &HashReportRequest) -> ResponseHeader {
        let suspects = self.comparison.add(report);
        let mut raised: BTreeSet<AlarmMember> = self.alarms.last().iter().copied().collect();
        raised.extend(suspects.iter().map(|id| AlarmMember { member_id: *id, alarm: CORRUPT }));
        self.alarms.set(self.next_moment(), raised.into_iter().collect());
        self.suspects.extend(suspects);
        ResponseHeader::at(self.revision)
    }

    /// Returns the members that any comparison found to differ; 0 stands for an unknown member.
    pub(crate) fn suspects(&self) -> &[u64] {
        &self.suspects
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_differ_from_most_others_are_suspected() {
        let mut comparison = HashRound { mark: Some(9), ..HashRound::default() };
        let mut add = |mark, member_id, compact_revision, hash| {
            comparison.add(&HashReportRequest { mark, member_id, compact_revision, hash })
        };
        assert!(add(9, 1, -1, 7).is_empty());
        assert!(add(9, 2, 3, 8).is_empty(), "compacted in between");
        assert!(add(8, 3, -1, 8).is_empty(), "of an earlier comparison");
        assert_eq!(add(9, 3, -1, 8), [0], "no majority");
        assert_eq!(add(9, 4, -1, 7), [3]);
    }
}
