//! Transactions with an idempotency key.
//!
//! The application keeps a result in that key. A user keeps it below [`OWNED_PREFIX`], where it has
//! no permission and needs none, so only a repetition by the same user returns it.

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, ExtendedResponse, RESULT_SIZE_MAX, ReceiptKey};
use quorate_kv_api::kept::{self, OWNED_PREFIX};
use quorate_kv_api::{
    Caller, Command, Constraint, Credentials, KeyValue, KvError, OpResponse, PutRequest,
    RangeResponse, bookkeeping,
};
use quorate_types::{codec, since};

use crate::apply::execute::Execution;
use crate::keys::record::KeyTtl;

use crate::{Operation, RequestError, StoreError};

/// Where the result of a request belongs.
struct ResultHome {
    /// The key below [`OWNED_PREFIX`], unless the result is kept in the idempotency key.
    owned: Option<Bytes>,
    /// Whether the caller may read and write the idempotency key.
    is_permitted: bool,
}

impl Execution<'_, '_> {
    /// Authorizes a command, and the keeping of its result.
    pub(super) fn authorize_once(
        &self,
        command: &Command,
        receipt: &ReceiptKey,
    ) -> Result<(), RequestError> {
        let owned = self.owned_key(receipt);
        // A caller that may only read must not fill the store.
        let Some(owned) = owned.filter(|_| self.cluster.auth.state.may_write_any(&self.caller))
        else {
            // Receipts keep the refusal, so the order is that of release 0.1.2.
            return self.caller.constraints().try_for_each(|constraint| {
                let alone = caller_of([constraint]);
                self.authorize(&alone, Operation::Apply(command))?;
                self.authorize_key(&alone, &receipt.key)
            });
        };
        self.authorize(&self.caller, Operation::Apply(command))?;
        let (connection, handle) = self.split_caller(receipt);
        if handle.user().is_some() && handle.user() == connection.user() {
            return Ok(());
        }
        self.authorize_key(&connection, &owned)
    }

    /// Returns the kept result, or else executes the request and keeps its result.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M433))]
    pub(super) fn extended_once(
        &mut self,
        request: &ExtendedRequest,
        receipt: &ReceiptKey,
    ) -> Result<ExtendedResponse, RequestError> {
        let is_permitted = self.authorize_key(&self.caller, &receipt.key).is_ok();
        let home = ResultHome { owned: self.owned_key(receipt), is_permitted };
        let with_canonical = self.follows(since::OWNED_RESULTS);
        if let Some(first) = self.first_result(receipt, &home)? {
            let reused = KvError::IdempotencyKeyReused { key: receipt.key.to_vec() };
            return Ok(ExtendedResponse {
                is_repeated: true,
                ..repeat(receipt, first, with_canonical).ok_or(reused)?
            });
        }
        if receipt.only_repeats {
            return Err(KvError::KeyNotFound.into());
        }
        let mut value = receipt.stamp(with_canonical);
        if let Some(given) = &receipt.value {
            let response = self.extended(request)?;
            if response.txn.succeeded {
                value.extend_from_slice(given);
                self.keep(receipt, home, &value)?;
            }
            return Ok(response);
        }
        // Every member stores the response.
        self.room = self.room.for_storing();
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
        kept::append(&response, self.version_for(receipt), &mut value);
        if value.len() > RESULT_SIZE_MAX {
            return Err(KvError::ResponseTooLarge { limit: RESULT_SIZE_MAX as u64 }.into());
        }
        self.keep(receipt, home, &value)?;
        Ok(response)
    }

    /// Returns the cluster version whose rules apply to a request.
    fn version_for(&self, receipt: &ReceiptKey) -> u32 {
        receipt
            .handle_constraints
            .map_or(since::OWNED_RESULTS - 1, |_| self.cluster.members().version())
    }

    fn authorize_key(&self, caller: &Caller, key: &Bytes) -> Result<(), RequestError> {
        let swap = PutRequest { prev_kv: true, ..PutRequest::new(key.clone(), "") };
        self.authorize(caller, Operation::Apply(&Command::Put(swap)))
    }

    /// Returns the constraints of the connection, and those of the handle.
    fn split_caller(&self, receipt: &ReceiptKey) -> (Caller, Caller) {
        let all = || self.caller.constraints();
        let outer = all().count().saturating_sub(receipt.handle_constraints() as usize);
        (caller_of(all().take(outer)), caller_of(all().skip(outer)))
    }

    /// Returns where a result is kept, unless that is the idempotency key. No grant changes it.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M451))]
    fn owned_key(&self, receipt: &ReceiptKey) -> Option<Bytes> {
        let (_, handle) = self.split_caller(receipt);
        let is_owned = self.version_for(receipt) >= since::OWNED_RESULTS
            && (handle.user().is_some() || self.authorize_key(&handle, &receipt.key).is_err());
        is_owned.then(|| key_of_owner(&handle, &receipt.key))
    }

    fn first_result(
        &self,
        receipt: &ReceiptKey,
        home: &ResultHome,
    ) -> Result<Option<KeyValue>, StoreError> {
        let in_key = self.current_version(&receipt.key)?;
        if !self.follows(since::OWNED_RESULTS) {
            return Ok(in_key);
        }
        if receipt.handle_constraints.is_none() {
            return Ok(self.current_version(&key_of_owner(&self.caller, &receipt.key))?.or(in_key));
        }
        let in_key = in_key.filter(|kv| !kept::is_stand_in(&kv.value));
        let Some(owned) = &home.owned else { return Ok(in_key) };
        // Release 0.1.2 keeps the results of users in their idempotency keys.
        let former = in_key.filter(|kv| home.is_permitted && !kept::is_of_application(&kv.value));
        match (self.current_version(owned)?, former) {
            (None, Some(first)) if self.may_have_put(&first)? => Ok(Some(first)),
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
fn repeat(receipt: &ReceiptKey, first: KeyValue, with_canonical: bool) -> Option<ExtendedResponse> {
    let result = receipt.result_in(&first.value, with_canonical)?;
    if receipt.value.is_none() {
        return codec::decode(first.value.slice_ref(result));
    }
    let mut response = ExtendedResponse::default();
    let found = RangeResponse { kvs: vec![first], ..RangeResponse::default() };
    response.txn.responses.push(OpResponse::Range(found).into());
    receipt.only_repeats.then_some(response)
}

fn caller_of<'a>(constraints: impl IntoIterator<Item = &'a Constraint>) -> Caller {
    constraints.into_iter().fold(Caller::default(), |caller, it| caller.narrowed(it.clone()))
}

/// Returns the key for a result of a handle: its first user, its further constraints, and `key`.
fn key_of_owner(handle: &Caller, key: &[u8]) -> Bytes {
    let first = handle.user().unwrap_or_default();
    let mut further = Vec::new();
    for constraint in handle.constraints() {
        match constraint {
            Constraint::User(user) | Constraint::Client(Credentials { user, .. })
                if ![first, ""].contains(&user.as_str()) =>
            {
                further.push(escaped(user.as_bytes()));
            }
            // No user has the empty name.
            Constraint::Keys(it) => further.extend([&[][..], &it.key, &it.range_end].map(escaped)),
            _ => {}
        }
    }
    [&results_prefix(first)[..], &further.join(&b','), b"/", key].concat().into()
}

/// Returns the start of the keys with the results of a user.
pub(super) fn results_prefix(user: &str) -> Vec<u8> {
    [OWNED_PREFIX.as_bytes(), &escaped(user.as_bytes()), b"/"].concat()
}

/// Encodes the separators in the name of an owner as a URL does.
fn escaped(part: &[u8]) -> Vec<u8> {
    let mut name = Vec::with_capacity(part.len());
    for byte in part {
        match byte {
            b'%' | b',' | b'/' => name.extend(format!("%{byte:02X}").bytes()),
            _ => name.push(*byte),
        }
    }
    name
}
