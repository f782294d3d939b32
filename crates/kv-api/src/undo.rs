//! What an undo of chosen revisions does to each key. The state machine and the plan that a client
//! makes beforehand share these rules.
//!
//! For the crates of this workspace; applications must not use this module.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{DiffQuery, Difference, KeySpan, KeyValue, KvError, bookkeeping};

/// The options that turn a restore into an undo.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UndoOptions {
    /// The revisions to undo, ascending and without overlaps.
    #[prost(message, repeated, tag = "1")]
    pub ranges: Vec<RevisionRange>,
    /// What happens to keys that other revisions have changed since.
    #[prost(enumeration = "ConflictRule", tag = "2")]
    pub conflicts: i32,
    /// The keys that are overwritten whatever that rule is, ascending.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub overwritten: Vec<Bytes>,
}

/// Consecutive revisions.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RevisionRange {
    /// The revision before them.
    #[prost(int64, tag = "1")]
    pub after: i64,
    /// The last one.
    #[prost(int64, tag = "2")]
    pub last: i64,
}

/// What happens to a key in conflict.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum ConflictRule {
    /// The whole undo is refused.
    Refuse = 0,
    /// The key stays as it is.
    Skip = 1,
    /// The key loses its later changes.
    Overwrite = 2,
}

impl UndoOptions {
    /// Returns what happens to a key if it is in conflict.
    pub fn rule_for(&self, key: &Bytes) -> ConflictRule {
        self.overwritten.binary_search(key).map_or(self.conflicts(), |_| ConflictRule::Overwrite)
    }

    pub(crate) fn check(&self) -> Result<(), KvError> {
        let is_valid = self.ranges.iter().flat_map(|it| [it.after, it.last]).is_sorted()
            && self.overwritten.is_sorted()
            && ConflictRule::is_valid(self.conflicts);
        if is_valid { Ok(()) } else { Err(KvError::MalformedCommand) }
    }
}

impl RevisionRange {
    /// Returns the query for the differences that would undo these revisions alone.
    pub fn backwards(self, span: KeySpan) -> DiffQuery {
        DiffQuery { span, from: self.last, to: self.after }
    }
}

/// The keys that the chosen revisions have changed, or the first ones of them.
#[derive(Debug)]
pub struct UndoneKeys {
    keys: BTreeMap<Bytes, UndoneKey>,
    keeps_values: bool,
    /// The approximate memory of the keys.
    size: u64,
    size_max: u64,
    /// The first key that did not fit.
    end: Option<Bytes>,
}

#[derive(Debug)]
struct UndoneKey {
    /// From the current key to that before its first chosen change; `None` if they are equal.
    difference: Option<Difference>,
    /// The key after its last chosen change; `None` if that equals the current key.
    outdated: Option<Box<Option<KeyValue>>>,
    /// Whether another revision has changed it between two chosen ones.
    is_interrupted: bool,
    /// The mod revision of the key after its last chosen change; 0 if that has deleted it.
    left_revision: i64,
    /// Whether it has got another time to live since then, or lost it.
    has_newer_expiry: bool,
}

/// Where the time to live of a key has changed, around one range of revisions. A field is false
/// unless [`needs_expiry_check`] holds for its two versions.
#[derive(Clone, Copy, Debug)]
pub struct ExpiryChanges {
    /// From the version of [`UndoneKeys::left_before`] to the one that the range has found.
    pub before_range: bool,
    /// From the version that the range has found to the current one.
    pub since_found: bool,
    /// From the version that the range has left to the current one.
    pub since_left: bool,
}

impl UndoneKeys {
    /// Creates an empty set. Unless it `keeps_values`, its differences have empty values.
    pub fn new(keeps_values: bool) -> Self {
        Self { keys: BTreeMap::new(), keeps_values, size: 0, size_max: PAGE_SIZE, end: None }
    }

    /// Lowers the memory of the keys. There is always room for one.
    #[must_use]
    pub fn within(self, size_max: u64) -> Self {
        Self { size_max: size_max.min(self.size_max), ..self }
    }

    /// Returns the part of a query for which there may be room.
    pub fn narrowed(&self, query: DiffQuery) -> Option<DiffQuery> {
        match (&query.span, &self.end) {
            (KeySpan::From(start) | KeySpan::Range { start, .. }, Some(end)) => {
                let span = KeySpan::Range { start: start.clone(), end: end.clone() };
                (start < end).then_some(DiffQuery { span, ..query })
            }
            _ => Some(query),
        }
    }

    /// Returns the part of `span` that is left for another set, after all ranges were added.
    pub fn rest_of(&self, span: KeySpan) -> Option<KeySpan> {
        Some(DiffQuery { span, from: 0, to: 0 }.continued(self.end.clone()?).span)
    }

    /// Returns the version that the earlier ranges have left of the key of a step; `None` unless
    /// it has the value and the lease that the step has found.
    pub fn left_before(&self, step: &Difference, current: &Option<KeyValue>) -> Option<KeyValue> {
        let known = self.keys.get(&step.key)?;
        let left = known.outdated.as_deref().unwrap_or(current);
        let found = step.after.clone().filter(|_| content(left) == content(&step.after))?;
        Some(KeyValue { mod_revision: known.left_revision, ..found })
    }

    /// Adds a difference of [`RevisionRange::backwards`]. Older ranges come first.
    pub fn add(&mut self, step: Difference, current: Option<KeyValue>, expiry: ExpiryChanges) {
        if self.end.as_ref().is_none_or(|end| step.key < *end) {
            self.insert(step, current, expiry);
        }
        while self.size > self.size_max
            && self.keys.len() > 1
            && let Some((key, last)) = self.keys.pop_last()
        {
            self.size -= last.size(&key);
            self.end = Some(key);
        }
    }

    fn insert(&mut self, mut step: Difference, current: Option<KeyValue>, expiry: ExpiryChanges) {
        let left = step.before.take();
        let left_revision = left.as_ref().map_or(0, |kv| kv.mod_revision);
        let outdated = (content(&left) != content(&current)).then(|| Box::new(left));
        if let Some(known) = self.keys.get_mut(&step.key) {
            let expected = known.outdated.as_deref().unwrap_or(&current);
            known.is_interrupted |=
                content(expected) != content(&step.after) || expiry.before_range;
            self.size -= known.size(&step.key);
            known.outdated = outdated;
            known.left_revision = left_revision;
            known.has_newer_expiry = expiry.since_left;
            self.size += known.size(&step.key);
            return;
        }
        let differs = content(&current) != content(&step.after) || expiry.since_found;
        // Copied, so that the key does not keep a page in memory.
        step.key = Bytes::copy_from_slice(&step.key);
        step.is_bookkeeping |= current.as_ref().is_some_and(|kv| bookkeeping::is_marked(&kv.value));
        let stripped = |kv| KeyValue { key: step.key.clone(), value: Bytes::new(), ..kv };
        step.before = current.map(stripped);
        if !self.keeps_values {
            step.after = step.after.map(stripped);
        }
        let key = step.key.clone();
        let difference = differs.then_some(step);
        let has_newer_expiry = expiry.since_left;
        let undone = UndoneKey {
            difference,
            outdated,
            is_interrupted: false,
            left_revision,
            has_newer_expiry,
        };
        self.size += undone.size(&key);
        self.keys.insert(key, undone);
    }

    /// Returns the differences in key order, each with whether its key is in conflict. The values
    /// in [`Difference::before`] are empty.
    pub fn differences(&self) -> impl Iterator<Item = (&Difference, bool)> {
        self.keys.values().filter_map(|key| Some((key.difference.as_ref()?, key.is_in_conflict())))
    }
}

impl UndoneKey {
    fn is_in_conflict(&self) -> bool {
        self.is_interrupted || self.outdated.is_some() || self.has_newer_expiry
    }

    fn size(&self, key: &Bytes) -> u64 {
        let versions = self.difference.iter().map(|it| &it.after).chain(self.outdated.as_deref());
        let values: usize = versions.flatten().map(|kv| kv.key.len() + kv.value.len()).sum();
        // The nodes of the map are half full.
        (2 * size_of::<Self>() + key.len() + values) as u64
    }
}

/// Returns whether a restore or an undo changes a key that differs. A key with a lease stands for
/// its owner: it must neither come back without the owner, nor vanish under it.
pub fn is_restored(difference: &Difference, includes_leased: bool) -> bool {
    match includes_leased {
        true => !difference.is_bookkeeping && !difference.has_lease_ended,
        false => !difference.is_skipped(),
    }
}

/// Returns whether these are two versions of a key that differ at most in their time to live.
pub fn needs_expiry_check(one: &Option<KeyValue>, other: &Option<KeyValue>) -> bool {
    let (Some(first), Some(second)) = (one, other) else { return false };
    first.mod_revision != second.mod_revision && content(one) == content(other)
}

fn content(kv: &Option<KeyValue>) -> Option<(&Bytes, i64)> {
    kv.as_ref().map(|kv| (&kv.value, kv.lease))
}

/// Each further page of keys reads all ranges again.
const PAGE_SIZE: u64 = 8 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_overlap_and_unknown_rules_are_refused() {
        let check = |ranges: &[(i64, i64)], conflicts| {
            let ranges = ranges.iter().map(|&(after, last)| RevisionRange { after, last });
            UndoOptions { ranges: ranges.collect(), conflicts, overwritten: Vec::new() }.check()
        };
        assert_eq!(check(&[(1, 3), (3, 4)], 2), Ok(()));
        for refused in [check(&[(1, 3), (2, 4)], 0), check(&[(3, 1)], 0), check(&[], 3)] {
            assert_eq!(refused, Err(KvError::MalformedCommand));
        }
    }
}
