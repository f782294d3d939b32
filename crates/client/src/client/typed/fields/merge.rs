//! Carries what a type does not know from a stored value to its successor.
//!
//! It compares three values: the *stored* one, what is *known* of that after decoding and encoding,
//! and the *new* one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::client::typed::Malformed;
use crate::client::typed::json::JsonNode::{self, Array, Object, Scalar};

/// Decodes a value as the type of the application, and encodes it again.
pub(super) type RoundTrip = fn(&[u8]) -> serde_json::Result<Vec<u8>>;

pub(super) fn merged(
    stored: &[u8],
    new: &Bytes,
    round_trip: RoundTrip,
) -> Result<Bytes, Malformed> {
    let known = round_trip(stored)?;
    if known == stored {
        return Ok(new.clone());
    }
    let stored = JsonNode::parse(stored)?;
    let known = JsonNode::parse(&known)?;
    let meaning =
        |json: &[u8]| Some(unordered(&JsonNode::parse(&round_trip(json).ok()?).ok()?).to_json());
    let meant = meaning(new);
    let attempt = |merger: &mut FieldMerger| -> Result<Option<Bytes>, Malformed> {
        let mut node = JsonNode::parse(new)?;
        merger.merge(&stored, &known, &mut node, "")?;
        let json = node.to_json();
        Ok((meaning(&json) == meant).then(|| json.into()))
    };
    let mut merger = FieldMerger::default();
    if let Some(all) = attempt(&mut merger)? {
        return Ok(all);
    }
    // The type reads some of these fields after all, for example under an alias.
    let found = std::mem::take(&mut merger.found);
    if found.len() > TRIED_MAX {
        return Err("it has too many unknown fields beside one that has an alias".into());
    }
    merger.left_out.clone_from(&found);
    let mut best = new.clone();
    for name in found {
        merger.left_out.remove(&name);
        match attempt(&mut merger)? {
            Some(more) => best = more,
            None => _ = merger.left_out.insert(name),
        }
    }
    Ok(best)
}

/// Knows fields by their paths, without the positions in lists.
#[derive(Default)]
struct FieldMerger {
    found: BTreeSet<String>,
    left_out: BTreeSet<String>,
}

impl FieldMerger {
    fn merge<'a>(
        &mut self,
        stored: &JsonNode<'a>,
        known: &JsonNode<'a>,
        new: &mut JsonNode<'a>,
        path: &str,
    ) -> Result<(), Malformed> {
        match (stored, known, new) {
            _ if stored == known => {}
            (Object(stored), Object(known), Object(new)) => {
                for (name, value) in stored {
                    let path = format!("{path}/{name}");
                    match (known.get(name), new.get_mut(name)) {
                        (Some(known), Some(new)) => self.merge(value, known, new, &path)?,
                        (None, None) if self.carries(&path) => {
                            _ = new.insert(name.clone(), value.clone())
                        }
                        _ => {}
                    }
                }
            }
            (Array(stored), Array(known), Array(new)) => {
                self.merge_list(stored, known, new, path)?
            }
            // Such as a variant that the type reads as `#[serde(other)]`.
            (_, Scalar(_), new) if new == known && self.carries(path) => *new = stored.clone(),
            _ => {}
        }
        Ok(())
    }

    /// Items have no names, so only those that have not changed are recognized.
    fn merge_list<'a>(
        &mut self,
        stored: &[JsonNode<'a>],
        known: &[JsonNode<'a>],
        new: &mut [JsonNode<'a>],
        path: &str,
    ) -> Result<(), Malformed> {
        let mut former: BTreeMap<JsonNode<'_>, Vec<_>> = BTreeMap::new();
        for (stored, known) in pairs(stored, known).into_iter().rev() {
            former.entry(unordered(known)).or_default().push((stored, known));
        }
        let mut has_other = false;
        for item in new {
            match former.get_mut(&unordered(item)).and_then(Vec::pop) {
                Some((stored, known)) => self.merge(stored, known, item, path)?,
                None => has_other = true,
            }
        }
        if has_other && former.values().flatten().any(|(stored, known)| has_more(stored, known)) {
            return Err(
                format!("a changed item of the list {path:?} would lose unknown fields").into()
            );
        }
        Ok(())
    }

    fn carries(&mut self, path: &str) -> bool {
        self.found.insert(path.to_owned());
        !self.left_out.contains(path)
    }
}

/// Pairs the stored items with what is known of them. A set has those in another order.
fn pairs<'n, 'a>(
    stored: &'n [JsonNode<'a>],
    known: &'n [JsonNode<'a>],
) -> Vec<(&'n JsonNode<'a>, &'n JsonNode<'a>)> {
    let mut rest = Vec::from_iter(known.iter().rev());
    let mut pairs = Vec::new();
    for item in stored {
        let fitting = rest.iter().rev().take(TRIED_MAX).position(|known| agree(item, known));
        pairs.push((item, fitting.map(|at| rest.remove(rest.len() - 1 - at))));
    }
    pairs
        .into_iter()
        .filter_map(|(item, known)| Some((item, known.or_else(|| rest.pop())?)))
        .collect()
}

/// Returns whether two values have the same scalars wherever both have one outside of lists.
fn agree(one: &JsonNode<'_>, other: &JsonNode<'_>) -> bool {
    match (one, other) {
        (Object(one), Object(other)) => {
            one.iter().all(|(name, it)| other.get(name).is_none_or(|other| agree(it, other)))
        }
        (Array(_), Array(_)) => true,
        _ => one == other,
    }
}

/// Returns whether a stored value has an unknown field that is not `null`.
fn has_more<'a>(stored: &JsonNode<'a>, known: &JsonNode<'a>) -> bool {
    match (stored, known) {
        (Object(stored), Object(known)) => stored.iter().any(|(name, it)| {
            known.get(name).map_or(*it != Scalar("null"), |known| has_more(it, known))
        }),
        (Array(stored), Array(known)) => pairs(stored, known).iter().any(|it| has_more(it.0, it.1)),
        _ => false,
    }
}

/// Returns a value with sorted lists, because a hash set has another order each time.
fn unordered<'a>(node: &JsonNode<'a>) -> JsonNode<'a> {
    let mut node = node.clone();
    node.visit(&|node| {
        if let Array(items) = node {
            items.sort();
        }
    });
    node
}

/// Bounds the searches, whose work would otherwise grow with the square of a value.
const TRIED_MAX: usize = 256;
