//! The locks that a writer had lost. A lock, a leadership and a registration are keys with a lease.

use std::collections::{BTreeMap, BTreeSet};

use crate::service::store_events::{StoreEvent, StoreEventKind};

/// Returns the changes by which the machines of the `shown` changes had lost a lock before these,
/// and by which another machine took it. It names the end of a lease in its line.
pub(super) fn handovers(
    shown: &[usize],
    store: &mut [StoreEvent],
    writers: &BTreeMap<i64, usize>,
) -> BTreeSet<usize> {
    let losses = shown.iter().filter_map(|change| lost_lock(*change, store, writers));
    let losses = BTreeSet::from_iter(losses);
    let mut events = BTreeSet::new();
    for (taken, lost) in losses.into_iter().rev().take(LOCKS_MAX) {
        if parts(&store[lost]).is_some_and(|(_, revision, _)| !writers.contains_key(&revision)) {
            store[lost].line.member = store[taken].line.member;
            store[lost].line.text += ", because its LEASE HAS ENDED";
        }
        events.extend([taken, lost]);
        events.extend(successor(taken, lost, store));
    }
    events
}

/// Returns the creation and the deletion of the last leased key that the machine of a change had
/// put, if that key was gone before the change, and the machine has not deleted it itself.
fn lost_lock(
    change: usize,
    store: &[StoreEvent],
    writers: &BTreeMap<i64, usize>,
) -> Option<(usize, usize)> {
    let writer = |position: usize| {
        let (_, revision, _) = parts(&store[position])?;
        Some(store[*writers.get(&revision)?].line.member)
    };
    let machine = writer(change)?;
    let taken = (0..change)
        .rev()
        .find(|earlier| is_leased(&store[*earlier]) && writer(*earlier) == Some(machine))?;
    let (key, ..) = parts(&store[taken])?;
    let has_key = |later: &usize| parts(&store[*later]).is_some_and(|(own, ..)| own == key);
    let lost = (taken + 1..change).find(has_key)?;
    (writer(lost) != Some(machine)).then_some((taken, lost))
}

/// Returns the leased key of another machine in the same folder that came next.
fn successor(taken: usize, lost: usize, store: &[StoreEvent]) -> Option<usize> {
    let folder = |position: usize| {
        let (key, ..) = parts(&store[position])?;
        Some(&key[..key.iter().rposition(|byte| *byte == b'/').unwrap_or(key.len())])
    };
    (taken + 1..store.len()).find(|later| {
        is_leased(&store[*later])
            && folder(*later) == folder(lost)
            && store[*later].line.member != store[taken].line.member
    })
}

fn is_leased(event: &StoreEvent) -> bool {
    parts(event).is_some_and(|(_, _, lease)| lease != 0)
}

/// Returns the key, the revision and the lease of a change.
fn parts(event: &StoreEvent) -> Option<(&[u8], i64, i64)> {
    match &event.kind {
        StoreEventKind::Change { key, revision, lease } => Some((key, *revision, *lease)),
        _ => None,
    }
}

const LOCKS_MAX: usize = 2;
