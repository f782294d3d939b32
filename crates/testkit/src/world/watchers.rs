//! Watchers: each is a chain of calls, at any member, that continue where the previous one ended.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_kv_api::{KvError, RangeRequest, WatchPosition, WatchQuery};
use quorate_types::Instant;

use super::World;
use crate::member::Ticket;
use crate::oracle::history::{Call, CallEnd};
use crate::oracle::watch::Chain;
use crate::plan::{Plan, WatchStart};
use crate::response::ReadData;
use crate::rng::{Purpose, Stream};
use crate::violation::Violation;
use crate::world::queue::Event;

/// The watchers of a run.
#[derive(Default)]
pub(super) struct SimWatchers {
    list: Vec<SimWatcher>,
    /// The watcher of each open call.
    waiting: BTreeMap<Ticket, usize>,
    /// Time since which only watchers have to catch up.
    catching_up: Option<Instant>,
}

/// One watcher.
#[derive(Default)]
struct SimWatcher {
    /// The member that it calls.
    member: usize,
    /// Member and incarnation that it called last.
    asked: Option<(usize, u64)>,
    /// Start revision, if the plan has one.
    from: Option<i64>,
    /// Its next query; `None` until its start revision is known.
    query: Option<WatchQuery>,
    /// Its calls in order.
    calls: Vec<Ticket>,
    /// Counts its steps; selects the noise.
    step: u64,
    /// Whether the last response said that there are no more events.
    is_idle: bool,
    /// Whether its watch was refused for good.
    has_ended: bool,
}

impl SimWatchers {
    pub(super) fn new(plan: &Plan) -> Self {
        let watcher = |member| SimWatcher { member, ..SimWatcher::default() };
        let list = plan.watches.iter().map(|watch| watcher(watch.member)).collect();
        Self { list, waiting: BTreeMap::new(), catching_up: None }
    }

    /// Returns the calls of each watcher.
    pub(super) fn chains(&self) -> Vec<Chain> {
        let chain =
            |watcher: &SimWatcher| Chain { from: watcher.from, calls: watcher.calls.clone() };
        self.list.iter().map(chain).collect()
    }
}

impl World<'_> {
    /// Schedules the planned watchers, beginning now.
    pub(super) fn begin_watchers(&mut self) {
        let since = self.now - Instant::ZERO;
        for (watcher, watch) in self.plan.watches.iter().enumerate() {
            self.queue.push(watch.at + since, Event::Watcher { watcher, step: 0 });
        }
    }

    /// Makes the next call of a watcher.
    pub(super) fn watcher_step(&mut self, number: usize, step: u64) -> Result<(), Violation> {
        let plan = self.plan;
        let watch = &plan.watches[number];
        if self.watchers.list[number].step != step {
            return Ok(());
        }
        self.leave_removed(number);
        let watcher = &mut self.watchers.list[number];
        let slot = watcher.member;
        if watcher.query.is_none()
            && let WatchStart::Revision(start) = watch.from
        {
            let revision = start.resolve(self.members[slot].seen.revision()).max(0);
            watcher.from = Some(revision);
            watcher.query = Some(watch.query(revision));
        }
        let mut noise = Stream::new(plan.seed, Purpose::Watcher, number as u64 * 2, step);
        let looks = noise.chance(watch.progress_ppm) && !watcher.is_idle;
        let call = match watcher.query.clone() {
            None => {
                let every = RangeRequest { range_end: "\0".into(), ..RangeRequest::key("\0") };
                Call::Range(RangeRequest { count_only: true, ..every }.into())
            }
            Some(query) if looks => Call::WatchNow(query),
            Some(query) => Call::Watch(query),
        };
        let incarnation = (slot, self.members[slot].incarnation);
        if watcher.query.is_some() && self.members[slot].running.is_some() {
            let asked = watcher.asked.replace(incarnation);
            self.counts.watch_resumes += u64::from(asked.is_some_and(|asked| asked != incarnation));
        }
        // The call may end at once, so its watcher is recorded first.
        let ticket = self.history.len();
        watcher.calls.push(ticket);
        self.watchers.waiting.insert(ticket, number);
        let begun = self.call_of_actor(slot, call, watch.timeout)?;
        assert_eq!(begun, ticket, "calls are numbered in order");
        Ok(())
    }

    /// Moves a watcher away from a removed member, which may wait for its cluster without knowing
    /// about the removal.
    fn leave_removed(&mut self, number: usize) {
        let present = self.present();
        let watcher = &mut self.watchers.list[number];
        let after = |slot: &&usize| **slot >= watcher.member;
        if let Some(next) = present.iter().find(after).or(present.first()) {
            watcher.member = *next;
        }
    }

    /// Handles the end of a watcher's call: the watcher continues from there.
    pub(super) fn notify_watcher(&mut self, ticket: Ticket) {
        let Some(number) = self.watchers.waiting.remove(&ticket) else { return };
        let watch = &self.plan.watches[number];
        let watcher = &mut self.watchers.list[number];
        watcher.step += 1;
        let entity = number as u64 * 2 + 1;
        let mut noise = Stream::new(self.plan.seed, Purpose::Watcher, entity, watcher.step);
        let mut delay = noise.duration(SHORTEST_DELAY, SHORTEST_DELAY * 4);
        match self.history[ticket].ending() {
            Some(CallEnd::Read(Ok(ReadData::Range(range)))) => {
                let revision = range.header.revision;
                watcher.query = Some(watch.query(revision + 1));
            }
            Some(CallEnd::Read(Ok(ReadData::Watch(batch)))) => {
                if let Some(query) = &mut watcher.query {
                    query.from = batch.next;
                }
                watcher.is_idle = batch.events.is_empty();
                self.counts.watch_events += batch.events.len() as u64;
                if watcher.is_idle {
                    self.counts.watch_progress += 1;
                } else {
                    self.counts.watch_batches += 1;
                    delay += noise.duration(Duration::ZERO, watch.pace);
                }
            }
            Some(CallEnd::Read(Err(KvError::Compacted { compact_revision, .. }))) => {
                // The events in between are lost; the watcher continues with the rest.
                if let Some(query) = &mut watcher.query {
                    query.from = WatchPosition::at(*compact_revision).max(query.from);
                }
                delay += noise.duration(Duration::ZERO, RETRY_MAX);
            }
            Some(CallEnd::Read(_) | CallEnd::Refused(_)) => {
                watcher.has_ended = true;
                return;
            }
            Some(CallEnd::Failed | CallEnd::Unknown | CallEnd::Lost | CallEnd::Reply(_)) | None => {
                delay += noise.duration(Duration::ZERO, RETRY_MAX);
                watcher.is_idle = false;
                if watch.moves {
                    watcher.member = (watcher.member + 1) % self.members.len();
                }
            }
        }
        if self.watchers.catching_up.is_some() {
            delay = SHORTEST_DELAY;
        }
        let step = watcher.step;
        self.queue.push(self.now + delay, Event::Watcher { watcher: number, step });
    }

    /// Returns whether every watcher has received all events, once nothing else is left to do. From
    /// then on they read without pauses, and have a time limit.
    pub(super) fn watchers_caught_up(&mut self) -> Result<bool, Violation> {
        let since = match self.watchers.catching_up {
            Some(since) => since,
            None => {
                self.hurry_watchers();
                *self.watchers.catching_up.insert(self.now)
            }
        };
        let head = self.applied.model().revision();
        let is_late = |watcher: &SimWatcher| {
            let begun = !watcher.calls.is_empty() && !watcher.has_ended;
            begun && watcher.query.as_ref().is_none_or(|query| query.from.revision <= head)
        };
        let Some(number) = self.watchers.list.iter().position(is_late) else { return Ok(true) };
        Violation::unless(self.now - since <= CATCH_UP_MAX, "watch-catch-up", || {
            let query = &self.watchers.list[number].query;
            format!("watcher {number} is not at {head} within {CATCH_UP_MAX:?}: {query:?}")
        })?;
        Ok(false)
    }

    /// Ends the pauses of watchers that are still processing responses.
    fn hurry_watchers(&mut self) {
        let waiting: Vec<usize> = self.watchers.waiting.values().copied().collect();
        for (number, watcher) in self.watchers.list.iter_mut().enumerate() {
            let busy = !watcher.calls.is_empty() && !watcher.has_ended;
            if busy && !waiting.contains(&number) {
                watcher.step += 1;
                let event = Event::Watcher { watcher: number, step: watcher.step };
                self.queue.push(self.now, event);
            }
        }
    }
}

/// Time must pass between a response and the next call.
const SHORTEST_DELAY: Duration = Duration::from_micros(10);

/// Longest pause of a watcher after a failed call.
const RETRY_MAX: Duration = Duration::from_millis(300);

/// Time limit for watchers to read the remaining events after everything else has recovered: enough
/// for the longest wait of a watcher, by the slowest clock, and for thousands of small batches.
const CATCH_UP_MAX: Duration = Duration::from_secs(20);
