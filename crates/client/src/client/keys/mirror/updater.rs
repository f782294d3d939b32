//! Derives each content of a mirror from the changes of its keys.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;

use super::ValueParser;
use super::content::{AnyValue, MirrorContent};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::keys::confirmation::Confirmations;
use crate::client::keys::history::Keys;
use crate::client::keys::watch::follower::{
    KeyFollower, KeyUpdate, ProgressDemand, ProgressTracker,
};

pub(crate) struct MirrorUpdater {
    pub(super) client: Client,
    /// The prefix or the key. The names in the content lack it.
    pub(super) name: Bytes,
    follower: KeyFollower,
    parse: ValueParser,
    /// Only for a prefix.
    confirmations: Option<Arc<Confirmations>>,
    draft: MirrorContent,
    /// The content before a load that is not complete.
    before_load: Option<MirrorContent>,
}

impl MirrorUpdater {
    pub(crate) fn of_key(client: &Client, key: Bytes, parse: ValueParser) -> Self {
        Self::new(client, key.clone(), KeyFollower::of_key(client, key), parse)
    }

    /// Its revision follows that of the store, also while only other keys change.
    pub(crate) fn of_prefix(
        client: &Client,
        prefix: Bytes,
        parse: ValueParser,
        demand: Arc<ProgressDemand>,
    ) -> Self {
        let confirmations = Confirmations::of(client);
        let mut follower = KeyFollower::of_prefix(client, prefix.clone());
        follower.progress = Some(ProgressTracker::new(confirmations.clone(), demand));
        Self { confirmations: Some(confirmations), ..Self::new(client, prefix, follower, parse) }
    }

    fn new(client: &Client, name: Bytes, follower: KeyFollower, parse: ValueParser) -> Self {
        let client = client.clone();
        let draft = MirrorContent::default();
        Self { client, name, follower, parse, confirmations: None, draft, before_load: None }
    }

    /// Returns the content at the end of the next revision. It may be called again after an error.
    pub(super) async fn next(&mut self) -> Result<MirrorContent, Error> {
        while self.before_load.is_none() || !self.draft.is_loaded() {
            let update = poll_fn(|context| self.follower.poll(context)).await?;
            if self.apply(update) && self.before_load.is_none() {
                return Ok(self.draft.clone());
            }
        }
        self.find_last_valid_values().await?;
        self.before_load = None;
        // The load does not show when a key was deleted.
        if self.confirmations.is_some() || self.draft.keys.is_empty() {
            self.draft.changed = self.draft.revision;
        }
        Ok(self.draft.clone())
    }

    /// Returns whether the update completes a revision.
    fn apply(&mut self, update: KeyUpdate) -> bool {
        let Self { draft, name, .. } = self;
        match update {
            KeyUpdate::Reset(confirmed) => {
                let before = std::mem::take(draft);
                self.before_load.get_or_insert(before);
                draft.confirmed = confirmed;
            }
            KeyUpdate::Put(kv) => draft.put(&kv.key[name.len()..], &kv, (self.parse)(&kv.value)),
            KeyUpdate::Delete(kv) => draft.delete(&kv.key[name.len()..], kv.mod_revision),
            KeyUpdate::Reached(revision) => {
                draft.revision = revision;
                if let Some(confirmations) = &self.confirmations {
                    draft.confirmed = draft.confirmed.max(confirmations.time_of(revision));
                }
                return true;
            }
        }
        false
    }

    /// Gives the loaded keys that cannot be parsed the values which a mirror has that has followed
    /// them all along: from the history, or else from before the load.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M534))]
    async fn find_last_valid_values(&mut self) -> Result<(), Error> {
        let mut wanted = BTreeSet::from_iter(self.draft.invalid.values().map(|it| it.key.clone()));
        for keys in selections(&wanted) {
            match self.search(keys, &mut wanted).await {
                Err(error) if error.is_retryable() => return Err(error),
                // A compaction has discarded the rest, or the caller may not read it.
                _ => {}
            }
        }
        for key in wanted {
            let name = &key[self.name.len()..];
            let created = self.draft.keys[name].create_revision;
            let known = self.before_load.as_ref().and_then(|before| before.keys.get(name));
            let known = known.filter(|known| known.create_revision == created);
            if let Some(value) = known.and_then(|known| known.value.clone()) {
                self.set_last_valid(&key, value);
            }
        }
        Ok(())
    }

    /// Reads the history backwards, and removes each key from `wanted` whose past it has settled.
    async fn search(&mut self, keys: Keys, wanted: &mut BTreeSet<Bytes>) -> Result<(), Error> {
        let mut history = self.client.history(keys).until(self.draft.revision).newest_first();
        while !wanted.is_empty()
            && let Some(change) = poll_fn(|context| history.poll_next(context)).await.transpose()?
        {
            if !wanted.contains(&change.key) {
                continue;
            }
            match change.before.map(|before| (self.parse)(&before.value)) {
                Some(Err(_)) => continue,
                Some(Ok(value)) => self.set_last_valid(&change.key, value),
                None => {}
            }
            wanted.remove(&change.key);
        }
        Ok(())
    }

    fn set_last_valid(&mut self, key: &[u8], value: AnyValue) {
        let known = self.draft.keys.get_mut(&key[self.name.len()..]);
        known.expect("an invalid value has a key").value = Some(value);
    }
}

/// Returns what to read the history of. That of one key is found through an index.
fn selections(keys: &BTreeSet<Bytes>) -> Vec<Keys> {
    match keys.first().zip(keys.last()) {
        Some((first, last)) if keys.len() > SINGLE_SEARCHES_MAX => {
            vec![Keys::between(first.clone(), [&last[..], b"\0"].concat().into())]
        }
        _ => keys.iter().cloned().map(Keys::key).collect(),
    }
}

/// Each costs a round trip to a quorum.
const SINGLE_SEARCHES_MAX: usize = 32;
