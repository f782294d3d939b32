//! Operations and comparisons of typed values, for a transaction without a closure.

use std::time::Duration;

use quorate_kv_api::PutRequest;
use quorate_kv_api::extended::PutOptions;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Encoding, Entry, Typed};
use crate::client::base::error::Error;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::origin::KeyOrigin;
use crate::client::keys::request::{TxnOp, delete, mod_revision, version};
use crate::client::keys::txn::Condition;

/// A put that replaces a value whatever it has; see [`Typed::overwriting`].
#[derive(Clone, Debug)]
#[must_use = "an operation does nothing until it is sent"]
pub struct Overwrite {
    put: PutRequest,
    ttl: Option<Duration>,
    origin: KeyOrigin,
}

impl Overwrite {
    /// Attaches the value to a lease.
    pub fn lease(self, lease: impl Into<i64>) -> Self {
        Self { put: self.put.lease(lease.into()), ..self }
    }

    /// Gives the value a [time to live](crate::put_with_ttl).
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl: Some(ttl), ..self }
    }
}

impl From<Overwrite> for TxnOp {
    fn from(Overwrite { put, ttl, origin }: Overwrite) -> Self {
        let op = match ttl.map(whole_millis) {
            None => put.into(),
            ttl_ms => Self::put_with(put, PutOptions { ttl_ms, ..PutOptions::default() }),
        };
        Self { origin, ..op }
    }
}

impl<T, E> Typed<T, E> {
    /// Returns an operation that deletes a value.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// node.txn().then(sizes.deleting("pool")).then(sizes.deleting("cache")).commit().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn deleting(&self, name: &str) -> TxnOp {
        TxnOp::from(delete(self.key(name))).with_keys_of(&self.client)
    }

    /// Returns a comparison: the value was neither put nor deleted since `entry` was read.
    pub fn unchanged(&self, entry: &Entry<T>) -> Condition {
        let compare = mod_revision(self.key(&entry.name)).equals(entry.revision);
        Condition { compare, origin: entry.origin.clone() }
    }

    /// Returns a comparison: there is no value called `name`.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// let create = node.txn().when(sizes.absent("pool")).then(sizes.overwriting("pool", &8)?);
    /// assert!(create.commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn absent(&self, name: &str) -> Condition {
        Condition::of(&self.client, version(self.key(name)).equals(0))
    }
}

impl<T: Serialize + DeserializeOwned, E: Encoding> Typed<T, E> {
    /// Returns an operation that puts back a value that was read as `entry`. The value keeps the
    /// [unknown fields](Self#unknown-fields) of that entry, and its lease or remaining time to
    /// live.
    ///
    /// Compare with [`Self::unchanged`], so that no write in between is lost. If the value is gone,
    /// the operation is refused with [`KeyNotFound`](crate::error::KvError::KeyNotFound).
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// sizes.put("pool", &8).wait()?;
    /// let pool = sizes.get("pool").wait()?.expect("it was put");
    /// let double = sizes.putting(&pool, &(pool.value * 2))?;
    /// assert!(node.txn().when(sizes.unchanged(&pool)).then(double).commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the value cannot be encoded, or would lose unknown fields, and
    /// [`OtherNamespace`](crate::recipes::RecipeError::OtherNamespace) for the entry of another
    /// one.
    pub fn putting(&self, entry: &Entry<T>, value: &T) -> Result<TxnOp, Error> {
        if let Some(fault) = entry.origin.fault_in(&self.client) {
            return Err(fault.into());
        }
        let mut put = self.encode_checked(&entry.name, value)?;
        if !entry.stored.is_empty() {
            put.value = self.field_keeper().merged(&entry.stored, entry.revision, &put)?;
        }
        // A value that has expired since the read must not come back as a permanent one.
        let options = PutOptions { keeps_expiry: true, ..PutOptions::default() };
        Ok(TxnOp::put_with(put.keep_lease(), options).with_keys_of(&self.client))
    }

    /// Returns an operation that stores a value without a read. It erases the unknown fields of an
    /// earlier value, and ends its expiry.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let hosts = node.typed::<String>("hosts/");
    /// let lease = node.lease(std::time::Duration::from_secs(10)).wait()?;
    /// let put = hosts.overwriting("a", &"10.0.0.1".to_owned())?.lease(&lease);
    /// node.txn().then(put).commit().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] with revision 0 if the value cannot be encoded.
    pub fn overwriting(&self, name: &str, value: &T) -> Result<Overwrite, Error> {
        let origin = KeyOrigin::of(&self.client);
        Ok(Overwrite { put: self.encode_checked(name, value)?, ttl: None, origin })
    }
}
