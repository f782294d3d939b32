//! Transactions that report more than etcd's response has room for.

use std::ops::Deref;

use prost::Message as _;
use quorate_kv_api::extended::{ExtendedRequest, ExtendedResponse};
use quorate_kv_api::{CommandResponse, KvError, ResponseHeader, TxnResponse};

use super::fences::SentFences;
use super::{Compared, Conditional, IdempotencyKey, Txn, Unconditional, once_reached};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::{Client, IN_KIND};

/// The result of [`Txn::run`]. It dereferences to the response, which has accessors for the reads.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct TxnOutcome {
    /// The response. That of a repeated request has the revision of the first one.
    pub response: TxnResponse,
    /// The first comparison that did not hold, counted from 0 in the order of [`Txn::when`].
    pub failed_comparison: Option<usize>,
    /// Whether this is the kept result of an earlier request with the same idempotency key.
    pub is_repeated: bool,
}

impl Deref for TxnOutcome {
    type Target = TxnResponse;

    fn deref(&self) -> &TxnResponse {
        &self.response
    }
}

impl Txn {
    /// Sends the transaction as [`Self::commit`] does, and also reports which comparison has
    /// failed. It goes through the log even if it only reads.
    ///
    /// ```
    /// use quorate::{Range, value, version};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("state", "paid").wait()?;
    /// let txn = node.txn().when(version("state").greater(0)).when(value("state").equals("new"));
    /// let outcome = txn.or_else(Range::key("state")).run().wait()?;
    /// assert_eq!(outcome.failed_comparison, Some(1));
    /// assert_eq!(outcome.kv(0).unwrap().value, "paid");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::commit`].
    pub fn run(self) -> Pending<TxnOutcome> {
        self.run_counted(None)
    }

    /// Does the same at most once for `key`. Repeating the transaction with that key, from any
    /// process, returns the first result and changes nothing. So it is safe to repeat after any
    /// error, also after an unknown outcome.
    ///
    /// With the feature `serde`, JSON values are compared as by `Client::transact_once`.
    ///
    /// A failed comparison and a refused [`add`](crate::add) are results, too. Other refusals, such
    /// as a missing permission or a full quota, leave the key unused.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let pay = || node.txn().then(quorate::add("balance", 50)).run_once("payment-17").wait();
    /// assert_eq!((pay()?.number(0), pay()?.number(0)), (Some(50), Some(50)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::IdempotencyKeyReused`] if the key belongs to another request,
    /// [`KvError::ResponseTooLarge`] for a result of more than 1 MiB, and the errors of
    /// [`Self::commit`].
    pub fn run_once(self, key: impl Into<IdempotencyKey>) -> Pending<TxnOutcome> {
        self.run_counted(Some(key.into()))
    }

    fn run_counted(self, key: Option<IdempotencyKey>) -> Pending<TxnOutcome> {
        self.send_with(|txn| txn.run_with(key), |outcome| outcome.succeeded)
    }

    fn run_with(mut self, key: Option<IdempotencyKey>) -> Pending<TxnOutcome> {
        if let Some(fault) = self.fault {
            return Pending::ready(Err(fault.into()));
        }
        let fences = std::mem::take(&mut self.fences);
        let at_least = self.at_least;
        let inserts = self.inserts.take();
        let (client, mut request) = self.into_extended();
        if let Some(key) = key {
            match key.receipt(&client, &request.encode_to_vec(), canonical(&request)) {
                Ok(receipt) => request.receipt = Some(Box::new(receipt)),
                Err(refused) => return Pending::ready(Err(refused.into())),
            }
        }
        let fences = SentFences::add_to(&mut request, fences);
        let send = |client| match inserts {
            Some(inserts) => inserts.send(client, request),
            None => write_extended(client, request),
        };
        once_reached(client.clone(), at_least, send).then_result(move |response| {
            fences
                .hidden_in(response.and_then(outcome))
                .inspect_err(|error| client.note_bad_value(error))
        })
    }
}

impl Txn<Conditional> {
    /// Sends the transaction as [`Self::commit`] does, and also reports which comparison has
    /// failed. It goes through the log even if it only reads.
    ///
    /// # Errors
    ///
    /// As [`Self::commit`].
    pub fn run(self) -> Pending<Compared<TxnOutcome>> {
        self.into_kind::<Unconditional>().run().then(|outcome| Ok(Compared(outcome)))
    }

    /// Does the same at most once for `key`, as [without comparisons](Txn#method.run_once). A
    /// failed comparison is a result, which a repetition returns.
    ///
    /// # Errors
    ///
    /// As there.
    pub fn run_once(self, key: impl Into<IdempotencyKey>) -> Pending<Compared<TxnOutcome>> {
        self.into_kind::<Unconditional>().run_once(key).then(|outcome| Ok(Compared(outcome)))
    }
}

/// Sends a request, with or without an idempotency key.
pub(crate) fn write_extended(client: Client, request: ExtendedRequest) -> Pending<CommandResponse> {
    match request.receipt {
        Some(_) => write_or_repeat(client, request),
        None => client.write(request),
    }
}

/// Encodes a request with its JSON values in their canonical form, unless it has none.
#[cfg(feature = "serde")]
fn canonical(request: &ExtendedRequest) -> Option<Vec<u8>> {
    let mut request = request.clone();
    let mut has_json = false;
    quorate_kv_api::extended::visit_puts_mut(&mut request.txn, &mut |put| {
        if let Some(json) = crate::client::base::json::canonical_json(&put.value) {
            put.value = json.into();
            has_json = true;
        }
    });
    has_json.then(|| request.encode_to_vec())
}

#[cfg(not(feature = "serde"))]
fn canonical(_: &ExtendedRequest) -> Option<Vec<u8>> {
    None
}

/// Sends a request. If a limit refuses it, there may still be a result to repeat.
fn write_or_repeat(client: Client, mut request: ExtendedRequest) -> Pending<CommandResponse> {
    let first = client.write(request.clone());
    Pending::steps(client.runtime(), async move {
        let first = first.await;
        if !matches!(first, Err(Error::Refused(KvError::NoSpace | KvError::LimitExceeded { .. }))) {
            return first;
        }
        request.receipt.iter_mut().for_each(|receipt| receipt.only_repeats = true);
        match client.write(request).await {
            Err(Error::Refused(KvError::KeyNotFound)) => first,
            repeated => repeated,
        }
    })
}

fn outcome(response: CommandResponse) -> Result<TxnOutcome, Error> {
    let CommandResponse::Extended(response) = response else { unreachable!("{IN_KIND}") };
    let ExtendedResponse { header, mut txn, failed_comparison, refusal, is_repeated, .. } =
        *response;
    if let Some(cause) = refusal {
        return Err(cause.into());
    }
    txn.header = ResponseHeader { revision: txn.header.revision, ..header };
    let failed_comparison = failed_comparison.map(|index| index as usize);
    Ok(TxnOutcome { response: txn, failed_comparison, is_repeated })
}
