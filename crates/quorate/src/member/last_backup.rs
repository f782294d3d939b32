//! The newest backup that a member has written, which it names when it needs one. The note `BACKUP`
//! keeps it across restarts.

use std::time::{Duration, UNIX_EPOCH};

use quorate_transport::events::defer;
use quorate_types::{ClusterId, LogIndex, LogPosition, Term};
use tracing::{Level, warn};

use crate::bootstrap::data::HeldData;
use crate::member::Member;
use crate::operation::backup::BackupInfo;

/// The backup that the note has.
pub(crate) struct NotedBackup(Option<BackupInfo>);

impl NotedBackup {
    /// Reads the note, and tells the member.
    pub(crate) fn open(member: &Member, place: &HeldData) -> Self {
        let noted = place.note(NOTE).and_then(|text| decode(&text));
        noted.iter().for_each(|backup| member.repairs.note_backup(backup));
        Self(noted)
    }

    /// Writes the note if the member has made a newer backup.
    pub(crate) fn look(&mut self, member: &Member, place: &HeldData) {
        let newest = member.repairs.last_backup();
        if newest != self.0
            && let Some(Err(error)) = newest.as_ref().map(|it| place.set_note(NOTE, &encode(it)))
        {
            defer(Level::WARN, move || warn!(%error, "cannot record the backup"));
        }
        self.0 = newest;
    }
}

/// Reads the note of a member that does not open.
#[cfg(feature = "durable")]
pub(crate) fn noted_in(folder: &std::path::Path) -> Option<BackupInfo> {
    decode(&crate::bootstrap::data::notes::load(folder, NOTE)?)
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
    let (term, index) = (applied.term.get(), applied.index.get());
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
