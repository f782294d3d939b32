//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

/// Removes everything after `last`, which a mutant did not read.
pub(super) fn cut_to(log: &mut dyn LogStore, last: u64) -> Result<(), RecoveryError> {
    let state = log.state();
    let last = LogIndex::new(last);
    if last == state.last {
        return Ok(());
    }
    let entries = log.reader().entries(state.start.index.next(), last.next(), u64::MAX);
    let mut hard_state = state.hard_state;
    hard_state.commit = hard_state.commit.min(last);
    let batch = LogBatch {
        hard_state: Some(hard_state),
        reset: Some(state.start),
        entries: entries.map_err(RecoveryError::Log)?,
    };
    log.append(&batch, true).map_err(RecoveryError::Log)
}
