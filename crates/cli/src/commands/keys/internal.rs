//! Tells the keys of an application from those in which recipes keep their state.
//!
//! The store has no list of recipes, so their keys are known by their form.

use bytes::Bytes;
use quorate_kv_api::jobs::labels::{GROUP, GroupRecord, LABEL, split_named};
use quorate_kv_api::jobs::parts::owner_of;
use quorate_kv_api::jobs::{self, DEAD, LATER, PAYLOAD, READY, TAKEN};
use quorate_kv_api::room::KeyPurpose;
use quorate_kv_api::{KeyValue, bookkeeping, delivery, indexes};

use crate::failure::Failure;

/// Returns whether another key exists at the same revision.
pub(in crate::commands) type KeyLookup<'a> = &'a dyn Fn(Bytes) -> Result<bool, Failure>;

/// Selects among keys that it gets in ascending order, and counts them.
pub(in crate::commands) struct KeyFilter {
    shows_internal: bool,
    /// The prefixes of the entries of indexes whose records have passed, unless they have, too.
    entries: Vec<Bytes>,
    /// The last folder that had keys like those of jobs, and whether it is that of a queue.
    folder: Option<(Vec<u8>, bool)>,
    shown: u64,
    hidden: u64,
}

impl KeyFilter {
    pub(in crate::commands) fn new(shows_internal: bool) -> Self {
        Self { shows_internal, entries: Vec::new(), folder: None, shown: 0, hidden: 0 }
    }

    pub(in crate::commands) fn shows(
        &mut self,
        kv: &KeyValue,
        exists: KeyLookup<'_>,
    ) -> Result<bool, Failure> {
        let is_shown = self.shows_internal
            || !(self.is_of_index(kv) || is_of_recipe(kv) || self.is_of_job(kv, exists)?);
        *(if is_shown { &mut self.shown } else { &mut self.hidden }) += 1;
        Ok(is_shown)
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
        // The name of a value may come from a customer, and so look like anything.
        let is_bookkeeping = indexes::is_bookkeeping(&kv.key) && !is_json_document(&kv.value);
        if is_bookkeeping
            && let Some(prefix) = indexes::entries_of_state(&kv.key)
            && !self.entries.contains(&prefix)
        {
            self.entries.push(prefix);
        }
        is_bookkeeping || self.entries.iter().any(|prefix| kv.key.starts_with(prefix))
    }

    /// A next key may look like one key of a job. But only a job has two keys with the same id.
    fn is_of_job(&mut self, kv: &KeyValue, exists: KeyLookup<'_>) -> Result<bool, Failure> {
        if split_named(&kv.key, GROUP).is_some() && GroupRecord::from_value(&kv.value).is_some() {
            return Ok(true);
        }
        let Some((folder, id)) = owner_of(&kv.key, &kv.value) else { return Ok(false) };
        if let Some((_, is_queue)) = self.folder.as_ref().filter(|known| known.0 == folder) {
            return Ok(*is_queue);
        }
        let others = [READY, TAKEN, LATER, DEAD, LABEL].map(|kind| jobs::key(folder, kind, id));
        let mut is_queue = false;
        if exists(jobs::key(folder, PAYLOAD, id))? {
            for other in others.into_iter().chain([jobs::postponed_key(folder, id)]) {
                is_queue = is_queue || exists(other)?;
            }
        }
        self.folder = Some((folder.to_vec(), is_queue));
        Ok(is_queue)
    }
}

fn is_json_document(value: &[u8]) -> bool {
    let json = serde_json::from_slice::<serde_json::Value>(value);
    json.is_ok_and(|json| !json.is_number())
}

fn is_of_recipe(kv: &KeyValue) -> bool {
    let is_bookkeeping = match KeyPurpose::of(&kv.key, &kv.value, kv.lease) {
        KeyPurpose::Record => true,
        // That of a lock is empty. Those of an election or a registry have values of the service.
        KeyPurpose::Claim => kv.value.is_empty() || bookkeeping::is_marked(&kv.value),
        KeyPurpose::Data => false,
    };
    is_bookkeeping || kv.key.starts_with(b"/quorate/") || delivery::is_failed_key(&kv.key)
}
