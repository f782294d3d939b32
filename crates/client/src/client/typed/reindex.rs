//! Brings indexes in line with the values.

use quorate_kv_api::{KeyValue, key_after, prefix_end};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Encoding, Indexed};
use crate::client::error::Error;
use crate::client::lazy_request::LazyRequest;
use crate::client::recipes::AsyncTransaction;
use crate::client::request::{Range, delete};

impl<T: Serialize + DeserializeOwned + Send + 'static, E: Encoding> Indexed<T, E> {
    /// Adds the missing entries of all indexes, and removes outdated ones. Run it once all replicas
    /// have a new index. It works in small transactions beside other writers, and can be repeated.
    ///
    /// # Errors
    ///
    /// [`RecipeError::NotUnique`](crate::recipes::RecipeError::NotUnique) at the first value that
    /// breaks a constraint, [`Error::Malformed`] at the first that cannot be decoded, and the
    /// errors of [`Client::transact`](crate::Client::transact).
    pub fn reindex(&self) -> LazyRequest<()> {
        let indexed = self.clone();
        LazyRequest::new(self.values.client.runtime(), async move {
            indexed.repair_all(None).await?;
            for position in 0..indexed.indexes.len() {
                indexed.repair_all(Some(position)).await?;
            }
            Ok(())
        })
    }

    /// Visits the entries of the index at a position, or else the values.
    async fn repair_all(&self, position: Option<usize>) -> Result<(), Error> {
        let client = &self.values.client;
        let prefix = position.map_or(&self.values.prefix, |it| &self.indexes[it].prefix);
        // A value takes one read, and up to two for each index.
        let limit = client.backend.limits().txn_ops_max as usize / (1 + 2 * self.indexes.len());
        let mut rest = Range::prefix(prefix.clone());
        loop {
            let page = rest.keys_only().limit(limit.max(1) as i64).without_count();
            let found = client.range(page).await?.kvs;
            let Some(last) = found.last() else { return Ok(()) };
            rest = Range::between(key_after(&last.key), prefix_end(prefix.as_bytes()));
            let indexed = self.clone();
            let repair = client.transact(async move |tx| {
                for kv in found {
                    match position {
                        Some(position) => indexed.remove_if_outdated(tx, position, kv).await?,
                        None => indexed.add_entries(tx, kv).await?,
                    }
                }
                Ok::<_, Error>(())
            });
            repair.await?;
        }
    }

    async fn add_entries(&self, tx: &mut AsyncTransaction, kv: KeyValue) -> Result<(), Error> {
        let name = self.values.reader().name(&kv.key, kv.mod_revision)?;
        let terms = super::collection::terms_of(self, tx.get(self, &name).await?.as_ref());
        tx.check_unique(self, &name, &terms).await?;
        tx.replace_entries(self, &name, &terms).await
    }

    async fn remove_if_outdated(
        &self,
        tx: &mut AsyncTransaction,
        position: usize,
        entry: KeyValue,
    ) -> Result<(), Error> {
        let Some(name) = tx.read(&entry.key).await? else { return Ok(()) };
        let name = String::from_utf8_lossy(&name).into_owned();
        let index = &self.indexes[position];
        let term = tx.get(self, &name).await?.as_ref().and_then(&*index.term);
        if term.is_none_or(|term| index.key(&term, &name) != entry.key) {
            tx.write(delete(entry.key));
        }
        Ok(())
    }
}
