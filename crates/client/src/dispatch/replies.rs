//! What a reply means for its request.
//!
//! A member's error concerns only the copy that it got. While an earlier copy of a write is in
//! doubt, the client therefore repeats the write, or withdraws it, until the log has decided.

use std::time::Duration;

use quorate_kv_api::receipts::ReceiptFault;
use quorate_kv_api::{AuthError, Caller, CommandResponse, Constraint, KvError, Query, Response};
use quorate_types::Instant;
use quorate_types::codec::{ErrorFlags, ErrorRecord};
use quorate_types::errors::StopCause;
use tracing::warn;

use super::LinkId;
use super::requests::{Body, RequestTable, TaggedWrite};
use crate::client::base::error::Error;
use crate::client::base::remote_error::RemoteError;
use crate::client::base::status::Status;

enum ReplyVerdict {
    End(Result<Response, Error>),
    /// Send another copy after this pause.
    Repeat(Duration),
}

impl RequestTable {
    /// Accepts a reply, unless it belongs to a copy that was given up.
    pub(super) fn reply(
        &mut self,
        (link, wire_id): (LinkId, u64),
        result: Result<Response, Error>,
        status: Option<Status>,
        now: Instant,
    ) {
        if let Some(header) = result.as_ref().ok().and_then(Response::header) {
            self.revision_seen = self.revision_seen.max(header.revision);
        }
        let ends_link = result.as_ref().is_err_and(|it| self.ends_link(wire_id, it));
        let id = wire_id >> 8;
        let Some(request) = self.open.get_mut(id) else { return };
        if request.link != Some(link) || request.wire_id(id) != wire_id {
            return;
        }
        let query = if let Body::Query(query) = &request.body { Some(query) } else { None };
        if shows_lost_log_history(query, &result, request.revision_before) {
            return self.lose_log_history();
        }
        let has_time = now < request.deadline;
        let verdict = match (&mut request.body, result) {
            (Body::Write(write), result) => of_write(write, result),
            (_, Err(_)) if ends_link => ReplyVerdict::Repeat(PAUSE),
            (Body::Query(Query::Watch(_) | Query::V2Wait(_)), Err(Error::TimedOut)) => {
                ReplyVerdict::Repeat(PAUSE)
            }
            (Body::Query(query), Ok(response)) if has_time => of_query(query, response),
            (Body::Reservation(_), Ok(done)) => {
                return self.ended.push((request.detach(), Ok(done)));
            }
            (Body::Status(slot), Ok(_)) => match status {
                Some(status) => {
                    *slot.lock() = Some(status);
                    ReplyVerdict::End(Ok(Response::Done))
                }
                None => ReplyVerdict::Repeat(PAUSE),
            },
            (_, result) => ReplyVerdict::End(result),
        };
        match verdict {
            ReplyVerdict::End(result) => self.end(id, result),
            ReplyVerdict::Repeat(Duration::ZERO) => self.queue(id, None),
            ReplyVerdict::Repeat(pause) => self.queue(id, Some(now + pause)),
        }
    }

    /// Returns whether an error shows that the connection is of no more use. After a change of its
    /// user's password, the client has to log in again. The caller of a gateway has its own login.
    pub(super) fn ends_link(&self, wire_id: u64, error: &Error) -> bool {
        if error.is_of_stopped_member() {
            return true;
        }
        matches!(error, Error::Refused(KvError::Auth(AuthError::InvalidToken)))
            && self.open.get(wire_id >> 8).is_some_and(|request| {
                let mut constraints = request.caller.iter().flat_map(Caller::constraints);
                !constraints.any(|it| matches!(it, Constraint::Client(_)))
            })
    }

    /// Ends a request whose reply only a later release can read. Another copy would get the same.
    pub(super) fn end_unread(&mut self, (link, wire_id): (LinkId, u64)) {
        let id = wire_id >> 8;
        let Some(request) = self.open.get(id).filter(|it| it.link == Some(link)) else { return };
        let flags = ErrorFlags { is_retryable: false, is_outcome_unknown: request.is_in_doubt() };
        let text = "cannot read the member's response: update this client".to_owned();
        let record = ErrorRecord { flags, text, ..ErrorRecord::default() };
        self.end(id, Err(Error::Unrecognized(Box::new(record))));
    }

    /// Ends what another route can repeat, as a member does that closes. Watches go on there
    /// without their reservations.
    pub(super) fn end_repeatable(&mut self) {
        let result = |body: &Body| match body {
            Body::Query(_) | Body::Renewal(_) => Some(Err(Error::Stopped(StopCause::Closed))),
            Body::Reservation(_) => Some(Ok(Response::Done)),
            _ => None,
        };
        let ended = self.open.iter().filter_map(|(id, it)| Some((id, result(&it.body)?)));
        Vec::from_iter(ended).into_iter().for_each(|(id, result)| self.end(id, result));
    }

    /// Ends the client, because its revisions, locks and watches have lost their meaning.
    pub(super) fn lose_log_history(&mut self) {
        warn!("{}", RemoteError::HistoryLost);
        let error = Error::from(RemoteError::HistoryLost);
        self.end_all(&error);
        self.failure = Some(error);
    }
}

/// Returns whether a quorum has confirmed a lower revision than the client had `seen` before the
/// request. `query` is `None` for a write.
pub(crate) fn shows_lost_log_history(
    query: Option<&Query>,
    result: &Result<Response, Error>,
    seen: i64,
) -> bool {
    use CommandResponse::{DeleteRange, Put, Txn};
    match (query, result) {
        (Some(Query::Range(read)), Ok(Response::Range(found))) => {
            !read.range.serializable && !read.by_clock && found.header.revision < seen
        }
        (None, Ok(Response::Command(written @ (Put(_) | DeleteRange(_) | Txn(_))))) => {
            written.header().revision < seen
        }
        _ => false,
    }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M402))]
fn of_write(write: &mut TaggedWrite, result: Result<Response, Error>) -> ReplyVerdict {
    let end = |error| ReplyVerdict::End(Err(error));
    match result {
        Ok(response) => ReplyVerdict::End(Ok(response)),
        Err(Error::Refused(KvError::Receipt(fault))) => match fault {
            ReceiptFault::Withdrawn => end(write.refusal.take().map_or(Error::TimedOut, |it| *it)),
            ReceiptFault::NotKept => end(Error::ResponseLost),
            ReceiptFault::Forgotten if write.is_in_doubt => end(Error::OutcomeUnknown),
            // The index was too old. The next heartbeat brings a later one.
            ReceiptFault::Forgotten => {
                write.after_index = None;
                ReplyVerdict::Repeat(PAUSE)
            }
        },
        Err(error) if error.is_outcome_unknown() => {
            write.is_in_doubt = true;
            ReplyVerdict::Repeat(PAUSE)
        }
        Err(error) if !write.is_in_doubt && !error.is_of_stopped_member() => end(error),
        // Only the log refuses a withdrawal, and then with the result of the write.
        Err(error @ Error::Refused(_)) if write.refusal.is_some() => end(error),
        Err(error @ Error::Refused(_)) => {
            write.refusal = Some(Box::new(error));
            ReplyVerdict::Repeat(Duration::ZERO)
        }
        Err(_) => ReplyVerdict::Repeat(PAUSE),
    }
}

/// Continues a long poll that has ended before its caller's deadline without events.
fn of_query(query: &mut Query, response: Response) -> ReplyVerdict {
    match (query, &response) {
        (Query::Watch(watch), Response::Watch(update)) if update.batch.events.is_empty() => {
            watch.from = watch.from.max(update.batch.next);
        }
        (Query::V2Wait(wait), Response::V2Update(update)) if update.event.is_none() => {
            wait.index = update.next;
        }
        _ => return ReplyVerdict::End(Ok(response)),
    }
    ReplyVerdict::Repeat(Duration::ZERO)
}

/// The time between a failed copy and the next one.
const PAUSE: Duration = Duration::from_millis(100);
