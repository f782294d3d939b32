//! The check of a whole history: one search for each key, in turns.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::search::{Search, SearchState};
use super::{Model, Operation, culprit};

/// Limits on the cost of a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Approximate number of calls of the model. This limit has the same effect on every machine.
    pub steps: u64,
    /// Approximate memory of all searches together, in bytes.
    pub memory: usize,
    /// Longest duration; `None` for no limit other than steps and memory.
    pub time: Option<Duration>,
}

impl Default for Limits {
    /// Returns limits with 1 GiB of memory and no others.
    fn default() -> Self {
        Self { steps: u64::MAX, memory: 1 << 30, time: None }
    }
}

impl Limits {
    /// Returns these limits with another number of steps.
    #[must_use]
    pub fn with_steps(self, steps: u64) -> Self {
        Self { steps, ..self }
    }

    /// Returns these limits with another amount of memory, in bytes.
    #[must_use]
    pub fn with_memory(self, memory: usize) -> Self {
        Self { memory, ..self }
    }

    /// Returns these limits with a longest duration.
    #[must_use]
    pub fn with_time(self, time: Duration) -> Self {
        Self { time: Some(time), ..self }
    }
}

/// Result of a check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The model permits an order of the operations on each key.
    Linearizable(Vec<Part>),
    /// One key has no such order.
    NotLinearizable(Box<Counterexample>),
    /// The search ended without a result. Never count this as a pass.
    Unknown(Exhausted),
}

/// The order found for one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    /// The key; `None` for operations without one.
    pub key: Option<String>,
    /// Positions in the history. Of the operations with an unknown outcome, only those that must
    /// have happened are included.
    pub order: Vec<usize>,
}

/// Evidence that there is no valid order. Operations are given by their positions in the history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Counterexample {
    /// The key; `None` for operations without one.
    pub key: Option<String>,
    /// The operation that cannot be ordered. All operations that returned before it have a valid
    /// order, possibly with some that were in flight; with this operation there is none. So the
    /// error happened no later than its return, though possibly in another operation. (If the first
    /// such operation is too expensive to find, this is a later one.)
    pub culprit: usize,
    /// A valid order up to just before that return.
    pub prefix: Vec<usize>,
    /// Possible states of the object at that time, none of which permits the culprit; at most
    /// eight.
    pub states: Vec<String>,
    /// Other operations on the same key that were in flight together with the culprit.
    pub concurrent: Vec<usize>,
    /// Number of completed operations on this key.
    pub completed: usize,
}

/// The limit that a search reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Exhausted {
    /// [`Limits::steps`].
    Steps,
    /// [`Limits::memory`].
    Memory,
    /// [`Limits::time`].
    Time,
}

impl Verdict {
    /// Returns whether a valid order was found.
    pub fn is_linearizable(&self) -> bool {
        matches!(self, Self::Linearizable(_))
    }

    /// Returns the evidence against a valid order, if there is any.
    pub fn counterexample(&self) -> Option<&Counterexample> {
        match self {
            Self::NotLinearizable(counterexample) => Some(counterexample),
            Self::Linearizable(_) | Self::Unknown(_) => None,
        }
    }
}

/// Searches for a valid order of the operations on each key.
///
/// The verdict is a function of the model, the history, the steps and the memory; only a time limit
/// makes it depend on the machine. Keys take turns, with a growing number of steps, so that a key
/// without a valid order is found soon even if another key would take for ever.
///
/// # Panics
///
/// Panics if the history has 2^31 operations or more, or if the model contradicts its
/// [`is_read`](Model::is_read).
pub fn check<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    limits: &Limits,
) -> Verdict {
    assert!(history.len() < 1 << 31, "{} operations are too many", history.len());
    let mut keys: BTreeMap<Option<&str>, Vec<u32>> = BTreeMap::new();
    for (position, operation) in (0..).zip(history) {
        keys.entry(operation.key()).or_default().push(position);
    }
    // Short ones come first: they are the cheapest to refute.
    let mut keys: Vec<_> = keys.into_iter().collect();
    keys.sort_by_key(|(_, positions)| positions.len());
    SearchSet {
        model,
        history,
        limits: *limits,
        steps: limits.steps,
        held: 0,
        end: limits.time.and_then(|time| Instant::now().checked_add(time)),
        waiting: keys
            .into_iter()
            .map(|(key, positions)| KeySearch { key, positions, search: None })
            .collect(),
        found: Vec::new(),
        full: false,
    }
    .take_all()
}

/// All searches of one check.
struct SearchSet<'a, M: Model> {
    model: &'a M,
    history: &'a [Operation<M::Input, M::Output>],
    limits: Limits,
    /// Number of steps left.
    steps: u64,
    /// Memory of the searches that wait for their next turn, in bytes.
    held: usize,
    end: Option<Instant>,
    waiting: Vec<KeySearch<'a, M>>,
    found: Vec<Part>,
    /// Whether a search was abandoned because of its memory.
    full: bool,
}

/// The search for one key.
struct KeySearch<'a, M: Model> {
    key: Option<&'a str>,
    positions: Vec<u32>,
    /// Created in the first turn.
    search: Option<Search<'a, M>>,
}

impl<'a, M: Model> SearchSet<'a, M> {
    fn take_all(mut self) -> Verdict {
        let mut steps = STEPS_FIRST;
        while !self.waiting.is_empty() {
            for turn in std::mem::take(&mut self.waiting) {
                if let Some(verdict) = self.take(turn, steps) {
                    return verdict;
                }
            }
            steps = steps.saturating_mul(2);
        }
        if self.full {
            return Verdict::Unknown(Exhausted::Memory);
        }
        self.found.sort_by(|left, right| left.key.cmp(&right.key));
        Verdict::Linearizable(self.found)
    }

    /// Continues one search; a verdict ends the whole check.
    fn take(&mut self, turn: KeySearch<'a, M>, steps: u64) -> Option<Verdict> {
        let KeySearch { key, positions, search } = turn;
        let model = self.model;
        let history = self.history;
        let mut search = match search {
            Some(search) => {
                self.held -= search.bytes();
                search
            }
            None => Search::new(model, history, &positions),
        };
        match self.run(&mut search, steps) {
            Err(exhausted) => return Some(Verdict::Unknown(exhausted)),
            Ok(SearchState::Found) => {
                let key = key.map(str::to_owned);
                self.found.push(Part { key, order: search.order() });
            }
            Ok(SearchState::Refuted) => {
                let found = self.counterexample(key, &positions, &search);
                return Some(Verdict::NotLinearizable(Box::new(found)));
            }
            // The other keys may still be refuted, with the memory that this one used.
            Ok(SearchState::Full) => self.full = true,
            Ok(SearchState::Paused) => {
                self.held += search.bytes();
                self.waiting.push(KeySearch { key, positions, search: Some(search) });
            }
        }
        None
    }

    /// Runs a search for some steps, or until a limit of the whole check is reached.
    fn run(&mut self, search: &mut Search<'_, M>, steps: u64) -> Result<SearchState, Exhausted> {
        let mut left = steps;
        loop {
            if self.end.is_some_and(|end| Instant::now() >= end) {
                return Err(Exhausted::Time);
            }
            let slice = left.min(self.steps).min(STEPS_SLICE);
            let mut unused = slice;
            let progress = search.run(&mut unused, self.limits.memory.saturating_sub(self.held));
            left -= slice - unused;
            self.steps -= slice - unused;
            if progress != SearchState::Paused || left == 0 {
                return Ok(progress);
            }
            if self.steps == 0 {
                return Err(Exhausted::Steps);
            }
        }
    }

    fn counterexample(
        &self,
        key: Option<&str>,
        positions: &[u32],
        search: &Search<'_, M>,
    ) -> Counterexample {
        let memory = self.limits.memory;
        let stuck = culprit::find(self.model, self.history, positions, search, memory);
        let culprit = &self.history[stuck.culprit];
        let others = positions.iter().map(|position| *position as usize);
        let is_concurrent = |position: &usize| {
            *position != stuck.culprit && self.history[*position].is_concurrent_with(culprit)
        };
        let completed =
            others.clone().filter(|position| self.history[*position].output().is_some());
        Counterexample {
            key: key.map(str::to_owned),
            culprit: stuck.culprit,
            completed: completed.count(),
            concurrent: others.filter(is_concurrent).collect(),
            prefix: stuck.prefix,
            states: stuck.states,
        }
    }
}

/// Steps of each search in the first round. Most keys need no second one.
const STEPS_FIRST: u64 = 4_096;

/// Number of steps between two checks of the clock.
const STEPS_SLICE: u64 = 16_384;
