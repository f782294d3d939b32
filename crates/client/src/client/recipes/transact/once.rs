//! Transactions with an idempotency key. The application reads and writes its result like any other
//! key. That of a user is out of its reach, so the state machine finds and keeps it.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, ReceiptKey};
use quorate_kv_api::kept::is_stand_in;
use quorate_kv_api::protocol::CommandResponse;
use quorate_kv_api::{KvError, bookkeeping};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{ATTEMPTS_MAX, AsyncTransaction, Transacted, nesting};
use crate::client::computed::put_with_ttl;
use crate::client::error::Error;
use crate::client::features::Feature;
use crate::client::lazy_call::LazyCall;
use crate::client::txn::IdempotencyKey;
use crate::client::typed::{canonical_json, malformed};
use crate::client::{Client, IN_KIND};

impl Client {
    /// Runs a transaction as [`Self::transact`] does, at most once for `key`. A repetition from any
    /// process returns the first value and revision, without running `body`. So it is safe to
    /// repeat after any error, also after an unknown outcome.
    ///
    /// `request` is the input that `body` depends on. Requests are compared as JSON, without the
    /// order of fields and without those that are `null`. So a later version may add optional
    /// fields, but sets must be sorted. The value passes through JSON, also the first time. An
    /// error is not kept, so return a refusal that must be final as a value.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let pay = |amount: i64| {
    ///     node.transact_once("payment-17", amount, async move |tx| {
    ///         tx.read_and_add(quorate::add("balance", amount)).await
    ///     })
    /// };
    /// assert_eq!(pay(50).wait()?, pay(50).wait()?);
    /// assert!(pay(60).wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::IdempotencyKeyReused`] if the key belongs to another request,
    /// [`Error::Malformed`] if the request or the value has no JSON form, and the errors of
    /// [`Self::transact`].
    pub fn transact_once<K, R, T, E, F>(
        &self,
        key: K,
        request: R,
        body: F,
    ) -> LazyCall<impl Future<Output = Result<Transacted<T>, E>> + use<K, R, T, E, F>>
    where
        K: Into<IdempotencyKey>,
        R: Serialize,
        T: Serialize + DeserializeOwned,
        E: From<Error>,
        F: AsyncFnOnce(&mut AsyncTransaction) -> Result<T, E> + Clone,
    {
        run(self, receipt_of(self, &key.into(), &request), body)
    }
}

fn run<T, E, F>(
    client: &Client,
    receipt: Result<ReceiptKey, Error>,
    body: F,
) -> LazyCall<impl Future<Output = Result<Transacted<T>, E>> + use<T, E, F>>
where
    T: Serialize + DeserializeOwned,
    E: From<Error>,
    F: AsyncFnOnce(&mut AsyncTransaction) -> Result<T, E> + Clone,
{
    let mut tx = AsyncTransaction::new(client, ATTEMPTS_MAX);
    LazyCall::new(client, async move {
        let mut slot = ResultSlot::new(&tx.client, receipt?).await?;
        if let Some(first) = slot.ask(&tx.client).await? {
            return Ok(first);
        }
        let error = loop {
            tx.begin().await?;
            let mut first = None;
            let Some(kept) = nesting::run(tx.interruption(), slot.read(&mut tx)).await else {
                continue;
            };
            let result = match kept {
                Ok(Some(Transacted { value, revision })) => {
                    first = Some(revision);
                    Ok(value)
                }
                Ok(None) => match nesting::run(tx.interruption(), body.clone()(&mut tx)).await {
                    Some(result) => result.and_then(|value| Ok(slot.keep(&mut tx, value)?)),
                    None => continue,
                },
                Err(error) => Err(error.into()),
            };
            match (tx.end(result.is_ok()).await, result) {
                (Ok(None), _) => {}
                (Ok(Some(revision)), Ok(value)) => {
                    return Ok(Transacted { value, revision: first.unwrap_or(revision) });
                }
                (Ok(Some(_)), Err(error)) => break error,
                (Err(error @ (Error::Refused(_) | Error::Recipe(_))), _) => break error.into(),
                (Err(error), _) => return Err(error.into()),
            }
        };
        let client = tx.client.clone();
        drop(tx);
        // A repetition may have overtaken this call, and caused its error.
        slot.ask(&client).await?.ok_or(error)
    })
}

/// Where the result of a call is kept.
struct ResultSlot {
    receipt: ReceiptKey,
    /// Whether the state machine finds and keeps the result.
    is_owned: bool,
}

impl ResultSlot {
    async fn new(client: &Client, receipt: ReceiptKey) -> Result<Self, Error> {
        let is_owned = !client.backend.caller().is_application()
            && client.features().await?.has(Feature::OwnedResults);
        Ok(Self { receipt, is_owned })
    }

    /// Asks the state machine for an owned result.
    async fn ask<T: DeserializeOwned>(
        &mut self,
        client: &Client,
    ) -> Result<Option<Transacted<T>>, Error> {
        if !self.is_owned {
            return Ok(None);
        }
        let receipt = ReceiptKey { only_repeats: true, ..self.with_value(Bytes::new()) };
        let request = ExtendedRequest { receipt: Some(Box::new(receipt)), ..Default::default() };
        match client.write(request).await {
            Ok(CommandResponse::Extended(response)) => {
                let kept = response.txn.kv(0).expect(IN_KIND);
                self.recall(&kept.value, kept.mod_revision).map(Some)
            }
            Ok(_) => unreachable!("{IN_KIND}"),
            Err(Error::Refused(KvError::KeyNotFound)) => Ok(None),
            Err(Error::Refused(KvError::NotKnownToAll)) => {
                self.is_owned = false;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Reads a result that is not owned, unless the cluster has begun to own them meanwhile.
    async fn read<T: DeserializeOwned>(
        &mut self,
        tx: &mut AsyncTransaction,
    ) -> Result<Option<Transacted<T>>, Error> {
        if self.is_owned {
            return Ok(None);
        }
        let mut kept = tx.read_uncounted(self.receipt.key.clone()).await;
        let is_elsewhere = match &kept {
            Ok(kept) => kept.as_deref().is_some_and(is_stand_in),
            Err(error) => error.is_permission_denied(),
        };
        let client = &tx.client;
        if client.backend.caller().is_application() {
            kept = kept.map(|kept| kept.filter(|_| !is_elsewhere));
        } else if client.features().await?.has(Feature::OwnedResults)
            || (is_elsewhere && client.gains(Feature::OwnedResults).await?)
        {
            self.is_owned = true;
            let first = self.ask(client).await;
            if self.is_owned {
                return first;
            }
        }
        kept?.map(|kept| self.recall(&kept, tx.revision_of(&self.receipt.key))).transpose()
    }

    /// Keeps a value, and returns it as a repetition will get it.
    fn keep<T: Serialize + DeserializeOwned>(
        &self,
        tx: &mut AsyncTransaction,
        value: T,
    ) -> Result<T, Error> {
        let ReceiptKey { key, ttl_ms, .. } = &self.receipt;
        // The blank is for `kept::is_of_application`.
        let has_user = tx.client.backend.caller().user().is_some();
        let mut json = Vec::from_iter((!has_user).then_some(b' '));
        let written = serde_json::to_writer(&mut json, &value);
        written.map_err(|it| malformed(key.clone(), 0, it.into()))?;
        let kept = bookkeeping::marked([&self.receipt.stamp(!has_user)[..], &json].concat());
        if self.is_owned {
            tx.writing().receipt = Some(Box::new(self.with_value(json.into())));
        } else {
            tx.writing().write(put_with_ttl(
                key.clone(),
                kept.clone(),
                Duration::from_millis(*ttl_ms),
            ));
        }
        Ok(self.recall(&kept, 0)?.value)
    }

    fn with_value(&self, value: Bytes) -> ReceiptKey {
        ReceiptKey { value: Some(value), ..self.receipt.clone() }
    }

    fn recall<T: DeserializeOwned>(
        &self,
        kept: &[u8],
        revision: i64,
    ) -> Result<Transacted<T>, Error> {
        let key = &self.receipt.key;
        let json = self.receipt.result_in(kept, true);
        let json = json.ok_or_else(|| KvError::IdempotencyKeyReused { key: key.to_vec() })?;
        let value = serde_json::from_slice(json);
        let value = value.map_err(|cause| malformed(key.clone(), revision, cause.into()))?;
        Ok(Transacted { value, revision })
    }
}

fn receipt_of(
    client: &Client,
    key: &IdempotencyKey,
    request: &impl Serialize,
) -> Result<ReceiptKey, Error> {
    let value = serde_json::to_value(request);
    let is_sorted = value.is_ok();
    let text = match value {
        // The first digest is that of release 0.1.2.
        Ok(mut request) => {
            request.sort_all_objects();
            serde_json::to_string(&request)
        }
        Err(_) => serde_json::to_string(request),
    };
    match text {
        Ok(text) if is_sorted && !text.contains(":null") => {
            Ok(key.receipt(client, text.as_bytes(), None)?)
        }
        Ok(text) => Ok(key.receipt(client, text.as_bytes(), canonical_json(text.as_bytes()))?),
        Err(cause) => Err(malformed(key.receipt(client, b"", None)?.key, 0, cause.into())),
    }
}
