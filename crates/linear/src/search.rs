//! The search for a valid order of the operations on one object.

use super::entries::{EntryList, LinkList};
use super::table::{StateSet, VisitedSet};
use super::{Model, Operation, Step};

/// A search that can be run step by step.
///
/// Operations are ordered one after another. The *barrier* is the return of the first operation
/// that is not ordered yet: only operations called before it may come next. What can follow depends
/// on the barrier, the state, and which operations in flight at the barrier are ordered, so each
/// such combination is tried once. Of the incomplete operations, it is best to have ordered few.
pub(super) struct Search<'a, M: Model> {
    model: &'a M,
    history: &'a [Operation<M::Input, M::Output>],
    entries: EntryList,
    /// Entries of completed operations that are not ordered.
    waiting: LinkList,
    /// Incomplete operations that are not ordered.
    open: LinkList,
    states: StateSet<M::State>,
    state_bytes: usize,
    tried: VisitedSet,
    /// Present configuration: the row of `tried`, which has barrier and state in one word, then a
    /// bit for each slot, then one for each incomplete operation.
    row: Vec<u64>,
    barrier: u32,
    state: u32,
    next: Candidate,
    /// The operations ordered so far.
    path: Vec<u32>,
    frames: Vec<SearchFrame>,
    /// Rows of the frames, one after another.
    rows: Vec<u64>,
    best: BestPrefix,
    bounds: Bounds,
    /// Operations that can happen before the next read returns; a field only to reuse its memory.
    ahead: Vec<&'a M::Input>,
    /// The farthest return that was found to be unreachable by looking ahead.
    hopeless: u32,
}

/// The next operation to try.
#[derive(Clone, Copy)]
enum Candidate {
    /// The operation that returns at the barrier: it must come soon.
    Urgent,
    /// The completed operation of this entry or a later one.
    Completed(u32),
    /// This incomplete operation or a later one.
    Open(u32),
}

/// A position to backtrack to.
struct SearchFrame {
    /// Number of ordered operations.
    ordered: usize,
    barrier: u32,
    state: u32,
}

/// The farthest configuration that was reached.
#[derive(Default)]
struct BestPrefix {
    /// The return that could not be passed.
    barrier: u32,
    /// Order of the operations up to there.
    path: Vec<u32>,
    /// Length of the prefix that it still shares with the search's own path.
    shared: usize,
    /// Possible states of the object there.
    states: Vec<u32>,
}

/// Bounds of a search, as numbers of entries.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    /// The last return that must be passed.
    pub(super) until: u32,
    /// The last return that may be looked at before it is reached.
    pub(super) ahead_until: u32,
}

/// State of a search after some steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SearchState {
    /// There is a valid order.
    Found,
    /// There is no valid order.
    Refuted,
    /// The steps were used up.
    Paused,
    /// The memory was used up.
    Full,
}

/// Evidence that there is no valid order, with operations as positions in the history.
pub(super) struct DeadEnd {
    pub(super) culprit: usize,
    pub(super) prefix: Vec<usize>,
    pub(super) states: Vec<String>,
}

impl<'a, M: Model> Search<'a, M> {
    pub(super) fn new(
        model: &'a M,
        history: &'a [Operation<M::Input, M::Output>],
        positions: &[u32],
    ) -> Self {
        Self::until(model, history, positions, Bounds { until: u32::MAX, ahead_until: u32::MAX })
    }

    /// Creates a search for an order up to a certain return only.
    pub(super) fn until(
        model: &'a M,
        history: &'a [Operation<M::Input, M::Output>],
        positions: &[u32],
        bounds: Bounds,
    ) -> Self {
        let entries = EntryList::new(model, history, positions);
        let open_count = entries.positions.len() as u32 - entries.completed;
        let width = 1 + words(entries.slot_count);
        let open_width = words(open_count);
        let mut search = Self {
            model,
            history,
            waiting: LinkList::new(2 * entries.completed),
            open: LinkList::new(open_count),
            entries,
            states: StateSet::new(),
            state_bytes: 0,
            tried: VisitedSet::new(width, open_width),
            row: vec![0; width + open_width],
            barrier: 0,
            state: 0,
            next: Candidate::Urgent,
            path: Vec::new(),
            frames: Vec::new(),
            rows: Vec::new(),
            best: BestPrefix::default(),
            bounds,
            ahead: Vec::new(),
            hopeless: 0,
        };
        search.state = search.number(model.init());
        search.settle();
        search.note_reached();
        search
    }

    /// Runs at most this many steps with about this much memory.
    pub(super) fn run(&mut self, steps: &mut u64, bytes_max: usize) -> SearchState {
        loop {
            if self.waiting.is_end(self.waiting.first()) || self.barrier > self.bounds.until {
                return SearchState::Found;
            }
            if *steps == 0 {
                return SearchState::Paused;
            }
            *steps -= 1;
            let Some(operation) = self.candidate() else {
                if !self.ascend() {
                    return SearchState::Refuted;
                }
                continue;
            };
            let Some(state) = self.step(operation) else { continue };
            // An operation without a known outcome need not be ordered where it changes nothing.
            if operation >= self.entries.completed && state == self.state {
                continue;
            }
            self.descend(operation, state);
            let is_useless = self.is_hopeless() || !self.tried.insert(&self.row);
            if is_useless {
                self.ascend();
                continue;
            }
            self.note_reached();
            if self.bytes() > bytes_max {
                return SearchState::Full;
            }
        }
    }

    /// Returns the size of the data that grows with the steps, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let lists = self.path.capacity() + self.best.path.capacity();
        self.tried.bytes()
            + self.states.bytes()
            + self.state_bytes
            + self.rows.capacity() * size_of::<u64>()
            + self.frames.capacity() * size_of::<SearchFrame>()
            + lists * size_of::<u32>()
    }

    /// Returns the order that was found.
    pub(super) fn order(&self) -> Vec<usize> {
        self.in_history(&self.path)
    }

    /// Returns the two returns between which the first impassable one lies, once the search has
    /// failed.
    pub(super) fn refuted_between(&self) -> (u32, u32) {
        (self.best.barrier, self.best.barrier.max(self.hopeless))
    }

    /// Returns the returns from one entry up to and including another.
    pub(super) fn returns(&self, first: u32, last: u32) -> Vec<u32> {
        (first..=last).filter(|at| self.entries.entries[*at as usize].is_return).collect()
    }

    /// Returns the evidence about the return that the search could not pass; `culprit` may be
    /// another one.
    pub(super) fn stuck(&self, culprit: u32) -> DeadEnd {
        let entry = self.entries.entries[culprit as usize];
        let state = |id: &u32| self.model.describe_state(self.states.get(*id));
        DeadEnd {
            culprit: self.entries.positions[entry.operation as usize] as usize,
            prefix: self.in_history(&self.best.path),
            states: self.best.states.iter().map(state).collect(),
        }
    }

    fn in_history(&self, path: &[u32]) -> Vec<usize> {
        path.iter().map(|operation| self.entries.positions[*operation as usize] as usize).collect()
    }

    /// Returns the next operation that can be ordered next.
    fn candidate(&mut self) -> Option<u32> {
        loop {
            match self.next {
                Candidate::Urgent => {
                    self.next = Candidate::Completed(self.waiting.first());
                    let urgent = self.urgent();
                    if !self.entries.is_read[urgent as usize] {
                        return Some(urgent);
                    }
                }
                Candidate::Completed(at) if at == self.barrier => {
                    self.next = Candidate::Open(self.open.first());
                }
                Candidate::Completed(at) => {
                    self.next = Candidate::Completed(self.waiting.after(at));
                    let operation = self.entries.entries[at as usize].operation;
                    // All reads that fit have been ordered on the way here.
                    if operation != self.urgent()
                        && !self.entries.is_read[operation as usize]
                        && !self.can_wait(operation)
                    {
                        return Some(operation);
                    }
                }
                Candidate::Open(number) => {
                    let is_late = |at: u32| at > self.barrier;
                    if self.open.is_end(number) || is_late(self.entries.open_at[number as usize]) {
                        return None;
                    }
                    self.next = Candidate::Open(self.open.after(number));
                    let twin = self.entries.twins[number as usize];
                    if twin.is_none_or(|twin| self.is_ordered(self.entries.completed + twin)) {
                        return Some(self.entries.completed + number);
                    }
                }
            }
        }
    }

    /// Returns whether the read that returns next has become impossible.
    fn is_hopeless(&mut self) -> bool {
        let mut others = std::mem::take(&mut self.ahead);
        others.clear();
        let hopeless = self.next_read(&mut others).filter(|at| {
            let read = self.called(self.entries.entries[*at as usize].operation);
            let state = self.states.get(self.state);
            !self.model.may_follow(state, read.input(), read.output(), &others)
        });
        self.hopeless = self.hopeless.max(hopeless.unwrap_or(0));
        self.ahead = others;
        hopeless.is_some()
    }

    /// Returns the position of the next return of a read that is not ordered, if it is not too far
    /// ahead; fills `others` with the operations that can happen before it.
    fn next_read(&self, others: &mut Vec<&'a M::Input>) -> Option<u32> {
        let mut at = self.waiting.first();
        loop {
            let is_far = others.len() >= AHEAD_MAX || at > self.bounds.ahead_until;
            if is_far || self.waiting.is_end(at) {
                return None;
            }
            let entry = self.entries.entries[at as usize];
            match (entry.is_return, self.entries.is_read[entry.operation as usize]) {
                (true, true) => break,
                (false, false) => others.push(self.called(entry.operation).input()),
                (true, false) | (false, true) => {}
            }
            at = self.waiting.after(at);
        }
        let mut number = self.open.first();
        while !self.open.is_end(number) && self.entries.open_at[number as usize] <= at {
            others.push(self.called(self.entries.completed + number).input());
            number = self.open.after(number);
        }
        Some(at)
    }

    fn called(&self, operation: u32) -> &'a Operation<M::Input, M::Output> {
        &self.history[self.entries.positions[operation as usize] as usize]
    }

    /// Returns the operation that returns at the barrier.
    fn urgent(&self) -> u32 {
        self.entries.entries[self.barrier as usize].operation
    }

    /// Returns whether another operation that does the same must come first.
    fn can_wait(&self, operation: u32) -> bool {
        let kind = |operation: u32| self.entries.kinds[operation as usize];
        let mut at = self.waiting.first();
        while at != self.barrier {
            let other = self.entries.entries[at as usize].operation;
            let is_sooner = self.return_of(other) < self.return_of(operation);
            if is_sooner && kind(other) == kind(operation) {
                return true;
            }
            at = self.waiting.after(at);
        }
        false
    }

    /// Returns the state after an operation, if the operation is possible.
    fn step(&mut self, operation: u32) -> Option<u32> {
        let called = self.called(operation);
        let state = self.states.get(self.state);
        match self.model.step(state, called.input(), called.output()) {
            Step::Refused => None,
            Step::Same => Some(self.state),
            Step::To(state) => Some(self.number(state)),
        }
    }

    fn number(&mut self, state: M::State) -> u32 {
        let bytes = self.model.state_size(&state);
        let (number, is_new) = self.states.number(state);
        if is_new {
            self.state_bytes += bytes;
        }
        number
    }

    /// Orders an operation, then all reads that fit.
    fn descend(&mut self, operation: u32, state: u32) {
        let ordered = self.path.len();
        let barrier = self.barrier;
        self.frames.push(SearchFrame { ordered, barrier, state: self.state });
        self.rows.extend_from_slice(&self.row);
        self.append(operation);
        self.state = state;
        self.settle();
    }

    /// Backtracks to before the last descent, to try the next candidate. Returns whether there was
    /// one.
    fn ascend(&mut self) -> bool {
        let Some(frame) = self.frames.pop() else { return false };
        let tried = self.path[frame.ordered];
        while self.path.len() > frame.ordered {
            let operation = self.path.pop().expect("there are more than were placed");
            self.take_back(operation);
        }
        self.best.shared = self.best.shared.min(frame.ordered);
        let saved = self.rows.len() - self.row.len();
        self.row.copy_from_slice(&self.rows[saved..]);
        self.rows.truncate(saved);
        (self.barrier, self.state) = (frame.barrier, frame.state);
        self.next = match tried.checked_sub(self.entries.completed) {
            None if tried == self.urgent() => Candidate::Completed(self.waiting.first()),
            None => {
                let call = self.entries.call_at[tried as usize];
                Candidate::Completed(self.waiting.after(call))
            }
            Some(number) => Candidate::Open(self.open.after(number)),
        };
        true
    }

    /// Orders all reads that fit, which never does harm, and finds the barrier.
    fn settle(&mut self) {
        let mut at = self.waiting.first();
        while !self.waiting.is_end(at) && !self.entries.entries[at as usize].is_return {
            let after = self.waiting.after(at);
            let operation = self.entries.entries[at as usize].operation;
            if self.entries.is_read[operation as usize]
                && let Some(state) = self.step(operation)
            {
                assert!(state == self.state, "{} is no read", self.describe(operation));
                self.pass(at);
                self.append(operation);
                // Its own return, which may come next, was removed as well.
                let is_own = after == self.return_of(operation);
                at = if is_own { self.waiting.after(after) } else { after };
                continue;
            }
            at = after;
        }
        self.pass(at);
        self.row[0] = u64::from(self.barrier) << 32 | u64::from(self.state);
        self.next = Candidate::Urgent;
    }

    /// Moves the barrier to this entry. Operations that returned before it need not be remembered.
    fn pass(&mut self, to: u32) {
        for at in self.barrier..to {
            let entry = self.entries.entries[at as usize];
            if entry.is_return {
                let slot = self.entries.slots[entry.operation as usize];
                self.row[1 + word(slot)] &= !bit(slot);
            }
        }
        self.barrier = self.barrier.max(to);
    }

    fn describe(&self, operation: u32) -> String {
        let called = self.called(operation);
        self.model.describe(called.input(), called.output())
    }

    fn return_of(&self, operation: u32) -> u32 {
        self.entries.return_at[operation as usize]
    }

    fn append(&mut self, operation: u32) {
        match operation.checked_sub(self.entries.completed) {
            None => {
                self.waiting.take_out(self.entries.call_at[operation as usize]);
                self.waiting.take_out(self.return_of(operation));
            }
            Some(number) => self.open.take_out(number),
        }
        let (word, bit) = self.bit_position(operation);
        self.row[word] |= bit;
        self.path.push(operation);
    }

    /// Undoes the placement of an operation; the row is restored separately as a whole.
    fn take_back(&mut self, operation: u32) {
        match operation.checked_sub(self.entries.completed) {
            None => {
                self.waiting.put_back(self.return_of(operation));
                self.waiting.put_back(self.entries.call_at[operation as usize]);
            }
            Some(number) => self.open.put_back(number),
        }
    }

    fn is_ordered(&self, operation: u32) -> bool {
        let (word, bit) = self.bit_position(operation);
        self.row[word] & bit != 0
    }

    fn bit_position(&self, operation: u32) -> (usize, u64) {
        match operation.checked_sub(self.entries.completed) {
            None => {
                let slot = self.entries.slots[operation as usize];
                (1 + word(slot), bit(slot))
            }
            Some(number) => (1 + words(self.entries.slot_count) + word(number), bit(number)),
        }
    }

    /// Records how far the search came.
    fn note_reached(&mut self) {
        let best = &mut self.best;
        if best.barrier < self.barrier {
            best.barrier = self.barrier;
            best.path.truncate(best.shared);
            best.path.extend_from_slice(&self.path[best.shared..]);
            best.shared = self.path.len();
            best.states.clear();
        }
        let is_best = best.barrier == self.barrier;
        if is_best && best.states.len() < STATES_MAX && !best.states.contains(&self.state) {
            best.states.push(self.state);
        }
    }
}

/// Returns the number of words for this many bits.
fn words(bits: u32) -> usize {
    bits.div_ceil(u64::BITS) as usize
}

/// Returns the word that contains a bit.
fn word(number: u32) -> usize {
    (number / u64::BITS) as usize
}

/// Returns a bit within its word.
fn bit(number: u32) -> u64 {
    1 << (number % u64::BITS)
}

/// Largest number of calls to look ahead; a return farther away is reached by the search anyway.
const AHEAD_MAX: usize = 64;

/// Largest number of states shown where a search could not continue; a reader would not read more.
const STATES_MAX: usize = 8;
