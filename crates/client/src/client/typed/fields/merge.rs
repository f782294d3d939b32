//! Carries what a type does not know from a stored value to its successor.
//!
//! It compares three values: the *stored* one, what is *known* of that after decoding and encoding,
//! and the *new* one. JSON does not show aliases and tags, so it asks the type what a result means.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;

use super::likeness::{NodePair, agree, has_more, id_of, is_text, pairs, unordered};
use crate::client::base::json::JsonNode::{self, Array, Object, Scalar};

/// Decodes a value as the type of the application, and encodes it again.
pub(super) type RoundTrip = fn(&[u8]) -> serde_json::Result<Vec<u8>>;

type JsonFields<'n> = BTreeMap<String, JsonNode<'n>>;

/// A merge that would lose unknown fields.
pub(super) struct LossyMerge {
    pub(super) reason: &'static str,
    /// The new value with those that can be kept, if that is known.
    pub(super) best: Option<Bytes>,
}

/// Returns whether a stored value has anything that a put of its decoded form would erase.
pub(super) fn has_unknown(stored: &[u8], round_trip: RoundTrip) -> bool {
    let Ok(known) = round_trip(stored) else { return false };
    !matches!(merged(stored, &known, &known, round_trip), Ok(None))
}

/// Returns the new value with the unknown parts of the stored one; `None` if there are none.
pub(super) fn merged(
    stored: &[u8],
    known: &[u8],
    new: &[u8],
    round_trip: RoundTrip,
) -> Result<Option<Bytes>, LossyMerge> {
    if known == stored {
        return Ok(None);
    }
    let [Ok(stored), Ok(known), Ok(parsed)] = [stored, known, new].map(JsonNode::parse) else {
        return Ok(None);
    };
    let old = (&stored, &known);
    if unordered(old.0) == unordered(old.1) {
        return Ok(None);
    }
    let sorted = |json: &[u8]| Some(unordered(&JsonNode::parse(json).ok()?).to_json());
    let read_back = |json: &[u8]| sorted(&round_trip(json).ok()?);
    // A type that encrypts its fields writes other bytes each time.
    let is_stable = read_back(new) == read_back(new);
    let meaning = |json: &[u8]| read_back(json).map(|it| if is_stable { it } else { Vec::new() });
    let meant = meaning(new);
    let mut merger = FieldMerger::default();
    // The first run finds the changed texts and the removed parts.
    merger.run(old, &parsed);
    let is_faithful = meant == sorted(new);
    if merger.changed.len() > TRIED_MAX {
        let reason = "too many of its texts change beside unknown fields";
        return Err(LossyMerge { reason, best: None });
    }
    for field in take(&mut merger.changed).into_iter().filter(|_| is_faithful) {
        let reverted = FieldMerger { reverted: Some(field.clone()), ..FieldMerger::default() }
            .run(old, &parsed);
        merger.tags.extend((meaning(&reverted) != sorted(&reverted)).then_some(field));
    }
    if meaning(&merger.probe(old, &parsed)) != meant {
        // The type reads some of these fields after all: under an alias, or without writing them.
        let found = take(&mut merger.found);
        merger.left_out.clone_from(&found);
        for field in found.iter().filter(|_| found.len() <= TRIED_MAX) {
            merger.left_out.remove(field);
            if meaning(&merger.probe(old, &parsed)) != meant {
                merger.left_out.insert(field.clone());
            }
        }
        if found.len() > TRIED_MAX {
            return Err(LossyMerge { reason: INSEPARABLE, best: None });
        }
    }
    let best = merger.run(old, &parsed);
    if meaning(&best) != meant {
        return Err(LossyMerge { reason: INSEPARABLE, best: None });
    }
    let best = (best != parsed.to_json()).then(|| best.into());
    if merger.is_unsure { Err(LossyMerge { reason: WITHOUT_IDS, best }) } else { Ok(best) }
}

const INSEPARABLE: &str = "its unknown fields cannot be separated from those with an alias";
const WITHOUT_IDS: &str =
    "an item of a list would lose unknown fields; give each an `id`, or use `overwriting`";

/// A field of all objects with the same known fields: the checksum of their names, and its own.
type FieldKind = (u32, String);

#[derive(Default)]
struct FieldMerger<'n> {
    /// What the known value lacks, and the part of that which is not carried.
    found: BTreeSet<FieldKind>,
    left_out: BTreeSet<FieldKind>,
    /// The texts that have changed beside unknown fields, and those that name a variant.
    changed: BTreeSet<FieldKind>,
    tags: BTreeSet<FieldKind>,
    /// If set, a run only gives this text its old value.
    reverted: Option<FieldKind>,
    /// The removed parts, which may have moved, by their [`traits_of`]; `None` if several differ.
    removed: BTreeMap<(u32, JsonNode<'n>), Option<NodePair<'n>>>,
    /// Whether the items of a list cannot be recognized.
    is_unsure: bool,
    /// Whether the run puts something that no type accepts in place of each unknown field.
    is_probing: bool,
}

impl<'n> FieldMerger<'n> {
    fn run(&mut self, old: NodePair<'n>, new: &JsonNode<'n>) -> Vec<u8> {
        let mut new = new.clone();
        self.is_unsure = false;
        self.merge(old, &mut new, &FieldKind::default());
        new.to_json()
    }

    /// Returns a value that the type reads differently if it reads any of the carried fields.
    fn probe(&mut self, old: NodePair<'n>, new: &JsonNode<'n>) -> Vec<u8> {
        self.is_probing = true;
        let probed = self.run(old, new);
        self.is_probing = false;
        probed
    }

    fn merge(&mut self, old: NodePair<'n>, new: &mut JsonNode<'n>, field: &FieldKind) {
        match (old.0, old.1, new) {
            (stored, known, new) if stored == known && known == new => {}
            // Below the root, another id means another thing.
            (_, known, new)
                if *field != FieldKind::default()
                    && id_of(known).zip(id_of(new)).is_some_and(|(old, new)| old != new) =>
            {
                self.note_removed(old);
                self.merge_moved(new, field);
            }
            (Object(stored), Object(known), Object(new)) => {
                if !has_more(old) || !self.changes_variant(known, new) {
                    self.merge_fields(stored, known, new);
                }
            }
            (Array(stored), Array(known), Array(new)) => self.merge_list(stored, known, new, field),
            // Such as a variant that the type reads as `#[serde(other)]`.
            (stored, known @ Scalar(_), new) if new == known && self.carries(field) => {
                *new = stored.clone()
            }
            (_, _, new) => {
                self.note_removed(old);
                self.merge_moved(new, field);
            }
        }
    }

    fn changes_variant(&mut self, known: &JsonFields<'n>, new: &mut JsonFields<'n>) -> bool {
        let mut is_other = false;
        let kind = kind_of(known) ^ kind_of(new).rotate_left(1);
        for (name, value) in new {
            let Some(old) = known.get(name).filter(|it| is_text(it) && *it != value) else {
                continue;
            };
            let field = (kind, name.clone());
            if self.reverted.as_ref() == Some(&field) {
                *value = old.clone();
            }
            is_other |= self.tags.contains(&field);
            self.changed.insert(field);
        }
        is_other
    }

    fn merge_fields(
        &mut self,
        stored: &'n JsonFields<'n>,
        known: &'n JsonFields<'n>,
        new: &mut JsonFields<'n>,
    ) {
        static NO_FIELDS: JsonNode<'_> = Object(BTreeMap::new());
        let kind = kind_of(known);
        for (name, value) in new.iter_mut().filter(|(name, _)| !stored.contains_key(*name)) {
            self.merge_moved(value, &(kind, name.clone()));
        }
        for (name, value) in stored {
            let field = (kind, name.clone());
            match (known.get(name), new.get_mut(name)) {
                (known, Some(new)) => self.merge((value, known.unwrap_or(&NO_FIELDS)), new, &field),
                (Some(known), None) => self.note_removed((value, known)),
                (None, None) if self.carries(&field) => {
                    let misfit = || JsonNode::parse(br#"[{},0,""]"#).expect("it is JSON");
                    new.insert(
                        name.clone(),
                        if self.is_probing { misfit() } else { value.clone() },
                    );
                }
                (None, None) => {
                    let renamed = known
                        .iter()
                        .find(|it| !stored.contains_key(it.0) && agree(value, it.1, false));
                    if let Some((name, known)) = renamed
                        && let Some(new) = new.get_mut(name)
                    {
                        self.merge((value, known), new, &field);
                    }
                }
            }
        }
    }

    /// Recognizes an item if it has not changed, or by its field `id`.
    fn merge_list(
        &mut self,
        stored: &'n [JsonNode<'n>],
        known: &'n [JsonNode<'n>],
        new: &mut [JsonNode<'n>],
        field: &FieldKind,
    ) {
        let contents = |items: &[JsonNode<'n>]| BTreeSet::from_iter(items.iter().map(unordered));
        let paired = match contents(stored) == contents(known) {
            true => Some(known.iter().zip(known).collect()),
            false => pairs(stored, known),
        };
        let mut is_unsure = paired.is_none();
        let mut former = paired.unwrap_or_default();
        // Its neighbour may have changed into what it was, and would then pass for it.
        let has_left_its_position = former.iter().enumerate().any(|(position, old)| {
            has_more(*old) && id_of(old.1).is_none() && new.get(position) != Some(old.1)
        });
        let mut others = Vec::from_iter(new);
        let identities: [fn(&JsonNode<'n>) -> Option<JsonNode<'n>>; 3] =
            [|it| Some(it.clone()), |it| Some(unordered(it)), |it| id_of(it)];
        for identity in identities {
            let mut alike: BTreeMap<_, Vec<NodePair<'n>>> = BTreeMap::new();
            take(&mut former)
                .into_iter()
                .rev()
                .for_each(|it| alike.entry(identity(it.1)).or_default().push(it));
            let mut taken = Vec::new();
            for item in take(&mut others) {
                let key = identity(item);
                match alike.get_mut(&key).filter(|_| key.is_some()).and_then(Vec::pop) {
                    Some(old) => {
                        self.merge(old, item, field);
                        taken.push((key, old));
                    }
                    None => others.push(item),
                }
            }
            // Some of several items that look the same are gone.
            let differ = |one: NodePair<'_>, other: NodePair<'_>| {
                one.0 != other.0 && (has_more(one) || has_more(other))
            };
            is_unsure |= taken
                .iter()
                .any(|(key, old)| alike[key].iter().take(TRIED_MAX).any(|it| differ(*it, *old)));
            former.extend(alike.into_values().flatten());
        }
        let is_at_risk =
            |it: &NodePair<'_>| has_left_its_position || (has_more(*it) && id_of(it.1).is_none());
        is_unsure |= !others.is_empty() && former.iter().any(is_at_risk);
        former.into_iter().for_each(|old| self.note_removed(old));
        others.into_iter().for_each(|item| self.merge_moved(item, field));
        self.is_unsure |= is_unsure;
    }

    fn note_removed(&mut self, old: NodePair<'n>) {
        for key in traits_of(old.1).into_iter().filter(|_| has_more(old)) {
            self.removed.entry(key).or_insert(Some(old)).take_if(|other| other.0 != old.0);
        }
    }

    fn merge_moved(&mut self, new: &mut JsonNode<'n>, field: &FieldKind) {
        if self.removed.is_empty() {
            return;
        }
        match (traits_of(new).iter().find_map(|key| *self.removed.get(key)?), new) {
            (Some(old), new) => self.merge(old, new, field),
            (None, Object(fields)) => {
                fields.values_mut().for_each(|it| self.merge_moved(it, field))
            }
            (None, Array(items)) => items.iter_mut().for_each(|it| self.merge_moved(it, field)),
            (None, Scalar(_)) => {}
        }
    }

    fn carries(&mut self, field: &FieldKind) -> bool {
        self.found.insert(field.clone());
        self.reverted.is_none() && !self.left_out.contains(field)
    }
}

fn kind_of(fields: &JsonFields<'_>) -> u32 {
    fields.keys().fold(1, |sum, name| crc32c::crc32c_append(!sum, name.as_bytes()))
}

/// Returns by what an object is recognized elsewhere: its content, or its id and its kind.
fn traits_of<'n>(node: &JsonNode<'n>) -> Vec<(u32, JsonNode<'n>)> {
    match node {
        Object(fields) if !fields.is_empty() => [unordered(node)]
            .into_iter()
            .chain(id_of(node))
            .map(|it| (kind_of(fields), it))
            .collect(),
        _ => Vec::new(),
    }
}

/// Bounds the runs, whose work would otherwise grow with the square of a value.
const TRIED_MAX: usize = 256;
