//! Values that other versions of the application have written.

mod likeness;
mod merge;
mod notes;
pub(super) mod watching;
mod writing;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::PutRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::merge::RoundTrip;
pub(super) use self::notes::CollectionId;
use self::notes::FieldNotes;
use self::watching::FieldUse;
use super::{Json, Malformed, Typed, malformed};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::json::JsonNode;
use crate::client::base::malformed::fault;
use crate::client::transactions::transact::AsyncTransaction;

#[derive(Clone)]
pub(super) struct FieldRules {
    collection: CollectionId,
    conversions: Vec<Arc<Conversion>>,
    /// Whether each put reads the stored value, also before unknown fields were met.
    reads_always: bool,
    /// Another encoding may wrap a value in a way that would look like unknown fields.
    pub(super) is_json: bool,
}

/// Carries the unknown fields of a collection's values through their puts.
#[derive(Clone)]
pub(super) struct FieldKeeper {
    client: Client,
    rules: FieldRules,
    round_trip: RoundTrip,
    field_use: fn(&[u8]) -> serde_json::Result<FieldUse>,
    /// Whether the put reads only because of other values, and so must not fail over this one.
    is_lenient: bool,
}

type Conversion = dyn Fn(&mut Value) + Send + Sync;

impl<T: Serialize + DeserializeOwned> Typed<T, Json> {
    /// Lets each put read the stored value, and keep its [unknown fields](Self#unknown-fields).
    /// Only a process that puts values without ever reading them needs this.
    ///
    /// A put then fails with [`Error::Malformed`] if the stored value cannot be decoded. To replace
    /// a value whatever it has, use [`Self::overwriting`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct User {
    ///     logins: u32,
    /// }
    ///
    /// node.put("users/7", r#"{"logins":1,"phone":"123"}"#).wait()?;
    /// node.typed("users/").keep_unknown_fields().put("7", &User { logins: 2 }).wait()?;
    /// assert_eq!(node.get("users/7").wait()?.unwrap().value, r#"{"logins":2,"phone":"123"}"#);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn keep_unknown_fields(mut self) -> Self {
        self.fields.reads_always = true;
        self
    }

    /// Adds a step that brings stored values into the form of `T` before they are decoded. The
    /// steps run in their order at each read, also on values that have that form already. The store
    /// changes only with the next put.
    #[must_use]
    pub fn convert(mut self, step: impl Fn(&mut Value) + Send + Sync + 'static) -> Self {
        self.fields.conversions.push(Arc::new(step));
        self
    }
}

impl<T: Serialize + DeserializeOwned, E> Typed<T, E> {
    pub(super) fn field_keeper(&self) -> FieldKeeper {
        FieldKeeper {
            client: self.client.clone(),
            rules: self.fields.clone(),
            round_trip: round_trip::<T>,
            field_use: |json| Ok(watching::decode::<T>(json)?.1),
            is_lenient: false,
        }
    }

    /// Returns the keeper of a plain put of a key, if that must read the stored value.
    pub(super) fn reading_keeper(&self, key: &Bytes) -> Option<FieldKeeper> {
        let was_read = self.fields.judge_last_read(&self.client, key, round_trip::<T>);
        let is_lenient = !was_read && !self.fields.reads_always;
        let reads_first = self.fields.reads_first(&self.client);
        reads_first.then(|| FieldKeeper { is_lenient, ..self.field_keeper() })
    }
}

fn round_trip<T: Serialize + DeserializeOwned>(json: &[u8]) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&watching::decode::<T>(json)?.0)
}

impl FieldRules {
    pub(super) fn new(collection: CollectionId) -> Self {
        Self { collection, conversions: Vec::new(), reads_always: false, is_json: true }
    }

    /// Returns whether puts keep unknown fields at all.
    pub(super) fn keeps_unknown(&self) -> bool {
        self.is_json || self.reads_always
    }

    /// Returns whether the puts of the collection read the stored value.
    fn reads_first(&self, client: &Client) -> bool {
        self.reads_always || FieldNotes::of(client).has_unknown(self.collection)
    }

    /// Notes how much of a value its type has read.
    pub(super) fn note_use(&self, client: &Client, used: FieldUse) {
        if used == FieldUse::Partial {
            FieldNotes::of(client).note_unknown(self.collection);
        }
    }

    /// Notes a value that a get has returned, and of which its type may have left something out.
    pub(super) fn note_unjudged(&self, client: &Client, key: &Bytes, stored: &Bytes) {
        FieldNotes::of(client).note_unjudged(self.collection, key, stored);
    }

    /// Looks for unknown fields in such a value. Returns whether there was one.
    fn judge_last_read(&self, client: &Client, key: &Bytes, round_trip: RoundTrip) -> bool {
        let notes = FieldNotes::of(client);
        let Some(stored) = notes.take_unjudged(self.collection, key) else { return false };
        if self.converted(&stored).is_ok_and(|it| merge::has_unknown(&it, round_trip)) {
            notes.note_unknown(self.collection);
        }
        true
    }

    pub(super) fn converted<'a>(&self, stored: &'a [u8]) -> Result<Cow<'a, [u8]>, Malformed> {
        if self.conversions.is_empty() {
            return Ok(stored.into());
        }
        let before: Value = serde_json::from_slice(stored)?;
        let mut after = before.clone();
        catch_panic(|| self.conversions.iter().for_each(|step| step(&mut after)))?;
        if after == before {
            return Ok(stored.into());
        }
        let [before, after] = [serde_json::to_vec(&before)?, serde_json::to_vec(&after)?];
        let mut converted = JsonNode::parse(&after)?;
        likeness::restore_digits(
            &JsonNode::parse(stored)?,
            &JsonNode::parse(&before)?,
            &mut converted,
        );
        Ok(converted.to_json().into())
    }
}

impl FieldKeeper {
    /// Returns the keeper of a put that must read the stored value, although nothing else needs it.
    pub(super) fn if_reading(self, key: &Bytes) -> Option<Self> {
        let is_lenient = !self.rules.judge_last_read(&self.client, key, self.round_trip);
        self.rules.reads_first(&self.client).then_some(Self { is_lenient, ..self })
    }

    /// Returns whether the application has asked for that.
    pub(super) fn reads_always(&self) -> bool {
        self.rules.reads_always
    }

    /// Reads the stored value, and returns that of a put with its unknown fields.
    pub(super) async fn merged_in(
        &self,
        tx: &AsyncTransaction,
        put: &PutRequest,
    ) -> Result<Bytes, Error> {
        self.check_new(put)?;
        match tx.read_uncounted(put.key.clone()).await? {
            Some(stored) => self.merged(&stored, tx.revision_of(&put.key), put),
            None => Ok(put.value.clone()),
        }
    }

    /// Returns the value of a put, with the unknown fields of the one that was put at `revision`.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M486))]
    pub(super) fn merged(
        &self,
        stored: &[u8],
        revision: i64,
        put: &PutRequest,
    ) -> Result<Bytes, Error> {
        if !self.rules.keeps_unknown() {
            return Ok(put.value.clone());
        }
        let refusal = |cause| malformed(put.key.clone(), revision, cause);
        let decoded = self.rules.converted(stored).and_then(|stored| {
            if (self.field_use)(&stored)? == FieldUse::Whole {
                return Ok(None);
            }
            Ok(Some(((self.round_trip)(&stored)?, stored)))
        });
        let (known, stored) = match decoded {
            Ok(None) => return Ok(put.value.clone()),
            Ok(Some(both)) => both,
            Err(cause) if self.rules.reads_always => return Err(refusal(cause)),
            // It has nothing that could be kept, and a put is the way to repair it.
            Err(_) => return Ok(put.value.clone()),
        };
        let merged = match merge::merged(&stored, &known, &put.value, self.round_trip) {
            Ok(merged) => merged,
            Err(lossy) if self.is_lenient => lossy.best,
            Err(lossy) => return Err(refusal(fault(lossy.reason))),
        };
        let Some(merged) = merged else { return Ok(put.value.clone()) };
        FieldNotes::of(&self.client).note_unknown(self.rules.collection);
        Ok(merged)
    }

    /// Refuses a value that a later put would have to refuse as undecodable.
    pub(super) fn check_new(&self, put: &PutRequest) -> Result<(), Error> {
        if self.rules.reads_always {
            let checked = (self.field_use)(&put.value);
            checked.map_err(|cause| malformed(put.key.clone(), 0, cause.into()))?;
        }
        Ok(())
    }
}

/// Runs code of the application on a stored value, which it may not expect.
pub(super) fn catch_panic<T>(code: impl FnOnce() -> T) -> Result<T, Malformed> {
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(code));
    result.map_err(|_| fault("a conversion or the function of an index has panicked"))
}
