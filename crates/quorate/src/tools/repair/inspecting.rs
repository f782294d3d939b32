//! Access to the state and log of a member that is not running, for the program `quorate`.

use std::io::{Read, Write};
use std::sync::Arc;

use quorate_mvcc::{Reader, StagedSnapshot, Store};
use quorate_storage::{LogEntry, LogState, View};
use quorate_types::{ClusterId, LogIndex, MemberId};

use super::RepairError;
use super::survivor::Survivor;
use crate::config::Config;
use crate::data::OpenData;
use crate::tools::backup::reading::BackupReader;
use crate::tools::backup::writing::write_stopped;
use crate::tools::backup::{BackupError, BackupInfo, Options};
use crate::tools::migration::Import;
use crate::tools::successor;

/// The content of a data folder, a backup or a file of etcd.
pub struct Inspection {
    content: Content,
    cluster_id: ClusterId,
}

enum Content {
    Member(Survivor),
    Unpacked { store: Store, data: OpenData },
}

impl Inspection {
    /// Opens a copy of the data of a member, and applies what it knows to be committed.
    ///
    /// # Errors
    ///
    /// As [`backup::save`](crate::backup::save).
    pub fn of_member(config: &Config) -> Result<Self, RepairError> {
        let mut survivor = Survivor::look(config)?;
        survivor.apply_through(survivor.commit)?;
        let cluster_id = survivor.data.identity.cluster_id;
        Ok(Self { content: Content::Member(survivor), cluster_id })
    }

    /// Unpacks a backup in Quorate's format unchanged. No member can open the data of `scratch`.
    ///
    /// # Errors
    ///
    /// As [`backup::restore`](crate::backup::restore).
    pub fn of_backup(
        reader: impl Read,
        scratch: &Config,
    ) -> Result<(Self, BackupInfo), BackupError> {
        scratch.validate().map_err(crate::OpenError::from)?;
        let file = BackupReader::begin(reader)?;
        let identity = successor::identity(&scratch.name, scratch.described_cluster(), "inspected");
        let identity = identity.expect("a valid cluster has this member");
        let data = OpenData::begin_restore(scratch, identity)?;
        let mut staged = StagedSnapshot::begin(&data.engine).map_err(BackupError::Store)?;
        let info = file.read_into(&mut staged)?;
        let mut store = data.open_store()?;
        store.install(staged).map_err(BackupError::Store)?;
        Ok((Self { content: Content::Unpacked { store, data }, cluster_id: info.cluster_id }, info))
    }

    /// Opens what an import has copied, instead of finishing it.
    ///
    /// # Errors
    ///
    /// [`BackupError::Open`].
    pub fn of_import(import: Import) -> Result<Self, BackupError> {
        let cluster_id = import.source();
        let content = Content::Unpacked { store: import.data.open_store()?, data: import.data };
        Ok(Self { content, cluster_id })
    }

    /// Returns the cluster that the content comes from.
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// Returns the name and id of the member that the data belong to.
    pub fn member(&self) -> (&str, MemberId) {
        (&self.data().identity.name, self.data().identity.member_id)
    }

    /// Returns a reader of the state.
    pub fn reader(&self) -> Reader {
        self.store().reader()
    }

    /// Returns a view of the tables.
    ///
    /// # Errors
    ///
    /// [`RepairError::Store`].
    pub fn view(&self) -> Result<Arc<dyn View>, RepairError> {
        self.store().engine().view().map_err(|cause| RepairError::Store(cause.into()))
    }

    /// Returns the bounds of the log.
    pub fn log_state(&self) -> LogState {
        self.data().log.state()
    }

    /// Returns about a megabyte of log entries from `first` on; none beyond the end of the log.
    ///
    /// # Errors
    ///
    /// [`RepairError::Log`], also if the entry was purged.
    pub fn log_entries(&self, first: LogIndex) -> Result<Vec<LogEntry>, RepairError> {
        let end = self.log_state().last.next();
        if first >= end {
            return Ok(Vec::new());
        }
        Ok(self.data().log.reader().entries(first, end, 1 << 20)?)
    }

    /// Writes a backup of the state.
    ///
    /// # Errors
    ///
    /// [`BackupError::Write`], [`BackupError::Store`].
    pub fn save(
        &self,
        writer: impl Write,
        options: Options<'_>,
    ) -> Result<BackupInfo, BackupError> {
        write_stopped(&self.reader(), self.cluster_id, writer, options)
    }

    fn store(&self) -> &Store {
        let (Content::Member(Survivor { store, .. }) | Content::Unpacked { store, .. }) =
            &self.content;
        store
    }

    fn data(&self) -> &OpenData {
        let (Content::Member(Survivor { data, .. }) | Content::Unpacked { data, .. }) =
            &self.content;
        data
    }
}

impl std::fmt::Debug for Inspection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Inspection({})", self.cluster_id)
    }
}
