//! Sends a draft, and waits for its turn among the processes.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, ExtendedResponse, TURN_MS_MAX, Turn, TurnWait};
use quorate_kv_api::protocol::{Command, CommandResponse, CommandRow as _};
use quorate_kv_api::{KvError, TxnRequest};

use super::draft::TxnDraft;
use crate::client::error::Error;
use crate::client::recipe_error::RecipeError;
use crate::client::recipes::changes::ChangeFeed;
use crate::client::recipes::limit::TimeLimit;
use crate::client::watch::Watch;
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
    /// Nothing was sent.
    Repeat,
    /// A shared commit was refused, and it is unknown because of which transaction.
    RepeatAlone,
}

/// Commits a draft under the name `waiter`. If others come first, waits until they are done.
/// `took` is how long an attempt is expected to take. `round_trip` gets the time of the last
/// request.
pub(super) async fn send_in_turn(
    client: &Client,
    draft: &TxnDraft,
    waiter: u64,
    took: Duration,
    round_trip: &mut Duration,
) -> CommitVerdict {
    let needs_ms = (NEEDS_MIN + took * 3).as_millis().min(TURN_MS_MAX.into()) as u32;
    let mut turn = Turn { waiter, needs_ms, overtakes: false };
    let mut since = None;
    let mut pause = PAUSE_MIN;
    loop {
        let sent = client.now();
        let (verdict, wait) = send(client, draft, Some(turn)).await;
        *round_trip = client.now() - sent;
        let (CommitVerdict::Conflict { revision, .. }, Some(wait)) = (&verdict, wait) else {
            return verdict;
        };
        // The wait counts from when the queue last moved.
        let moved = since.filter(|(ahead, _)| *ahead <= wait.ahead);
        let (_, begun) = *since.insert(moved.unwrap_or((wait.ahead, client.now())));
        let end = begun + Duration::from_millis(wait.wait_ms.into());
        // A waiter may leave without changing the key, so this asks again from time to time.
        let limit =
            ((pause + *round_trip * 2) * wait.ahead).min(end.saturating_since(client.now()));
        let done = pin!(others_done(client, &wait, *revision));
        match TimeLimit::new(client, Some(limit)).wait(client, done).await {
            Ok(Some(revision)) => {
                return CommitVerdict::Conflict {
                    key: wait.key.clone(),
                    revision,
                    has_yielded: true,
                };
            }
            Ok(None) => pause = NEEDS_MIN.min(pause * 2),
            Err(error) => return CommitVerdict::Failed(error),
        }
        turn.overtakes = client.now() >= end;
    }
}

/// Waits for a change by each waiter ahead, and returns the last revision.
async fn others_done(client: &Client, wait: &TurnWait, revision: i64) -> Result<i64, Error> {
    let watch = Watch::key(wait.key.clone()).from_revision(revision + 1);
    let mut seen = 0;
    if let Ok(mut changes) = ChangeFeed::of(client, watch).await {
        while let Ok(Some(events)) = changes.next().await {
            seen += events.len();
            if let Some(last) = events.last().filter(|_| seen >= wait.ahead as usize) {
                return Ok(last.revision());
            }
        }
    }
    // Without a watch, the caller's time limit ends the wait.
    pending().await
}

/// Sends a draft once.
pub(super) async fn send(
    client: &Client,
    draft: &TxnDraft,
    turn: Option<Turn>,
) -> (CommitVerdict, Option<TurnWait>) {
    let request = ExtendedRequest { turn, ..draft.request(client) };
    let first_required = request.txn.compare.len() - draft.requirements.len();
    let response = match submit(client, &request, first_required).await {
        Ok(response) => response,
        Err(error) => return (CommitVerdict::Failed(error), None),
    };
    let revision = response.header.revision;
    let conflict = |key: &Bytes, has_yielded| CommitVerdict::Conflict {
        key: Bytes::copy_from_slice(key),
        revision,
        has_yielded,
    };
    let verdict = match (response.failed_comparison.map(|it| it as usize), &response.yielded) {
        (Some(index), _) if index >= first_required => {
            let key = request.txn.compare[index].key.to_vec();
            let index = index - first_required;
            CommitVerdict::Failed(RecipeError::RequirementFailed { index, key }.into())
        }
        (_, Some(wait)) => conflict(&wait.key, true),
        (Some(index), None) => conflict(&request.txn.compare[index].key, false),
        (None, None) => CommitVerdict::Committed(revision),
    };
    (verdict, response.yielded)
}

/// Gives up the position of a waiter that has nothing to commit.
pub(super) fn leave_turn(client: &Client, waiter: u64) {
    let turn = Some(Turn { waiter, ..Turn::default() });
    // If it is lost, the others overtake the waiter.
    let _abandoned = client.write(ExtendedRequest { turn, ..ExtendedRequest::default() });
}

/// Sends a request; as an ordinary transaction if that suffices and some members know no other.
async fn submit(
    client: &Client,
    request: &ExtendedRequest,
    first_required: usize,
) -> Result<ExtendedResponse, Error> {
    let response = if !request.options.is_empty() {
        client.write(request.clone()).await
    } else if client.backend.cluster_version() < ExtendedRequest::SINCE {
        Err(KvError::NotKnownToAll.into())
    } else {
        let command = Command::from(request.clone());
        command.validate(client.backend.limits())?;
        let response = client.backend.submit(command, client.timeout).await;
        response.map(|response| response.into_command().expect(IN_KIND))
    };
    match response {
        Ok(CommandResponse::Extended(response)) => Ok(*response),
        Ok(_) => unreachable!("{IN_KIND}"),
        Err(Error::Refused(KvError::NotKnownToAll)) if request.options.is_empty() => {
            submit_ordinary(client, &request.txn, first_required).await
        }
        Err(error) => Err(error),
    }
}

/// The response does not name the failed comparison, so the requirements are checked one by one.
async fn submit_ordinary(
    client: &Client,
    txn: &TxnRequest,
    first_required: usize,
) -> Result<ExtendedResponse, Error> {
    let committed = client.txn_with(txn.clone()).await?;
    let mut response = ExtendedResponse { header: committed.header, ..Default::default() };
    if !committed.succeeded {
        response.failed_comparison = Some(0);
        for (index, compare) in txn.compare.iter().enumerate().skip(first_required) {
            if !client.txn().when(compare.clone()).commit().await?.succeeded {
                response.failed_comparison = Some(index as u32);
                break;
            }
        }
    }
    Ok(response)
}

/// What a process needs for its turn however fast it has been.
const NEEDS_MIN: Duration = Duration::from_millis(50);

const PAUSE_MIN: Duration = Duration::from_millis(2);
