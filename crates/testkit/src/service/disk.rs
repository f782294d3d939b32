//! The disk of a member, and the checks of consensus on what it writes there.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_runtime::threads;
use quorate_storage::space::Disk;
use quorate_storage::{LogBatch, LogEntry, LogReader, LogState, LogStore, StorageError};
use quorate_types::{ClusterId, LogIndex, LogPosition, MemberId, Term};

use super::executor::{self, current};
use super::journal::ensure;
use super::local::run_local;
use super::machines;
use crate::exemptions::Exemption;

/// A log whose fsyncs take time. A write becomes durable in the middle of that.
pub(super) struct TimedLog {
    pub(super) ids: (ClusterId, MemberId),
    pub(super) log: Box<dyn LogStore>,
}

/// The disk of the machine at this position.
#[derive(Debug)]
pub(super) struct MachineDisk(pub(super) usize);

/// What the members of a run have written.
#[derive(Default)]
pub(crate) struct Written {
    entries: BTreeMap<(ClusterId, Term, LogIndex), LogEntry>,
    committed: BTreeMap<(ClusterId, LogIndex), Term>,
    votes: BTreeMap<((ClusterId, MemberId), Term), u64>,
    /// The clusters that have had a leader, until a checker takes them.
    pub(crate) led: BTreeSet<ClusterId>,
    /// The clusters in which the platform has made a quorum forget.
    pub(crate) set_back: Vec<ClusterId>,
}

run_local! {
    pub(crate) static WRITTEN: RefCell<Written>;
}

impl TimedLog {
    fn write(&mut self, batch: &LogBatch, sync: bool) -> Result<(), StorageError> {
        let known = self.log.state().hard_state.commit;
        self.log.append(batch, sync)?;
        if machines::is_running(current()) {
            WRITTEN.with_borrow_mut(|written| self.check(written, batch, known));
        }
        Ok(())
    }

    fn check(&self, written: &mut Written, batch: &LogBatch, known: LogIndex) {
        let cluster = self.ids.0;
        let is_set_back = written.set_back.contains(&cluster);
        let holds = |is_same: bool| is_same || Exemption::SecondHistory.applies(is_set_back);
        for entry in &batch.entries {
            written.led.insert(cluster);
            let LogPosition { term, index } = entry.position;
            let first = written.entries.entry((cluster, term, index)).or_insert(entry.clone());
            ensure(holds(first == entry), "a position of the log has one entry", entry.position);
        }
        let LogState { hard_state, start, last, .. } = self.log.state();
        if batch.hard_state.is_some() && hard_state.vote != 0 {
            let first = written.votes.entry((self.ids, hard_state.term)).or_insert(hard_state.vote);
            ensure(holds(*first == hard_state.vote), "a member votes once in a term", hard_state);
        }
        let [from, end] = [known.max(start.index), hard_state.commit.min(last)].map(LogIndex::next);
        let committed = (from < end).then(|| self.log.reader().entries(from, end, u64::MAX));
        for LogEntry { position, .. } in committed.and_then(Result::ok).unwrap_or_default() {
            let first = written.committed.entry((cluster, position.index)).or_insert(position.term);
            ensure(holds(*first == position.term), "members commit the same entries", position);
        }
    }
}

impl LogStore for TimedLog {
    fn state(&self) -> LogState {
        self.log.state()
    }

    fn begin(&mut self) -> Result<u64, StorageError> {
        self.log.begin()
    }

    fn begin_at(&mut self, least: u64) -> Result<u64, StorageError> {
        self.log.begin_at(least)
    }

    fn append(&mut self, batch: &LogBatch, sync: bool) -> Result<(), StorageError> {
        if !sync {
            return self.write(batch, sync);
        }
        let disk = || machines::with(current().machine, |machine| machine.disk);
        while disk().is_stuck && machines::is_running(current()) {
            threads::sleep(Duration::from_millis(100));
        }
        let longest = SYNC_TIME_MAX + disk().delay;
        let time = executor::with_process(current(), |it| {
            it.random.duration(longest / 4 + disk().delay / 4, longest)
        });
        threads::sleep(time / 2);
        self.write(batch, sync).inspect(|()| threads::sleep(time / 2))
    }

    fn purge(&mut self, through: LogPosition) -> Result<(), StorageError> {
        self.log.purge(through)
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        self.log.reader()
    }
}

impl Disk for MachineDisk {
    fn capacity(&self) -> u64 {
        CAPACITY
    }

    fn free(&self) -> u64 {
        if machines::with(self.0, |machine| machine.disk.is_full) { 0 } else { CAPACITY }
    }
}

const SYNC_TIME_MAX: Duration = Duration::from_millis(2);
const CAPACITY: u64 = 64 << 30;
