//! Follows the segments after a backup, one at a time.

use quorate_archive::Segment;
use quorate_mvcc::Store;
use quorate_raft_node::committed_entry;
use quorate_types::lineage::{Lineage, Relation};
use quorate_types::{CommittedEntry, LogPosition};

use super::{PlanReader, RestoreError, entries};
use crate::tools::backup::BackupError;

/// Where a restore stops although the log goes on.
#[derive(Clone, Copy, Debug, Default)]
#[doc(hidden)]
pub enum ReplayEnd {
    #[default]
    Never,
    /// After the command that makes this revision.
    Revision(i64),
    /// After the last segment of this second since 1970.
    Time(u64),
}

pub(super) enum ReplayTarget<'a> {
    /// The segments are only checked.
    Nothing,
    Store(&'a mut Store),
}

pub(super) struct Replay<'a> {
    reader: &'a PlanReader<'a>,
    target: ReplayTarget<'a>,
    /// The last entry so far.
    position: LogPosition,
}

impl<'a> Replay<'a> {
    pub(super) fn new(
        reader: &'a PlanReader<'a>,
        after: LogPosition,
        target: ReplayTarget<'a>,
    ) -> Self {
        Self { reader, target, position: after }
    }

    /// Goes as far as the entries follow each other. Returns the time of the last segment.
    ///
    /// A damaged segment is passed over, because a later one may have its entries again.
    pub(super) fn run(mut self) -> Result<Option<u64>, RestoreError> {
        let PlanReader { archive, plan, end, go_on } = *self.reader;
        if let (ReplayEnd::Revision(revision), ReplayTarget::Store(store)) = (end, &mut self.target)
        {
            store.end_replay_at(revision);
        }
        let mut time = None;
        let mut cause = None;
        let mut segments =
            archive.segments_after(plan.backup.generation, self.position.index.get())?;
        while !self.has_reached_revision() {
            go_on().map_err(|error| BackupError::Read { offset: 0, cause: error.into() })?;
            let segment = match segments.next() {
                Some(Ok(segment)) => segment,
                Some(Err(error)) if error.is_loss() => {
                    cause.get_or_insert(error.to_string());
                    continue;
                }
                Some(Err(error)) => return Err(error.into()),
                None => break,
            };
            let name = segment.head.name();
            let segment_time = segment.head.time;
            if matches!(end, ReplayEnd::Time(last) if segment_time > last) {
                return Ok(time);
            }
            match self.next_entries(segment) {
                Ok(entries) if entries.is_empty() => {}
                Ok(entries) => {
                    self.apply(&entries)?;
                    time = Some(segment_time);
                    cause = None;
                }
                Err(detail) => {
                    cause.get_or_insert(format!("{name} {detail}"));
                    break;
                }
            }
        }
        let reached = self.position.index.get();
        if reached >= plan.index || self.has_reached_revision() {
            return Ok(time);
        }
        let cause = cause.unwrap_or_else(|| "its further segments are missing".to_owned());
        Err(RestoreError::BrokenLog { backup: plan.backup, reached, wanted: plan.index, cause })
    }

    fn has_reached_revision(&self) -> bool {
        match (self.reader.end, &self.target) {
            (ReplayEnd::Revision(end), ReplayTarget::Store(store)) => {
                store.reader().revision() >= end
            }
            _ => false,
        }
    }

    /// Returns the entries of a segment that follow those so far, or why it does not fit.
    fn next_entries(&self, Segment { head, body }: Segment) -> Result<Vec<CommittedEntry>, String> {
        let LogPosition { term, index } = self.position;
        if head.after > index.get() {
            return Err("does not follow the entries before it".to_owned());
        }
        // A copy of the cluster may have written the backup.
        if let ReplayTarget::Store(store) = &self.target
            && let Some(tip) = store.lineage().and_then(|lineage| lineage.tip())
            && Lineage::from(head.lineage.clone()).relation_of(&tip) == Relation::Forked
        {
            return Err("has another history".to_owned());
        }
        let mut entries = entries::decode(&head, body).ok_or("has malformed entries")?;
        entries.retain(|entry| entry.position.index > index);
        if entries.first().is_some_and(|first| first.position.term < term) {
            return Err("has another history".to_owned());
        }
        let committed: Result<_, String> = entries.into_iter().map(committed_entry).collect();
        committed.map_err(|detail| format!("has the malformed entry {detail}"))
    }

    fn apply(&mut self, entries: &[CommittedEntry]) -> Result<(), BackupError> {
        self.position = entries.last().map_or(self.position, |last| last.position);
        let ReplayTarget::Store(store) = &mut self.target else { return Ok(()) };
        store.apply_entries(entries, &mut Vec::new()).map_err(BackupError::Store)?;
        *store.journal() = Default::default();
        // The former cluster has made room in the same way.
        let collector = store.garbage_collector();
        while collector.step(COLLECTED_AT_ONCE).map_err(BackupError::Store)? {}
        Ok(())
    }
}

/// No write waits for the collector during a replay.
const COLLECTED_AT_ONCE: usize = 2_000;
