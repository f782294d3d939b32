//! The indexes that this process has seen complete, so that an insert needs no read.
//!
//! What is remembered here may be stale. It only selects the conditions that a command checks.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_kv_api::Compare;
use quorate_kv_api::indexes::{LOST, MARKED, joined};

use super::OpenIndex;
use super::state::SHARED;
use crate::client::base::error::Error;
use crate::client::base::local::ScopedKey;
use crate::client::keys::request::{mod_revision, version};
use crate::client::transactions::transact::AsyncTransaction;

/// The mod revisions of their records.
#[derive(Default)]
struct CompleteIndexes(Mutex<BTreeMap<ScopedKey, i64>>);

impl OpenIndex {
    /// Remembers whether the index is complete in the state that a transaction reads.
    pub(in crate::client::typed) async fn note_completeness(
        &self,
        tx: &AsyncTransaction,
    ) -> Result<(), Error> {
        let (_, state) = self.state_in(tx).await?;
        let mut records = self.client.local.part::<CompleteIndexes>().0.lock();
        // Without tracking, no flag would show a value that lacks its entries.
        if state.is_built() && state.record.is_tracked && !state.has_work() {
            if records.len() >= REMEMBERED_MAX {
                records.clear();
            }
            records.insert(self.scoped_key(), state.changed);
        } else {
            records.remove(&self.scoped_key());
        }
        Ok(())
    }

    /// Returns comparisons that hold while the index is the one that was seen complete, and while
    /// a unique term without an entry is free. Returns `None` if it was not seen complete.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M515))]
    pub(in crate::client::typed) fn still_complete(&self) -> Option<Vec<Compare>> {
        let records = self.client.local.part::<CompleteIndexes>();
        let changed = *records.0.lock().get(&self.scoped_key())?;
        let lacks = |flag| version(self.keys.flag(flag)).equals(0);
        let mut conditions = vec![mod_revision(self.keys.record.clone()).equals(changed)];
        // Marks do no harm unless the index is unique, but the call must then start the keeper.
        let flags: &[&str] = if self.keys.is_unique { &[MARKED, SHARED, LOST] } else { &[MARKED] };
        conditions.extend(flags.iter().copied().map(lacks));
        Some(conditions)
    }

    /// The prefix of the values belongs to it, because a handle with another one must be refused.
    fn scoped_key(&self) -> ScopedKey {
        ScopedKey::new(&self.client, joined(&self.keys.record, &self.keys.layout.values))
    }
}

/// About 2 MiB. Each tenant may have indexes of its own.
const REMEMBERED_MAX: usize = 10_000;
