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
    /// Whether the log has gone beyond that time.
    pub(super) has_passed: bool,
    /// Whether writes were lost between the last segment and the next one, which is too late.
    is_in_loss: bool,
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
            is_in_loss: false,
            last: None,
        }
    }

    /// Takes the next segment, with the entries that it adds.
    pub(super) fn add(
        &mut self,
        head: &SegmentHead,
        follows_loss: bool,
        entries: &[CommittedEntry],
    ) {
        if head.kind() == SegmentKind::Seal {
            return;
        }
        if follows_loss && head.time >= self.wanted_us / 1_000_000 {
            self.is_in_loss = !self.was_saved_later();
            self.has_passed = true;
            return;
        }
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

    /// Returns the revision of the last segment so far.
    pub(super) fn saved_revision(&self) -> i64 {
        self.last.as_ref().map_or(self.backup.revision, |last| last.revision)
    }

    /// Returns whether the last segment had all marks up to the wanted time. One of the next second
    /// may have been begun before a mark was committed.
    fn was_saved_later(&self) -> bool {
        let is_behind = self.last.as_ref().is_some_and(|last| last.is_behind);
        !is_behind && self.saved_at() > self.wanted_us / 1_000_000 + 1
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
        let is_reached =
            !self.is_in_loss && (self.has_passed || is_complete || self.was_saved_later());
        is_reached.then_some(ReplayEnd::Revision(self.revision))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn a_time_is_not_reached_within_a_backlog_or_a_loss() {
        let backup = BackupName::parse("0000000001-0000000000000001-10-7.backup").unwrap();
        for (segments, is_reached) in [
            (&[(99, "")][..], false),
            (&[(101, "")], false),
            (&[(200, "")], true),
            (&[(200, "behind")], false),
            (&[(200, "behind"), (201, "")], true),
            (&[(90, ""), (200, "seal")], false),
            (&[(90, ""), (200, "after a loss")], false),
            (&[(150, ""), (200, "after a loss")], true),
            (&[(50, ""), (60, "after a loss"), (200, "")], true),
        ] {
            let mut search = TimeSearch::new(UNIX_EPOCH + Duration::from_secs(100), &backup);
            for &(time, kind) in segments {
                let is_behind = kind == "behind";
                let mut head = SegmentHead { time, is_behind, ..SegmentHead::default() };
                head.set_kind(if kind == "seal" { SegmentKind::Seal } else { SegmentKind::Log });
                search.add(&head, kind == "after a loss", &[]);
            }
            assert_eq!(search.end(&Catalog::default()).is_some(), is_reached, "{segments:?}");
        }
    }
}
