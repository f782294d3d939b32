//! Whose turn it is in a lane. Nothing here sends a request or calls a waker.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use quorate_types::Instant;

use crate::client::Client;
use crate::client::error::Error;
use crate::client::recipes::transact::commit::{CommitVerdict, send_in_turn};
use crate::client::recipes::transact::draft::TxnDraft;

/// The draft to continue, and the newest revision that the lane has seen.
pub(super) type TurnStart = (Option<Arc<TxnDraft>>, i64);

type CommitWork = Pin<Box<dyn Future<Output = CommitVerdict> + Send>>;

/// At most one of `running` and `commit` is set.
#[derive(Default)]
pub(super) struct LaneState {
    /// Whether the last transaction wrote the key of the lane.
    pub(super) changes_key: bool,
    seats: BTreeMap<u64, SeatState>,
    ticket_last: u64,
    queue: BTreeSet<u64>,
    running: Option<RunningTurn>,
    group: Option<DraftGroup>,
    commit: Option<GroupCommit>,
    /// The name under which the lane may be waiting in the state machine.
    waiter: Option<u64>,
    revision: i64,
    /// How long the last successful commit took, or a guess that grows with each lost turn.
    commit_took: Duration,
    /// When the cluster last responded.
    progressed: Instant,
    to_wake: Vec<Waker>,
}

struct SeatState {
    entered: Instant,
    timeout: Duration,
    waker: Option<Waker>,
    verdict: Option<CommitVerdict>,
}

struct RunningTurn {
    ticket: u64,
    begun: Instant,
    until: Instant,
}

/// Transactions whose closures have run on one draft.
struct DraftGroup {
    /// The handle with the longest timeout.
    client: Client,
    draft: Arc<TxnDraft>,
    tickets: Vec<u64>,
    begun: Instant,
    is_closed: bool,
}

struct GroupCommit {
    tickets: Vec<u64>,
    begun: Instant,
    /// `None` while a thread polls it.
    work: Option<CommitWork>,
    waker: Waker,
    /// Whether a task was woken for it meanwhile.
    was_wanted: bool,
}

impl LaneState {
    pub(super) fn enter(&mut self, entered: Instant, timeout: Duration, revision: i64) -> u64 {
        self.revision = self.revision.max(revision);
        self.ticket_last += 1;
        let seat = SeatState { entered, timeout, waker: None, verdict: None };
        self.seats.insert(self.ticket_last, seat);
        self.ticket_last
    }

    pub(super) fn leave(&mut self, ticket: u64) {
        self.seats.remove(&ticket);
        self.queue.remove(&ticket);
        self.running.take_if(|running| running.ticket == ticket);
        if self.commit.as_ref().is_some_and(|commit| commit.tickets.contains(&ticket)) {
            self.wake_committer();
        }
    }

    pub(super) fn poll_turn(
        &mut self,
        ticket: u64,
        waker: &Waker,
        is_alone: bool,
        took: Duration,
        now: Instant,
    ) -> Poll<Result<TurnStart, Error>> {
        if is_alone && self.group.is_some() {
            self.step_back(ticket);
        }
        let seat = self.seats.get_mut(&ticket).expect(SEATED);
        if let Some(running) = self.running.as_mut().filter(|running| running.ticket == ticket) {
            seat.waker = None;
            running.until = now + (TURN_MIN + took * 3).min(seat.timeout / 2);
            let draft = self.group.as_ref().map(|group| group.draft.clone());
            return Poll::Ready(Ok((draft, self.revision)));
        }
        if seat.is_overdue(self.progressed, now) {
            return Poll::Ready(Err(Error::TimedOut));
        }
        seat.waker = Some(waker.clone());
        self.queue.insert(ticket);
        Poll::Pending
    }

    /// Ends a turn with a draft; returns `None` if the turn was taken away.
    pub(super) fn pass_on(
        &mut self,
        ticket: u64,
        client: &Client,
        draft: Arc<TxnDraft>,
        is_closed: bool,
    ) -> Option<()> {
        let begun = self.running.take_if(|running| running.ticket == ticket)?.begun;
        let mut group = match self.group.take() {
            Some(group) => DraftGroup { draft, is_closed, ..group },
            None => DraftGroup { client: client.clone(), draft, tickets: vec![], begun, is_closed },
        };
        group.client.timeout = group.client.timeout.max(client.timeout);
        group.tickets.push(ticket);
        self.group = Some(group);
        Some(())
    }

    /// Ends a turn without a draft, and lets the group commit before the next one.
    pub(super) fn step_back(&mut self, ticket: u64) {
        if self.running.take_if(|running| running.ticket == ticket).is_some() {
            self.group.iter_mut().for_each(|group| group.is_closed = true);
            self.queue.insert(ticket);
        }
    }

    pub(super) fn poll_verdict(&mut self, ticket: u64, waker: &Waker) -> Poll<CommitVerdict> {
        let seat = self.seats.get_mut(&ticket).expect(SEATED);
        seat.waker = seat.verdict.is_none().then(|| waker.clone());
        seat.verdict.take().map_or(Poll::Pending, Poll::Ready)
    }

    /// Starts the next turn or the commit if the lane is free. Returns all wakers to call.
    pub(super) fn settle(&mut self, now: Instant) -> Vec<Waker> {
        if self.running.is_none() && self.commit.is_none() {
            let is_complete = |group: &mut DraftGroup| {
                group.is_closed || self.queue.is_empty() || now >= group.begun + GROUP_AGE_MAX
            };
            if let Some(group) = self.group.take_if(is_complete) {
                self.begin_commit(group, now);
            } else if let Some(ticket) = self.queue.pop_first() {
                self.running = Some(RunningTurn { ticket, begun: now, until: now + TURN_MIN });
                self.wake(ticket);
            }
        }
        std::mem::take(&mut self.to_wake)
    }

    fn begin_commit(&mut self, group: DraftGroup, now: Instant) {
        let DraftGroup { client, draft, tickets, begun, .. } = group;
        let waiter = *self.waiter.get_or_insert_with(|| client.random().max(1));
        let took = now.saturating_since(begun) + self.commit_took;
        let work = Box::pin(async move { send_in_turn(&client, &draft, waiter, took).await });
        let waker = Waker::noop().clone();
        self.commit =
            Some(GroupCommit { tickets, begun: now, work: Some(work), waker, was_wanted: false });
        self.wake_committer();
    }

    /// Takes the commit for polling it, unless another thread does.
    pub(super) fn borrow_commit(&mut self, waker: Option<&Waker>) -> Option<(CommitWork, Waker)> {
        let commit = self.commit.as_mut()?;
        waker.into_iter().for_each(|waker| commit.waker.clone_from(waker));
        commit.was_wanted = commit.work.is_none();
        Some((commit.work.take()?, commit.waker.clone()))
    }

    /// Returns whether the commit must be polled again.
    pub(super) fn return_commit(&mut self, work: CommitWork) -> bool {
        let commit = self.commit.as_mut().expect(BORROWED);
        commit.work = Some(work);
        commit.was_wanted
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M436))]
    pub(super) fn end_commit(&mut self, mut verdict: CommitVerdict, now: Instant) {
        let GroupCommit { tickets, begun, .. } = self.commit.take().expect(BORROWED);
        let took = now.saturating_since(begun);
        let is_shared = tickets.len() > 1;
        match verdict {
            CommitVerdict::Committed(revision) => {
                self.revision = revision;
                self.waiter = None;
                self.commit_took = took;
            }
            CommitVerdict::Conflict { revision, has_yielded, .. } => {
                self.revision = revision;
                self.commit_took += if has_yielded { Duration::ZERO } else { took };
            }
            CommitVerdict::Failed(Error::Refused(_) | Error::Recipe(_)) if is_shared => {
                verdict = CommitVerdict::RepeatAlone;
            }
            CommitVerdict::Failed(_) | CommitVerdict::Repeat | CommitVerdict::RepeatAlone => {}
        }
        if !matches!(verdict, CommitVerdict::Failed(Error::TimedOut | Error::OutcomeUnknown)) {
            self.progressed = now;
        }
        for ticket in tickets {
            let Some(seat) = self.seats.get_mut(&ticket) else { continue };
            seat.verdict = Some(verdict.clone());
            match verdict {
                CommitVerdict::Committed(_) | CommitVerdict::Failed(_) => self.wake(ticket),
                // It keeps its position, and is woken for its turn.
                _ => _ = self.queue.insert(ticket),
            }
        }
    }

    /// Takes the turn from a slow closure that others wait for, and wakes callers that time out.
    pub(super) fn end_overdue(&mut self, now: Instant) {
        let others_wait = !self.queue.is_empty() || self.group.is_some();
        self.running.take_if(|running| others_wait && now >= running.until);
        for (ticket, seat) in &mut self.seats {
            if seat.is_overdue(self.progressed, now) && self.queue.contains(ticket) {
                self.to_wake.extend(seat.waker.take());
            }
        }
    }

    /// Returns the name in the state machine if there is nothing left to commit under it.
    pub(super) fn take_idle_waiter(&mut self) -> Option<u64> {
        self.waiter.take_if(|_| self.running.is_none() && self.commit.is_none())
    }

    pub(super) fn is_unused(&self, now: Instant) -> bool {
        self.seats.is_empty() && self.commit.is_none() && now >= self.progressed + KEPT_FOR
    }

    fn wake(&mut self, ticket: u64) {
        self.to_wake.extend(self.seats.get_mut(&ticket).and_then(|seat| seat.waker.take()));
    }

    fn wake_committer(&mut self) {
        let mut tickets = self.commit.iter().flat_map(|commit| &commit.tickets).copied();
        if let Some(last) = tickets.rfind(|ticket| self.seats.contains_key(ticket)) {
            self.wake(last);
        }
    }
}

impl SeatState {
    fn is_overdue(&self, progressed: Instant, now: Instant) -> bool {
        now >= self.entered.max(progressed) + self.timeout
    }
}

const SEATED: &str = "a seat exists until it is dropped";
const BORROWED: &str = "only the thread that polls a commit ends it";

/// How long a closure may keep others waiting, unless it is known to be slower.
const TURN_MIN: Duration = Duration::from_millis(250);

/// No further closure joins a draft of this age. Other processes wait a little longer for it.
const GROUP_AGE_MAX: Duration = Duration::from_millis(25);

/// A lane outlasts its callers, because those of a busy key come again.
const KEPT_FOR: Duration = Duration::from_millis(200);
