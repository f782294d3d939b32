//! Sends a transaction with inserts until its conditions hold, or an insert is known to fail.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::extended::{
    ExtendedRequest, HALT_REVISION, PutOptions, TxnDetails, count_puts,
};
use quorate_kv_api::indexes::KeptIndex;
use quorate_kv_api::{CommandResponse, Compare, KvError, RequestOp, Response, TxnRequest};

use super::Insert;
use crate::client::base::backend::TaskKind;
use crate::client::base::background::to_the_end;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{Range, TxnOp, put, version};
use crate::client::keys::txn::write_extended;
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::{Client, IN_KIND};

pub(super) struct InsertingTxn {
    pub(super) client: Client,
    /// What the application has built, with the puts of the values. The digest of an idempotency
    /// key covers only this, so a repetition may have other conditions, and other indexes.
    pub(super) request: ExtendedRequest,
    /// At least one.
    pub(super) inserts: Vec<Insert>,
}

impl InsertingTxn {
    pub(super) fn send(self) -> Pending<CommandResponse> {
        let client = self.client.clone();
        let Some(conditions) = self.usual_conditions() else { return self.spawn_attempts() };
        let first = self.send_on(conditions, false);
        to_the_end(client, async move {
            match first.await {
                Err(error) if is_due_to_usual_conditions(&error) => self.spawn_attempts().await,
                result => result,
            }
        })
    }

    /// Returns the conditions of the usual case: the names and the unique terms are free, and all
    /// indexes are still complete. Returns `None` unless this process has seen them complete.
    fn usual_conditions(&self) -> Option<Vec<Compare>> {
        let mut conditions = Vec::new();
        let mut records = BTreeSet::new();
        let mut entries = BTreeSet::new();
        for insert in &self.inserts {
            conditions.push(version(insert.put.key.clone()).equals(0));
            for index in insert.used_indexes() {
                if records.insert((&index.keys.record, &index.keys.layout.values)) {
                    conditions.extend(index.still_complete()?);
                }
            }
            for entry in insert.unique_entries() {
                // Conditions see the state before the transaction, and so not its other values.
                if !entries.insert(entry.clone()) {
                    return None;
                }
                conditions.push(version(entry).equals(0));
            }
        }
        Some(conditions)
    }

    /// Makes the attempts in a task, because a transaction is sent also if its handle is dropped.
    fn spawn_attempts(self) -> Pending<CommandResponse> {
        let runtime = Arc::clone(&self.client.runtime);
        let (promise, pending) = self.client.runtime().promise();
        let task = async move { promise(self.attempts().await.map(Response::from)) };
        // It derives terms with the functions of the application.
        runtime.spawn(TaskKind::Foreign, Box::pin(task)).detach();
        pending.then(|response| Ok(response.into_command().expect(IN_KIND)))
    }

    /// Reads what the inserts depend on, and sends them on the condition that it is unchanged.
    async fn attempts(&self) -> Result<CommandResponse, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let mut tx = AsyncTransaction::for_rehearsal(&self.client).await?;
            let rehearsed = self.rehearse(&mut tx).await;
            let Some(conditions) = tx.into_conditions() else { continue };
            match rehearsed {
                Ok(()) => match self.send_on(conditions, true).await {
                    Err(error) if is_halt(&error) => self.client.count_conflict(),
                    result => return result,
                },
                Err(obstacle @ Error::Recipe(_)) => return self.fail_with(obstacle).await,
                Err(error) if error.is_retryable() => return Err(error),
                Err(obstacle) => return self.fail_with(obstacle).await,
            }
        }
        Err(RecipeError::TooManyConflicts { attempts: ATTEMPTS_MAX }.into())
    }

    async fn rehearse(&self, tx: &mut AsyncTransaction) -> Result<(), Error> {
        for insert in &self.inserts {
            insert.rehearse(tx).await?;
        }
        Ok(())
    }

    /// Returns `obstacle`, unless the transaction does not get as far as its inserts: it may be a
    /// repetition, one of its comparisons may fail, or an addition may be refused.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M516))]
    async fn fail_with(&self, obstacle: Error) -> Result<CommandResponse, Error> {
        match self.send_with(vec![self.halt()], Vec::new()).await {
            Err(error) if is_halt(&error) => Err(obstacle),
            result => result,
        }
    }

    /// Sends the transaction with all entries. It halts unless the conditions hold.
    fn send_on(&self, conditions: Vec<Compare>, is_rehearsed: bool) -> Pending<CommandResponse> {
        let first_entry = self.request.txn.success.len() as u32;
        let mut ops: Vec<RequestOp> = Vec::new();
        let mut kept: BTreeMap<&Bytes, Vec<u32>> = BTreeMap::new();
        for insert in &self.inserts {
            for (index, terms) in &insert.indexes {
                // Without its entries, the value gets a mark for the processes that can use it.
                if is_rehearsed && index.is_known_to_differ() {
                    continue;
                }
                let positions = kept.entry(&index.keys.record).or_default();
                positions.push(insert.position);
                for term in terms.keys() {
                    positions.push(first_entry + ops.len() as u32);
                    ops.push(put(index.keys.entry(term, &insert.name), insert.name.clone()).into());
                }
            }
        }
        let failure = vec![self.halt()];
        ops.push(TxnRequest { compare: conditions, success: Vec::new(), failure }.into());
        let kept = kept.into_iter();
        let kept = kept.map(|(key, ops)| KeptIndex { record: key.clone(), ops, layout: None });
        self.send_with(ops, kept.collect())
    }

    /// Returns an operation that makes the store refuse the command: a read of a revision that it
    /// never reaches. A failed comparison would not do, since the idempotency key keeps that as
    /// the result. Members of all releases refuse it alike.
    fn halt(&self) -> RequestOp {
        TxnOp::from(Range::key(self.inserts[0].put.key.clone()).revision(HALT_REVISION)).request
    }

    /// Sends the transaction with further operations for success, and hides their responses.
    fn send_with(&self, ops: Vec<RequestOp>, indexes: Vec<KeptIndex>) -> Pending<CommandResponse> {
        let mut request = self.request.clone();
        let TxnRequest { compare, success, failure } = &mut request.txn;
        let own_count = success.len();
        request.details = Some(Box::new(TxnDetails {
            reads: compare.len() as u32,
            writes: own_count.max(failure.len()) as u32,
            requirements: compare.len() as u32,
            indexes,
            ..TxnDetails::default()
        }));
        // The options of the other branch follow those of all puts of this one.
        let own_puts = count_puts(success);
        if request.options.len() > own_puts {
            let plain = vec![PutOptions::default(); count_puts(&ops)];
            request.options.splice(own_puts..own_puts, plain);
        }
        success.extend(ops);
        write_extended(self.client.clone(), request).then(move |mut response| {
            if let CommandResponse::Extended(extended) = &mut response
                && extended.txn.succeeded
            {
                extended.txn.responses.truncate(own_count);
            }
            Ok(response)
        })
    }
}

fn is_halt(error: &Error) -> bool {
    matches!(error, Error::Refused(KvError::FutureRevision { requested: HALT_REVISION, .. }))
}

/// Returns whether an attempt after a read may pass. Its conditions are others: they may be
/// shorter, and need no permission for the state of an index.
fn is_due_to_usual_conditions(error: &Error) -> bool {
    let is_too_large = matches!(error, Error::Refused(KvError::RequestTooLarge { .. }));
    is_halt(error) || is_too_large || error.is_permission_denied()
}

/// An attempt fails only if its name, one of its terms or the record of an index changes between
/// its reads and its command.
const ATTEMPTS_MAX: u32 = 100;
