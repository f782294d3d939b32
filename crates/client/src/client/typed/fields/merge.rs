//! Carries what a type does not know from a stored value to its successor.
//!
//! It compares three values: the *stored* one, what is *known* of that after decoding and encoding,
//! and the *new* one. JSON does not show aliases and tags, so it asks the type what a result means.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;

use super::likeness::{NodePair, agree, has_more, is_text, pairs, unordered};
use crate::client::typed::Malformed;
use crate::client::typed::json::JsonNode::{self, Array, Object, Scalar};

/// Decodes a value as the type of the application, and encodes it again.
pub(super) type RoundTrip = fn(&[u8]) -> serde_json::Result<Vec<u8>>;

type JsonFields<'n> = BTreeMap<String, JsonNode<'n>>;

pub(super) fn merged(
    stored: &[u8],
    new: &Bytes,
    round_trip: RoundTrip,
) -> Result<Bytes, Malformed> {
    let known = round_trip(stored)?;
    if known == stored {
        return Ok(new.clone());
    }
    let old = (&JsonNode::parse(stored)?, &JsonNode::parse(&known)?);
    let parsed = JsonNode::parse(new)?;
    let sorted = |json: &[u8]| Some(unordered(&JsonNode::parse(json).ok()?).to_json());
    let meaning = |json: &[u8]| sorted(&round_trip(json).ok()?);
    let meant = meaning(new);
    let mut merger = FieldMerger::default();
    // The first run finds the changed texts and the removed parts.
    merger.run(old, &parsed);
    let is_faithful = meant == sorted(new);
    for path in take(&mut merger.changed).into_iter().filter(|_| is_faithful).take(TRIED_MAX) {
        let reverted = FieldMerger { reverted: Some(path.clone()), ..FieldMerger::default() }
            .run(old, &parsed);
        merger.tags.extend((meaning(&reverted) != sorted(&reverted)).then_some(path));
    }
    let mut best = merger.run(old, &parsed);
    if meaning(&best) != meant {
        // The type reads some of these fields after all, for example under an alias.
        let found = take(&mut merger.found);
        merger.left_out.clone_from(&found);
        for path in found.iter().filter(|_| found.len() <= TRIED_MAX) {
            merger.left_out.remove(path);
            if meaning(&merger.run(old, &parsed)) != meant {
                merger.left_out.insert(path.clone());
            }
        }
        best = merger.run(old, &parsed);
        if found.len() > TRIED_MAX || meaning(&best) != meant {
            return Err("its unknown fields cannot be separated from those with an alias".into());
        }
    }
    match merger.unsure {
        Some(path) => Err(format!("an item of the list {path:?} would lose unknown fields").into()),
        None => Ok(best.into()),
    }
}

/// Knows fields by their paths, without the positions in lists.
#[derive(Default)]
struct FieldMerger<'n> {
    /// What the known value lacks, and the part of that which is not carried.
    found: BTreeSet<String>,
    left_out: BTreeSet<String>,
    /// The texts that have changed beside unknown fields, and those that name a variant.
    changed: BTreeSet<String>,
    tags: BTreeSet<String>,
    /// If set, a run only gives this text its old value.
    reverted: Option<String>,
    /// The parts that are gone, by what is known of them. They may have moved.
    removed: BTreeMap<JsonNode<'n>, NodePair<'n>>,
    /// A list whose items cannot be recognized.
    unsure: Option<String>,
}

impl<'n> FieldMerger<'n> {
    fn run(&mut self, old: NodePair<'n>, new: &JsonNode<'n>) -> Vec<u8> {
        let mut new = new.clone();
        self.unsure = None;
        self.merge(old, &mut new, "");
        new.to_json()
    }

    fn merge(&mut self, old: NodePair<'n>, new: &mut JsonNode<'n>, path: &str) {
        match (old.0, old.1, new) {
            (stored, known, new) if stored == known && known == new => {}
            (Object(stored), Object(known), Object(new)) => {
                if !has_more(old) || !self.changes_variant(known, new, path) {
                    self.merge_fields(stored, known, new, path);
                }
            }
            (Array(stored), Array(known), Array(new)) => self.merge_list(stored, known, new, path),
            // Such as a variant that the type reads as `#[serde(other)]`.
            (stored, known @ Scalar(_), new) if new == known && self.carries(path) => {
                *new = stored.clone()
            }
            (_, _, new) => {
                self.note_removed(old);
                self.merge_moved(new, path);
            }
        }
    }

    fn changes_variant(
        &mut self,
        known: &JsonFields<'n>,
        new: &mut JsonFields<'n>,
        path: &str,
    ) -> bool {
        let mut is_other = false;
        for (name, value) in new {
            let Some(old) = known.get(name).filter(|it| is_text(it) && *it != value) else {
                continue;
            };
            let path = format!("{path}/{name}");
            if self.reverted.as_ref() == Some(&path) {
                *value = old.clone();
            }
            is_other |= self.tags.contains(&path);
            self.changed.insert(path);
        }
        is_other
    }

    fn merge_fields(
        &mut self,
        stored: &'n JsonFields<'n>,
        known: &'n JsonFields<'n>,
        new: &mut JsonFields<'n>,
        path: &str,
    ) {
        static NO_FIELDS: JsonNode<'_> = Object(BTreeMap::new());
        for (name, value) in new.iter_mut().filter(|(name, _)| !stored.contains_key(*name)) {
            self.merge_moved(value, &format!("{path}/{name}"));
        }
        for (name, value) in stored {
            let path = format!("{path}/{name}");
            match (known.get(name), new.get_mut(name)) {
                (known, Some(new)) => self.merge((value, known.unwrap_or(&NO_FIELDS)), new, &path),
                (Some(known), None) => self.note_removed((value, known)),
                (None, None) if self.carries(&path) => _ = new.insert(name.clone(), value.clone()),
                (None, None) => {
                    let renamed = known
                        .iter()
                        .find(|it| !stored.contains_key(it.0) && agree(value, it.1, false));
                    if let Some((name, known)) = renamed
                        && let Some(new) = new.get_mut(name)
                    {
                        self.merge((value, known), new, &path);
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
        path: &str,
    ) {
        let contents = |items: &[JsonNode<'n>]| BTreeSet::from_iter(items.iter().map(unordered));
        let paired = match contents(stored) == contents(known) {
            true => Some(known.iter().zip(known).collect()),
            false => pairs(stored, known),
        };
        let mut is_unsure = paired.is_none();
        let mut former = paired.unwrap_or_default();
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
                        self.merge(old, item, path);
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
        is_unsure |=
            !others.is_empty() && former.iter().any(|it| has_more(*it) && id_of(it.1).is_none());
        former.into_iter().for_each(|old| self.note_removed(old));
        others.into_iter().for_each(|item| self.merge_moved(item, path));
        if is_unsure {
            self.unsure = Some(path.to_owned());
        }
    }

    fn note_removed(&mut self, old: NodePair<'n>) {
        if matches!(old.1, Object(fields) if !fields.is_empty()) && has_more(old) {
            self.removed.insert(old.1.clone(), old);
        }
    }

    fn merge_moved(&mut self, new: &mut JsonNode<'n>, path: &str) {
        match (self.removed.get(new).copied(), new) {
            (Some(old), new) => self.merge(old, new, path),
            (None, Object(fields)) => fields.values_mut().for_each(|it| self.merge_moved(it, path)),
            (None, Array(items)) => items.iter_mut().for_each(|it| self.merge_moved(it, path)),
            (None, Scalar(_)) => {}
        }
    }

    fn carries(&mut self, path: &str) -> bool {
        self.found.insert(path.to_owned());
        self.reverted.is_none() && !self.left_out.contains(path)
    }
}

fn id_of<'n>(item: &JsonNode<'n>) -> Option<JsonNode<'n>> {
    let Object(fields) = item else { return None };
    fields.get("id").filter(|it| **it != Scalar("null")).cloned()
}

/// Bounds the runs, whose work would otherwise grow with the square of a value.
const TRIED_MAX: usize = 64;
