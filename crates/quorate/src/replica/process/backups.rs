//! Backups at an interval, which the leader's replica writes.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use tracing::{info, warn};

use crate::member::operator::Operator;
use crate::tools::backup;

#[derive(Clone, Debug)]
pub(crate) struct BackupPlan {
    pub(crate) folder: PathBuf,
    pub(crate) interval: Duration,
    pub(crate) count: usize,
}

/// Runs one backup at a time, on a thread of its own.
pub(super) struct BackupWorker {
    plan: BackupPlan,
    thread: Option<JoinHandle<()>>,
    next_look: Instant,
}

impl BackupWorker {
    pub(super) fn new(plan: BackupPlan) -> Self {
        Self { plan, thread: None, next_look: Instant::now() }
    }

    /// Begins a backup if the newest one in the folder is too old. The folder may be slow, so only
    /// the thread touches it.
    pub(super) fn look(&mut self, leader: &Operator) {
        if Instant::now() < self.next_look
            || self.thread.as_ref().is_some_and(|it| !it.is_finished())
        {
            return;
        }
        self.next_look = Instant::now() + (self.plan.interval / 10).min(LOOK_INTERVAL_MAX);
        let plan = self.plan.clone();
        let leader = leader.clone();
        let body = move || {
            if let Err(error) = plan.carry_out(&leader) {
                warn!(%error, folder = %plan.folder.display(), "cannot write a backup");
            }
        };
        self.thread = thread::Builder::new().name("quorate-backup".to_owned()).spawn(body).ok();
    }
}

impl BackupPlan {
    fn carry_out(&self, leader: &Operator) -> Result<(), Box<dyn std::error::Error>> {
        fs::create_dir_all(&self.folder)?;
        let prefix = format!("{}-", leader.cluster_id());
        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
        let existing = self.backups_with(&prefix)?;
        // A backup from a clock that was far ahead must not hold up all others.
        if existing.iter().any(|(_, time, _)| now.abs_diff(*time) < self.interval.as_secs()) {
            return Ok(());
        }
        // A leader that was killed has left its draft.
        for entry in fs::read_dir(&self.folder)?.flatten() {
            if entry.file_name().to_string_lossy().starts_with(&format!(".{prefix}")) {
                fs::remove_file(entry.path())?;
            }
        }
        let draft =
            tempfile::Builder::new().prefix(&format!(".{prefix}")).tempfile_in(&self.folder)?;
        let mut writer = BufWriter::new(draft.as_file());
        leader.backup_source().write(&mut writer, backup::Options::new())?;
        writer.into_inner().map_err(std::io::IntoInnerError::into_error)?.sync_all()?;
        let revision = backup::verify(BufReader::new(File::open(draft.path())?))?.revision;
        let path = self.folder.join(format!("{prefix}{now}-{revision}.backup"));
        draft.persist(&path)?;
        File::open(&self.folder)?.sync_all()?;
        info!(path = %path.display(), "wrote a backup");
        for (.., old) in existing.iter().rev().skip(self.count - 1) {
            fs::remove_file(old)?;
        }
        Ok(())
    }

    /// Returns the revision, time and path of one cluster's backups, the oldest first.
    fn backups_with(&self, prefix: &str) -> std::io::Result<Vec<(i64, u64, PathBuf)>> {
        let parse = |path: &Path| {
            let name = path.file_name()?.to_str()?.strip_prefix(prefix)?.strip_suffix(".backup")?;
            let (time, revision) = name.split_once('-')?;
            Some((revision.parse().ok()?, time.parse().ok()?, path.to_owned()))
        };
        let entries = fs::read_dir(&self.folder)?.flatten();
        let mut backups: Vec<_> = entries.filter_map(|entry| parse(&entry.path())).collect();
        backups.sort();
        Ok(backups)
    }
}

const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(60);
