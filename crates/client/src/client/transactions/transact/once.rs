//! Transactions with an idempotency key.

#[cfg(doc)]
use quorate_kv_api::KvError;
use quorate_kv_api::extended::ReceiptKey;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_call::LazyCall;
use crate::client::base::{json::canonical_json, malformed::malformed};
use crate::client::keys::txn::IdempotencyKey;
use crate::client::transactions::transact::boxed::BoxedTransaction;
use crate::client::transactions::transact::result_slot::ResultSlot;
use crate::client::transactions::transact::{AsyncTransaction, Transacted, nesting};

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
    let mut tx = BoxedTransaction::new(client);
    LazyCall::new(client, async move {
        let client = tx.get().client.clone();
        let slot = ResultSlot::new(&client, receipt?);
        if let Some(kept) = slot.ask(&client).await? {
            return Ok(kept.decoded()?);
        }
        let error = loop {
            let mut kept_revision = None;
            let result = match slot.begin_attempt(tx.get_mut()).await? {
                Ok(Some(kept)) => {
                    kept_revision = Some(kept.revision);
                    kept.value().map_err(E::from)
                }
                Ok(None) => {
                    let interruption = tx.get().interruption();
                    match nesting::run(interruption, body.clone()(tx.get_mut())).await {
                        Some(result) => {
                            result.and_then(|value| Ok(slot.keep(tx.get_mut(), value)?))
                        }
                        None => continue,
                    }
                }
                Err(error) => Err(error.into()),
            };
            match (tx.end(result.is_ok()).await, result) {
                (Ok(None), _) => {}
                (Ok(Some(revision)), Ok(value)) => {
                    return Ok(Transacted { value, revision: kept_revision.unwrap_or(revision) });
                }
                (Ok(Some(_)), Err(error)) => break error,
                (Err(error @ (Error::Refused(_) | Error::Recipe(_))), _) => break error.into(),
                (Err(error), _) => return Err(error.into()),
            }
        };
        drop(tx);
        // A repetition may have overtaken this call, and caused its error.
        match slot.ask(&client).await? {
            Some(kept) => Ok(kept.decoded()?),
            None => Err(error),
        }
    })
}

fn receipt_of(
    client: &Client,
    key: &IdempotencyKey,
    request: &impl Serialize,
) -> Result<ReceiptKey, Error> {
    match serde_json::to_value(request) {
        Ok(value) => receipt_of_value(client, key, value),
        // A `Value` cannot hold a number of 128 bits, for example.
        Err(_) => receipt_of_text(client, key, serde_json::to_string(request)),
    }
}

fn receipt_of_value(
    client: &Client,
    key: &IdempotencyKey,
    mut request: Value,
) -> Result<ReceiptKey, Error> {
    // The first digest is that of release 0.1.2.
    request.sort_all_objects();
    match serde_json::to_string(&request) {
        Ok(text) if !text.contains(":null") => Ok(key.receipt(client, text.as_bytes(), None)?),
        text => receipt_of_text(client, key, text),
    }
}

/// Returns the receipt of a request whose text may differ from its canonical form.
fn receipt_of_text(
    client: &Client,
    key: &IdempotencyKey,
    text: serde_json::Result<String>,
) -> Result<ReceiptKey, Error> {
    match text {
        Ok(text) => Ok(key.receipt(client, text.as_bytes(), canonical_json(text.as_bytes()))?),
        Err(cause) => Err(malformed(key.receipt(client, b"", None)?.key, 0, cause.into())),
    }
}
