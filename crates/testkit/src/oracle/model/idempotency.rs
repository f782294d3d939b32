//! Idempotency keys in the model.

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, ExtendedResponse, ReceiptKey};
use quorate_kv_api::protocol::Command;
use quorate_kv_api::{
    Caller, Constraint, KeyValue, KvError, OpResponse, PutRequest, RangeResponse, bookkeeping, kept,
};
use quorate_types::codec;

use super::Model;

impl Model {
    /// Rejects a caller that may not keep a result.
    pub(super) fn check_keeper(&self, caller: &Caller, command: &Command) -> Result<(), KvError> {
        let Command::Extended(ExtendedRequest { receipt: Some(receipt), .. }) = command else {
            return Ok(());
        };
        let needs_grant = self.cluster().version < OWNED_SINCE || !self.may_write_any(caller);
        if needs_grant { self.check_key(caller, receipt) } else { Ok(()) }
    }

    pub(super) fn at_most_once(
        &mut self,
        caller: &Caller,
        request: &ExtendedRequest,
    ) -> Result<ExtendedResponse, KvError> {
        let Some(receipt) = &request.receipt else { return self.in_turn(request) };
        let is_permitted = self.check_key(caller, receipt).is_ok();
        let is_of_user = caller.user().is_some() && !receipt.is_without_user;
        let is_owned = self.cluster().version >= OWNED_SINCE && (is_of_user || !is_permitted);
        let home =
            if is_owned { self.owned_key(caller, &receipt.key) } else { receipt.key.clone() };
        let is_own = |kv: &KeyValue| {
            kv.mod_revision < self.compact_revision()
                || self.user_of(kv.mod_revision) == caller.user()
        };
        let former = self.result_in(&receipt.key).filter(|kv| is_permitted && is_own(kv));
        if let Some(first) = self.result_in(&home).or(former) {
            let reused = KvError::IdempotencyKeyReused { key: receipt.key.to_vec() };
            return repeated(receipt, first).ok_or(reused);
        }
        if receipt.only_repeats {
            return Err(KvError::KeyNotFound);
        }
        let response =
            self.or_undone(|model| model.in_turn(request)).or_else(|cause| match cause {
                KvError::OutOfBounds { .. }
                | KvError::Overflow { .. }
                | KvError::NotANumber { .. }
                    if receipt.value.is_none() =>
                {
                    Ok(ExtendedResponse { refusal: Some(cause), ..ExtendedResponse::default() })
                }
                other => Err(other),
            })?;
        let mut value = receipt.digest.to_vec();
        match &receipt.value {
            Some(_) if !response.txn.succeeded => return Ok(response),
            Some(given) => value.extend(given),
            None => kept::append(&response, self.cluster().version, &mut value),
        }
        if is_owned && is_permitted && self.result_in(&receipt.key).is_none() {
            self.put(&PutRequest::new(receipt.key.clone(), kept::stand_in(value.len())));
            self.start_timer(&receipt.key, receipt.ttl_ms, false);
        }
        self.put(&PutRequest::new(home.clone(), bookkeeping::marked(value)));
        self.start_timer(&home, receipt.ttl_ms, false);
        Ok(response)
    }

    fn check_key(&self, caller: &Caller, receipt: &ReceiptKey) -> Result<(), KvError> {
        let swap = PutRequest { prev_kv: true, ..PutRequest::new(receipt.key.clone(), "") };
        self.check_caller(caller, &swap.into())
    }

    fn result_in(&self, key: &Bytes) -> Option<KeyValue> {
        self.current(key).filter(|kv| !kept::is_stand_in(&kv.value))
    }

    fn owned_key(&self, caller: &Caller, key: &[u8]) -> Bytes {
        let alone = caller.constraints().map(|it| Caller::application().narrowed(it.clone()));
        let users: Vec<Caller> = alone.filter(|it| it.user().is_some()).collect();
        let roots = users.iter().take_while(|user| self.is_root(user)).count();
        let named = users.iter().skip(roots.min(users.len().saturating_sub(1)));
        let mut parts: Vec<&[u8]> = named.filter_map(Caller::user).map(str::as_bytes).collect();
        parts.dedup();
        for constraint in caller.constraints().filter(|_| users.is_empty()) {
            if let Constraint::Keys(range) = constraint {
                parts.extend([&[][..], &range.key, &range.range_end]);
            }
        }
        let escape = |byte: &u8| match byte {
            b'%' | b',' | b'/' => format!("%{byte:X}").into_bytes(),
            _ => vec![*byte],
        };
        let parts: Vec<Vec<u8>> =
            parts.iter().map(|it| it.iter().flat_map(escape).collect()).collect();
        [b"!quorate/results/", &parts.join(&b',')[..], b"/", key].concat().into()
    }
}

fn repeated(receipt: &ReceiptKey, first: KeyValue) -> Option<ExtendedResponse> {
    let result = bookkeeping::unmarked(&first.value).strip_prefix(&receipt.digest[..])?;
    let mut response = ExtendedResponse::default();
    match receipt.value {
        None => response = codec::decode(result.to_vec().into())?,
        Some(_) if !receipt.only_repeats => return None,
        Some(_) => {
            let kvs = vec![KeyValue { key: Bytes::new(), ..first }];
            let found = OpResponse::Range(RangeResponse { kvs, ..RangeResponse::default() });
            response.txn.responses.push(found.into());
        }
    }
    Some(ExtendedResponse { is_repeated: true, ..response })
}

/// The cluster version from which results belong to their users.
pub(super) const OWNED_SINCE: u32 = 7;
