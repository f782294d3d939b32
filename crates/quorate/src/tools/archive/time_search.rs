//! Finds the revision of a time of day in an archived log, by the time marks of its cluster.

use std::time::SystemTime;

use quorate_archive::{BackupName, Catalog, SegmentHead, SegmentKind};
use quorate_kv_api::{Command, Proposal, TimeMark};
use quorate_types::CommittedEntry;

use super::ReplayEnd;

pub(super) struct TimeSearch {
    wanted_us: u64,
    backup: BackupName,
    /// That of the last mark up to the wanted time.
    revision: i64,
    /// Whether a later mark has come.
    pub(super) has_passed: bool,
    /// The last segment so far.
    last: Option<SegmentHead>,
}

impl TimeSearch {
    pub(super) fn new(time: SystemTime, backup: &BackupName) -> Self {
        let wanted_us = TimeMark::micros(time);
        Self {
            wanted_us,
            backup: *backup,
            revision: backup.revision,
            has_passed: false,
            last: None,
        }
    }

    /// Takes the next segment, with the entries that it adds.
    pub(super) fn add(&mut self, head: &SegmentHead, entries: &[CommittedEntry]) {
        self.last = Some(head.clone());
        for command in entries.iter().flat_map(|entry| &entry.commands) {
            let proposal = Proposal::from_payload(&command.payload);
            let Ok(Proposal { command: Some(Command::MarkTime(mark)), .. }) = proposal else {
                continue;
            };
            if mark.time_us > self.wanted_us {
                self.has_passed = true;
                return;
            }
            self.revision = self.revision.max(mark.revision);
        }
    }

    /// Returns the seconds since 1970 at which the last segment so far was saved.
    pub(super) fn saved_at(&self) -> u64 {
        self.last.as_ref().map_or(self.backup.time, |last| last.time)
    }

    /// Returns where a restore ends; `None` if the archive may lack writes from before the time.
    pub(super) fn end(&self, catalog: &Catalog) -> Option<ReplayEnd> {
        let wanted = self.wanted_us / 1_000_000;
        let is_complete = match &self.last {
            Some(last) => {
                last.kind() == SegmentKind::Final && last.generation == catalog.generation()
            }
            None => catalog.ends_with(&self.backup),
        };
        if is_complete && !self.has_passed && self.saved_at() < wanted {
            // A cluster that stops does not mark its last writes.
            return Some(ReplayEnd::Never);
        }
        // A segment of the next second may have been begun before a mark was committed.
        let is_reached = self.has_passed || is_complete || self.saved_at() > wanted + 1;
        is_reached.then_some(ReplayEnd::Revision(self.revision))
    }
}
