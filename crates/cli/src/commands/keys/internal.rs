//! Tells the keys of an application from those in which recipes keep their state.
//!
//! The store has no list of recipes, so their keys are known by their form.

use bytes::Bytes;
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs::labels::{BLOCKED, GROUP, LABEL, UNIQUE, split_named};
use quorate_kv_api::jobs::{DEAD, LATER, PAYLOAD, READY, TAKEN};
use quorate_kv_api::room::{KeyPurpose, VOTERS_KEY};
use quorate_kv_api::{KeyValue, bookkeeping, delivery, indexes};

/// Selects among keys that it gets in ascending order, and counts them.
pub(in crate::commands) struct KeyFilter {
    shows_internal: bool,
    /// The prefixes of the entries of indexes whose records have passed, unless they have, too.
    entries: Vec<Bytes>,
    shown: u64,
    hidden: u64,
}

impl KeyFilter {
    pub(in crate::commands) fn new(shows_internal: bool) -> Self {
        Self { shows_internal, entries: Vec::new(), shown: 0, hidden: 0 }
    }

    pub(in crate::commands) fn shows(&mut self, kv: &KeyValue) -> bool {
        let is_shown = self.shows_internal || !(self.is_of_index(kv) || is_of_recipe(kv));
        *(if is_shown { &mut self.shown } else { &mut self.hidden }) += 1;
        is_shown
    }

    pub(in crate::commands) fn shown(&self) -> u64 {
        self.shown
    }

    /// Says what was left out, because a key of the application may look like an internal one.
    pub(in crate::commands) fn summary(&self, revision: i64) -> String {
        let Self { shown, hidden, .. } = self;
        let noun = if *shown == 1 { "key" } else { "keys" };
        let text = format!("{shown} {noun} at revision {revision}");
        if *hidden == 0 { text } else { format!("{text}; --internal adds {hidden} more") }
    }

    /// An entry looks like any key, but the record of its index sorts before it.
    fn is_of_index(&mut self, kv: &KeyValue) -> bool {
        self.entries.retain(|prefix| kv.key.starts_with(prefix) || *prefix > kv.key);
        if let Some(prefix) = indexes::entries_of_state(&kv.key)
            && !self.entries.contains(&prefix)
        {
            self.entries.push(prefix);
        }
        indexes::is_bookkeeping(&kv.key) || self.entries.iter().any(|it| kv.key.starts_with(it))
    }
}

fn is_of_recipe(kv: &KeyValue) -> bool {
    let is_bookkeeping = match KeyPurpose::of(&kv.key, &kv.value, kv.lease) {
        KeyPurpose::Record => true,
        // That of a lock is empty. Those of an election or a registry have values of the service.
        KeyPurpose::Claim => {
            kv.value.is_empty() || bookkeeping::is_marked(&kv.value) || kv.key == VOTERS_KEY
        }
        KeyPurpose::Data => false,
    };
    is_bookkeeping || delivery::is_failed_key(&kv.key) || is_of_job(&kv.key)
}

fn is_of_job(key: &[u8]) -> bool {
    if key.ends_with(b".") {
        return [GROUP, UNIQUE].iter().any(|kind| split_named(key, kind).is_some());
    }
    let Some(start) = before_id(key) else { return false };
    let has = |start: &[u8], kind: &str| {
        start.strip_suffix(kind.as_bytes()).is_some_and(|folder| folder.ends_with(b"/"))
    };
    let is_plain = [PAYLOAD, READY, TAKEN, LATER, DEAD, LABEL].iter().any(|kind| has(start, kind));
    let has_turn = before_id(start).is_some_and(|before_turn| has(before_turn, READY));
    let is_blocked = start.ends_with(b".") && split_named(start, BLOCKED).is_some();
    is_plain || has_turn || is_blocked
}

/// Returns the start of a key that ends like the id of a job.
fn before_id(key: &[u8]) -> Option<&[u8]> {
    let (start, id) = key.split_last_chunk::<SEQUENCE_SIZE>()?;
    let dashes = id.iter().filter(|byte| **byte == b'-').count();
    let digits = id.iter().filter(|byte| byte.is_ascii_digit()).count();
    (dashes == 1 && digits == SEQUENCE_SIZE - 1).then_some(start)
}
