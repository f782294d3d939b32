//! Reads an archive: a backup, and then the log after it. For the program `quorate`; applications
//! must not use it.

pub(crate) mod entries;
mod loaded;
mod replay;
mod time_search;

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;
use std::time::SystemTime;

use prost::Message as _;
use quorate_archive::{ArchiveError, BackupName, OpenArchive, RestorePlan};
use quorate_mvcc::{NewCluster, StagedSnapshot, Store, TABLES};
use quorate_storage::memory::MemoryEngine;
use quorate_supervisor::internal::{Damage, Inheritance};
use quorate_types::ClusterId;

use self::loaded::{LoadedState, SuccessionRecord};
pub use self::replay::ReplayEnd;
use self::replay::{Replay, ReplayTrace};
use self::time_search::TimeSearch;
use crate::config::Config;
use crate::config::cluster::Cluster;
use crate::config::identity::Predecessor;
use crate::data::OpenData;
use crate::tools::backup::file::Head;
use crate::tools::backup::reading::BackupReader;
use crate::tools::backup::restoring::{check, difference};
use crate::tools::backup::writing::write_stopped;
use crate::tools::backup::{BackupError, BackupInfo, Options, RestoreOptions};
use crate::tools::successor::{self, Succession};

/// Why the data of an archive cannot be read or restored.
#[derive(Debug, thiserror::Error)]
#[doc(hidden)]
pub enum RestoreError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The segments do not lead from the backup to the end of the plan.
    #[error("the log after {backup} ends at revision {reached} of {wanted}: {cause}")]
    BrokenLog { backup: BackupName, reached: i64, wanted: i64, cause: String },
    /// The state at the point that was asked for is not known. `time` has seconds since 1970.
    #[error("the archive does not reach that point, and ends before it at revision {revision}")]
    NotReached { revision: i64, time: u64, obstacle: Option<String> },
}

/// A plan in an archive.
pub struct PlanReader<'a> {
    /// The archive.
    pub archive: &'a OpenArchive,
    /// The backup, and how far the log must lead.
    pub plan: RestorePlan,
    /// Where a restore stops although the log goes on.
    pub end: ReplayEnd,
    /// It is asked now and then whether the work is still needed.
    pub go_on: &'a dyn Fn() -> io::Result<()>,
}

/// The result of a restore.
#[derive(Debug)]
pub struct Restored {
    /// The data before they became those of the new cluster.
    pub info: BackupInfo,
    /// Why the log has led no further, if that is damage.
    pub obstacle: Option<String>,
    /// How a later restore can get the same state; `None` for one that is not from an archive.
    pub(crate) inheritance: Option<Inheritance>,
}

impl RestoreError {
    /// Returns the part that the store has delivered, and that is wrong.
    pub(crate) fn damage(&self) -> Option<Damage> {
        let is_damaged = match self {
            Self::BrokenLog { .. } => return Some(Damage::Log),
            Self::NotReached { .. } => false,
            Self::Archive(error) => matches!(error, ArchiveError::Damaged { .. }),
            Self::Backup(error) => is_damage(error),
        };
        is_damaged.then_some(Damage::Backup)
    }
}

impl PlanReader<'_> {
    /// Checks every byte of the backup, and of the segments after it.
    ///
    /// # Errors
    ///
    /// [`RestoreError`].
    pub fn verify(&self) -> Result<BackupInfo, RestoreError> {
        let info = self.open_backup()?.read_into(&mut StagedSnapshot::only_checking())?;
        Replay::new(self, info.applied, None).run()?;
        Ok(info)
    }

    /// Creates the data of a member of a new cluster, as [`restore`](crate::backup::restore) does.
    ///
    /// # Errors
    ///
    /// [`RestoreError`].
    pub fn restore(
        &self,
        config: &Config,
        options: RestoreOptions,
    ) -> Result<Restored, RestoreError> {
        check(config).map_err(BackupError::from)?;
        self.restore_as(config, config.described_cluster(), options.succession())
    }

    /// Returns where a restore ends to have the state at a time of day, which must follow the
    /// backup. That is the revision that the cluster has named for this time.
    ///
    /// # Errors
    ///
    /// [`RestoreError`].
    pub fn end_at(&self, time: SystemTime) -> Result<ReplayEnd, RestoreError> {
        let applied = self.open_backup()?.head().applied;
        let search = TimeSearch::new(time, &self.plan.backup);
        let (_, trace) = Replay::new(self, applied, None).searching(search).run()?;
        let search = trace.search.as_ref().expect("the replay has searched");
        search.end(&self.archive.catalog()?).ok_or_else(|| {
            let revision = search.saved_revision();
            RestoreError::NotReached { revision, time: search.saved_at(), obstacle: trace.obstacle }
        })
    }

    pub(crate) fn restore_as(
        &self,
        config: &Config,
        cluster: Cluster,
        succession: Succession,
    ) -> Result<Restored, RestoreError> {
        restore(self.open_backup()?, Some(self), config, (cluster, succession))
    }

    fn open_backup(&self) -> Result<BackupReader<impl Read>, RestoreError> {
        let name = &self.plan.backup;
        let reader = Cancellable { stream: self.archive.read(name)?, go_on: self.go_on };
        Ok(open_backup(reader, name)?)
    }
}

impl std::fmt::Debug for PlanReader<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("PlanReader").field(&self.plan).finish()
    }
}

/// Loads a backup as it is, replays the `log` after it, and makes that the data of a new cluster.
///
/// The sessions and the members must be those of the former cluster during the replay, or its
/// entries would have other effects.
fn restore(
    file: BackupReader<impl Read>,
    log: Option<&PlanReader<'_>>,
    config: &Config,
    (cluster, succession): (Cluster, Succession),
) -> Result<Restored, RestoreError> {
    let how = succession.how;
    let identity_at = |head: &Head| {
        let difference = difference(head, &succession);
        let identity = successor::identity(&config.name, cluster.clone(), &difference);
        identity.expect("a valid cluster has this member")
    };
    let mut head = *file.head();
    let preliminary = identity_at(&head);
    let member = preliminary.member_id;
    let mut data = OpenData::begin_restore(config, preliminary).map_err(BackupError::from)?;
    let mut staged = StagedSnapshot::begin(&data.engine).map_err(BackupError::Store)?;
    let size = file.read_into(&mut staged)?.size;
    let state = LoadedState::install(staged, &data, member, config)?;

    let (state, trace) = match log {
        Some(log) => Replay::new(log, head.applied, Some(state)).run()?,
        None => (Some(state), ReplayTrace::default()),
    };
    let state = state.expect("a replay returns its state");
    (head.revision, head.applied) = (state.revision(), state.store.applied());
    if let Some(last) = trace.last {
        (head.cluster_id, head.made_at) = (ClusterId::new(last.cluster), last.time);
    }
    if let Some(PlanReader { end: ReplayEnd::Revision(wanted), .. }) = log
        && head.revision < *wanted
    {
        let Head { revision, made_at: time, .. } = head;
        return Err(RestoreError::NotReached { revision, time, obstacle: trace.obstacle });
    }

    let identity = identity_at(&head);
    let successor = succession.new_cluster(&identity, head.revision);
    let record = SuccessionRecord::new(successor, how.generation);
    let inheritance = log.map(|log| Inheritance {
        cluster: identity.cluster_id.get(),
        generation: how.generation.number + 1,
        base: log.plan.backup,
        parts: trace.parts,
        succession: record.encode_to_vec().into(),
    });
    state.finish(record)?;
    let start = NewCluster::start(head.applied);
    successor::begin_log(&mut *data.log, data.data_id, start).map_err(BackupError::Log)?;
    let identity = identity.succeeding(Predecessor::Restored(head.cluster_id));
    data.folder.give_to(identity, data.data_id).map_err(BackupError::from)?;
    data.folder.seal(None).map_err(BackupError::from)?;
    Ok(Restored { info: head.info(size), obstacle: trace.obstacle, inheritance })
}

/// Creates the data of a new cluster that has no keys.
pub(crate) fn restore_empty(
    config: &Config,
    cluster: Cluster,
    succession: Succession,
) -> Result<(), RestoreError> {
    let store = Store::open(Arc::new(MemoryEngine::new(TABLES))).map_err(BackupError::Store)?;
    let mut file = Vec::new();
    write_stopped(&store.reader(), BackupInfo::UNKNOWN_CLUSTER, &mut file, Options::new())?;
    restore(BackupReader::begin(&file[..])?, None, config, (cluster, succession)).map(drop)
}

/// Reads the header of a backup, which must be that of the name.
pub(crate) fn open_backup<R: Read>(
    reader: R,
    name: &BackupName,
) -> Result<BackupReader<R>, BackupError> {
    let file = BackupReader::begin(reader)?;
    if !name.describes(file.head().cluster_id.get(), file.head().revision) {
        let detail = "it has the content of another backup".to_owned();
        return Err(BackupError::Damaged { offset: 0, block: 0, detail });
    }
    Ok(file)
}

/// Returns whether the store has delivered a backup, and its content is wrong.
pub(crate) fn is_damage(error: &BackupError) -> bool {
    match error {
        BackupError::NoBackup | BackupError::CutOff { .. } | BackupError::Damaged { .. } => true,
        BackupError::Read { cause, .. } => {
            matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
        }
        _ => false,
    }
}

/// A stream that fails once its work is no longer needed.
pub(crate) struct Cancellable<'a, S> {
    pub(crate) stream: S,
    pub(crate) go_on: &'a dyn Fn() -> io::Result<()>,
}

impl<S: Read> Read for Cancellable<'_, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (self.go_on)().and_then(|()| self.stream.read(buffer))
    }
}

impl<S: io::Write> io::Write for Cancellable<'_, S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.go_on)().and_then(|()| self.stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
