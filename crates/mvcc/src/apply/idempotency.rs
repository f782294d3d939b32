//! Transactions with an idempotency key.
//!
//! The application keeps a result in that key. A user keeps it below [`OWNED_PREFIX`], where it has
//! no permission and needs none, so only a repetition by the same user returns it.

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, ExtendedResponse, RESULT_SIZE_MAX, ReceiptKey};
use quorate_kv_api::kept::{self, OWNED_PREFIX, OWNED_RESULTS_VERSION};
use quorate_kv_api::protocol::Command;
use quorate_kv_api::{KeyValue, KvError, OpResponse, PutRequest, RangeResponse, bookkeeping};
use quorate_types::codec;

use crate::apply::execute::Execution;
use crate::keys::record::KeyTtl;
use crate::keys::response::ResponseRoom;
use crate::{Operation, RequestError, StoreError};

/// Where the result of a request belongs.
struct ResultHome {
    /// The key below [`OWNED_PREFIX`], unless the result is kept in the idempotency key.
    owned: Option<Bytes>,
    /// Whether the caller may read and write the idempotency key.
    is_permitted: bool,
}

impl Execution<'_, '_> {
    /// Refuses a caller that may not keep a result. One that may only read must not fill the store.
    pub(super) fn authorize_result(&self, receipt: &ReceiptKey) -> Result<(), RequestError> {
        if self.has_owned_results() && self.cluster.auth.state.may_write_any(&self.caller) {
            return Ok(());
        }
        self.authorize_key(&receipt.key)
    }

    /// Returns the kept result, or else executes the request and keeps its result.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M433))]
    pub(super) fn extended_once(
        &mut self,
        request: &ExtendedRequest,
        receipt: &ReceiptKey,
    ) -> Result<ExtendedResponse, RequestError> {
        let home = self.home_of(receipt);
        if let Some(first) = self.first_result(receipt, &home)? {
            let reused = KvError::IdempotencyKeyReused { key: receipt.key.to_vec() };
            return Ok(ExtendedResponse {
                is_repeated: true,
                ..repeat(receipt, first).ok_or(reused)?
            });
        }
        if receipt.only_repeats {
            return Err(KvError::KeyNotFound.into());
        }
        let mut value = receipt.digest.to_vec();
        if let Some(given) = &receipt.value {
            let response = self.extended(request)?;
            if response.txn.succeeded {
                value.extend_from_slice(given);
                self.keep(receipt, home, &value)?;
            }
            return Ok(response);
        }
        // Every member stores the response.
        self.room = ResponseRoom::new(true);
        let response = match self.extended(request) {
            Err(RequestError::Refused(
                cause @ (KvError::OutOfBounds { .. }
                | KvError::Overflow { .. }
                | KvError::NotANumber { .. }),
            )) => {
                assert_eq!(self.changes(), 0, "additions are computed before the first change");
                ExtendedResponse { refusal: Some(cause), ..ExtendedResponse::default() }
            }
            other => other?,
        };
        kept::append(&response, self.cluster.members().version(), &mut value);
        if value.len() > RESULT_SIZE_MAX {
            return Err(KvError::ResponseTooLarge { limit: RESULT_SIZE_MAX as u64 }.into());
        }
        self.keep(receipt, home, &value)?;
        Ok(response)
    }

    fn has_owned_results(&self) -> bool {
        self.cluster.members().version() >= OWNED_RESULTS_VERSION
    }

    fn authorize_key(&self, key: &Bytes) -> Result<(), RequestError> {
        let swap = PutRequest { prev_kv: true, ..PutRequest::new(key.clone(), "") };
        self.authorize(&self.caller, Operation::Apply(&Command::Put(swap)))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M451))]
    fn home_of(&self, receipt: &ReceiptKey) -> ResultHome {
        let is_permitted = self.authorize_key(&receipt.key).is_ok();
        let is_of_user = self.caller.user().is_some() && !receipt.is_without_user;
        let owned = (self.has_owned_results() && (is_of_user || !is_permitted)).then(|| {
            let owner = self.cluster.auth.state.owner(&self.caller);
            [OWNED_PREFIX.as_bytes(), &owner, b"/", &receipt.key].concat().into()
        });
        ResultHome { owned, is_permitted }
    }

    fn first_result(
        &self,
        receipt: &ReceiptKey,
        home: &ResultHome,
    ) -> Result<Option<KeyValue>, StoreError> {
        let is_result = |kv: &KeyValue| !self.has_owned_results() || !kept::is_stand_in(&kv.value);
        let in_key = self.current_version(&receipt.key)?.filter(is_result);
        let Some(owned) = &home.owned else { return Ok(in_key) };
        match (self.current_version(owned)?, in_key) {
            // Release 0.1.2 keeps the results of users in their idempotency keys.
            (None, Some(first)) if home.is_permitted && self.may_have_put(&first)? => {
                Ok(Some(first))
            }
            (first, _) => Ok(first),
        }
    }

    /// Returns whether the caller's user has put a version, or a compaction has removed its user.
    fn may_have_put(&self, version: &KeyValue) -> Result<bool, StoreError> {
        if version.mod_revision < self.head.compact_revision {
            return Ok(true);
        }
        let view = self.changeset.shared.engine().view()?;
        let user = self.cluster.timeline.user(&*view, version.mod_revision)?;
        Ok(user == self.caller.user().unwrap_or_default())
    }

    fn keep(
        &mut self,
        receipt: &ReceiptKey,
        home: ResultHome,
        value: &[u8],
    ) -> Result<(), RequestError> {
        let ttl = Some(KeyTtl { ttl_ms: receipt.ttl_ms, is_job: false });
        let mut key = receipt.key.clone();
        if let Some(owned) = home.owned {
            if self.current_version(&owned)?.is_some() {
                return Err(KvError::DuplicateKey.into());
            }
            let is_free = self.current_version(&key)?.is_none_or(|it| kept::is_stand_in(&it.value));
            if home.is_permitted && is_free {
                self.put_expiring(&PutRequest::new(key, kept::stand_in(value.len())), ttl)?;
            }
            key = owned;
        }
        self.put_expiring(&PutRequest::new(key, bookkeeping::marked(value)), ttl)
    }

    fn current_version(&self, key: &[u8]) -> Result<Option<KeyValue>, StoreError> {
        let (header, record) = self.old(key, true)?;
        Ok(header.map(|header| KeyValue { value: header.value(&record), ..header.without_value() }))
    }
}

/// Returns the response to a repetition; `None` if the request is refused.
fn repeat(receipt: &ReceiptKey, first: KeyValue) -> Option<ExtendedResponse> {
    let result = bookkeeping::unmarked(&first.value).strip_prefix(&receipt.digest[..])?;
    if receipt.value.is_none() {
        return codec::decode(first.value.slice_ref(result));
    }
    let mut response = ExtendedResponse::default();
    let found = RangeResponse { kvs: vec![first], ..RangeResponse::default() };
    response.txn.responses.push(OpResponse::Range(found).into());
    receipt.only_repeats.then_some(response)
}
