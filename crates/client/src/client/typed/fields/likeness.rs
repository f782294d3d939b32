//! Compares a *stored* value with what is *known* of it after decoding and encoding.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::base::json::JsonNode::{self, Array, Object, Scalar};

/// A stored part of a value, and what is known of it.
pub(super) type NodePair<'n> = (&'n JsonNode<'n>, &'n JsonNode<'n>);

/// Pairs the items of a list. A set has the known ones in another order. `None` if that is a guess.
pub(super) fn pairs<'n>(
    stored: &'n [JsonNode<'n>],
    known: &'n [JsonNode<'n>],
) -> Option<Vec<NodePair<'n>>> {
    let mut found = vec![None; stored.len()];
    let mut free = BTreeSet::from_iter(0..known.len());
    let ids =
        BTreeMap::from_iter(known.iter().enumerate().filter_map(|(at, it)| Some((id_of(it)?, at))));
    for (reach, is_ordered) in [(0, true), (SEARCHED_MAX, true), (SEARCHED_MAX, false)] {
        for (own, found) in found.iter_mut().enumerate().filter(|(_, it)| it.is_none()) {
            let same = id_of(&stored[own]).and_then(|id| free.get(ids.get(&id)?));
            let mut tried =
                free.get(&own).into_iter().chain(same).chain(free.iter().take(reach)).copied();
            *found = tried.find(|at| agree(&stored[own], &known[*at], is_ordered));
            found.map(|at| free.remove(&at));
        }
    }
    let is_list = found.iter().enumerate().all(|(own, at)| at.is_none_or(|at| at == own));
    let all = found.into_iter().enumerate();
    all.map(|(own, at)| Some((&stored[own], known.get(at.or(is_list.then_some(own))?)?))).collect()
}

/// Returns whether two values have the same scalars wherever both have one.
pub(super) fn agree(one: &JsonNode<'_>, other: &JsonNode<'_>, is_ordered: bool) -> bool {
    match (one, other) {
        (Object(one), Object(other)) => one
            .iter()
            .all(|(name, it)| other.get(name).is_none_or(|other| agree(it, other, is_ordered))),
        (Array(one), Array(other)) if one.len() != other.len() => false,
        (Array(one), Array(other)) if is_ordered => {
            one.iter().zip(other).all(|(one, other)| agree(one, other, true))
        }
        (Array(one), Array(other)) => one
            .iter()
            .all(|it| other.iter().take(SEARCHED_MAX).any(|other| agree(it, other, false))),
        _ => one == other,
    }
}

/// Returns whether the stored value has a field or a variant that is unknown, and not empty.
pub(super) fn has_more((stored, known): NodePair<'_>) -> bool {
    match (stored, known) {
        (Object(stored), Object(known)) => {
            stored.iter().any(|(name, value)| match known.get(name) {
                Some(known) => has_more((value, known)),
                None if [Scalar("null"), Array(Vec::new()), Object([].into())].contains(value) => {
                    false
                }
                // Unless it is known under another name.
                None => !known.iter().any(|(name, it)| it == value && !stored.contains_key(name)),
            })
        }
        (Array(stored), Array(known)) => {
            pairs(stored, known).is_none_or(|pairs| pairs.into_iter().any(has_more))
        }
        _ => is_text(known) && stored != known,
    }
}

pub(super) fn id_of<'n>(item: &JsonNode<'n>) -> Option<JsonNode<'n>> {
    let Object(fields) = item else { return None };
    fields.get("id").filter(|it| **it != Scalar("null")).cloned()
}

pub(super) fn is_text(node: &JsonNode<'_>) -> bool {
    matches!(node, Scalar(text) if text.starts_with('"'))
}

/// Returns a value with sorted lists, because a hash set has another order each time.
pub(super) fn unordered<'a>(node: &JsonNode<'a>) -> JsonNode<'a> {
    let mut node = node.clone();
    node.visit(&|node| {
        if let Array(items) = node {
            items.sort();
        }
    });
    node
}

/// Undoes the rounding of large numbers in the parts that a conversion has at most renamed.
pub(super) fn restore_digits<'a>(
    stored: &JsonNode<'a>,
    before: &JsonNode<'a>,
    after: &mut JsonNode<'a>,
) {
    match (stored, before, after) {
        _ if stored == before => {}
        (_, _, after) if after == before => *after = stored.clone(),
        (Object(stored), Object(before), Object(after)) => {
            for (name, value) in after {
                let source =
                    before.get_key_value(name).or_else(|| before.iter().find(|it| it.1 == value));
                if let Some((name, before)) = source {
                    restore_digits(&stored[name], before, value);
                }
            }
        }
        (Array(stored), Array(before), Array(after)) => {
            stored
                .iter()
                .zip(before)
                .zip(after)
                .for_each(|(it, after)| restore_digits(it.0, it.1, after));
        }
        _ => {}
    }
}

/// Bounds the searches in a set, whose work would otherwise grow with its square.
const SEARCHED_MAX: usize = 2_048;
