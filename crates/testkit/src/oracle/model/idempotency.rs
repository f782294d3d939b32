//! Idempotency keys in the model.

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, ExtendedResponse, ReceiptKey};
use quorate_kv_api::{
    Caller, Command, Constraint, KeyValue, KvError, OpResponse, PutRequest, RangeResponse,
    bookkeeping, kept,
};
use quorate_types::codec;

use super::Model;

impl Model {
    /// Rejects a caller that may not send a command, or may not keep its result.
    pub(super) fn check_keeper(&self, caller: &Caller, command: &Command) -> Result<(), KvError> {
        let Command::Extended(ExtendedRequest { receipt: Some(receipt), .. }) = command else {
            return self.check_caller(caller, command);
        };
        let home = self.home(caller, receipt);
        if home != receipt.key && self.may_write_any(caller) {
            self.check_caller(caller, command)?;
            let [connection, handle] = sides(caller, receipt);
            let is_same = handle.user().is_some_and(|user| connection.user() == Some(user));
            return if is_same { Ok(()) } else { self.check_key(&connection, &home) };
        }
        for alone in caller.constraints().map(|it| Caller::application().narrowed(it.clone())) {
            self.check_caller(&alone, command)?;
            self.check_key(&alone, &receipt.key)?;
        }
        Ok(())
    }

    pub(super) fn at_most_once(
        &mut self,
        caller: &Caller,
        request: &ExtendedRequest,
    ) -> Result<ExtendedResponse, KvError> {
        let Some(receipt) = &request.receipt else { return self.in_turn(caller, request) };
        let is_permitted = self.check_key(caller, &receipt.key).is_ok();
        let home = self.home(caller, receipt);
        let is_owned = home != receipt.key;
        let is_own = |kv: &KeyValue| {
            kv.mod_revision < self.compact_revision()
                || self.user_of(kv.mod_revision) == caller.user()
        };
        let former = self.result_in(&receipt.key).filter(|kv| !kept::is_of_application(&kv.value));
        let former = former.filter(|kv| is_permitted && is_own(kv));
        let with_canonical = self.cluster().version >= OWNED_SINCE;
        if let Some(first) = self.result_in(&home).or(former) {
            let reused = KvError::IdempotencyKeyReused { key: receipt.key.to_vec() };
            return repeated(receipt, first, with_canonical).ok_or(reused);
        }
        if receipt.only_repeats {
            return Err(KvError::KeyNotFound);
        }
        let response =
            self.or_undone(|model| model.in_turn(caller, request)).or_else(
                |cause| match cause {
                    KvError::OutOfBounds { .. }
                    | KvError::Overflow { .. }
                    | KvError::NotANumber { .. }
                        if receipt.value.is_none() =>
                    {
                        Ok(ExtendedResponse { refusal: Some(cause), ..ExtendedResponse::default() })
                    }
                    other => Err(other),
                },
            )?;
        let mut value = receipt.stamp(with_canonical);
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

    fn check_key(&self, caller: &Caller, key: &Bytes) -> Result<(), KvError> {
        let swap = PutRequest { prev_kv: true, ..PutRequest::new(key.clone(), "") };
        self.check_caller(caller, &swap.into())
    }

    fn result_in(&self, key: &Bytes) -> Option<KeyValue> {
        self.current(key).filter(|kv| !kept::is_stand_in(&kv.value))
    }

    /// Returns the key of a result.
    fn home(&self, caller: &Caller, receipt: &ReceiptKey) -> Bytes {
        let [_, handle] = sides(caller, receipt);
        let is_in_key = handle.user().is_none() && self.check_key(&handle, &receipt.key).is_ok();
        if is_in_key || self.cluster().version < OWNED_SINCE {
            return receipt.key.clone();
        }
        let mut parts: Vec<&[u8]> = vec![handle.user().unwrap_or_default().as_bytes()];
        for constraint in handle.constraints() {
            match constraint {
                Constraint::Keys(range) => parts.extend([&[][..], &range.key, &range.range_end]),
                Constraint::User(user) if user.as_bytes() != parts[0] => {
                    parts.push(user.as_bytes())
                }
                _ => {}
            }
        }
        let escape = |byte: &u8| match byte {
            b'%' | b',' | b'/' => format!("%{byte:X}").into_bytes(),
            _ => vec![*byte],
        };
        let parts: Vec<Vec<u8>> =
            parts.iter().map(|it| it.iter().flat_map(escape).collect()).collect();
        let further = parts[1..].join(&b',');
        [&b"!quorate/results"[..], &parts[0], &further, &receipt.key].join(&b'/').into()
    }
}

/// Returns the constraints of the connection, and those of the handle.
fn sides(caller: &Caller, receipt: &ReceiptKey) -> [Caller; 2] {
    let mut sides: [Caller; 2] = Default::default();
    for (left, constraint) in (0..caller.constraints().count()).rev().zip(caller.constraints()) {
        let side = &mut sides[usize::from(left < receipt.handle_constraints() as usize)];
        *side = side.narrowed(constraint.clone());
    }
    sides
}

fn repeated(
    receipt: &ReceiptKey,
    first: KeyValue,
    with_canonical: bool,
) -> Option<ExtendedResponse> {
    let result = receipt.result_in(&first.value, with_canonical)?;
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
