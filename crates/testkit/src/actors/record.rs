//! What actors did: their notes, and their calls with the outcomes that they observed.

use crate::calls::{Request, Response};

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate::backend::{Backend, Wait, WatchPermit};
use quorate::error::KvError;
use quorate::monitoring::{Consensus, Status};
use quorate::settings::Limits;
use quorate::{Error, Pending};
use quorate_kv_api::extended::{ExtendedRequest, PutOptions, visit_puts_mut};
use quorate_kv_api::group::{GroupResponse, GroupedResult};
use quorate_kv_api::queues::stamped_item;
use quorate_kv_api::{
    Caller, Command, CommandResponse, Constraint, DeleteRangeRequest, KeySpan, OpResponse, Query,
    TxnRequest, TxnResponse,
};
use quorate_types::Instant;

/// Everything that the actors of a run did; passed to the checks at its end.
#[derive(Clone, Debug, Default)]
pub struct RunHistory {
    /// Notes, ordered by time.
    pub notes: Vec<Note>,
    /// Calls, ordered by their start.
    pub calls: Vec<CallRecord>,
    /// Expired leases, each with the time when the first member ended it. Unknown for live members.
    pub expired: Vec<(Instant, i64)>,
    /// Whether some actors were left out or stopped early, as happens while a failing run is
    /// shrunk. Then missing entries prove nothing.
    pub is_cut_short: bool,
}

/// A value that an actor recorded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Note {
    /// Time of the note.
    pub at: Instant,
    /// Number of the actor.
    pub actor: usize,
    /// Kind of note.
    pub name: String,
    /// Recorded value.
    pub value: String,
}

/// A call of an actor.
#[derive(Clone, Debug)]
pub struct CallRecord {
    /// Number of the actor.
    pub actor: usize,
    /// The called node.
    pub node: usize,
    /// The request.
    pub request: Request,
    /// Time of the call.
    pub called: Instant,
    /// Time when the actor got the outcome, and the outcome; `None` if it never did.
    pub ended: Option<(Instant, Result<Response, Error>)>,
}

impl RunHistory {
    /// Returns the values of all notes of a name.
    pub fn notes(&self, name: &str) -> Notes<'_> {
        let named = self.notes.iter().filter(|note| note.name == name);
        Notes(named.map(|note| note.value.as_str()).collect())
    }
}

/// Values of notes, ordered by time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notes<'a>(Vec<&'a str>);

impl<'a> Notes<'a> {
    /// Returns the number of values.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the values.
    pub fn iter(&self) -> impl Iterator<Item = &'a str> {
        self.0.iter().copied()
    }

    /// Returns whether no value occurs twice.
    pub fn all_unique(&self) -> bool {
        self.duplicates().is_empty()
    }

    /// Returns the values that occur more than once, each given once, in ascending order.
    pub fn duplicates(&self) -> Vec<&'a str> {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        let mut twice: Vec<&str> =
            sorted.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect();
        twice.dedup();
        twice
    }
}

/// The history while it is being written.
#[derive(Debug, Default)]
pub(crate) struct HistoryLog(Mutex<RunHistory>);

impl HistoryLog {
    fn lock(&self) -> MutexGuard<'_, RunHistory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note(&self, at: Instant, actor: usize, name: String, value: String) {
        self.lock().notes.push(Note { at, actor, name, value });
    }

    /// Records all leases that have expired until now, in their order.
    pub(crate) fn note_expired(&self, at: Instant, leases: &[i64]) {
        let mut history = self.lock();
        let known = history.expired.len();
        history.expired.extend(leases[known..].iter().map(|lease| (at, *lease)));
    }

    /// Returns the history until now.
    pub(crate) fn history(&self) -> RunHistory {
        self.lock().clone()
    }

    /// Returns whether an actor has requested or received a lease with this id.
    pub(crate) fn was_granted(&self, lease: i64) -> bool {
        self.lock().calls.iter().any(|call| match (&call.request, &call.ended) {
            (_, Some((_, Ok(Response::Command(CommandResponse::LeaseGrant(it)))))) => {
                it.id == lease
            }
            (Request::Write(Command::LeaseGrant(it)), _) => it.id == lease,
            _ => false,
        })
    }

    /// Returns whether an actor has revoked a lease by a call that began at `since` or later.
    pub(crate) fn has_revoked(&self, actor: usize, lease: i64, since: Instant) -> bool {
        self.lock().calls.iter().any(|call| match (&call.request, &call.ended) {
            (Request::Write(Command::LeaseRevoke(it)), Some((_, Ok(_)))) => {
                it.id == lease && call.actor == actor && call.called >= since
            }
            _ => false,
        })
    }

    fn begin(&self, call: CallRecord) -> usize {
        let mut history = self.lock();
        history.calls.push(call);
        history.calls.len() - 1
    }

    /// Lets a call of a queue name the key that the state machine has chosen.
    fn name_item(&self, call: usize, kind: QueueCall, result: &Result<Response, Error>) {
        let Ok(Response::Command(CommandResponse::Extended(response))) = result else {
            return;
        };
        let mut history = self.lock();
        let Request::Write(Command::Txn(txn)) = &mut history.calls[call].request else {
            return;
        };
        let named = match (kind, response.txn.responses.first().and_then(|op| op.response.as_ref()))
        {
            (QueueCall::Take, Some(OpResponse::DeleteRange(deleted))) => deleted
                .prev_kvs
                .first()
                .map(|item| DeleteRangeRequest::key(item.key.clone()).into()),
            (QueueCall::Add { name_size }, Some(OpResponse::Put(_))) => {
                stamped_item(txn, name_size, response.header.revision - 1).map(Into::into)
            }
            _ => None,
        };
        if let Some(op) = named {
            txn.success[0] = op;
        }
    }

    fn end(&self, call: usize, at: Instant, result: &Result<Response, Error>) {
        self.lock().calls[call].ended = Some((at, result.clone().map(ordinary_response)));
    }
}

/// A backend that records the requests for which a history has a form.
#[derive(Clone)]
pub(crate) struct RecordingBackend {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) notebook: Arc<HistoryLog>,
    /// The clock of the run; the clocks of members differ from it.
    pub(crate) clock: Arc<dyn Fn() -> Instant + Send + Sync>,
    pub(crate) actor: usize,
    pub(crate) node: usize,
}

impl RecordingBackend {
    fn recorded(
        &self,
        requests: impl IntoIterator<Item = Request>,
        queue_call: Option<QueueCall>,
        send: impl FnOnce() -> Pending<Response>,
    ) -> Pending<Response> {
        let Self { notebook, clock, actor, node, .. } = self.clone();
        let begin = |request| {
            notebook.begin(CallRecord { actor, node, request, called: clock(), ended: None })
        };
        let calls: Vec<usize> =
            requests.into_iter().filter(Request::is_recorded).map(begin).collect();
        if calls.is_empty() {
            return send();
        }
        Pending::waiting(Box::new(RecordedCall {
            pending: Some(send()),
            notebook,
            clock,
            calls,
            queue_call,
        }))
    }
}

/// Returns a transaction with options in the form of a history. Puts with options are marked as
/// keeping their values, because the request alone does not say what their keys contain.
fn as_ordinary(request: &ExtendedRequest) -> TxnRequest {
    let mut txn = request.txn.clone();
    let mut options = request.options.iter();
    visit_puts_mut(&mut txn, &mut |put| {
        put.ignore_value |= options.next().is_some_and(|it| *it != PutOptions::default());
    });
    txn
}

/// Returns the response that belongs to a request of [`as_ordinary`]. A result that is repeated for
/// an idempotency key has changed nothing, so only its header is recorded.
fn ordinary_response(response: Response) -> Response {
    match response {
        Response::Command(CommandResponse::Extended(kept)) if kept.is_repeated => {
            kept.header.into()
        }
        Response::Command(CommandResponse::Extended(extended)) => extended.txn.into(),
        other => other,
    }
}

/// Returns the result that one transaction of a group would have had as a command.
fn result_within(group: &GroupResponse, index: usize) -> Result<Response, Error> {
    match group.results[index].clone() {
        GroupedResult::Executed(response) => Ok((*response).into()),
        GroupedResult::Refused(cause) => Err(cause.into()),
        GroupedResult::Skipped => {
            Ok(TxnResponse { header: group.header, ..Default::default() }.into())
        }
    }
}

impl Backend for RecordingBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        let ordinary = |request| Command::Txn(as_ordinary(request));
        let commands = match &command {
            Command::Extended(request) => vec![ordinary(request)],
            Command::Group(group) => group.requests().map(ordinary).collect(),
            other => vec![other.clone()],
        };
        let queue_call = match &command {
            Command::Extended(request) => QueueCall::of(request),
            _ => None,
        };
        let requests = commands.into_iter().map(Request::Write);
        self.recorded(requests, queue_call, || self.backend.submit(command, timeout))
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        match query {
            // The checks of a history expect that a quorum has confirmed it.
            Query::Known(query) => self.query(*query, timeout),
            query => self.recorded([Request::Read(query.clone())], None, || {
                self.backend.query(query, timeout)
            }),
        }
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        self.backend.watch(span)
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        self.backend.status(seen)
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        Arc::new(Self { backend: self.backend.narrowed(constraint), ..self.clone() })
    }

    fn caller(&self) -> &Caller {
        self.backend.caller()
    }

    fn limits(&self) -> &Limits {
        self.backend.limits()
    }

    fn cluster_version(&self) -> u32 {
        self.backend.cluster_version()
    }
}

struct RecordedCall {
    pending: Option<Pending<Response>>,
    notebook: Arc<HistoryLog>,
    clock: Arc<dyn Fn() -> Instant + Send + Sync>,
    /// One call, or one for each transaction of a group.
    calls: Vec<usize>,
    queue_call: Option<QueueCall>,
}

/// A command whose key the state machine chooses.
#[derive(Clone, Copy)]
enum QueueCall {
    Add { name_size: u32 },
    Take,
}

impl QueueCall {
    fn of(request: &ExtendedRequest) -> Option<Self> {
        let add = request.queue_name_size().map(|name_size| Self::Add { name_size });
        add.or(request.queue_rank_size().map(|_| Self::Take))
    }
}

impl RecordedCall {
    fn record(&self, result: Result<Response, Error>) -> Result<Response, Error> {
        for (index, call) in self.calls.iter().enumerate() {
            let own = match &result {
                Ok(Response::Command(CommandResponse::Group(group))) => {
                    &result_within(group, index)
                }
                whole => whole,
            };
            if let Some(kind) = self.queue_call {
                self.notebook.name_item(*call, kind, own);
            }
            self.notebook.end(*call, (self.clock)(), own);
        }
        result
    }
}

impl Wait<Response> for RecordedCall {
    fn wait(mut self: Box<Self>) -> Result<Response, Error> {
        let result = self.pending.take().expect("a result is taken once").wait();
        self.record(result)
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        let pending = self.pending.as_mut().expect("a result is taken once");
        let result = pending.wait_timeout(timeout)?;
        Some(self.record(result))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        let pending = self.pending.as_mut().expect("a result is taken once");
        std::pin::Pin::new(pending).poll(context).map(|result| self.record(result))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_found_by_name_and_counted() {
        let notebook = HistoryLog::default();
        for (name, value) in [("done", "b"), ("maybe", "b"), ("done", "a"), ("done", "b")] {
            notebook.note(Instant::ZERO, 0, name.to_owned(), value.to_owned());
        }
        let history = notebook.history();
        let done = history.notes("done");
        assert_eq!(done.iter().collect::<Vec<_>>(), ["b", "a", "b"]);
        assert_eq!((done.count(), done.duplicates()), (3, vec!["b"]));
        assert!(!done.all_unique() && history.notes("maybe").all_unique());
        assert_eq!(history.notes("never").count(), 0);
    }
}
