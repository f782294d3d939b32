//! Carries out the tasks on an archive, and the shipments beside them.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_archive::{ArchiveError, BackupName, Catalog, ObjectContent, OpenArchive, RestorePlan};
use quorate_mvcc::StagedSnapshot;
use quorate_supervisor::internal::{
    ArchiveFault, ArchiveOutcome, ArchiveTask, Continuation, Damage, Inheritance, Shipment,
    ShipmentResult,
};
use tracing::info;

use super::job::{GoOn, JobSlot};
use super::members::lone_cluster;
use super::shipment::ship;
use crate::config::Config;
use crate::ids::draw_number;
use crate::member::node::Node;
use crate::tools::archive::{
    Cancellable, PlanReader, ReplayEnd, RestoreError, is_damage, open_backup, restore_empty,
};
use crate::tools::backup::writing::BackupView;
use crate::tools::backup::{Options, Source};
use crate::tools::successor::Succession;

/// Dropping it cancels its work.
pub(super) struct ArchiveWorker {
    archive: Arc<OpenArchive>,
    task: JobSlot<ArchiveOutcome>,
    shipment: JobSlot<Result<ShipmentResult, String>>,
    /// Whether its keys have opened the newest data once.
    has_key: Arc<AtomicBool>,
}

/// A task on its thread.
struct RunningTask<'a> {
    archive: &'a OpenArchive,
    config: &'a Config,
    go_on: GoOn<'a>,
    /// The backup that it has written, and the last entry of that.
    backup: Option<(BackupName, u64)>,
    /// The way by which it has restored a cluster.
    restored: Option<Inheritance>,
}

impl ArchiveWorker {
    pub(super) fn new(archive: OpenArchive) -> Self {
        let archive = Arc::new(archive);
        Self { archive, task: JobSlot::new(), shipment: JobSlot::new(), has_key: Arc::default() }
    }

    /// Begins a task. The listing after it also reads the last head of `generation`.
    pub(super) fn begin(
        &mut self,
        task: ArchiveTask,
        generation: u64,
        config: &Config,
        node: Option<&Node>,
    ) {
        let archive = self.archive.clone();
        let has_key = self.has_key.clone();
        let config = config.clone();
        let source = node.map(Node::backup_source);
        self.task.begin("quorate-archive", move |go_on| {
            let mut running = RunningTask {
                archive: &archive,
                config: &config,
                go_on,
                backup: None,
                restored: None,
            };
            let result = running.carry_out(task, source);
            let catalog = archive.catalog_with(generation).map_err(|error| error.to_string());
            let key_fault = catalog.as_ref().ok().and_then(|it| key_fault(&archive, it, &has_key));
            let RunningTask { backup, restored, .. } = running;
            ArchiveOutcome { result, backup, restored, catalog, key_fault }
        });
    }

    pub(super) fn is_busy(&self) -> bool {
        self.task.is_busy()
    }

    pub(super) fn cancel(&self) {
        self.task.cancel();
    }

    pub(super) fn take_outcome(&mut self) -> Option<ArchiveOutcome> {
        Some(self.task.take()?.unwrap_or_else(|cause| {
            let result = Err(ArchiveFault { cause: cause.clone(), damage: None });
            ArchiveOutcome {
                result,
                backup: None,
                restored: None,
                catalog: Err(cause),
                key_fault: None,
            }
        }))
    }

    pub(super) fn begin_shipment(&mut self, shipment: Shipment, node: &Node) {
        let archive = self.archive.clone();
        let member = node.member().clone();
        self.shipment.begin("quorate-shipment", move |go_on| {
            ship(&shipment, &member, &archive, go_on).map_err(|error| error.to_string())
        });
    }

    pub(super) fn take_shipment_result(&mut self) -> Option<Result<ShipmentResult, String>> {
        Some(self.shipment.take()?.and_then(|result| result))
    }
}

impl RunningTask<'_> {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M502))]
    fn carry_out(&mut self, task: ArchiveTask, source: Option<Source>) -> Result<(), ArchiveFault> {
        let archive = self.archive;
        let result = match task {
            ArchiveTask::List => Ok(()),
            ArchiveTask::Probe => archive.probe(draw_number()).map_err(Into::into),
            ArchiveTask::Claim(claim) => archive.claim(&claim, draw_number()).map_err(Into::into),
            ArchiveTask::Seal(seal) => archive.append(seal, &[]).map(drop).map_err(Into::into),
            ArchiveTask::Backup { generation, .. } => {
                self.back_up(source.expect("the member is open"), generation)
            }
            ArchiveTask::Verify(plan) => {
                return self.read(plan, |reader| reader.verify().map(drop));
            }
            ArchiveTask::Restore(plan, how) => match (self.prepare_restore(how), plan) {
                (Err(cause), _) => return Err(ArchiveFault { cause, damage: None }),
                (Ok(()), None) => restore_empty(
                    self.config,
                    lone_cluster(self.config),
                    Succession::by_replica(how, self.config),
                ),
                (Ok(()), Some(plan)) => {
                    let succession = Succession::by_replica(how, self.config);
                    let cluster = lone_cluster(self.config);
                    let restored = self
                        .read(plan, |reader| reader.restore_as(self.config, cluster, succession))?;
                    self.restored = restored.inheritance;
                    Ok(())
                }
            },
        };
        result.map_err(|error| ArchiveFault { cause: error.to_string(), damage: None })
    }

    fn prepare_restore(&self, how: Continuation) -> Result<(), String> {
        let text = |error: ArchiveError| error.to_string();
        // A replica that could not claim must leave the start to one that can.
        self.archive.test_put(draw_number()).map_err(text)?;
        if !how.gives_up_writes() {
            return Ok(());
        }
        // The former cluster must report no revision as archived that the restore misses.
        self.archive.seal(how.generation.number).map_err(text)?;
        if how.is_outdated_by(&self.archive.catalog().map_err(text)?) {
            return Err("the former cluster has saved more until it was sealed".to_owned());
        }
        Ok(())
    }

    fn read<T>(
        &self,
        plan: RestorePlan,
        work: impl FnOnce(PlanReader<'_>) -> Result<T, RestoreError>,
    ) -> Result<T, ArchiveFault> {
        let end = ReplayEnd::Never;
        let reader = PlanReader { archive: self.archive, plan, end, go_on: self.go_on };
        let error = match work(reader) {
            Ok(result) => return Ok(result),
            Err(error) => error,
        };
        let damage = error.damage();
        let cause = match (&error, damage) {
            (RestoreError::Backup(_), Some(Damage::Backup)) => {
                format!("{} is damaged: {error}", plan.backup)
            }
            (RestoreError::Backup(_), _) => format!("{}: {error}", plan.backup),
            _ => error.to_string(),
        };
        Err(ArchiveFault { cause, damage })
    }

    fn back_up(&mut self, source: Source, generation: u64) -> Result<(), RestoreError> {
        let view = source.view()?;
        let index = view.head.applied.index.get();
        let name = BackupName {
            generation,
            is_final: false,
            revision: view.head.revision,
            time: view.head.made_at,
            cluster: if generation == 0 { view.origin } else { view.head.cluster_id.get() },
            is_encrypted: false,
        };
        let content = &mut BackupContent { go_on: self.go_on, name, source, view };
        let name = self.archive.write(name, content)?;
        info!(%name, "wrote a backup");
        self.backup = Some((name, index));
        Ok(self.archive.rotate(&name)?)
    }
}

/// Reads the start of the newest encrypted objects, until that has once succeeded.
fn key_fault(archive: &OpenArchive, catalog: &Catalog, has_key: &AtomicBool) -> Option<String> {
    let is_encrypted = catalog.is_encrypted() || catalog.backups.iter().any(|it| it.is_encrypted);
    if !is_encrypted || has_key.load(Ordering::Relaxed) {
        return None;
    }
    let error = archive.check_keys(catalog).err();
    has_key.store(error.is_none(), Ordering::Relaxed);
    let wrong_key = error.filter(|error| matches!(error, ArchiveError::WrongKey { .. }));
    wrong_key.map(|error| error.to_string())
}

struct BackupContent<'a> {
    go_on: GoOn<'a>,
    name: BackupName,
    source: Source,
    view: BackupView,
}

impl ObjectContent for BackupContent<'_> {
    fn fill(&mut self, writer: &mut dyn Write) -> io::Result<()> {
        let writer = Cancellable { stream: writer, go_on: self.go_on };
        let written = self.source.write_view(&self.view, writer, Options::new());
        written.map(drop).map_err(io::Error::other)
    }

    fn check(&self, reader: &mut dyn Read) -> io::Result<()> {
        let file = open_backup(Cancellable { stream: reader, go_on: self.go_on }, &self.name);
        let read = file.and_then(|file| file.read_into(&mut StagedSnapshot::only_checking()));
        read.map(drop).map_err(|error| {
            let kind = if is_damage(&error) { ErrorKind::InvalidData } else { ErrorKind::Other };
            io::Error::new(kind, error.to_string())
        })
    }
}
