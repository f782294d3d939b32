//! The record of a member's repairs, from which its log, its metrics and its problems report them.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use quorate_client::monitoring::{MetricKind, MetricSet};
use quorate_storage::Repair;
use quorate_transport::events::defer;
use tracing::{Level, warn};

use crate::data::last_backup::BackupInfo;
use crate::data::repairs::{damaged_file, log};
use crate::data::{HeldData, last_backup};
use crate::member::Member;
use crate::member::maintenance::scrubber::ScrubProgress;
use crate::member::monitoring::metrics::Metrics;
use crate::member::monitoring::problems::Problem;

/// The repairs since a member was opened. A handle: clones share one record.
#[derive(Clone, Default, Debug)]
pub(crate) struct RepairLog(Arc<Mutex<RepairHistory>>);

#[derive(Default, Debug)]
struct RepairHistory {
    count: u64,
    /// The newest repairs with their times, oldest first.
    newest: VecDeque<(Instant, Repair)>,
    /// The repairs that are complete once a snapshot has replaced the state.
    begun: Vec<Repair>,
    scrubbing: ScrubProgress,
    last_backup: Option<BackupInfo>,
    /// Whether the state is damaged, and no other member replaces it.
    needs_backup: bool,
}

impl RepairHistory {
    fn add(&mut self, repair: Repair) {
        self.count += 1;
        if self.newest.len() == KEPT_MAX {
            self.newest.pop_front();
        }
        self.newest.push_back((Instant::now(), repair));
    }
}

impl RepairLog {
    /// Creates the record with the repairs of the opening.
    pub(crate) fn of_opening(logged: Vec<Repair>) -> Self {
        let repairs = Self::default();
        logged.into_iter().for_each(|repair| repairs.0.lock().add(repair));
        repairs
    }

    /// Records a complete repair, and logs it.
    pub(crate) fn note(&self, repair: Repair) {
        log(&repair);
        self.0.lock().add(repair);
    }

    /// Logs damage of the state, whose repair has begun.
    pub(crate) fn begin(&self, repair: Repair) {
        let file = repair.path.display().to_string();
        let damage = repair.damage.clone();
        defer(Level::WARN, move || warn!(%file, %damage, "state is damaged"));
        let begun = &mut self.0.lock().begun;
        if begun.len() < KEPT_MAX && begun.iter().all(|other| other.path != repair.path) {
            begun.push(repair);
        }
    }

    pub(crate) fn scrubbing(&self) -> MappedMutexGuard<'_, ScrubProgress> {
        MutexGuard::map(self.0.lock(), |record| &mut record.scrubbing)
    }

    /// Records a complete backup, unless a newer one is known.
    pub(crate) fn note_backup(&self, backup: &BackupInfo) {
        let last = &mut self.0.lock().last_backup;
        if last.as_ref().is_none_or(|last| last.revision <= backup.revision) {
            *last = Some(*backup);
        }
    }

    pub(crate) fn last_backup(&self) -> Option<BackupInfo> {
        self.0.lock().last_backup
    }

    /// Records whether only a backup can repair the state. Returns whether that has changed.
    pub(crate) fn set_needs_backup(&self, needs_backup: bool) -> bool {
        std::mem::replace(&mut self.0.lock().needs_backup, needs_backup) != needs_backup
    }

    /// Returns the problem if only a backup can repair the state.
    pub(crate) fn need_of_backup(&self) -> Option<Problem> {
        let record = self.0.lock();
        record.needs_backup.then_some(Problem::NeedsBackup { newest: record.last_backup })
    }

    /// Returns the number of all repairs.
    pub(crate) fn count(&self) -> u64 {
        self.0.lock().count
    }

    /// Returns the newest repairs, oldest first.
    pub(crate) fn newest(&self) -> Vec<Repair> {
        self.0.lock().newest.iter().map(|(_, repair)| repair.clone()).collect()
    }

    /// Returns the recent repairs as problems.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let record = self.0.lock();
        let recent = record.newest.iter().filter(|(at, _)| at.elapsed() < PROBLEM_DURATION);
        recent.map(|(_, repair)| Problem::Repaired(repair.clone())).collect()
    }
}

/// The backup that the note has.
pub(crate) struct NotedBackup(Option<BackupInfo>);

impl NotedBackup {
    /// Reads the note, and records its backup.
    pub(crate) fn open(repairs: &RepairLog, index: &HeldData) -> Self {
        let noted = last_backup::load(index);
        noted.iter().for_each(|backup| repairs.note_backup(backup));
        Self(noted)
    }

    /// Writes the note if the member has made a newer backup.
    pub(crate) fn look(&mut self, repairs: &RepairLog, index: &HeldData) {
        let newest = repairs.last_backup();
        if newest != self.0
            && let Some(Err(error)) = newest.as_ref().map(|backup| last_backup::save(index, backup))
        {
            defer(Level::WARN, move || warn!(%error, "cannot record the backup"));
        }
        self.0 = newest;
    }
}

impl Member {
    /// Records the repairs that have begun as complete, if the state is intact.
    pub(crate) fn settle_repairs(&self) {
        let mut record = self.repairs.0.lock();
        if self.reader().is_ok_and(|reader| reader.damage().is_none()) {
            for repair in std::mem::take(&mut record.begun) {
                log(&repair);
                record.add(repair);
            }
        }
    }
}

/// Adds the metrics of damage, repairs and scrubbing.
pub(crate) fn add_metrics(metrics: &Metrics, set: &mut MetricSet) {
    set.add_counter("quorate_scrubs_total", "complete readings of all files", metrics.scrubs_count);
    set.add_counter(
        "quorate_scrubbed_bytes_total",
        "bytes verified by them",
        metrics.scrubbed_size,
    );
    if let Some(age) = metrics.scrub_age {
        set.add_gauge("quorate_scrub_age_seconds", "time since the last of them", age.as_secs());
    }
    if let Some(age) = metrics.archive_age {
        set.add_gauge("quorate_archive_age_seconds", "time since the last put", age.as_secs());
    }
    let damaged = metrics.status.damage.iter().map(|damage| {
        let file = damaged_file(damage).unwrap_or(Path::new("state"));
        (file.to_string_lossy(), 1_u64)
    });
    let help = "the file whose damage in the state is not repaired yet";
    set.add_labelled(MetricKind::Gauge, "quorate_damaged_file", help, "file", damaged);
    let lacks_room = metrics.lacks_room_for_snapshot;
    set.add_gauge(
        "quorate_no_room_for_snapshot",
        "1 if a needed snapshot does not fit",
        lacks_room,
    );
    set.add_counter("quorate_repairs_total", "repairs of damaged files", metrics.repairs_count);
    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    for repair in &metrics.repairs {
        *counts.entry((repair.path.to_string_lossy(), repair.remedy.name())).or_default() += 1;
    }
    let help = "files of the latest repairs, with the number of their repairs";
    let repaired = set.add_metric(MetricKind::Gauge, "quorate_repaired_file", help);
    for ((file, remedy), count) in counts {
        repaired.add_sample(&[("file", &file), ("remedy", remedy)], count);
    }
}

/// Limits memory and the labels of the metric. A disk with more repairs is failing.
const KEPT_MAX: usize = 16;

/// How long a repair counts as a problem: longer than the interval of any monitoring.
const PROBLEM_DURATION: Duration = Duration::from_mins(10);
