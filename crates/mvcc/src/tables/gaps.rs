//! The revisions that a cluster has skipped when it continued after a loss.
//!
//! The lost writes had some of them. The history on both sides of a gap stays readable, but a
//! caller that names a revision inside it has seen writes that no longer exist.

use quorate_kv_api::KvError;

use crate::tables::codec::{Decoder, Malformed};

/// The last gaps, from the oldest. They outlast a compaction, since a caller may still wait for a
/// revision in one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RevisionGaps {
    /// Those from `count` on are [`RevisionGap::UNUSED`].
    slots: [RevisionGap; GAPS_MAX],
    count: usize,
}

/// The revisions between two others, at both of which the store has the same content.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct RevisionGap {
    after: i64,
    end: i64,
}

impl RevisionGap {
    const UNUSED: Self = Self { after: 0, end: 0 };
}

impl RevisionGaps {
    pub(crate) const NONE: Self = Self { slots: [RevisionGap::UNUSED; GAPS_MAX], count: 0 };

    /// Adds the gap between the newest revision and `end`. If it has to forget the oldest gap for
    /// that, it returns the revision up to which the store must be compacted.
    pub(crate) fn add(&mut self, newest: i64, end: i64) -> Option<i64> {
        if let Some(last) = self.slots[..self.count].last_mut().filter(|last| last.end == newest) {
            last.end = end;
            return None;
        }
        let forgotten = (self.count == GAPS_MAX).then_some(self.slots[0].end);
        if let Some(revision) = forgotten {
            self.forget_up_to(revision);
        }
        self.push(RevisionGap { after: newest, end });
        forgotten
    }

    /// Forgets the gaps that end at or before a revision.
    fn forget_up_to(&mut self, revision: i64) {
        let before = std::mem::replace(self, Self::NONE);
        before.all().iter().filter(|gap| gap.end > revision).for_each(|gap| self.push(*gap));
    }

    /// Returns the first revision after the gap that contains `revision`.
    pub(crate) fn end_of(&self, revision: i64) -> Option<i64> {
        let gap = self.all().iter().find(|gap| gap.after < revision && revision < gap.end)?;
        Some(gap.end)
    }

    /// Returns the first revision after all gaps; 0 without any.
    pub(crate) fn last_end(&self) -> i64 {
        self.all().last().map_or(0, |gap| gap.end)
    }

    /// Refuses a revision in a gap as compacted. Callers then read again, and go on from there.
    pub(crate) fn check(&self, requested: i64) -> Result<(), KvError> {
        match self.end_of(requested) {
            Some(compact_revision) => Err(KvError::Compacted { requested, compact_revision }),
            None => Ok(()),
        }
    }

    /// Returns the revision that is `count` writes before the `newest` one.
    pub(crate) fn count_back(&self, newest: i64, count: u64) -> i64 {
        let mut revision = newest.saturating_sub_unsigned(count);
        for gap in self.all().iter().rev() {
            if revision < gap.end {
                revision = revision.saturating_sub(gap.end - gap.after);
            }
        }
        revision
    }

    /// Returns how many revisions were skipped up to one that is in no gap.
    pub(crate) fn skipped_up_to(&self, revision: i64) -> u64 {
        let earlier = self.all().iter().filter(|gap| gap.end <= revision);
        earlier.map(|gap| gap.end.abs_diff(gap.after)).sum()
    }

    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        for gap in self.all() {
            out.extend_from_slice(&gap.after.to_be_bytes());
            out.extend_from_slice(&gap.end.to_be_bytes());
        }
    }

    /// Decodes the rest of a record, in a store at the `newest` revision.
    pub(crate) fn decode(decoder: &mut Decoder<'_>, newest: i64) -> Result<Self, Malformed> {
        let mut gaps = Self::NONE;
        while gaps.count == 0 || !decoder.is_at_end() {
            let gap = RevisionGap { after: decoder.i64()?, end: decoder.i64()? };
            let is_in_order = gaps.last_end() < gap.after && gap.after < gap.end;
            if !is_in_order || gap.end > newest || gaps.count == GAPS_MAX {
                return Err("gaps are out of range");
            }
            gaps.push(gap);
        }
        Ok(gaps)
    }

    fn all(&self) -> &[RevisionGap] {
        &self.slots[..self.count]
    }

    fn push(&mut self, gap: RevisionGap) {
        self.slots[self.count] = gap;
        self.count += 1;
    }
}

/// So many losses of all replicas keep their history. Each read copies the gaps.
const GAPS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn gaps(bounds: &[(i64, i64)]) -> RevisionGaps {
        let mut gaps = RevisionGaps::NONE;
        bounds.iter().for_each(|(after, end)| assert_eq!(gaps.add(*after, *end), None));
        gaps
    }

    #[test]
    fn only_the_revisions_between_both_sides_are_refused() {
        let gaps = gaps(&[(10, 100), (105, 200), (200, 300)]);
        let ends = [10, 11, 99, 100, 105, 106, 200, 300].map(|revision| gaps.end_of(revision));
        assert_eq!(ends, [None, Some(100), Some(100), None, None, Some(300), Some(300), None]);
    }

    #[test]
    fn gaps_do_not_count_as_writes() {
        let gaps = gaps(&[(10, 100), (105, 200)]);
        let found = [0, 2, 3, 7, 8].map(|count| gaps.count_back(202, count));
        assert_eq!(found, [202, 200, 104, 100, 9]);
        assert_eq!([10, 100, 105, 202].map(|it| gaps.skipped_up_to(it)), [0, 90, 90, 185]);
    }

    #[test]
    fn the_oldest_gap_gives_way_to_a_compaction() {
        let bounds = Vec::from_iter((1..=8).map(|number| (number * 100, number * 100 + 50)));
        let mut all = gaps(&bounds);
        assert_eq!(all.add(900, 950), Some(150));
        assert_eq!((all.end_of(120), all.end_of(220), all.last_end()), (None, Some(250), 950));
    }

    #[test]
    fn a_record_has_gaps_in_order() {
        let all = gaps(&[(10, 100), (105, 200)]);
        let mut bytes = Vec::new();
        all.encode_into(&mut bytes);
        let decode = |bytes: &[u8], newest| RevisionGaps::decode(&mut Decoder::new(bytes), newest);
        assert_eq!(decode(&bytes, 200), Ok(all));
        let swapped = [&bytes[16..], &bytes[..16]].concat();
        for (bytes, newest) in [(&bytes[..], 199), (&bytes[..20], 200), (&swapped, 200), (&[], 9)] {
            assert!(decode(bytes, newest).is_err());
        }
    }
}
