//! The newest backup that a member has written, which it names when it needs one. The note `BACKUP`
//! keeps it across restarts.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_storage::StorageError;
use quorate_types::{ClusterId, LogIndex, LogPosition, Term};

use crate::data::HeldData;

/// The description of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupInfo {
    /// The cluster from which it was taken; [`Self::UNKNOWN_CLUSTER`] if etcd wrote the file.
    pub cluster_id: ClusterId,
    /// The newest revision that it contains.
    pub revision: i64,
    /// The last log entry that it includes.
    pub applied: LogPosition,
    /// The time of the backup by the clock of the machine, in whole seconds; 1970 if etcd wrote the
    /// file.
    pub made_at: SystemTime,
    /// The size of the file in bytes.
    pub size: u64,
}

impl BackupInfo {
    /// The id of a cluster that the file does not name.
    pub const UNKNOWN_CLUSTER: ClusterId = ClusterId::new(u64::MAX);
}

/// Reads the note.
pub(crate) fn load(data: &HeldData) -> Option<BackupInfo> {
    decode(&data.note(NOTE)?)
}

/// Writes the note.
pub(crate) fn save(data: &HeldData, backup: &BackupInfo) -> Result<(), StorageError> {
    data.set_note(NOTE, &encode(backup))
}

/// Reads the note of a member that does not open.
#[cfg(feature = "durable")]
pub(crate) fn noted_in(folder: &std::path::Path) -> Option<BackupInfo> {
    decode(&crate::data::notes::load(folder, NOTE)?)
}

/// Says which backup to restore. Quorate does not know where the application has put it.
pub(crate) fn advice(backup: Option<&BackupInfo>) -> String {
    let Some(BackupInfo { revision, size, made_at, .. }) = backup else {
        return "restore the newest backup of this cluster; this member knows of none".to_owned();
    };
    let minutes = made_at.elapsed().unwrap_or_default().as_secs() / 60;
    format!(
        "restore the backup of revision {revision} ({size} bytes), which this member wrote {} h {} \
         min ago, unless there is a newer one",
        minutes / 60,
        minutes % 60
    )
}

fn encode(backup: &BackupInfo) -> String {
    let BackupInfo { cluster_id, revision, applied, made_at, size } = backup;
    let seconds = made_at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let term = applied.term.get();
    let index = applied.index.get();
    format!("{} {revision} {term} {index} {seconds} {size}", cluster_id.get())
}

fn decode(text: &str) -> Option<BackupInfo> {
    let mut numbers = text.split(' ').map(|number| number.parse::<u64>().ok());
    let mut next = || numbers.next().flatten();
    Some(BackupInfo {
        cluster_id: ClusterId::from_u64(next()?)?,
        revision: next()?.try_into().ok()?,
        applied: LogPosition::new(Term::new(next()?), LogIndex::new(next()?)),
        made_at: UNIX_EPOCH.checked_add(Duration::from_secs(next()?))?,
        size: next()?,
    })
}

const NOTE: &str = "BACKUP";
