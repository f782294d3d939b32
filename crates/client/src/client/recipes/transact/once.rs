//! Transactions with an idempotency key. The key with the result is read and written like any
//! other.

use std::pin::pin;
use std::time::Duration;

use quorate_kv_api::extended::ReceiptKey;
use quorate_kv_api::{KvError, bookkeeping};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{ATTEMPTS_MAX, AsyncTransaction, Transacted};
use crate::client::Client;
use crate::client::computed::put_with_ttl;
use crate::client::error::Error;
use crate::client::lazy_call::LazyCall;
use crate::client::txn::IdempotencyKey;
use crate::client::typed::malformed;

impl Client {
    /// Runs a transaction as [`Self::transact`] does, at most once for `key`. A repetition from any
    /// process returns the first value and revision, without running `body`. So it is safe to
    /// repeat after any error, also after an unknown outcome.
    ///
    /// `request` is the input that `body` depends on. Requests are compared as JSON, so sets in
    /// them must be sorted. The value passes through JSON, also the first time. An error is not
    /// kept, so return a refusal that must be final as a value.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let pay = |amount: i64| {
    ///     node.transact_once("payment-17", amount, async move |tx| {
    ///         tx.add(quorate::add("balance", amount)).await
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
        run(self, receipt_of(&key.into(), &request), body)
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
        let receipt = receipt?;
        loop {
            tx.begin().await?;
            let kept = tx.read(&receipt.key).await;
            let first = tx.revision_of(&receipt.key);
            let result = match kept {
                Ok(Some(kept)) => recall(&receipt, &kept, first).map_err(E::from),
                Ok(None) => {
                    let result = super::nesting::run(pin!(body.clone()(&mut tx))).await;
                    result.and_then(|it| Ok(keep(&mut tx, &receipt, it)?))
                }
                Err(error) => Err(error.into()),
            };
            if let Some(revision) = tx.end(result.is_ok()).await? {
                let revision = if first > 0 { first } else { revision };
                return Ok(Transacted { value: result?, revision });
            }
        }
    })
}

fn receipt_of(key: &IdempotencyKey, request: &impl Serialize) -> Result<ReceiptKey, Error> {
    match serde_json::to_value(request) {
        Ok(mut request) => {
            // Hash maps have another order in each process.
            request.sort_all_objects();
            Ok(key.receipt(request.to_string().as_bytes())?)
        }
        Err(cause) => Err(malformed(key.receipt(b"")?.key, 0, cause.into())),
    }
}

/// Keeps a value, and returns it as a repetition will get it.
fn keep<T: Serialize + DeserializeOwned>(
    tx: &mut AsyncTransaction,
    receipt: &ReceiptKey,
    value: T,
) -> Result<T, Error> {
    let mut kept = receipt.digest.to_vec();
    serde_json::to_writer(&mut kept, &value)
        .map_err(|cause| malformed(receipt.key.clone(), 0, cause.into()))?;
    let ttl = Duration::from_millis(receipt.ttl_ms);
    tx.write(put_with_ttl(receipt.key.clone(), bookkeeping::marked(&kept), ttl));
    recall(receipt, &kept, 0)
}

fn recall<T: DeserializeOwned>(
    receipt: &ReceiptKey,
    kept: &[u8],
    revision: i64,
) -> Result<T, Error> {
    let json = bookkeeping::unmarked(kept).strip_prefix(&receipt.digest[..]);
    let json = json.ok_or_else(|| KvError::IdempotencyKeyReused { key: receipt.key.to_vec() })?;
    serde_json::from_slice(json)
        .map_err(|cause| malformed(receipt.key.clone(), revision, cause.into()))
}
