use std::assert_matches;

use super::*;
use crate::SplitMix64;

/// A committed log. Each entry has a term, and the id of its era or 0.
#[derive(Clone, Default)]
struct History {
    entries: Vec<(u64, u128)>,
    lineage: Lineage,
}

impl History {
    fn add(&mut self, term: u64, id: u128) {
        let begins = id != 0 && self.entries.last() != Some(&(term, id));
        self.entries.push((term, id));
        let position = LogPosition::new(Term::new(term), LogIndex::new(self.entries.len() as u64));
        let command = Era::command(MemberId::new(1), id);
        match Era::begun_by(position, command.id, &command.payload).filter(|_| begins) {
            Some(era) => self.lineage.begin(era),
            None => self.lineage.extend(position),
        }
    }

    /// Adds some terms, and returns each history on the way.
    fn grow(mut self, random: &mut SplitMix64) -> Vec<Self> {
        let mut all = Vec::new();
        for _ in 0..3 {
            let term = self.lineage.end.term.get() + 1 + random.below(2);
            let id = u128::from(random.draw());
            for number in 0..=random.below(4) {
                self.add(term, if number == 0 { 0 } else { id });
                all.push(self.clone());
            }
        }
        all
    }

    /// Returns whether `other` has, or can get, all entries up to the tip.
    fn fits(&self, other: &Self) -> bool {
        let length = self.lineage.tip.map_or(0, |tip| tip.last as usize);
        self.entries[..length].iter().zip(&other.entries).all(|(own, other)| own == other)
    }
}

#[test]
fn the_comparison_of_tips_agrees_with_that_of_all_entries() {
    let random = &mut SplitMix64::new(1);
    for _ in 0..200 {
        let mut all = History::default().grow(random);
        all.extend(all[random.below(all.len() as u64) as usize].clone().grow(random));
        for (own, other) in all.iter().flat_map(|own| all.iter().map(move |other| (own, other))) {
            let Some(tip) = other.lineage.tip else { continue };
            let is_prefix = other.fits(own) && tip.last <= own.entries.len() as u64;
            assert_eq!(own.lineage.relation_of(&tip) == Relation::Prefix, is_prefix);
            let shared = own.entries.iter().zip(&other.entries).take_while(|it| it.0 == it.1);
            let shared = shared.count();
            match own.lineage.conflict_with(&other.lineage.record(ERAS_MAX).into()) {
                Some(CoreError::HistoryForked { first, .. }) => {
                    assert!(shared < own.entries.len().min(other.entries.len()));
                    assert!(
                        own.entries[first.get() as usize - 1..shared].iter().all(|it| it.1 == 0)
                    );
                }
                conflict => assert!(conflict.is_none() && (own.fits(other) || other.fits(own))),
            }
        }
    }
}

#[test]
fn a_history_before_the_kept_eras_is_neither_a_prefix_nor_a_fork() {
    let mut old = History::default();
    old.add(1, 1);
    let mut new = old.clone();
    (2..=ERAS_MAX as u64).for_each(|term| new.add(term, term.into()));
    assert!(old.lineage.conflict_with(&new.lineage).is_none());
    let excerpt = new.lineage.record(9).into();
    new.add(u64::from(u32::MAX), 1);
    assert_eq!(new.lineage.eras().count(), ERAS_MAX);
    for lineage in [new.lineage, excerpt] {
        let conflict = old.lineage.conflict_with(&lineage);
        assert_matches!(conflict, Some(CoreError::HistoryUnproven { .. }));
    }
}

#[test]
fn an_era_excludes_positions_that_its_history_cannot_have() {
    let era = Era { term: 5, first: 10, last: 20, ..Era::default() };
    let excludes = |(term, index, is_closed)| {
        era.excludes(LogPosition::new(Term::new(term), LogIndex::new(index)), is_closed)
    };
    assert_eq!([(4, 10, false), (5, 21, true), (6, 20, false)].map(excludes), [true; 3]);
    assert_eq!(
        [(4, 9, true), (5, 9, true), (5, 20, true), (5, 21, false), (6, 21, true)].map(excludes),
        [false; 5]
    );
}
