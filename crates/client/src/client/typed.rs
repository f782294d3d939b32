//! Values of the application's own types, stored below a common prefix.

mod changes;
mod collection;
mod decoding;
mod delivered;
mod encoding;
mod feed;
mod fields;
mod index;
mod indexed;
mod inserting;
mod operations;
mod page;
mod query;
mod removal;
mod status;
mod storing;
mod term;
mod untyped;

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{KeyValue, PutRequest, PutResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use changes::{Change, Changes};
pub use collection::Collection;
pub use delivered::DeliveredChange;
pub use encoding::{Encoding, Json};
pub use feed::{Feed, FeedUpdate};
use fields::watching::{self, FieldUse};
use fields::{CollectionId, FieldRules};
pub use indexed::Indexed;
pub use operations::Overwrite;
pub use page::{MalformedValue, Page, PageQuery};
pub use query::TxnPage;
pub use status::{DuplicateTerm, IndexStatus};
pub use term::{IndexTerm, IndexTerms, TermRange};

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::json::encode_readable;
use crate::client::base::lazy_request::LazyRequest;
pub use crate::client::base::malformed::Malformed;
use crate::client::base::malformed::malformed;
use crate::client::base::pending::Pending;
use crate::client::keys::cached::Cached;
use crate::client::keys::origin::KeyOrigin;
use crate::client::keys::request::Range;
use crate::client::keys::watch::Watch;
use crate::client::locks::live_config::LiveConfig;

impl Client {
    /// Returns a handle to the values of type `T` below `prefix`; see [`Typed`]. The values are
    /// stored as JSON unless [`Typed::encoded`] sets another encoding.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// sizes.put("pool", &8).wait()?;
    /// assert_eq!(&node.get("sizes/pool").wait()?.unwrap().value[..], b"8");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn typed<T>(&self, prefix: impl Into<String>) -> Typed<T> {
        let client = self.clone();
        let prefix: String = prefix.into();
        let fields = FieldRules::new(CollectionId::new(self, &prefix, std::any::type_name::<T>()));
        Typed { client, prefix, encoding: Json, fields, values: PhantomData }
    }
}

/// Values of one type that `serde` can serialize and deserialize. Each value has a name below a
/// common prefix.
///
/// A stored value that cannot be decoded causes [`Error::Malformed`] with its key and revision.
/// Only [`PageQuery::skip_malformed`] goes on past it.
///
/// ```
/// use quorate::{Config, MemoryData, Node};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
/// struct Limits {
///     requests: u32,
/// }
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let limits = node.typed::<Limits>("limits/");
/// limits.put("search", &Limits { requests: 100 }).wait()?;
///
/// let found = limits.get("search").wait()?.expect("it was put");
/// let raised = Limits { requests: found.value.requests * 2 };
/// // Only if it has not changed in the meantime:
/// let txn = node.txn().when(limits.unchanged(&found)).then(limits.putting(&found, &raised)?);
/// assert!(txn.commit().wait()?.succeeded);
/// # assert_eq!(limits.get("search").wait()?.unwrap().value, raised);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Unknown fields
///
/// Another version of the application may store fields that `T` lacks. With [`Json`], a put keeps
/// them, at any depth, wherever the stored value is read anyway: in a transaction that has read it,
/// with indexes, and in [`Self::putting`]. Once this process has met such a field in the
/// collection, all its puts read first, and keep them too.
///
/// Such a put fails with [`Error::Malformed`] if it changes an item of a list that has unknown
/// fields and no `id`. To erase fields, remove them in [`Self::convert`], or use
/// [`Self::overwriting`].
pub struct Typed<T, E = Json> {
    client: Client,
    prefix: String,
    encoding: E,
    fields: FieldRules,
    values: PhantomData<fn(T) -> T>,
}

/// A value with its name and revision.
#[derive(Clone, Serialize)]
pub struct Entry<T> {
    /// The name: the key without the prefix.
    pub name: String,
    /// The value.
    pub value: T,
    /// The revision of its last put.
    pub revision: i64,
    /// The value as it is stored; empty if it has nothing that `value` lacks.
    #[serde(skip)]
    stored: Bytes,
    #[serde(skip)]
    origin: KeyOrigin,
}

impl<T: PartialEq> PartialEq for Entry<T> {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.value, self.revision) == (&other.name, &other.value, other.revision)
    }
}

impl<T: Eq> Eq for Entry<T> {}

impl<T: std::fmt::Debug> std::fmt::Debug for Entry<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { name, value, revision, .. } = self;
        let mut fields = f.debug_struct("Entry");
        fields.field("name", name).field("value", value).field("revision", revision).finish()
    }
}

impl<T, E> Typed<T, E> {
    /// Returns a handle to the same values in another encoding. See [`Encoding`] for an example of
    /// one.
    ///
    /// ```
    /// use quorate::typed::Json;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/").encoded(Json);
    /// assert_eq!(sizes.key("pool"), "sizes/pool");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn encoded<F: Encoding>(self, encoding: F) -> Typed<T, F> {
        let Self { client, prefix, mut fields, .. } = self;
        fields.is_json = F::IS_JSON;
        Typed { client, prefix, encoding, fields, values: PhantomData }
    }

    /// Returns the key of the value called `name`.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert_eq!(node.typed::<u64>("sizes/").key("pool"), "sizes/pool");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Deletes a value. Returns whether it existed.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(!node.typed::<u64>("sizes/").delete("pool").wait()?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn delete(&self, name: &str) -> Pending<bool> {
        self.client.delete(self.key(name)).then(|deleted| Ok(deleted.deleted > 0))
    }
}

impl<T: Serialize + DeserializeOwned, E: Encoding> Typed<T, E> {
    /// Stores a value, which is permanent from then on. See [Unknown fields](Self#unknown-fields).
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.typed::<u64>("sizes/").put("pool", &8).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] with revision 0 if the value cannot be encoded, and the errors of
    /// [`Client::put`].
    pub fn put(&self, name: &str, value: &T) -> Pending<PutResponse> {
        self.store(name, value, None)
    }

    /// Stores a value that is deleted after `ttl`; see [`put_with_ttl`](crate::put_with_ttl).
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::{Client, Error};
    /// # async fn example(db: &Client, token: &str, user_id: u64) -> Result<(), Error> {
    /// let logins = db.typed::<u64>("logins/");
    /// logins.put_with_ttl(token, &user_id, Duration::from_secs(30 * 60)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::put`] and [`Client::put_with_ttl`].
    pub fn put_with_ttl(&self, name: &str, value: &T, ttl: Duration) -> Pending<PutResponse> {
        self.store(name, value, Some(ttl))
    }

    fn store(&self, name: &str, value: &T, ttl: Option<Duration>) -> Pending<PutResponse> {
        let put = match self.encode_checked(name, value) {
            Ok(put) => put,
            Err(error) => return Pending::ready(Err(error)),
        };
        match (self.reading_keeper(&put.key), ttl) {
            (Some(keeper), _) => keeper.put(put, ttl),
            (None, Some(ttl)) => self.client.put_with_ttl(put.key, put.value, ttl),
            (None, None) => self.client.put_with(put),
        }
    }

    /// Encodes a value for a put that derives no terms from it, and so would not decode it.
    fn encode_checked(&self, name: &str, value: &T) -> Result<PutRequest, Error> {
        let put = self.encode(name, value)?;
        if put.value.len() <= CHECKED_SIZE_MAX {
            let read_back = self.encoding.decode::<T>(&put.value);
            read_back.map_err(|cause| malformed(put.key.clone(), 0, cause))?;
        }
        Ok(put)
    }

    fn encode(&self, name: &str, value: &T) -> Result<PutRequest, Error> {
        let key = self.key(name);
        let encoded = if E::IS_JSON { encode_readable(value) } else { self.encoding.encode(value) };
        match encoded {
            Ok(value) => Ok(PutRequest::new(key, value)),
            Err(cause) => Err(malformed(key.into(), 0, cause)),
        }
    }
}

impl<T: DeserializeOwned + 'static, E: Encoding> Typed<T, E> {
    /// Reads a value; `None` if there is no value called `name`.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// sizes.put("pool", &8).wait()?;
    /// assert_eq!(sizes.get("pool").wait()?.unwrap().value, 8);
    /// assert!(sizes.get("cache").wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the stored value cannot be decoded, and the errors of
    /// [`Client::get`].
    pub fn get(&self, name: &str) -> Pending<Option<Entry<T>>> {
        self.read(Range::key(self.key(name)))
    }

    fn read(&self, key: Range) -> Pending<Option<Entry<T>>> {
        let reader = self.reader();
        self.client.get(key).then(move |found| {
            let Some(kv) = found else { return Ok(None) };
            let key = kv.key.clone();
            let entry = reader.read(kv)?;
            if !entry.stored.is_empty() {
                reader.fields.note_unjudged(&reader.client, &key, &entry.stored);
            }
            Ok(Some(entry))
        })
    }

    /// Reads all values, sorted by name. They must fit into memory.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// sizes.put("pool", &8).wait()?;
    /// assert_eq!(sizes.list().wait()?.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if one of the stored values cannot be decoded, and the errors of
    /// [`Client::list`].
    pub fn list(&self) -> Pending<Vec<Entry<T>>> {
        let reader = self.reader();
        decoding::decoded(
            self.client.range(Range::prefix(self.prefix.clone()).without_count()),
            |found| Vec::with_capacity(found.kvs.len()),
            move |entries, kv| reader.read(kv).map(|entry| entries.push(entry)),
        )
    }

    /// Watches all values from now on; see [`Changes`]. [`Self::follow`] begins with the values.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// let mut changes = sizes.watch().wait()?;
    /// sizes.put("pool", &8).wait()?;
    /// assert!(changes.next().expect("a watch goes on").is_ok());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Client::watch`].
    pub fn watch(&self) -> Pending<Changes<T, E>> {
        let reader = self.reader();
        let watcher = self.client.watch(Watch::prefix(self.prefix.clone()));
        watcher.then(|watcher| Ok(Changes::new(watcher.into_events(), reader)))
    }

    fn reader(&self) -> ValueDecoder<E> {
        ValueDecoder {
            client: self.client.clone(),
            prefix: self.prefix.len(),
            fields: self.fields.clone(),
            encoding: self.encoding.clone(),
        }
    }
}

impl<T: DeserializeOwned + Send + Sync + 'static, E: Encoding> Typed<T, E> {
    /// Returns a local copy of a value that is updated in the background; see [`LiveConfig`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert_eq!(*node.typed::<u64>("sizes/").live("pool", 8).wait()?.get()?, 8);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`LiveConfig::open`].
    pub fn live(&self, name: &str, default: T) -> LazyRequest<LiveConfig<T>> {
        let reader = self.reader();
        LiveConfig::open(&self.client, self.key(name), default, move |value| reader.decode(value))
    }

    /// Returns a copy in memory of all values, as [`Client::cache`] does. It needs no cluster yet.
    ///
    /// ```
    /// # fn example(db: &quorate::Client) -> Result<(), quorate::Error> {
    /// let sizes = db.typed::<u64>("sizes/").cache();
    /// // In a handler, once the replica is ready:
    /// let pool = sizes.get("pool")?.map_or(4, |size| *size);
    /// # Ok(()) }
    /// ```
    pub fn cache(&self) -> Cached<T> {
        let reader = self.reader();
        self.client.cache_with(self.prefix.clone(), move |value| reader.decode(value))
    }

    /// Returns a copy as [`Self::cache`] does, once it is loaded.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<u64>("sizes/");
    /// sizes.put("pool", &8).wait()?;
    /// assert_eq!(sizes.cached().wait()?.get("pool")?.as_deref(), Some(&8));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Client::cached`].
    pub fn cached(&self) -> LazyRequest<Cached<T>> {
        let reader = self.reader();
        self.client.cached_with(self.prefix.clone(), move |value| reader.decode(value))
    }
}

/// Decodes stored values.
#[derive(Clone)]
struct ValueDecoder<E> {
    client: Client,
    /// The length of the prefix in bytes.
    prefix: usize,
    fields: FieldRules,
    encoding: E,
}

impl<E: Encoding> ValueDecoder<E> {
    fn decode<T: DeserializeOwned>(&self, stored: &[u8]) -> Result<T, Malformed> {
        Ok(self.decode_watching(stored)?.0)
    }

    fn decode_watching<T: DeserializeOwned>(
        &self,
        stored: &[u8],
    ) -> Result<(T, FieldUse), Malformed> {
        let converted = self.fields.converted(stored)?;
        if !E::IS_JSON {
            let used = if self.fields.keeps_unknown() { FieldUse::Unsure } else { FieldUse::Whole };
            return Ok((self.encoding.decode(&converted)?, used));
        }
        let (value, used) = watching::decode(&converted)?;
        self.fields.note_use(&self.client, used);
        Ok((value, used))
    }

    fn name(&self, key: &Bytes, revision: i64) -> Result<String, Error> {
        String::from_utf8(key[self.prefix..].to_vec())
            .map_err(|cause| malformed(key.clone(), revision, cause.into()))
    }

    fn read<T: DeserializeOwned>(&self, kv: KeyValue) -> Result<Entry<T>, Error> {
        let revision = kv.mod_revision;
        let name = self.name(&kv.key, revision)?;
        match self.decode_watching(&kv.value) {
            Ok((value, used)) => {
                let stored = if used == FieldUse::Whole { Bytes::new() } else { kv.value };
                Ok(Entry { name, value, revision, stored, origin: KeyOrigin::of(&self.client) })
            }
            Err(cause) => {
                let error = malformed(kv.key, revision, cause);
                self.client.note_bad_value(&error);
                Err(error)
            }
        }
    }
}

impl<T, E: Clone> Clone for Typed<T, E> {
    fn clone(&self) -> Self {
        let client = self.client.clone();
        let prefix = self.prefix.clone();
        Self {
            client,
            prefix,
            encoding: self.encoding.clone(),
            fields: self.fields.clone(),
            values: PhantomData,
        }
    }
}

impl<T, E> std::fmt::Debug for Typed<T, E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Typed").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

/// A type that cannot read what it writes shows that with small values, too. Decoding a larger one
/// would slow its put down.
const CHECKED_SIZE_MAX: usize = 4 << 10;
