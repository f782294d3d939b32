//! Changes of a log, and a simple model of what it holds after them.

use quorate_storage::{EntryKind, HardState, LogBatch, LogEntry, LogState, LogStore, StorageError};
use quorate_types::{LogIndex, LogPosition, Term};

/// A change of a log.
#[derive(Clone, Debug)]
pub(crate) enum LogStep {
    /// How far back the first entry lies, how many there are, and whether to sync.
    Append(u8, u8, bool),
    HardState(u8),
    /// Makes durable what was appended before.
    Sync,
    /// How many entries stay.
    Purge(u8),
    /// Where the log starts again, and with how many entries.
    Reset(u8, u8),
    Begin,
}

/// What a log holds.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct LogModel {
    pub(crate) state: LogState,
    pub(crate) entries: Vec<LogEntry>,
}

impl LogStep {
    /// Makes the change, the one of this `number`, on a log that holds what `model` does.
    pub(crate) fn run(
        &self,
        log: &mut dyn LogStore,
        model: &LogModel,
        number: usize,
    ) -> Result<(), StorageError> {
        match self {
            Self::Begin => log.begin().map(drop),
            Self::Purge(left) => match model.entries_beyond(*left).last() {
                Some(through) => log.purge(through.position),
                None => Ok(()),
            },
            _ => log.append(&self.batch(model, number), self.is_durable()),
        }
    }

    /// Makes the same change on the model.
    pub(crate) fn run_on_model(&self, model: &mut LogModel, number: usize) {
        match self {
            Self::Begin => model.state.incarnation += 1,
            Self::Purge(left) => {
                let count = model.entries_beyond(*left).len();
                if let Some(through) = model.entries.drain(..count).next_back() {
                    model.state.start = through.position;
                }
            }
            _ => model.append(&self.batch(model, number)),
        }
    }

    /// Whether everything up to this change is durable once it returned.
    pub(crate) fn is_durable(&self) -> bool {
        matches!(self, Self::Append(_, _, true) | Self::Sync | Self::Begin)
    }

    /// What this change appends.
    fn batch(&self, model: &LogModel, number: usize) -> LogBatch {
        let mut batch = LogBatch::default();
        match self {
            Self::Append(back, count, _) => {
                let first = model.state.last.get().saturating_sub(u64::from(*back)) + 1;
                let first = first.max(model.state.start.index.get() + 1);
                batch.entries = make_entries(first, *count, number);
            }
            Self::HardState(vote) => {
                let vote = u64::from(*vote);
                batch.hard_state = Some(HardState { vote, ..HardState::default() });
            }
            Self::Reset(start, count) => {
                let start = LogPosition::new(Term::new(7), LogIndex::new(u64::from(*start)));
                batch.reset = Some(start);
                batch.entries = make_entries(start.index.get() + 1, *count, number);
            }
            Self::Sync | Self::Purge(_) | Self::Begin => {}
        }
        batch
    }
}

/// Entries with data that no other entry has.
fn make_entries(first: u64, count: u8, step: usize) -> Vec<LogEntry> {
    let make = |index| LogEntry {
        position: LogPosition::new(Term::new(step as u64), LogIndex::new(index)),
        kind: if index % 5 == 0 { EntryKind::Membership } else { EntryKind::Normal },
        data: vec![step as u8; (index as usize * 397) % 3_000].into(),
    };
    (first..first + u64::from(count)).map(make).collect()
}

impl LogModel {
    /// What `log` holds.
    pub(crate) fn of(log: &dyn LogStore) -> Self {
        let state = log.state();
        let first = state.start.index.next();
        let end = state.last.next();
        Self { state, entries: log.reader().entries(first, end, u64::MAX).unwrap() }
    }

    /// The entries before the last `count`.
    fn entries_beyond(&self, count: u8) -> &[LogEntry] {
        &self.entries[..self.entries.len().saturating_sub(usize::from(count))]
    }

    fn append(&mut self, batch: &LogBatch) {
        self.state.hard_state = batch.hard_state.unwrap_or(self.state.hard_state);
        if let Some(position) = batch.reset {
            self.entries.clear();
            self.state.start = position;
        }
        if let Some(first) = batch.entries.first() {
            self.entries.retain(|entry| entry.position.index < first.position.index);
        }
        self.entries.extend(batch.entries.iter().cloned());
        let count = self.entries.len() as u64;
        self.state.last = LogIndex::new(self.state.start.index.get() + count);
    }
}
