//! The faults of one handle, beside those of other handles with the same name.

use std::ops::Deref;
use std::sync::Arc;

use super::{WorkEntry, WorkFault};

/// What it reports lasts until it reports again, or is dropped.
#[derive(Debug)]
pub(crate) struct WorkReporter {
    entry: Arc<WorkEntry>,
    number: u64,
}

impl WorkReporter {
    pub(crate) fn new(entry: Arc<WorkEntry>) -> Self {
        let mut state = entry.state.lock();
        state.reporter_count += 1;
        let number = state.reporter_count;
        drop(state);
        Self { entry, number }
    }

    pub(crate) fn report(&self, found: Vec<(WorkFault, Option<String>)>) {
        let before = self.entry.state.lock().reported.insert(self.number, found.clone());
        self.entry.log_new(&before.unwrap_or_default(), &found);
    }
}

impl Deref for WorkReporter {
    type Target = Arc<WorkEntry>;

    fn deref(&self) -> &Arc<WorkEntry> {
        &self.entry
    }
}

impl Drop for WorkReporter {
    fn drop(&mut self) {
        self.entry.state.lock().reported.remove(&self.number);
    }
}
