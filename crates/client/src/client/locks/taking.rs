//! One attempt to take an item of a queue. It finds out what it has done, also after a lost
//! response and after its caller has given up.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use quorate_kv_api::bookkeeping::marked;
use quorate_kv_api::extended::{ExtendedRequest, TxnDetails};
use quorate_kv_api::{
    CommandResponse, DeleteRangeRequest, Event, KeyValue, KvError, OpResponse, TxnResponse,
};

use super::attempt::{RetryPolicy, TxnAttempt};
use super::changes::ChangeFeed;
use super::items::QueueItems;
use crate::client::IN_KIND;
use crate::client::base::background::in_background;
use crate::client::base::error::Error;
use crate::client::keys::request::{delete, mod_revision, put};
use crate::client::keys::txn::Txn;
use crate::client::keys::watch::Watch;

/// What an attempt has done.
pub(super) enum TakeOutcome {
    Taken(KeyValue),
    /// There was no item at this revision.
    Empty {
        revision: i64,
    },
    /// The state machine cannot find the first item, so the taker must name it.
    Undecided,
    /// The named item was gone, or the command was lost.
    Missed,
}

/// An item that is being taken. If this is dropped, the item is put back.
pub(super) struct PendingTake {
    items: QueueItems,
    retries: RetryPolicy,
    work: Option<BoxFuture<'static, Result<TakeOutcome, Error>>>,
}

struct TakeAttempt {
    items: QueueItems,
    attempt: TxnAttempt,
    /// The item to take; `None` for the one that is first when the command is applied.
    named: Option<KeyValue>,
}

impl PendingTake {
    pub(super) fn new(items: QueueItems, attempt: TxnAttempt, named: Option<KeyValue>) -> Self {
        let retries = attempt.retries().clone();
        let work = Box::pin(TakeAttempt { items: items.clone(), attempt, named }.run());
        Self { items, retries, work: Some(work) }
    }
}

impl Future for PendingTake {
    type Output = Result<TakeOutcome, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let work = self.work.as_mut().expect("not polled after its end");
        let result = ready!(work.as_mut().poll(context));
        self.work = None;
        Poll::Ready(result)
    }
}

impl Drop for PendingTake {
    fn drop(&mut self) {
        let Some(work) = self.work.take() else { return };
        self.retries.make_endless();
        let items = self.items.clone();
        let open = self.items.client().begin_return();
        in_background(self.items.client(), async move {
            if let Ok(TakeOutcome::Taken(item)) = work.await {
                items.put_back(item).await;
            }
            drop(open);
        });
    }
}

impl TakeAttempt {
    async fn run(self) -> Result<TakeOutcome, Error> {
        let taken_key = self.items.taken_key();
        let trace = marked(self.attempt.name().to_string());
        let error =
            match self.send(self.request().then(put(taken_key.clone(), trace.clone()))).await {
                Ok(outcome) => return Ok(outcome),
                // Taking an item frees space, so it must work without room for the trace. A lost
                // response then leaves the outcome unknown.
                Err(Error::Refused(cause @ (KvError::NoSpace | KvError::LimitExceeded { .. })))
                    if !cause.is_retryable() =>
                {
                    return self.send(self.request()).await;
                }
                Err(error) => error,
            };
        let is_trace = |event: &Event| event.kv.value == trace;
        let traces = Watch::key(taken_key);
        let Some(revision) = self.attempt.revision_after(error, traces, is_trace).await? else {
            return Ok(TakeOutcome::Missed);
        };
        if let Some(item) = self.named {
            return Ok(TakeOutcome::Taken(item));
        }
        let item = self.attempt.persistently(|| self.deleted_at(revision)).await?;
        item.map(TakeOutcome::Taken).ok_or(Error::OutcomeUnknown)
    }

    /// Returns the transaction without its trace.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M89))]
    fn request(&self) -> Txn {
        let txn = self.items.client().txn().comparing(self.attempt.may_happen());
        let Some(item) = &self.named else {
            let all = DeleteRangeRequest::prefix(self.items.prefix());
            return txn.then(DeleteRangeRequest { prev_kv: true, ..all });
        };
        let untaken = mod_revision(item.key.clone()).equals(item.mod_revision);
        let txn = txn.comparing(untaken);
        txn.then(delete(item.key.clone()))
    }

    async fn send(&self, txn: Txn) -> Result<TakeOutcome, Error> {
        if let Some(item) = &self.named {
            let is_taken = txn.commit().await?.succeeded;
            return Ok(if is_taken {
                TakeOutcome::Taken(item.clone())
            } else {
                TakeOutcome::Missed
            });
        }
        let (client, request) = txn.into_extended();
        let queue_rank_size = Some(self.items.rank_size as u32);
        let details = Some(Box::new(TxnDetails { queue_rank_size, ..TxnDetails::default() }));
        match client.write(ExtendedRequest { details, ..request }).await {
            Ok(CommandResponse::Extended(response)) => Ok(outcome_of(response.txn)),
            Ok(_) => unreachable!("{IN_KIND}"),
            Err(Error::Refused(KvError::TooManyOperations { .. })) => Ok(TakeOutcome::Undecided),
            Err(error) => Err(error),
        }
    }

    /// Returns the item that a revision has deleted; `None` if that was compacted.
    async fn deleted_at(&self, revision: i64) -> Result<Option<KeyValue>, Error> {
        let watch = Watch::prefix(self.items.prefix()).from_revision(revision).prev_kv();
        let events = ChangeFeed::of(self.items.client(), watch).await?.next().await?;
        Ok(events.into_iter().flatten().next().and_then(|deletion| deletion.prev_kv))
    }
}

fn outcome_of(response: TxnResponse) -> TakeOutcome {
    if !response.succeeded {
        return TakeOutcome::Missed;
    }
    let first = response.responses.into_iter().next().and_then(|op| op.response);
    let Some(OpResponse::DeleteRange(mut deleted)) = first else {
        return TakeOutcome::Empty { revision: response.header.revision };
    };
    TakeOutcome::Taken(deleted.prev_kvs.pop().expect("the deletion names an existing key"))
}
