//! The names of committed entries, by which two histories are compared; see "Histories" in
//! `docs/consensus.md`. Applications must not use this module.

#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use crate::errors::CoreError;
use crate::{CommandId, LogIndex, LogPosition, LoggedCommand, MemberId, Term};

/// The entries of one leader, from the one with its random id. As a *tip*, it stands for its last
/// entry and all before that.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Era {
    #[prost(fixed64, tag = "1")]
    id_high: u64,
    #[prost(fixed64, tag = "2")]
    id_low: u64,
    /// The term of its entries.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// The index of the entry with the id.
    #[prost(uint64, tag = "4")]
    pub first: u64,
    /// The index of its last entry so far.
    #[prost(uint64, tag = "5")]
    pub last: u64,
}

/// The eras of the committed entries up to some position. It is cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lineage {
    /// Ascending by term and by index.
    earlier: Arc<Vec<Era>>,
    tip: Option<Era>,
    /// Eras that begin before this index may be missing.
    complete_from: u64,
    end: LogPosition,
}

/// A [`Lineage`] as it is stored and sent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LineageRecord {
    #[prost(message, repeated, tag = "1")]
    eras: Vec<Era>,
    #[prost(uint64, tag = "2")]
    complete_from: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
    #[prost(uint64, tag = "4")]
    index: u64,
}

/// What another history is to a [`Lineage`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Relation {
    /// It ends before the eras that are still known.
    Unknown = 0,
    /// All its entries are in this one.
    Prefix = 1,
    /// It is longer, and only its owner can decide whether it begins with this one.
    Ahead = 2,
    /// Each has an entry that the other one can never get.
    Forked = 3,
}

impl Era {
    /// Returns the command that begins an era. Its sequence is 0, which no member gives or forwards
    /// for a caller, and which no state machine executes.
    pub fn command(leader: MemberId, id: u128) -> LoggedCommand {
        let payload = Bytes::from([MARK, &id.to_be_bytes()].concat());
        LoggedCommand {
            id: CommandId { origin: leader, incarnation: 0, sequence: 0 },
            floor: 0,
            payload,
        }
    }

    /// Returns the era that a command at `position` begins, if any.
    pub fn begun_by(position: LogPosition, command: CommandId, payload: &[u8]) -> Option<Self> {
        let id = payload.strip_prefix(MARK).filter(|_| command.sequence == 0)?;
        let id = u128::from_be_bytes(id.try_into().ok()?);
        let first = position.index.get();
        let term = position.term.get();
        Some(Self { id_high: (id >> 64) as u64, id_low: id as u64, term, first, last: first })
    }

    /// Returns whether both are the same era, whatever each knows of its end.
    pub fn is_same(&self, other: &Self) -> bool {
        *self == Self { last: self.last, ..*other }
    }

    /// Returns whether it has the last entry of `tip`.
    pub fn contains(&self, tip: &Self) -> bool {
        self.is_same(tip) && tip.last <= self.last
    }

    /// Returns whether its history cannot have an entry at `position`. A closed era is one that a
    /// later one follows.
    pub fn excludes(&self, position: LogPosition, is_closed: bool) -> bool {
        let term = position.term.get();
        let index = position.index.get();
        match term.cmp(&self.term) {
            Ordering::Less => term > 0 && index >= self.first,
            Ordering::Equal => is_closed && index > self.last,
            Ordering::Greater => index <= self.last,
        }
    }

    /// Returns the term and the index of its last entry, which order the tips of one history.
    pub fn end(&self) -> (u64, u64) {
        (self.term, self.last)
    }
}

impl Lineage {
    /// Creates one that knows nothing of the entries up to `end`.
    pub fn after(end: LogPosition) -> Self {
        Self { complete_from: end.index.get() + 1, end, ..Self::default() }
    }

    /// Returns the last era.
    pub fn tip(&self) -> Option<Era> {
        self.tip
    }

    /// Returns the last entry, which may belong to no era.
    pub fn end(&self) -> LogPosition {
        self.end
    }

    /// Returns whether it has entries or eras that `other` lacks, which is of the same history.
    pub fn knows_more_than(&self, other: &Self) -> bool {
        self.end.index > other.end.index || self.complete_from < other.complete_from
    }

    /// Adds the entries up to `end`. They have its term, or follow the end of the last era.
    pub fn extend(&mut self, end: LogPosition) {
        self.end = end;
        if let Some(tip) = self.tip.as_mut().filter(|tip| tip.term == end.term.get()) {
            tip.last = end.index.get();
        }
    }

    /// Adds the first entry of an era. Only the first one of a term counts.
    pub fn begin(&mut self, era: Era) {
        if self.tip.is_none_or(|tip| tip.term < era.term) {
            let earlier = Arc::make_mut(&mut self.earlier);
            earlier.extend(self.tip.replace(era));
            if earlier.len() >= ERAS_MAX {
                self.complete_from = earlier.remove(0).last.saturating_add(1);
            }
        }
        self.extend(LogPosition::new(Term::new(era.term), LogIndex::new(era.first)));
    }

    /// Returns the era of a term.
    pub fn era_of(&self, term: u64) -> Option<Era> {
        self.tip.filter(|tip| tip.term == term).or_else(|| {
            Some(self.earlier[self.earlier.binary_search_by_key(&term, |era| era.term).ok()?])
        })
    }

    /// Returns the tip that it had at the entry `index`.
    pub fn tip_at(&self, index: u64) -> Option<Era> {
        let era = self.eras().rev().find(|era| era.first <= index)?;
        Some(Era { last: era.last.min(index), ..era })
    }

    /// Returns what it was at `end`, which is one of its entries.
    #[must_use]
    pub fn up_to(&self, end: LogPosition) -> Self {
        let index = end.index.get();
        let mut earlier: Vec<Era> = self.eras().filter(|era| era.first <= index).collect();
        earlier.pop();
        let tip = self.tip_at(index);
        Self { earlier: Arc::new(earlier), tip, complete_from: self.complete_from, end }
    }

    /// Compares the history that ends with `tip`.
    pub fn relation_of(&self, tip: &Era) -> Relation {
        let end = self.end.index.get();
        match self.era_of(tip.term) {
            Some(era) if era.contains(tip) => Relation::Prefix,
            Some(era) if era.is_same(tip) && era.last == end => Relation::Ahead,
            None if tip.first < self.complete_from => Relation::Unknown,
            None if tip.first > end && tip.term >= self.end.term.get() => Relation::Ahead,
            _ => Relation::Forked,
        }
    }

    /// Returns why the owner of this history must not follow a leader with the `other` one.
    pub fn conflict_with(&self, other: &Self) -> Option<CoreError> {
        let of_own = self.tip.map(|tip| other.relation_of(&tip));
        let of_other = other.tip.map(|tip| self.relation_of(&tip));
        let own_last = self.end.index;
        if [of_own, of_other].contains(&Some(Relation::Forked)) {
            let shared = |own: Era| {
                Some(other.era_of(own.term).filter(|it| it.is_same(&own))?.last.min(own.last))
            };
            let first = LogIndex::new(self.eras().rev().find_map(shared).unwrap_or(0)).next();
            return Some(CoreError::HistoryForked { first, own_last, other_last: other.end.index });
        }
        (of_own == Some(Relation::Unknown)).then_some(CoreError::HistoryUnproven { own_last })
    }

    /// Returns the record of the last `count_max` eras.
    pub fn record(&self, count_max: usize) -> LineageRecord {
        let skipped = self.eras().count().saturating_sub(count_max);
        let complete_from =
            self.eras().take(skipped).last().map_or(self.complete_from, |era| era.last + 1);
        let eras = self.eras().skip(skipped).collect();
        LineageRecord {
            eras,
            complete_from,
            term: self.end.term.get(),
            index: self.end.index.get(),
        }
    }

    /// Returns the eras from the oldest.
    pub fn eras(&self) -> impl DoubleEndedIterator<Item = Era> + '_ {
        self.earlier.iter().copied().chain(self.tip)
    }
}

impl LineageRecord {
    /// Returns the index of its last entry.
    pub fn last(&self) -> u64 {
        self.index
    }
}

impl From<LineageRecord> for Lineage {
    fn from(LineageRecord { mut eras, complete_from, term, index }: LineageRecord) -> Self {
        let end = LogPosition::new(Term::new(term), LogIndex::new(index));
        Self { tip: eras.pop(), earlier: Arc::new(eras), complete_from, end }
    }
}

crate::proto_message!(Era);

/// Years of daily updates, or two hours of constant elections, in about 130 KB.
pub const ERAS_MAX: usize = 4_096;
/// Begins a field of 16 bytes with the number 2,047, which no command has.
const MARK: &[u8] = &[0xFA, 0x7F, 16];
