//! Values that other versions of the application have written.

mod likeness;
mod merge;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{PutRequest, PutResponse, Response, ResponseHeader};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::merge::RoundTrip;
use super::storing::expiring;
use super::{Json, Malformed, Typed, malformed};
use crate::client::base::backend::TaskKind;
use crate::client::base::error::Error;
use crate::client::base::json::JsonNode;
use crate::client::base::pending::Pending;
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::{Client, IN_KIND};

#[derive(Clone, Default)]
pub(super) struct FieldRules {
    conversions: Vec<Arc<Conversion>>,
    /// Present if unknown fields are kept.
    round_trip: Option<RoundTrip>,
}

type Conversion = dyn Fn(&mut Value) + Send + Sync;

impl<T: Serialize + DeserializeOwned> Typed<T, Json> {
    /// Lets each put keep the fields of the stored value that `T` does not have, at any depth. So
    /// this version of the application does not erase what a later one has added.
    ///
    /// A put is then a transaction, so await it before the next one. It fails with
    /// [`Error::Malformed`] if the stored value cannot be decoded, or if it changes an item of a
    /// list that has such fields and no `id`. To replace a value whatever it has, delete it first.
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
        self.fields.round_trip =
            Some(|json| serde_json::to_vec(&serde_json::from_slice::<T>(json)?));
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

impl FieldRules {
    pub(super) fn keeps_unknown(&self) -> bool {
        self.round_trip.is_some()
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

    /// Returns the value of a put, with the unknown fields that are to be kept.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M486))]
    pub(super) async fn merged(
        &self,
        tx: &AsyncTransaction,
        put: &PutRequest,
    ) -> Result<Bytes, Error> {
        let Some(round_trip) = self.round_trip else { return Ok(put.value.clone()) };
        self.check_new(put)?;
        let Some(stored) = tx.read_uncounted(put.key.clone()).await? else {
            return Ok(put.value.clone());
        };
        let merged =
            self.converted(&stored).and_then(|it| merge::merged(&it, &put.value, round_trip));
        merged.map_err(|cause| malformed(put.key.clone(), tx.revision_of(&put.key), cause))
    }

    /// Refuses a value that a later put could not be merged with.
    pub(super) fn check_new(&self, put: &PutRequest) -> Result<(), Error> {
        let Some(round_trip) = self.round_trip else { return Ok(()) };
        round_trip(&put.value).map_err(|cause| malformed(put.key.clone(), 0, cause.into()))?;
        Ok(())
    }

    /// Puts in the background, because a put takes effect also if its caller does not wait.
    pub(super) fn put_merged(
        &self,
        client: &Client,
        put: PutRequest,
        ttl: Option<Duration>,
    ) -> Pending<PutResponse> {
        let rules = self.clone();
        let stored = client.transact(async move |tx| {
            let value = rules.merged(tx, &put).await?;
            tx.write(expiring(put.key, value, ttl));
            Ok::<_, Error>(())
        });
        let (promise, pending) = client.runtime.promise();
        let task = async move {
            let header = stored.await.map(|it| ResponseHeader::at(it.revision));
            promise(header.map(|header| Response::from(PutResponse { header, prev_kv: None })));
        };
        client.runtime.spawn(TaskKind::Foreign, Box::pin(task)).detach();
        pending.then(|response| Ok(response.into_command().expect(IN_KIND)))
    }
}

/// Runs code of the application on a stored value, which it may not expect.
pub(super) fn catch_panic<T>(code: impl FnOnce() -> T) -> Result<T, Malformed> {
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(code));
    result.map_err(|_| "a conversion or the function of an index has panicked".into())
}
