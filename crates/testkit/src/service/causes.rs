//! Selects the events of a run that explain its violation. The keys that the message names come
//! first. Other events are ranked by the words that they share with the message.

mod locks;
mod named_keys;

use std::collections::{BTreeMap, BTreeSet};

use super::journal::Journal;
use super::store_events::{StoreEvent, StoreEventKind};
use super::store_texts;
use crate::timeline::{CallSpan, Timeline};

/// Returns the timeline with the events of the store, and with those that are related to `message`.
pub(super) fn explain(journal: Journal, message: &str) -> Timeline {
    let Journal { mut timeline, store, interrupted, .. } = journal;
    let mut store = store.all;
    let writers = attribute_changes(&mut store);
    let message = message.rsplit_once("\nat ").map_or(message, |(text, _)| text);
    let named = named_keys::find(&store, message, &timeline.names);
    let first_of_store = timeline.calls.len() + timeline.logs.len();

    let mut of_keys = vec![0.0; first_of_store + store.len()];
    for position in named_keys::events(&named, &store, &writers, message) {
        of_keys[first_of_store + position] = 1.0;
    }
    let (others, of_store) = of_keys.split_at_mut(first_of_store);
    follow_requests(others, &timeline.calls, of_store, &store);
    let mut related = Vec::from_iter((0..of_keys.len()).filter(|event| of_keys[*event] > 0.0));

    let mut by_words = rank_by_words(&timeline, &store, &writers, message, &interrupted);
    // Beside the history of a key, further calls mostly carry its name along in their values.
    let is_call = |event: usize| {
        let own = event.checked_sub(first_of_store).map(|position| &store[position].kind);
        matches!(own, Some(StoreEventKind::Write { .. } | StoreEventKind::Read(_)))
    };
    by_words.retain(|event| !related.contains(event) && (named.is_empty() || !is_call(*event)));
    by_words.truncate(if named.is_empty() { RELATED_MAX } else { RELATED_MAX / 2 });
    related.extend(by_words);

    let shown = related.iter().filter_map(|event| event.checked_sub(first_of_store));
    let handovers = locks::handovers(&Vec::from_iter(shown), &mut store, &writers);
    related.extend(handovers.into_iter().map(|position| first_of_store + position));

    timeline.related = related;
    timeline.focus = named.iter().map(|key| store_texts::key(key)).collect();
    let ids = names_in(message).into_iter().filter(|name| is_id(name));
    timeline.focus.extend(ids.filter(|id| !timeline.names.contains(id)));
    timeline.logs.extend(store.into_iter().map(|event| event.line));
    timeline
}

/// Returns the events that share most with a message, as positions in the calls, logs and `store`.
fn rank_by_words(
    timeline: &Timeline,
    store: &[StoreEvent],
    writers: &BTreeMap<i64, usize>,
    message: &str,
    interrupted: &[String],
) -> Vec<usize> {
    let calls = timeline
        .calls
        .iter()
        .map(|it| (it.from, names_in(&format!("{} {}", it.request, it.result))));
    let lines = timeline.logs.iter().chain(store.iter().map(|event| &event.line));
    let lines = lines.map(|it| (it.at, names_in(if it.is_of_member() { "" } else { &it.text })));
    let (times, names): (Vec<_>, Vec<_>) = calls.chain(lines).unzip();
    let mut scores = vec![0.0; names.len()];
    add_matches(&mut scores, &names, timeline, &message.replace(' ', "/"), 1.0);
    let has_id = names_in(message).iter().any(|it| is_id(it) && !timeline.names.contains(it));
    // A message without an id leaves open which of many keys it means.
    for call in interrupted.iter().filter(|_| !has_id) {
        add_matches(&mut scores, &names, timeline, call, 0.5 / interrupted.len() as f64);
    }
    follow_ids(&mut scores, &names, store);
    let (others, of_store) = scores.split_at_mut(names.len() - store.len());
    follow_keys(of_store, store, writers);
    follow_requests(others, &timeline.calls, of_store, store);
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
    related
}

/// Moves each change to the call that has made it. Returns those calls by their revisions.
fn attribute_changes(store: &mut [StoreEvent]) -> BTreeMap<i64, usize> {
    let mut candidates = BTreeMap::<i64, Vec<usize>>::new();
    for (position, event) in store.iter().enumerate() {
        if let StoreEventKind::Write { revisions, .. } = &event.kind {
            for revision in revisions {
                candidates.entry(*revision).or_default().push(position);
            }
        }
    }
    // A write that changes nothing returns the revision of another one.
    let mut writers = BTreeMap::new();
    for event in &*store {
        if let StoreEventKind::Change { key, revision, .. } = &event.kind
            && let Some(calls) = candidates.get(revision)
            && let Some(writer) = calls.iter().find(|call| named_keys::writes(&store[**call], key))
        {
            writers.insert(*revision, *writer);
        }
    }
    for position in 0..store.len() {
        if let StoreEventKind::Change { revision, .. } = store[position].kind
            && let Some(writer) = writers.get(&revision)
        {
            store[position].line.member = store[*writer].line.member;
            // Changes are collected only now and then.
            store[position].line.at =
                store[position].line.at.min(store[*writer].end.unwrap_or(u64::MAX));
        }
    }
    let mut next_time = u64::MAX;
    for event in store.iter_mut().rev() {
        if matches!(event.kind, StoreEventKind::Change { .. }) {
            next_time = next_time.min(event.line.at);
            event.line.at = next_time;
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
    let mut keys = Vec::from_iter(changes.filter_map(|(event, score)| match &event.kind {
        StoreEventKind::Change { key, .. } => Some((key, *score)),
        _ => None,
    }));
    keys.sort_by(|a, b| b.1.total_cmp(&a.1));
    for (key, score) in keys.into_iter().take(RELATED_MAX) {
        for id in names_in(&store_texts::key(key)).iter().filter(|it| is_id(it)) {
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
    let mut histories = BTreeMap::<&[u8], Vec<usize>>::new();
    for (position, event) in store.iter().enumerate() {
        match &event.kind {
            StoreEventKind::Change { key, .. } => histories.entry(key).or_default().push(position),
            // A check may have read a key a hundred times.
            StoreEventKind::Read(_) => scores[position] *= STEP * STEP,
            _ => {}
        }
    }
    for history in histories.values() {
        let forth = history.windows(2).map(|it| (it[0], it[1]));
        for (from, to) in forth.clone().chain(forth.rev().map(|(to, from)| (from, to))) {
            scores[to] = scores[to].max(scores[from] * STEP);
        }
        for change in history {
            if let StoreEventKind::Change { revision, .. } = store[*change].kind
                && let Some(writer) = writers.get(&revision)
            {
                scores[*writer] = scores[*writer].max(scores[*change]);
            }
        }
    }
}

/// Raises the request that has caused each write: of those that were open at its machine, the one
/// that shares most names with it.
fn follow_requests(scores: &mut [f64], calls: &[CallSpan], of_store: &[f64], store: &[StoreEvent]) {
    let is_write = |event: &StoreEvent| matches!(event.kind, StoreEventKind::Write { .. });
    let writes =
        store.iter().zip(of_store).filter(|(event, score)| is_write(event) && **score > 0.0);
    for (StoreEvent { line, .. }, score) in writes {
        let earlier = (0..calls.partition_point(|call| call.from <= line.at)).rev().take(OPEN_MAX);
        let is_open =
            |call: &CallSpan| call.member == line.member && call.to.is_none_or(|to| to >= line.at);
        let open = earlier.filter(|it| is_open(&calls[*it]));
        let names = names_in(&line.text);
        let shared = |call: &usize| names_in(&calls[*call].request).intersection(&names).count();
        // Of equal ones, the first is the latest.
        if let Some(call) = open.min_by_key(|call| std::cmp::Reverse(shared(call))) {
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
