//! Ranks the events of a run by what they have to do with its violation: the names in the message,
//! the history of the keys that have those names, and the requests that wrote them.

use std::collections::{BTreeMap, BTreeSet};

use super::journal::Journal;
use super::store_events::StoreEvent;
use crate::timeline::{CallSpan, Timeline};

/// Returns the timeline with the events of the store, and with those that are related to `message`.
pub(super) fn explain(journal: Journal, message: &str) -> Timeline {
    let Journal { mut timeline, store, interrupted, .. } = journal;
    let mut store = store.all;
    let writers = attribute_changes(&mut store);
    let calls = timeline
        .calls
        .iter()
        .map(|it| (it.from, names_in(&format!("{} {}", it.request, it.result))));
    let lines = timeline.logs.iter().chain(store.iter().map(|event| &event.line));
    let lines = lines.map(|it| (it.at, names_in(if it.is_of_member() { "" } else { &it.text })));
    let (times, names): (Vec<_>, Vec<_>) = calls.chain(lines).unzip();
    let mut scores = vec![0.0; names.len()];
    let message = message.rsplit_once("\nat ").map_or(message, |(text, _)| text);
    add_matches(&mut scores, &names, &timeline, &message.replace(' ', "/"), 1.0);
    let has_id = names_in(message).iter().any(|it| is_id(it) && !timeline.names.contains(it));
    // A message without an id leaves open which of many keys it means.
    for call in interrupted.iter().filter(|_| !has_id) {
        add_matches(&mut scores, &names, &timeline, call, 0.5 / interrupted.len() as f64);
    }
    follow_ids(&mut scores, &names, &store);
    let (others, of_store) = scores.split_at_mut(names.len() - store.len());
    follow_keys(of_store, &store, &writers);
    follow_requests(others, &timeline.calls, of_store, &store);
    let best = scores.iter().copied().fold(0.0, f64::max);
    let mut related = Vec::from_iter((0..scores.len()).filter(|it| scores[*it] > best * SHARE_MIN));
    related.sort_by(|a, b| scores[*b].total_cmp(&scores[*a]).then(times[*b].cmp(&times[*a])));
    // A poll or a retry may stand there a hundred times.
    let mut counts = BTreeMap::<Vec<_>, u32>::new();
    related.retain(|it| {
        let own = names[*it].iter().filter(|name| !timeline.names.contains(name));
        let count = counts.entry(own.collect()).or_default();
        *count += 1;
        *count <= EQUAL_MAX
    });
    related.truncate(RELATED_MAX);
    timeline.related = related;
    timeline.logs.extend(store.into_iter().map(|event| event.line));
    timeline
}

/// Moves each change to the call that has made it. Returns these calls by their revisions.
fn attribute_changes(store: &mut [StoreEvent]) -> BTreeMap<i64, usize> {
    let mut candidates = BTreeMap::<i64, Vec<usize>>::new();
    for (position, event) in store.iter().enumerate().filter(|(_, it)| it.key.is_none()) {
        event.revision.into_iter().for_each(|it| candidates.entry(it).or_default().push(position));
    }
    // A write that changes nothing returns the revision of another one.
    let mut writers = BTreeMap::new();
    for (key, revision) in store.iter().filter_map(|it| it.key.as_ref().zip(it.revision)) {
        let mut calls = candidates.get(&revision).into_iter().flatten();
        writers
            .extend(calls.find(|it| store[**it].line.text.contains(key)).map(|it| (revision, *it)));
    }
    for position in 0..store.len() {
        let revision = store[position].revision.filter(|_| store[position].key.is_some());
        if let Some(writer) = revision.and_then(|it| writers.get(&it)) {
            store[position].line.member = store[*writer].line.member;
        }
    }
    writers
}

/// Raises the events that share names with a text, and more so for rare names.
fn add_matches(
    scores: &mut [f64],
    names: &[BTreeSet<String>],
    timeline: &Timeline,
    text: &str,
    weight: f64,
) {
    for name in names_in(text).iter().filter(|it| !timeline.names.contains(it)).take(NAMES_MAX) {
        let matches = Vec::from_iter((0..names.len()).filter(|it| names[*it].contains(name)));
        let rarity = ((names.len() + 1) as f64 / matches.len().max(1) as f64).ln();

        let score = weight * rarity * if is_id(name) { 5.0 } else { 1.0 };
        matches.into_iter().for_each(|it| scores[it] += score);
    }
}

/// Raises the events with a rare id from a key that matches, such as that of a job.
fn follow_ids(scores: &mut [f64], names: &[BTreeSet<String>], store: &[StoreEvent]) {
    let changes = store.iter().zip(&scores[scores.len() - store.len()..]);
    let mut keys =
        Vec::from_iter(changes.filter_map(|(it, score)| Some((it.key.as_ref()?, *score))));
    keys.sort_by(|a, b| b.1.total_cmp(&a.1));
    for (key, score) in keys.into_iter().take(RELATED_MAX) {
        for id in names_in(key).iter().filter(|it| is_id(it)) {
            let matches = Vec::from_iter((0..names.len()).filter(|it| names[*it].contains(id)));
            if matches.len() <= 2 * RELATED_MAX {
                matches.into_iter().for_each(|it| scores[it] = scores[it].max(score * STEP));
            }
        }
    }
}

fn is_id(name: &str) -> bool {
    name.len() > 2 && name.contains(|it: char| it.is_ascii_digit())
}

/// Raises the other changes of the keys that match, and the calls that have made them.
fn follow_keys(scores: &mut [f64], store: &[StoreEvent], writers: &BTreeMap<i64, usize>) {
    let mut histories = BTreeMap::<&str, Vec<usize>>::new();
    for (position, event) in store.iter().enumerate() {
        match (&event.key, event.revision) {
            (Some(key), _) => histories.entry(key).or_default().push(position),
            // A check may have read a key a hundred times.
            (None, None) => scores[position] *= STEP * STEP,
            _ => {}
        }
    }
    for history in histories.values() {
        let forth = history.windows(2).map(|it| (it[0], it[1]));
        for (from, to) in forth.clone().chain(forth.rev().map(|(to, from)| (from, to))) {
            scores[to] = scores[to].max(scores[from] * STEP);
        }
        for change in history {
            if let Some(writer) = store[*change].revision.and_then(|it| writers.get(&it)) {
                scores[*writer] = scores[*writer].max(scores[*change]);
            }
        }
    }
}

/// Raises the last request that a machine has taken before each write, if that was still open.
fn follow_requests(scores: &mut [f64], calls: &[CallSpan], of_store: &[f64], store: &[StoreEvent]) {
    let writes =
        store.iter().zip(of_store).filter(|(it, _)| it.key.is_none() && it.revision.is_some());
    for (StoreEvent { line, .. }, score) in writes {
        let earlier = (0..calls.partition_point(|call| call.from <= line.at)).rev().take(OPEN_MAX);
        let is_open =
            |call: &CallSpan| call.member == line.member && call.to.is_none_or(|to| to >= line.at);
        let open = earlier.filter(|it| is_open(&calls[*it]));
        if let Some(call) = open.min_by(|a, b| scores[*b].total_cmp(&scores[*a])) {
            scores[call] = scores[call].max(score * STEP);
        }
    }
}

/// Returns the words of a text in the singular. A short number counts only as a part of a path or
/// as a value, and not as a status or a revision.
fn names_in(text: &str) -> BTreeSet<String> {
    let is_separator = |it: char| !it.is_alphanumeric() && !"-_".contains(it);
    let text = text.to_lowercase().replace("= ", "=").replace("revision ", "revision_");
    let mut names = BTreeSet::new();
    let mut is_after_space = true;
    for part in text.split_inclusive(is_separator) {
        let word = part.trim_end_matches(is_separator);
        let is_name = match word.parse::<i64>() {
            Ok(_) => word.len() > 3 || !is_after_space,
            Err(_) if word.contains(|it: char| it.is_ascii_digit()) => true,
            Err(_) => word.len() > 2 && !COMMON_WORDS.split(' ').any(|it| it == word),
        };
        let plain =
            || word.parse().map_or(word.trim_end_matches('s').to_owned(), |it: i64| it.to_string());
        names.extend(is_name.then(plain));
        is_after_space = part.ends_with(' ');
    }
    names
}

const COMMON_WORDS: &str = "after and are assertion but else failed fails for from has have \
    left lost not nothing panics put read right that the then txn was were with";

/// What remains of a score with each step away from the message.
const STEP: f64 = 0.9;
const SHARE_MIN: f64 = 0.5;

/// The other lines of a report are for faults.
const RELATED_MAX: usize = 16;
const EQUAL_MAX: u32 = 3;
const NAMES_MAX: usize = 200;
/// So many calls before a write are searched for its request.
const OPEN_MAX: usize = 200;
