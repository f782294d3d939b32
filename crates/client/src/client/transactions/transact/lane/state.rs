//! Whose turn it is in a lane. Nothing here sends a request or calls a waker.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::group::GROUP_COUNT_MAX;
use quorate_types::Instant;
use quorate_types::errors::StopCause;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::transactions::transact::commit::{CommitVerdict, send_in_turn};
use crate::client::transactions::transact::group::TxnGroupView;
use crate::client::transactions::transact::lane::{
    TXN_TURN_MIN, TxnTurnEnd, TxnTurnRequest, TxnTurnStart,
};
use crate::client::transactions::transact::request::PreparedTxn;

/// Returns the verdicts, and the time of the last request.
type CommitWork = Pin<Box<dyn Future<Output = (Vec<CommitVerdict>, Duration)> + Send>>;

/// At most one of `running` and `commit` is set.
#[derive(Default)]
pub(super) struct LaneState {
    seats: BTreeMap<u64, SeatState>,
    ticket_last: u64,
    /// The last ticket before the group's first read. A later caller may know of writes that the
    /// view lacks, and waits for the next group.
    ticket_last_current: u64,
    /// The revision at which the lane got its turn, and its last ticket when it asked for it.
    turn_start: Option<(i64, u64)>,
    /// Whether the last commit had to wait its turn. The next turn is then likely that of
    /// another process, and one transaction suffices to queue behind it.
    expects_conflict: bool,
    /// Limits groups after a refusal, because all that have built on it run again.
    count_max: Option<usize>,
    queue: BTreeSet<u64>,
    running: Option<RunningTxnTurn>,
    group: Option<OpenTxnGroup>,
    commit: Option<TxnGroupCommit>,
    /// The name under which the lane may be waiting in the state machine.
    waiter: Option<u64>,
    /// How long the last commit took. All waits grow with it, because reads may be as slow.
    round_trip: Duration,
    /// The turns that were lost since the last success.
    losses: u32,
    /// When the last commit has ended with a response.
    progressed: Instant,
    /// When the cluster has last let a commit wait for other processes.
    yielded: Arc<Mutex<Instant>>,
    is_stopped: bool,
    to_wake: Vec<Waker>,
}

struct SeatState {
    entered: Instant,
    timeout: Duration,
    is_optional: bool,
    waker: Option<Waker>,
    verdict: Option<CommitVerdict>,
    expected: Vec<Bytes>,
}

struct RunningTxnTurn {
    ticket: u64,
    begun: Instant,
    until: Instant,
}

/// Transactions whose closures have run on one view.
struct OpenTxnGroup {
    /// The handle with the longest timeout.
    client: Client,
    view: Arc<TxnGroupView>,
    transactions: Vec<PreparedTxn>,
    tickets: Vec<u64>,
    begun: Instant,
    /// From then on, no further closure joins.
    closes: Instant,
    is_closed: bool,
}

struct TxnGroupCommit {
    /// The last ticket of the lane when this commit was sent.
    ticket_last: u64,
    tickets: Vec<u64>,
    /// `None` while a thread polls it.
    work: Option<CommitWork>,
    waker: Waker,
    /// Whether a task was woken for it meanwhile.
    was_wanted: bool,
}

impl LaneState {
    pub(super) fn enter(&mut self, entered: Instant, timeout: Duration) -> u64 {
        self.ticket_last += 1;
        let seat = SeatState {
            entered,
            timeout,
            is_optional: false,
            waker: None,
            verdict: None,
            expected: Vec::new(),
        };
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
        request: TxnTurnRequest,
        now: Instant,
    ) -> Poll<Result<TxnTurnStart, Error>> {
        if self.is_stopped {
            return Poll::Ready(Err(STOPPED));
        }
        let is_unfit = |group: &OpenTxnGroup| {
            request.is_alone || (request.needs_complete_view && !group.view.is_complete())
        };
        if self.group.as_ref().is_some_and(is_unfit) {
            self.step_back(ticket);
        }
        let seat = self.seats.get_mut(&ticket).expect(SEATED);
        if let Some(running) = self.running.as_mut().filter(|running| running.ticket == ticket) {
            seat.waker = None;
            running.until = now + request.allowed + self.round_trip * 2;
            return Poll::Ready(Ok(match &self.group {
                Some(group) => TxnTurnStart::Continued(group.view.clone()),
                None => {
                    self.ticket_last_current = self.ticket_last;
                    TxnTurnStart::First {
                        keys: self.expected_reads(ticket),
                        confirmed: self.confirmed(),
                    }
                }
            }));
        }
        seat.timeout = request.timeout;
        seat.is_optional = request.is_optional;
        if seat.is_overdue(self.progressed, &self.yielded, now) {
            return Poll::Ready(Err(Error::TimedOut));
        }
        if self.queue.len() >= QUEUE_MAX && !self.queue.contains(&ticket) {
            return Poll::Ready(Err(Error::Overloaded));
        }
        seat.waker = Some(waker.clone());
        self.queue.insert(ticket);
        Poll::Pending
    }

    fn confirmed(&self) -> Option<i64> {
        let (revision, ticket_last) = self.turn_start?;
        (ticket_last == self.ticket_last).then_some(revision)
    }

    pub(super) fn expect_reads(&mut self, ticket: u64, keys: Vec<Bytes>) {
        self.seats.get_mut(&ticket).expect(SEATED).expected = keys;
    }

    fn expected_reads(&self, first: u64) -> Vec<Bytes> {
        let seats = [&first].into_iter().chain(&self.queue).take(EXPECTED_MAX);
        let mut seen = BTreeSet::new();
        let keys = seats.flat_map(|ticket| &self.seats[ticket].expected);
        keys.filter(|key| seen.insert(*key)).take(EXPECTED_MAX).cloned().collect()
    }

    /// Ends a turn with a transaction; returns `None` if the turn was taken away.
    pub(super) fn pass_on(
        &mut self,
        ticket: u64,
        client: &Client,
        end: TxnTurnEnd<'_>,
        now: Instant,
    ) -> Option<()> {
        let begun = self.running.take_if(|running| running.ticket == ticket)?.begun;
        let TxnTurnEnd { view, draft, txn, is_last } = end;
        // This drops the transaction's reference to the view, so the view is not copied.
        let group = self.group.get_or_insert_with(|| OpenTxnGroup {
            client: client.clone(),
            view,
            transactions: Vec::new(),
            tickets: Vec::new(),
            begun,
            closes: now.min(begun + FIRST_CLOSURE_MAX) + TXN_GROUP_AGE_MAX + self.round_trip * 2,
            is_closed: false,
        });
        Arc::make_mut(&mut group.view).add(draft, &txn);
        group.client.timeout = group.client.timeout.max(client.timeout);
        group.transactions.push(txn);
        group.tickets.push(ticket);
        group.is_closed = is_last
            || self.expects_conflict
            || group.tickets.len() >= self.count_max.unwrap_or(GROUP_COUNT_MAX);
        Some(())
    }

    /// Ends a turn without a transaction, and lets the group commit before the next one.
    pub(super) fn step_back(&mut self, ticket: u64) {
        if self.running.take_if(|running| running.ticket == ticket).is_some() {
            self.group.iter_mut().for_each(|group| group.is_closed = true);
            self.queue.insert(ticket);
        }
    }

    pub(super) fn poll_verdict(&mut self, ticket: u64, waker: &Waker) -> Poll<CommitVerdict> {
        let seat = self.seats.get_mut(&ticket).expect(SEATED);
        if self.is_stopped {
            seat.verdict.get_or_insert(CommitVerdict::Failed(STOPPED));
        }
        seat.waker = seat.verdict.is_none().then(|| waker.clone());
        seat.verdict.take().map_or(Poll::Pending, Poll::Ready)
    }

    /// Starts the next turn or the commit if the lane is free. Returns all wakers to call.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M452))]
    pub(super) fn settle(&mut self, now: Instant) -> Vec<Waker> {
        if self.running.is_none() && self.commit.is_none() {
            let is_complete = |group: &mut OpenTxnGroup| {
                let has_next = self.queue.first().is_some_and(|it| *it <= self.ticket_last_current);
                group.is_closed || !has_next || now >= group.closes
            };
            if let Some(group) = self.group.take_if(is_complete) {
                self.begin_commit(group, now);
            } else if let Some(ticket) = self.queue.pop_first() {
                self.running =
                    Some(RunningTxnTurn { ticket, begun: now, until: now + TXN_TURN_MIN });
                self.wake(ticket);
            }
        }
        std::mem::take(&mut self.to_wake)
    }

    fn begin_commit(&mut self, group: OpenTxnGroup, now: Instant) {
        let OpenTxnGroup { client, transactions, tickets, begun, .. } = group;
        let waiter = *self.waiter.get_or_insert_with(|| client.random().max(1));
        let took = (now.saturating_since(begun) + self.round_trip) * (1 + self.losses);
        let yielded = self.yielded.clone();
        let work = Box::pin(async move {
            let mut round_trip = Duration::ZERO;
            (
                send_in_turn(&client, &transactions, waiter, took, &mut round_trip, &yielded).await,
                round_trip,
            )
        });
        let waker = Waker::noop().clone();
        let ticket_last = self.ticket_last;
        self.commit = Some(TxnGroupCommit {
            ticket_last,
            tickets,
            work: Some(work),
            waker,
            was_wanted: false,
        });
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

    pub(super) fn end_commit(
        &mut self,
        verdicts: Vec<CommitVerdict>,
        took: Duration,
        now: Instant,
    ) {
        let TxnGroupCommit { ticket_last, tickets, .. } = self.commit.take().expect(BORROWED);
        self.learn(&verdicts);
        self.turn_start = match verdicts[0] {
            // A watch has reported it, so the member for local reads has it.
            CommitVerdict::Conflict { revision, has_yielded: true, .. } => {
                Some((revision, ticket_last))
            }
            _ => None,
        };
        self.round_trip = took.min(ROUND_TRIP_MAX);
        if !matches!(verdicts[0], CommitVerdict::Failed(Error::TimedOut | Error::OutcomeUnknown)) {
            self.progressed = now;
        }
        for (ticket, verdict) in tickets.into_iter().zip(verdicts) {
            let Some(seat) = self.seats.get_mut(&ticket) else { continue };
            seat.verdict = Some(verdict.clone());
            match verdict {
                CommitVerdict::Committed(_) | CommitVerdict::Failed(_) => self.wake(ticket),
                // It keeps its position, and is woken for its turn.
                _ => _ = self.queue.insert(ticket),
            }
        }
    }

    /// Adapts the next turn and the size of the next group to the last commit.
    fn learn(&mut self, verdicts: &[CommitVerdict]) {
        use CommitVerdict::{Committed, Conflict, Failed, Repeat, RepeatAlone};
        let committed = verdicts.iter().filter(|it| matches!(it, Committed(_))).count();
        self.expects_conflict = committed > 0 && self.turn_start.is_some();
        if committed > 0 {
            self.waiter = None;
            self.losses = 0;
        } else if let Conflict { has_yielded, .. } = verdicts[0] {
            self.losses += u32::from(!has_yielded);
        }
        // Conflicts do not count: small groups would keep lanes apart, and so cause more of them.
        let mut later = verdicts.iter().skip_while(|it| !matches!(it, Failed(_) | RepeatAlone));
        let count_max = match later.any(|it| matches!(it, Repeat | RepeatAlone)) {
            true => Some(2 * committed + 1),
            false => self.count_max.map(|count| count + committed),
        };
        self.count_max = count_max.filter(|count| *count < GROUP_COUNT_MAX);
    }

    /// Takes the turn from a slow closure that others wait for, and wakes callers that time out.
    pub(super) fn end_overdue(&mut self, now: Instant) {
        let others_wait = !self.queue.is_empty() || self.group.is_some();
        self.running.take_if(|running| others_wait && now >= running.until);
        for (ticket, seat) in &mut self.seats {
            if seat.is_overdue(self.progressed, &self.yielded, now) && self.queue.contains(ticket) {
                self.to_wake.extend(seat.waker.take());
            }
        }
    }

    /// Returns the name in the state machine if there is nothing left to commit under it.
    pub(super) fn take_idle_waiter(&mut self) -> Option<u64> {
        self.waiter.take_if(|_| self.running.is_none() && self.commit.is_none())
    }

    /// Returns the time since which a key must have been written to stay in the lane.
    pub(super) fn recent_since(&self) -> Instant {
        let oldest = self.seats.values().next().map_or(self.progressed, |seat| seat.entered);
        Instant::ZERO + (oldest - Instant::ZERO).saturating_sub(KEPT_FOR)
    }

    pub(super) fn is_unused(&self, now: Instant) -> bool {
        self.seats.is_empty() && self.commit.is_none() && now >= self.progressed + KEPT_FOR
    }

    /// Ends all waits, because the runtime has stopped. Returns the wakers to call.
    pub(super) fn stop(&mut self) -> Vec<Waker> {
        self.is_stopped = true;
        self.seats.values_mut().filter_map(|seat| seat.waker.take()).collect()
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
    fn is_overdue(&self, progressed: Instant, yielded: &Mutex<Instant>, now: Instant) -> bool {
        now >= self.entered.max(progressed) + self.timeout
            && (self.is_optional || now >= *yielded.lock() + self.timeout)
    }
}

/// As many keys as one request may read by default.
const EXPECTED_MAX: usize = 128;

/// Seconds of work for a fast lane. Further callers would only wait longer.
const QUEUE_MAX: usize = 1 << 15;

const STOPPED: Error = Error::Stopped(StopCause::Closed);

const SEATED: &str = "a seat exists until it is dropped";
const BORROWED: &str = "only the thread that polls a commit ends it";

/// A commit that has waited for an election says little about the next one.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// How long further closures join a group if commits take no time.
const TXN_GROUP_AGE_MAX: Duration = Duration::from_millis(25);

/// A slower closure stays alone, because a second one could outlast the turn of the process.
const FIRST_CLOSURE_MAX: Duration = Duration::from_secs(1);

/// A lane outlasts its callers, because those of a busy key come again.
const KEPT_FOR: Duration = Duration::from_millis(200);
