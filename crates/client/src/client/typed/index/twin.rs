//! The entries of an index's *twin*: the form that differs from it only in being unique. Both have
//! their entries below one prefix.

use quorate_kv_api::{Compare, KeyValue};

use super::coverage::BATCH_COUNT;
use super::filling::IndexBatch;
use super::view::{PinnedView, rest_of};
use super::{IndexKeys, OpenIndex};
use crate::client::base::error::Error;
use crate::client::keys::request::Range;

impl OpenIndex {
    /// Returns whether the first entries of an index that is not sorted are those of its twin.
    pub(super) async fn has_twin(&self, view: &PinnedView) -> Result<bool, Error> {
        let entries = &self.keys.layout.entries;
        let first = view.list(Range::prefix(entries.clone()), 2).await?;
        let has_name = |kv: &KeyValue| {
            kv.key[entries.len()..kv.key.len().max(entries.len() + 1) - 1].contains(&b'/')
        };
        Ok(first.iter().any(|kv| !kv.value.is_empty() && has_name(kv) == self.keys.is_unique))
    }

    /// Returns whether another form has entries where `plain`, a form that is not sorted, has its.
    pub(in crate::client::typed) async fn has_foreign_entries(
        &self,
        view: &PinnedView,
        plain: &IndexKeys,
    ) -> Result<bool, Error> {
        if self.keys.layout.entries == plain.layout.entries {
            return self.has_twin(view).await;
        }
        Ok(!view.list(Range::prefix(plain.layout.entries.clone()), 1).await?.is_empty())
    }

    /// Deletes the entries that no value has in this form, as long as the `guards` hold. The index
    /// stays complete, and gets no marks.
    pub(in crate::client::typed) async fn remove_foreign_entries(
        &self,
        guards: &[Compare],
    ) -> Result<(), Error> {
        let mut last = None;
        loop {
            let (view, state) = self.state(0).await?;
            let range = rest_of(&self.keys.layout.entries, last.as_ref());
            let entries = view.list(range, BATCH_COUNT).await?;
            let mut batch = IndexBatch::default();
            for (entry, value) in entries.iter().zip(self.owners(&view, &entries).await?) {
                // A value that cannot be decoded may have any entry.
                let Ok(terms) = &value.terms else { continue };
                if terms.keys().all(|term| self.keys.entry(term, &value.name) != entry.key) {
                    batch.ops.push((value.name.clone(), self.removal(entry, &value).into()));
                }
            }
            self.send_if(guards, &state, &mut batch).await?;
            last = entries.get(BATCH_COUNT - 1).map(|entry| entry.key.clone());
            if last.is_none() {
                return Ok(());
            }
        }
    }
}
