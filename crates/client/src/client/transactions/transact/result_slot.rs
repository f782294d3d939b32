//! Where the result of a transaction with an idempotency key is kept. The application reads and
//! writes it like any other key. That of a user is out of its reach, so the state machine finds and
//! keeps it: the result is *owned*.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_kv_api::extended::{ExtendedRequest, ReceiptKey};
use quorate_kv_api::kept::is_stand_in;
use quorate_kv_api::{CommandResponse, KvError, bookkeeping};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::base::error::Error;
use crate::client::base::json::encode_readable;
use crate::client::base::malformed::{Malformed, malformed};
use crate::client::keys::computed::put_with_ttl;
use crate::client::transactions::transact::{AsyncTransaction, Transacted, nesting};
use crate::client::{Client, IN_KIND};

/// The place of one call's result.
pub(super) struct ResultSlot {
    receipt: ReceiptKey,
    /// Whether the state machine finds and keeps the result.
    is_owned: bool,
}

/// The result of the first call.
pub(super) struct KeptResult {
    key: Bytes,
    json: Bytes,
    pub(super) revision: i64,
}

/// What a look at the slot has found.
type Lookup = Result<Option<KeptResult>, Error>;

impl ResultSlot {
    pub(super) fn new(client: &Client, receipt: ReceiptKey) -> Self {
        Self { receipt, is_owned: !client.backend.caller().is_application() }
    }

    /// Asks the state machine for an owned result.
    pub(super) fn ask<'a>(&'a self, client: &'a Client) -> BoxFuture<'a, Lookup> {
        Box::pin(async move {
            if !self.is_owned {
                return Ok(None);
            }
            let receipt = ReceiptKey { only_repeats: true, ..self.with_value(Bytes::new()) };
            let receipt = Some(Box::new(receipt));
            match client.write(ExtendedRequest { receipt, ..Default::default() }).await {
                Ok(CommandResponse::Extended(response)) => {
                    let kept = response.txn.kv(0).expect(IN_KIND);
                    self.recall(&kept.value, kept.mod_revision).map(Some)
                }
                Ok(_) => unreachable!("{IN_KIND}"),
                Err(Error::Refused(KvError::KeyNotFound)) => Ok(None),
                Err(error) => Err(error),
            }
        })
    }

    /// Begins an attempt, and looks at the slot as its first read. An error of that read is the
    /// result of the attempt, which may be repeated; the outer error ends the call.
    pub(super) fn begin_attempt<'a>(
        &'a self,
        tx: &'a mut AsyncTransaction,
    ) -> BoxFuture<'a, Result<Lookup, Error>> {
        Box::pin(async move {
            loop {
                tx.begin().await?;
                if let Some(lookup) = nesting::run(tx.interruption(), self.read(tx)).await {
                    return Ok(lookup);
                }
            }
        })
    }

    /// Reads a result that is not owned.
    async fn read(&self, tx: &AsyncTransaction) -> Lookup {
        if self.is_owned {
            return Ok(None);
        }
        let kept = tx.read_uncounted(self.receipt.key.clone()).await?;
        let kept = kept.filter(|kept| !is_stand_in(kept));
        kept.map(|kept| self.recall(&kept, tx.revision_of(&self.receipt.key))).transpose()
    }

    /// Keeps a value, and returns it as a repetition will get it.
    pub(super) fn keep<T: Serialize + DeserializeOwned>(
        &self,
        tx: &mut AsyncTransaction,
        value: T,
    ) -> Result<T, Error> {
        self.keep_json(tx, encode_readable(&value))?.value()
    }

    fn keep_json(
        &self,
        tx: &mut AsyncTransaction,
        encoded: Result<Vec<u8>, Malformed>,
    ) -> Result<KeptResult, Error> {
        let ReceiptKey { key, ttl_ms, .. } = &self.receipt;
        // The blank is for `kept::is_of_application`.
        let has_user = tx.client.backend.caller().user().is_some();
        let mut json = Vec::from_iter((!has_user).then_some(b' '));
        json.extend(encoded.map_err(|cause| malformed(key.clone(), 0, cause))?);
        let kept = bookkeeping::marked([&self.receipt.stamp(!has_user)[..], &json].concat());
        if self.is_owned {
            tx.writing().receipt = Some(Box::new(self.with_value(json.into())));
        } else {
            let ttl = Duration::from_millis(*ttl_ms);
            tx.writing().write(put_with_ttl(key.clone(), kept.clone(), ttl));
        }
        self.recall(&kept, 0)
    }

    fn with_value(&self, value: Bytes) -> ReceiptKey {
        ReceiptKey { value: Some(value), ..self.receipt.clone() }
    }

    /// Returns the result in a stored value, unless that belongs to another request.
    fn recall(&self, stored: &Bytes, revision: i64) -> Result<KeptResult, Error> {
        let key = self.receipt.key.clone();
        match self.receipt.result_in(stored, true) {
            Some(json) => Ok(KeptResult { key, json: stored.slice_ref(json), revision }),
            None => Err(KvError::IdempotencyKeyReused { key: key.to_vec() }.into()),
        }
    }
}

impl KeptResult {
    pub(super) fn value<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let value = serde_json::from_slice(&self.json);
        value.map_err(|cause| malformed(self.key.clone(), self.revision, cause.into()))
    }

    pub(super) fn decoded<T: DeserializeOwned>(&self) -> Result<Transacted<T>, Error> {
        Ok(Transacted { value: self.value()?, revision: self.revision })
    }
}
