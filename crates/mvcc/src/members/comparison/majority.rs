//! Decides a comparison by a majority of all members.
//!
//! A member that differs from the majority replaces its state. Writes stop only while the hashes
//! differ and no majority exists, because then no state is known to be right.

use quorate_kv_api::HashReportRequest;
use quorate_types::MemberId;

use super::{HashComparison, HashMark, HashReport};
use crate::StoreError;
use crate::members::membership::Members;

/// The member id of an alarm that blames no member.
pub(crate) const UNKNOWN_MEMBER: u64 = 0;

/// A result of a comparison that changes the alarm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HashVerdict {
    /// The hashes differ, and no further report can make a majority.
    Undecided,
    /// There is a majority after an undecided comparison.
    Decided,
}

impl HashComparison {
    /// Adds a report, and notes the members that it shows to differ from a majority.
    pub(crate) fn vote(
        &mut self,
        report: &HashReportRequest,
        members: &Members,
    ) -> Option<HashVerdict> {
        let count = members.list().count();
        let before = self.minority(count);
        if members.get(report.member_id).is_none() || !self.record(report) {
            return None;
        }
        let revision = self.mark.map_or(0, |mark| mark.revision);
        let found = self.minority(count).into_iter().filter(|member| !before.contains(member));
        self.outvoted.extend(found.map(|member| (member, revision)));
        if self.majority(count).is_some() {
            return std::mem::take(&mut self.is_undecided).then_some(HashVerdict::Decided);
        }
        // Hashes of another compact revision cannot be compared, so those members may agree.
        let comparable = || self.comparable(report.compact_revision);
        let unknown = count.saturating_sub(comparable().count());
        let best = comparable().map(|(_, it)| self.support(it)).max().unwrap_or(0);
        let is_hopeless = self.differs() && (best + unknown) * 2 <= count;
        self.is_undecided |= is_hopeless;
        is_hopeless.then_some(HashVerdict::Undecided)
    }

    /// Ends the comparison before the next mark. Returns whether it stays undecided because members
    /// have not reported.
    pub(crate) fn end(&mut self, members: &Members) -> bool {
        let first = self.reports.values().next().map_or(0, |report| report.compact_revision);
        let are_comparable = self.comparable(first).count() == self.reports.len();
        let is_undecided = are_comparable && self.is_disputed(members);
        self.is_undecided |= is_undecided;
        is_undecided
    }

    /// See [`Reader::open_dispute`](crate::Reader::open_dispute).
    pub(crate) fn open_dispute(&self, members: &Members) -> Option<Vec<u64>> {
        self.deciders(members).filter(|_| !self.is_undecided).map(|(_, missing)| missing)
    }

    /// See [`Reader::deciders`](crate::Reader::deciders).
    pub(crate) fn deciders(&self, members: &Members) -> Option<(HashMark, Vec<u64>)> {
        let missing = members.list().map(|it| it.id).filter(|id| !self.reports.contains_key(id));
        self.mark.filter(|_| self.is_disputed(members)).map(|mark| (mark, missing.collect()))
    }

    /// Fails if the current run of entries has found `member` to differ from a majority. The run
    /// must not be written then, so that the verdict is reached again after a restart.
    pub(crate) fn check_outvoted(&mut self, member: Option<MemberId>) -> Result<(), StoreError> {
        let mut outvoted = std::mem::take(&mut self.outvoted).into_iter();
        let own = outvoted.find(|(id, _)| Some(*id) == member.map(MemberId::get));
        own.map_or(Ok(()), |(_, revision)| Err(StoreError::Diverged { revision }))
    }

    fn is_disputed(&self, members: &Members) -> bool {
        self.differs() && self.majority(members.list().count()).is_none()
    }

    /// Whether two members with the same compact revision have different hashes.
    fn differs(&self) -> bool {
        let is_contradicted =
            |one: &HashReport| self.comparable(one.compact_revision).any(|(_, other)| other != one);
        self.reports.values().any(is_contradicted)
    }

    /// Returns the report that more than half of `count` members have made.
    fn majority(&self, count: usize) -> Option<&HashReport> {
        self.reports.values().find(|report| self.support(report) * 2 > count)
    }

    /// Returns the members that contradict the majority.
    fn minority(&self, count: usize) -> Vec<u64> {
        let Some(right) = self.majority(count) else { return Vec::new() };
        let wrong = self.comparable(right.compact_revision).filter(|(_, report)| *report != right);
        wrong.map(|(member, _)| *member).collect()
    }

    /// Returns the number of members that have made this report.
    fn support(&self, report: &HashReport) -> usize {
        self.reports.values().filter(|other| *other == report).count()
    }

    fn comparable(&self, compact_revision: i64) -> impl Iterator<Item = (&u64, &HashReport)> {
        self.reports.iter().filter(move |(_, report)| report.compact_revision == compact_revision)
    }
}
