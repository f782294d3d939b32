//! Follows the segments after a backup, one at a time, and from one chain to the next.

use bytes::Bytes;
use prost::Message as _;
use quorate_archive::{ChainPart, Segment, SegmentHead};
use quorate_raft_node::committed_entry;
use quorate_types::lineage::{Lineage, Relation};
use quorate_types::{CommittedEntry, LogPosition};

use super::loaded::{LoadedState, SuccessionRecord};
use super::time_search::TimeSearch;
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
}

/// The way that a replay has taken.
#[derive(Default)]
pub(super) struct ReplayTrace {
    /// One for each chain, beginning with that of the backup.
    pub(super) parts: Vec<ChainPart>,
    /// The head of the last segment with a new entry.
    pub(super) last: Option<SegmentHead>,
    /// Why it has not gone further.
    pub(super) obstacle: Option<String>,
    /// What it has found of a time, if it looks for one.
    pub(super) search: Option<TimeSearch>,
}

pub(super) struct Replay<'r, 's> {
    reader: &'r PlanReader<'r>,
    /// Without one, the segments are only checked.
    state: Option<LoadedState<'s>>,
    /// The last entry so far.
    position: LogPosition,
    trace: ReplayTrace,
    /// Whether it has come to the revision or the time that was asked for.
    is_at_end: bool,
}

/// What a segment adds.
struct Addition {
    /// The restore that comes before the entries.
    succession: Option<SuccessionRecord>,
    entries: Vec<CommittedEntry>,
}

impl<'r, 's> Replay<'r, 's> {
    pub(super) fn new(
        reader: &'r PlanReader<'r>,
        after: LogPosition,
        state: Option<LoadedState<'s>>,
    ) -> Self {
        let backup = reader.plan.backup;
        let first = ChainPart {
            generation: backup.generation,
            index: after.index.get(),
            revision: backup.revision,
            ..ChainPart::default()
        };
        let trace = ReplayTrace { parts: vec![first], ..ReplayTrace::default() };
        let is_at_end = matches!(reader.end, ReplayEnd::Revision(end) if backup.revision >= end);
        Self { reader, state, position: after, trace, is_at_end }
    }

    /// Lets it end as soon as it has passed a time.
    pub(super) fn searching(mut self, search: TimeSearch) -> Self {
        self.trace.search = Some(search);
        self
    }

    /// Goes as far as the entries follow each other, and fails if that is less than the plan says.
    pub(super) fn run(mut self) -> Result<(Option<LoadedState<'s>>, ReplayTrace), RestoreError> {
        let plan = self.reader.plan;
        self.follow_chains()?;
        let ChainPart { generation, index, revision: reached, .. } = self.part();
        let is_complete = generation == plan.generation && index >= plan.index;
        if is_complete || plan.index == 0 || self.is_at_end {
            return Ok((self.state, self.trace));
        }
        let cause =
            self.trace.obstacle.unwrap_or_else(|| "its further segments are missing".to_owned());
        Err(RestoreError::BrokenLog { backup: plan.backup, reached, wanted: plan.revision, cause })
    }

    fn follow_chains(&mut self) -> Result<(), RestoreError> {
        for wanted in self.earlier_parts()? {
            self.follow_chain(wanted.generation, wanted.index)?;
            let reached = self.part();
            if (reached.generation, reached.index) != (wanted.generation, wanted.index) {
                return Ok(());
            }
            if self.state.is_some() && reached.revision != wanted.revision {
                let generation = wanted.generation;
                self.trace.obstacle = Some(format!("generation {generation} had another history"));
                return Ok(());
            }
        }
        self.follow_chain(self.reader.plan.generation, u64::MAX)
    }

    /// Returns the way from the backup to the start of the plan's last chain.
    fn earlier_parts(&self) -> Result<Vec<ChainPart>, RestoreError> {
        let PlanReader { archive, plan, .. } = *self.reader;
        if plan.generation == plan.backup.generation {
            return Ok(Vec::new());
        }
        let head = archive.catalog_with(plan.generation)?.heads.remove(&plan.generation);
        let mut parts = head.map(|head| head.earlier).unwrap_or_default();
        parts.retain(|part| part.generation >= plan.backup.generation);
        Ok(parts)
    }

    /// Follows one chain, at most up to the entry `last`.
    ///
    /// A damaged segment is passed over, because a later one may have its entries again.
    fn follow_chain(&mut self, generation: u64, last: u64) -> Result<(), RestoreError> {
        let PlanReader { archive, go_on, .. } = *self.reader;
        let mut segments = archive.segments_after(generation, self.position.index.get())?;
        while !self.is_at_end && self.position.index.get() < last {
            go_on().map_err(|error| BackupError::Read { offset: 0, cause: error.into() })?;
            let Segment { head, body } = match segments.next() {
                Some(Ok(segment)) => segment,
                Some(Err(error)) if error.is_loss() => {
                    self.trace.obstacle.get_or_insert(error.to_string());
                    continue;
                }
                Some(Err(error)) => return Err(error.into()),
                None => break,
            };
            let addition = self.addition_of(&head, body, last);
            if let (Some(search), Ok(addition)) = (&mut self.trace.search, &addition) {
                let follows_loss = addition.succession.as_ref().is_some_and(|it| it.has_gap());
                search.add(&head, follows_loss, &addition.entries);
            }
            match addition {
                Ok(addition) if addition.entries.is_empty() => {}
                Ok(addition) if self.skips_wanted_revision(&addition) => self.is_at_end = true,
                Ok(addition) => self.add(head, addition)?,
                Err(detail) => {
                    self.trace.obstacle.get_or_insert(format!("{} {detail}", head.name()));
                    break;
                }
            }
        }
        Ok(())
    }

    /// Returns what a segment adds up to the entry `last`, or why it does not fit.
    fn addition_of(
        &self,
        head: &SegmentHead,
        body: Vec<u8>,
        last: u64,
    ) -> Result<Addition, String> {
        let LogPosition { term, index } = self.position;
        let (succession, mut entries) =
            entries::decode(head, body).ok_or("has malformed entries")?;
        let begins_chain = head.generation != self.part().generation;
        let follows = if begins_chain {
            head.number == 1 && head.earlier.last().is_some_and(|part| self.is_at_end_of(part))
        } else {
            head.after <= index.get()
        };
        if !follows {
            return Err("does not follow the entries before it".to_owned());
        }
        let succession = begins_chain.then(|| decode_succession(succession)).transpose()?;
        entries.retain(|entry| index < entry.position.index && entry.position.index.get() <= last);
        let has_earlier_term = entries.first().is_some_and(|first| first.position.term < term);
        // A restored cluster has a lineage of its own.
        if has_earlier_term || (succession.is_none() && self.is_forked_from(head)) {
            return Err("has another history".to_owned());
        }
        let entries: Result<_, String> = entries.into_iter().map(committed_entry).collect();
        let entries = entries.map_err(|detail| format!("has the malformed entry {detail}"))?;
        Ok(Addition { succession, entries })
    }

    fn is_at_end_of(&self, part: &ChainPart) -> bool {
        (part.generation, part.index) == (self.part().generation, self.part().index)
    }

    /// A copy of the cluster may have written the backup.
    fn is_forked_from(&self, head: &SegmentHead) -> bool {
        let tip = self.state.as_ref().and_then(|state| state.store.lineage()?.tip());
        let archived = Lineage::from(head.lineage.clone());
        tip.is_some_and(|tip| archived.relation_of(&tip) == Relation::Forked)
    }

    /// Returns whether the revision that was asked for lies in the gap of a restore after a loss.
    fn skips_wanted_revision(&self, addition: &Addition) -> bool {
        let (ReplayEnd::Revision(wanted), Some(record)) = (self.reader.end, &addition.succession)
        else {
            return false;
        };
        self.state.as_ref().is_some_and(|state| state.revision_after(record) > wanted)
    }

    fn add(&mut self, head: SegmentHead, addition: Addition) -> Result<(), BackupError> {
        let Addition { succession, entries } = addition;
        self.position = entries.last().map_or(self.position, |last| last.position);
        if let Some(record) = succession {
            self.state = self.state.take().map(|state| state.succeeded_by(record)).transpose()?;
        }
        let mut revision = head.revision.max(self.part().revision);
        if let Some(state) = &mut self.state {
            if let ReplayEnd::Revision(wanted) = self.reader.end {
                state.store.end_replay_at(wanted);
            }
            state.apply(&entries)?;
            revision = state.revision();
        }
        self.is_at_end = matches!(self.reader.end, ReplayEnd::Revision(it) if revision >= it)
            || self.trace.search.as_ref().is_some_and(|search| search.has_passed);
        self.trace.obstacle = None;
        self.trace.note(head, self.position.index.get(), revision);
        Ok(())
    }

    /// Returns what it has replayed of the present chain.
    fn part(&self) -> ChainPart {
        *self.trace.parts.last().expect("the backup has begun one")
    }
}

impl ReplayTrace {
    /// Takes a segment that has led to this entry and revision.
    fn note(&mut self, head: SegmentHead, index: u64, revision: i64) {
        let SegmentHead { generation, number, .. } = head;
        let so_far = self.parts.pop_if(|part| part.generation == generation);
        let after_segment = match so_far {
            Some(part) if part.last_segment > 0 => part.after_segment,
            _ => number - 1,
        };
        let last_segment = number;
        self.parts.push(ChainPart { generation, after_segment, last_segment, index, revision });
        self.last = Some(head);
    }
}

fn decode_succession(record: Bytes) -> Result<SuccessionRecord, &'static str> {
    let decoded = SuccessionRecord::decode(record.clone()).ok().filter(|_| !record.is_empty());
    decoded.ok_or("has no record of the restore before it")
}
