//! The changes of a collection, as a delivery passes them on.

use std::time::SystemTime;

use quorate_kv_api::{Change, KeyValue};
use serde::de::DeserializeOwned;

use super::{Encoding, Typed};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::malformed::malformed;
use crate::client::base::recipe_error::RecipeError;

/// A change of a value; see [`run_typed`](crate::recipes::DeliveryRunner::run_typed).
#[derive(Clone, Debug)]
pub struct DeliveredChange<T> {
    /// The name of the value.
    pub name: String,
    /// The revision of the change. With the name, it identifies the change.
    pub revision: i64,
    /// When it was made, to about a second; `None` for changes that were imported.
    pub time: Option<SystemTime>,
    /// The user that made it; `None` for the application itself, and for an expiry.
    pub user: Option<String>,
    /// The new value; `None` if it was deleted.
    pub value: Option<T>,
    before: Result<Option<T>, Error>,
}

impl<T> DeliveredChange<T> {
    /// Returns the value before the change; `None` if there was none.
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if that cannot be decoded, as when this change repairs it.
    pub fn before(&self) -> Result<Option<&T>, Error> {
        self.before.as_ref().map(Option::as_ref).map_err(Error::clone)
    }
}

impl<T: DeserializeOwned + 'static, E: Encoding> Typed<T, E> {
    /// Checks that all keys with a prefix belong to this collection.
    pub(crate) fn check_covers(&self, client: &Client, prefix: &[u8]) -> Result<(), Error> {
        client.check_same_namespace(&self.client)?;
        if !prefix.starts_with(self.prefix.as_bytes()) {
            let reason =
                format!("it does not begin with {:?}, that of the collection", self.prefix);
            return Err(RecipeError::invalid("prefix", reason));
        }
        Ok(())
    }

    pub(crate) fn change_decoder(
        &self,
    ) -> impl Fn(Change) -> Result<DeliveredChange<T>, Error> + Send + Sync + use<T, E> {
        let reader = self.reader();
        move |Change { key, revision, time, user, before, after, .. }| {
            let decode = |kv: KeyValue| {
                reader.decode(&kv.value).map_err(|cause| malformed(kv.key, kv.mod_revision, cause))
            };
            Ok(DeliveredChange {
                name: reader.name(&key, revision)?,
                revision,
                time,
                user,
                value: after.map(decode).transpose()?,
                before: before.map(decode).transpose(),
            })
        }
    }
}
