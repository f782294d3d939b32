//! Appends that the disk has not finished.

use std::collections::VecDeque;

use quorate_types::Instant;

use crate::core::outputs::Append;

/// The appends that the log has not reported as done, and those held back while the state is being
/// replaced.
pub(crate) struct AppendQueue {
    /// The number and start time of each append that is handed out and not reported, ascending.
    in_flight: VecDeque<(u64, Instant)>,
    /// The latest term handed out to be written, and the number of the append that writes it until
    /// that append is durable.
    term: (u64, Option<u64>),
    /// The newest number from the `raft` crate, whether it needed a write or not.
    last: u64,
    /// The appends held back until a snapshot is installed; `None` if no snapshot is being
    /// installed.
    held: Option<Vec<Append>>,
    /// The number of the append that resets the log to a snapshot, and the snapshot's index, until
    /// that append is durable.
    reset: Option<(u64, u64)>,
}

impl AppendQueue {
    /// Creates the state without appends in flight; `term` is durable.
    pub(crate) fn new(term: u64) -> Self {
        let in_flight = VecDeque::new();
        Self { in_flight, term: (term, None), last: 0, held: None, reset: None }
    }

    /// Returns when the oldest append in flight was started.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        self.in_flight.front().map(|(_, since)| *since)
    }

    /// Returns when the newest append in flight was started.
    pub(crate) fn newest(&self) -> Option<Instant> {
        self.in_flight.back().map(|(_, since)| *since)
    }

    /// Whether this member will still know `term` if it crashes now.
    pub(crate) fn is_durable(&self, term: u64) -> bool {
        self.term.1.is_none() && term <= self.term.0
    }

    /// Returns how many appends the disk has not finished.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether a snapshot is being installed.
    pub(crate) fn holding(&self) -> bool {
        self.held.is_some()
    }

    /// Whether an accepted snapshot is not durable in the log yet. Until then the `raft` crate's
    /// applied index is before the start of its log.
    pub(crate) fn replacing(&self) -> bool {
        self.held.is_some() || self.reset.is_some()
    }

    /// Holds back all appends from now on. Append `number` will reset the log to start after
    /// `index`.
    pub(crate) fn hold(&mut self, number: u64, index: u64) {
        assert!(self.held.is_none(), "one snapshot at a time");
        self.held = Some(Vec::new());
        self.reset = Some((number, index));
    }

    /// Returns the appends that were held back, and stops holding.
    pub(crate) fn release(&mut self) -> Vec<Append> {
        self.held.take().expect("a snapshot was being installed")
    }

    /// Whether an append without data may be reported as done at once.
    pub(crate) fn idle(&self) -> bool {
        self.in_flight.is_empty() && self.held.is_none()
    }

    /// Notes the number of an append that needs no report.
    pub(crate) fn skip(&mut self, number: u64) {
        assert!(number > self.last, "append {number} after {}", self.last);
        self.last = number;
    }

    /// Notes an append; returns it if it may be written now.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M27b))]
    pub(crate) fn start(&mut self, append: Append, now: Instant) -> Option<Append> {
        assert!(append.number > self.last, "append {} after {}", append.number, self.last);
        self.last = append.number;
        self.in_flight.push_back((append.number, now));
        if let Some(hard_state) = &append.batch.hard_state
            && hard_state.term.get() > self.term.0
        {
            self.term = (hard_state.term.get(), Some(append.number));
        }
        let newest = append.batch.entries.last().map_or(0, |entry| entry.position.term.get());
        assert!(newest <= self.term.0, "an entry of term {newest}, written is {}", self.term.0);
        match &mut self.held {
            Some(held) => {
                held.push(append);
                None
            }
            None => Some(append),
        }
    }

    /// Notes that everything up to `number` is written. Returns the number to report to the `raft`
    /// crate.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M41a))]
    pub(crate) fn finish(&mut self, number: u64) -> u64 {
        let known = self.in_flight.iter().any(|(under_way, _)| *under_way == number);
        assert!(known, "append {number} was not under way");
        while self.in_flight.front().is_some_and(|(first, _)| *first <= number) {
            self.in_flight.pop_front();
        }
        self.term.1 = self.term.1.filter(|writes_term| *writes_term > number);
        if self.in_flight.is_empty() { self.last } else { number }
    }

    /// Returns the log index of the snapshot that became durable with append `number`, once.
    pub(crate) fn take_reset(&mut self, number: u64) -> Option<u64> {
        let (reset, index) = self.reset?;
        (reset <= number).then(|| {
            self.reset = None;
            index
        })
    }
}
