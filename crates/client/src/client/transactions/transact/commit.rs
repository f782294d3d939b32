//! Sends transactions, and waits for their turn among the processes.

use std::borrow::Cow;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::extended::{ExtendedRequest, ExtendedResponse, TURN_MS_MAX, Turn, TurnWait};
use quorate_kv_api::group::{GroupRequest, GroupResponse, GroupedResult};
use quorate_kv_api::{CommandResponse, KvError};
use quorate_types::{Backoff, Instant};

use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::watch::Watch;
use crate::client::locks::changes::ChangeFeed;
use crate::client::locks::limit::TimeLimit;
use crate::client::transactions::transact::request::PreparedTxn;
use crate::client::{Client, IN_KIND};

/// What follows for a transaction whose closure has returned.
#[derive(Clone)]
pub(super) enum CommitVerdict {
    Committed(i64),
    Failed(Error),
    /// The key had changed by this revision, or it was the turn of other processes.
    Conflict {
        key: Bytes,
        revision: i64,
        has_yielded: bool,
    },
    /// It was not executed.
    Repeat,
    /// Its group was refused as a whole, which it alone might not be.
    RepeatAlone,
}

/// Commits a group under the name `waiter`. If others come first, waits until they are done.
/// `took` is how long an attempt is expected to take. `round_trip` gets the time of the last
/// request, and `yielded` that of each response that lets the group wait.
pub(super) async fn send_in_turn(
    client: &Client,
    group: &[PreparedTxn],
    waiter: u64,
    took: Duration,
    round_trip: &mut Duration,
    yielded: &Mutex<Instant>,
) -> Vec<CommitVerdict> {
    let needs_ms = (NEEDS_MIN + took * 3).as_millis().min(TURN_MS_MAX.into()) as u32;
    let mut turn = Turn { waiter, needs_ms, overtakes: false };
    let mut since = None;
    let mut backoff = Backoff::new(PAUSE_MIN, NEEDS_MIN);
    loop {
        let sent = client.now();
        let (verdicts, wait) = send(client, group, turn).await;
        *round_trip = client.now() - sent;
        let (CommitVerdict::Conflict { revision, .. }, Some(wait)) = (&verdicts[0], wait) else {
            return verdicts;
        };
        *yielded.lock() = client.now();
        // The wait counts from when the queue last moved.
        let moved = since.filter(|(ahead, _)| *ahead <= wait.ahead);
        let (_, begun) = *since.insert(moved.unwrap_or((wait.ahead, client.now())));
        let end = begun + Duration::from_millis(wait.wait_ms.into());
        // A waiter may leave without changing the key, so this asks again from time to time.
        let per_waiter = backoff.peek() + *round_trip * 2;
        let limit = (per_waiter * wait.ahead).min(end.saturating_since(client.now()));
        let done = pin!(others_done(client, &wait, *revision, per_waiter));
        match TimeLimit::new(client, Some(limit)).wait(client, done).await {
            Ok(Some(revision)) => {
                return vec![conflict(&wait.key, revision, true); group.len()];
            }
            Ok(None) => backoff.grow(),
            Err(error) => return vec![CommitVerdict::Failed(error); group.len()],
        }
        turn.overtakes = client.now() >= end;
    }
}

/// Waits for a change by each waiter ahead, and returns the last revision.
///
/// The changes of a group arrive together, but so may those of several waiters. So once there are
/// as many changes as waiters, the wait also ends if no further one arrives for `quiet`.
async fn others_done(
    client: &Client,
    wait: &TurnWait,
    mut revision: i64,
    quiet: Duration,
) -> Result<i64, Error> {
    let watch = Watch::key(wait.key.clone()).from_revision(revision + 1);
    let mut seen = 0;
    if let Ok(mut changes) = ChangeFeed::of(client, watch).await {
        for arrivals in 1.. {
            let limit = TimeLimit::new(client, (seen >= wait.ahead as usize).then_some(quiet));
            let events = match limit.wait(client, pin!(changes.next())).await {
                Ok(Some(Some(events))) => events,
                Ok(None) => return Ok(revision),
                Ok(Some(None)) | Err(_) => break,
            };
            seen += events.len();
            revision = events.last().map_or(revision, |last| last.revision());
            if arrivals >= wait.ahead {
                return Ok(revision);
            }
        }
    }
    // Without a watch, the caller's time limit ends the wait.
    pending().await
}

/// Sends a group once. Returns the verdict of each transaction.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M436, M454))]
async fn send(
    client: &Client,
    group: &[PreparedTxn],
    turn: Turn,
) -> (Vec<CommitVerdict>, Option<TurnWait>) {
    if let [only] = group {
        let (verdict, wait) = send_one(client, Cow::Borrowed(only), Some(turn)).await;
        return (vec![verdict], wait);
    }
    let for_all = |verdict| vec![verdict; group.len()];
    let transactions = group.iter().map(|txn| txn.grouped.clone()).collect();
    let sent = client.submit(GroupRequest { transactions, turn }.into());
    let GroupResponse { header, results, yielded } = match sent.await {
        Ok(response) => response.into_command().expect(IN_KIND),
        Err(Error::Refused(_)) => return (for_all(CommitVerdict::RepeatAlone), None),
        Err(error) => return (for_all(CommitVerdict::Failed(error)), None),
    };
    if let Some(wait) = &yielded {
        return (for_all(conflict(&wait.key, header.revision, true)), yielded);
    }
    assert_eq!(results.len(), group.len(), "{IN_KIND}");
    let verdicts = group.iter().zip(results).map(|(txn, result)| match result {
        GroupedResult::Executed(response) => verdict_of(txn, &response),
        // All transactions of a group share the room of one response.
        GroupedResult::Refused(KvError::ResponseTooLarge { .. }) => CommitVerdict::RepeatAlone,
        GroupedResult::Refused(cause) => CommitVerdict::Failed(cause.into()),
        GroupedResult::Skipped => CommitVerdict::Repeat,
    });
    (verdicts.collect(), None)
}

/// Sends a transaction without sources once.
pub(super) async fn send_one(
    client: &Client,
    mut txn: Cow<'_, PreparedTxn>,
    turn: Option<Turn>,
) -> (CommitVerdict, Option<TurnWait>) {
    assert!(txn.grouped.sources.is_empty(), "only a group has sources");
    match submit(client, &mut txn, turn).await {
        Ok(response) => (verdict_of(&txn, &response), response.yielded),
        Err(error) => (CommitVerdict::Failed(error), None),
    }
}

fn verdict_of(txn: &PreparedTxn, response: &ExtendedResponse) -> CommitVerdict {
    let revision = response.header.revision;
    let compares = &txn.grouped.request.txn.compare;
    match (response.failed_comparison.map(|position| position as usize), &response.yielded) {
        (Some(index), _) if index >= txn.first_required => {
            let key = compares[index].key.to_vec();
            let index = index - txn.first_required;
            CommitVerdict::Failed(RecipeError::RequirementFailed { index, key }.into())
        }
        (_, Some(wait)) => conflict(&wait.key, revision, true),
        (Some(index), None) => conflict(&compares[index].key, revision, false),
        (None, None) => CommitVerdict::Committed(revision),
    }
}

fn conflict(key: &[u8], revision: i64, has_yielded: bool) -> CommitVerdict {
    CommitVerdict::Conflict { key: Bytes::copy_from_slice(key), revision, has_yielded }
}

/// Gives up the position of a waiter that has nothing to commit.
pub(super) fn leave_turn(client: &Client, waiter: u64) {
    let turn = Some(Turn { waiter, ..Turn::default() });
    // If it is lost, the others overtake the waiter.
    let _abandoned = client.write(ExtendedRequest { turn, ..ExtendedRequest::default() });
}

/// Sends a request. Only its comparisons are sure to stay in `txn`.
async fn submit(
    client: &Client,
    txn: &mut Cow<'_, PreparedTxn>,
    turn: Option<Turn>,
) -> Result<ExtendedResponse, Error> {
    let mut request = match txn {
        Cow::Owned(txn) => {
            let request = std::mem::take(&mut txn.grouped.request);
            txn.grouped.request.txn.compare.clone_from(&request.txn.compare);
            request
        }
        Cow::Borrowed(txn) => txn.grouped.request.clone(),
    };
    request.turn = turn;
    match client.write(request).await? {
        CommandResponse::Extended(response) => Ok(*response),
        _ => unreachable!("{IN_KIND}"),
    }
}

/// What a process needs for its turn however fast it has been.
const NEEDS_MIN: Duration = Duration::from_millis(50);

const PAUSE_MIN: Duration = Duration::from_millis(2);
