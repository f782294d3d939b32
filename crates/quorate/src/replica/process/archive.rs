//! Runs the tasks on an archive, each on a thread of its own, because the store may hang.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_archive::{ArchiveError, BackupName, ObjectContent, OpenArchive};
use quorate_mvcc::{StagedSnapshot, Store, TABLES};
use quorate_raft_node::driver::contain;
use quorate_runtime::threads;
use quorate_storage::memory::MemoryEngine;
use quorate_supervisor::internal::{ArchiveFault, ArchiveOutcome, ArchiveTask, Continuation};
use tracing::info;

use crate::config::Config;
use crate::config::cluster::Cluster;
use crate::ids::draw_number;
use crate::member::node::Node;
use crate::tools::backup::reading::BackupReader;
use crate::tools::backup::restoring::restore_as;
use crate::tools::backup::writing::{BackupView, write_stopped};
use crate::tools::backup::{BackupError, BackupInfo, Options, Restore, Source};

/// Dropping it cancels its task.
pub(super) struct ArchiveWorker {
    archive: Arc<OpenArchive>,
    running: Option<Arc<RunningTask>>,
    /// Whether one of its keys has opened a newest backup.
    has_key: Arc<AtomicBool>,
}

struct RunningTask {
    archive: Arc<OpenArchive>,
    is_cancelled: AtomicBool,
    outcome: Mutex<Option<ArchiveOutcome>>,
}

impl ArchiveWorker {
    pub(super) fn new(archive: OpenArchive) -> Self {
        Self { archive: Arc::new(archive), running: None, has_key: Arc::default() }
    }

    pub(super) fn begin(&mut self, task: ArchiveTask, config: &Config, node: Option<&Node>) {
        self.cancel();
        let archive = self.archive.clone();
        let own = self.running.insert(Arc::new(RunningTask {
            archive,
            is_cancelled: false.into(),
            outcome: None.into(),
        }));
        let running = own.clone();
        let has_key = self.has_key.clone();
        let config = config.clone();
        let source = node.map(Node::backup_source);
        let started = threads::spawn("quorate-archive", move || {
            let outcome = contain(|| {
                let result = running.carry_out(task, &config, source).map_err(ArchiveFault::from);
                let catalog = running.archive.catalog().map_err(|error| error.to_string());
                let newest = catalog.as_ref().ok().and_then(|catalog| catalog.backups.last());
                let key_fault = newest.and_then(|name| running.key_fault(name, &has_key));
                ArchiveOutcome { result, catalog, key_fault }
            });
            *running.outcome.lock() =
                Some(outcome.unwrap_or_else(|| failed("its thread has panicked")));
        });
        if let Err(error) = started {
            *own.outcome.lock() = Some(failed(&error.to_string()));
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.running.as_ref().is_some_and(|task| task.outcome.lock().is_none())
    }

    pub(super) fn cancel(&self) {
        if let Some(task) = &self.running {
            task.is_cancelled.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn take_outcome(&mut self) -> Option<ArchiveOutcome> {
        let outcome = self.running.as_ref()?.outcome.lock().take()?;
        self.running = None;
        Some(outcome)
    }
}

impl Drop for ArchiveWorker {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl RunningTask {
    fn carry_out(
        &self,
        task: ArchiveTask,
        config: &Config,
        source: Option<Source>,
    ) -> Result<(), TaskFault> {
        let named = |name: BackupName| {
            move |error: BackupError| {
                let TaskFault { cause, is_damage } = error.into();
                let state = if is_damage { " is damaged" } else { "" };
                TaskFault { cause: format!("{name}{state}: {cause}"), is_damage }
            }
        };
        match task {
            ArchiveTask::List => Ok(()),
            ArchiveTask::Claim(claim) => Ok(self.archive.claim(&claim)?),
            ArchiveTask::Backup { generation, is_final } => {
                self.back_up(source.expect("the member is open"), generation, is_final)
            }
            ArchiveTask::Verify(name) => verify(self.read(&name)?, &name).map_err(named(name)),
            ArchiveTask::Restore(Some(name), how) => open(self.read(&name)?, &name)
                .and_then(|file| restore(file, config, how))
                .map_err(named(name)),
            ArchiveTask::Restore(None, how) => {
                Ok(restore(BackupReader::begin(&empty_backup()?[..])?, config, how)?)
            }
        }
    }

    /// Reads the header of an encrypted backup, until that has once succeeded.
    fn key_fault(&self, name: &BackupName, has_key: &AtomicBool) -> Option<String> {
        if !name.is_encrypted || has_key.load(Ordering::Relaxed) {
            return None;
        }
        let error = self.archive.read(name).err();
        has_key.store(error.is_none(), Ordering::Relaxed);
        let wrong_key = error.filter(|error| matches!(error, ArchiveError::WrongKey { .. }));
        wrong_key.map(|error| error.to_string())
    }

    fn back_up(&self, source: Source, generation: u64, is_final: bool) -> Result<(), TaskFault> {
        let view = source.view()?;
        let name = BackupName {
            generation,
            is_final,
            revision: view.head.revision,
            time: view.head.made_at,
            cluster: view.head.cluster_id.get(),
            is_encrypted: false,
        };
        let name =
            self.archive.write(name, &mut BackupContent { task: self, name, source, view })?;
        info!(%name, "wrote a backup");
        Ok(self.archive.rotate(&name)?)
    }

    fn read(&self, name: &BackupName) -> Result<impl Read, ArchiveError> {
        Ok(TaskStream(self, self.archive.read(name)?))
    }

    fn go_on(&self) -> io::Result<()> {
        match self.is_cancelled.load(Ordering::Relaxed) {
            true => Err(io::Error::other("it is no longer needed")),
            false => Ok(()),
        }
    }
}

struct BackupContent<'a> {
    task: &'a RunningTask,
    name: BackupName,
    source: Source,
    view: BackupView,
}

impl ObjectContent for BackupContent<'_> {
    fn fill(&mut self, writer: &mut dyn Write) -> io::Result<()> {
        let written =
            self.source.write_view(&self.view, TaskStream(self.task, writer), Options::new());
        written.map(drop).map_err(io::Error::other)
    }

    fn check(&self, reader: &mut dyn Read) -> io::Result<()> {
        verify(TaskStream(self.task, reader), &self.name).map_err(|error| {
            let TaskFault { cause, is_damage } = error.into();
            io::Error::new(if is_damage { ErrorKind::InvalidData } else { ErrorKind::Other }, cause)
        })
    }
}

/// A stream that fails once its task is cancelled.
struct TaskStream<'a, S>(&'a RunningTask, S);

impl<S: Read> Read for TaskStream<'_, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.go_on().and_then(|()| self.1.read(buffer))
    }
}

impl<S: Write> Write for TaskStream<'_, S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.go_on().and_then(|()| self.1.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}

/// An [`ArchiveFault`] into which the errors of archives and of backups convert.
struct TaskFault {
    cause: String,
    is_damage: bool,
}

impl From<TaskFault> for ArchiveFault {
    fn from(TaskFault { cause, is_damage }: TaskFault) -> Self {
        Self { cause, is_damage }
    }
}

impl From<ArchiveError> for TaskFault {
    fn from(error: ArchiveError) -> Self {
        Self { cause: error.to_string(), is_damage: matches!(error, ArchiveError::Damaged { .. }) }
    }
}

impl From<BackupError> for TaskFault {
    fn from(error: BackupError) -> Self {
        let is_damage = match &error {
            BackupError::NoBackup | BackupError::CutOff { .. } | BackupError::Damaged { .. } => {
                true
            }
            BackupError::Read { cause, .. } => {
                matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
            }
            _ => false,
        };
        Self { cause: error.to_string(), is_damage }
    }
}

fn failed(cause: &str) -> ArchiveOutcome {
    let result = Err(ArchiveFault { cause: cause.to_owned(), is_damage: false });
    ArchiveOutcome { result, catalog: Err(cause.to_owned()), key_fault: None }
}

/// Reads the header, which must be that of the name.
fn open<R: Read>(reader: R, name: &BackupName) -> Result<BackupReader<R>, BackupError> {
    let file = BackupReader::begin(reader)?;
    if (file.head().cluster_id.get(), file.head().revision) != (name.cluster, name.revision) {
        let detail = "it has the content of another backup".to_owned();
        return Err(BackupError::Damaged { offset: 0, block: 0, detail });
    }
    Ok(file)
}

fn verify(reader: impl Read, name: &BackupName) -> Result<(), BackupError> {
    open(reader, name)?.read_into(&mut StagedSnapshot::only_checking()).map(drop)
}

fn restore(
    file: BackupReader<impl Read>,
    config: &Config,
    how: Continuation,
) -> Result<(), BackupError> {
    // A claim names its cluster, so two restores must never have one id.
    let cluster =
        Cluster::new(format!("{:016x}", draw_number())).member(&config.name, config.own_address());
    let options = Restore { bump_revision: how.revision_gap(file.head().revision) };
    restore_as(file, config, cluster, &options, how.generation).map(drop)
}

fn empty_backup() -> Result<Vec<u8>, BackupError> {
    let store = Store::open(Arc::new(MemoryEngine::new(TABLES))).map_err(BackupError::Store)?;
    let mut file = Vec::new();
    write_stopped(&store.reader(), BackupInfo::UNKNOWN_CLUSTER, &mut file, Options::new())?;
    Ok(file)
}
