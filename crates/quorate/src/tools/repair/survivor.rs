//! The data of a member that is not running.

use quorate_mvcc::Store;
use quorate_raft_node::{committed_entry, recover};
use quorate_storage::{EntryKind, LogEntry, LogStore};
use quorate_types::{ByteSize, LogIndex, LogPosition};

use super::RepairError;
#[cfg(feature = "durable")]
use super::shadow::FolderCopy;
use crate::config::Config;
#[cfg(feature = "durable")]
use crate::config::Data;
use crate::data::OpenData;

/// The data of one member, with log and state reconciled as when the member is opened.
pub(crate) struct Survivor {
    /// It is closed before the data are released.
    pub(crate) store: Store,
    pub(crate) data: OpenData,
    /// The last entry that is known to be committed, according to the member's disk. The only voter
    /// of a cluster has committed its whole log.
    pub(crate) commit: LogIndex,
    /// The position before the log, and the first entry of each term in it.
    pub(crate) terms: Vec<LogPosition>,
    /// The last entry.
    pub(crate) last: LogPosition,
    /// The copy that is open instead of the folder.
    #[cfg(feature = "durable")]
    shadow: Option<FolderCopy>,
}

impl Survivor {
    /// Opens the data without writing to their folder.
    pub(crate) fn look(config: &Config) -> Result<Self, RepairError> {
        #[cfg(feature = "durable")]
        if let Data::Folder(path) = &config.data {
            let shadow = FolderCopy::of(path)?;
            let config = Config {
                data: shadow.path().into(),
                #[cfg(feature = "durable")]
                is_shadow: true,
                ..config.clone()
            };
            let survivor = Self::open(&config).map_err(|error| shadow.about_original(error))?;
            return Ok(Self { shadow: Some(shadow), ..survivor });
        }
        Self::open(config)
    }

    /// Opens the folder itself, if this is a copy of it.
    pub(crate) fn into_original(self) -> Result<Self, RepairError> {
        #[cfg(feature = "durable")]
        if let Some(path) = self.shadow.as_ref().map(|shadow| shadow.original().to_owned()) {
            let position = |it: &Self| (it.data.identity.member_id, it.last);
            let seen = position(&self);
            drop(self);
            let original = Self::open(&Config::new(&path))?;
            if position(&original) != seen {
                // A member has used the folder between the two locks.
                let cause = quorate_storage::StorageError::Locked { path };
                return Err(RepairError::Open(cause.into()));
            }
            return Ok(original);
        }
        Ok(self)
    }

    /// Names the folder where an error names its copy.
    pub(crate) fn explain(&self, error: RepairError) -> RepairError {
        #[cfg(feature = "durable")]
        if let Some(shadow) = &self.shadow {
            return shadow.about_original(error);
        }
        error
    }

    /// Opens the data for writing.
    pub(crate) fn open(config: &Config) -> Result<Self, RepairError> {
        let mut data = OpenData::open_for_repair(config)?;
        let store = data.open_store()?.responding_only(data.identity.member_id);
        let applied = store.applied();
        let found = recover(&mut *data.log, applied, &store.membership(), &config.tuning())?;
        let membership = found.membership.unwrap_or_else(|| data.identity.membership());
        let is_alone = membership.voters().eq([data.identity.member_id]) && !membership.is_joint();
        let mut commit = found.log.hard_state.commit.max(applied.index);
        let start = data.log.state().start;
        let mut terms = vec![start];
        let mut last = start;
        let mut changed = false;
        for_each_run(&*data.log, start.index, |entries| {
            for LogEntry { position, kind, .. } in entries {
                if position.term != last.term {
                    terms.push(position);
                }
                last = position;
                changed |= kind == EntryKind::Membership && position.index > applied.index;
                if is_alone && !changed {
                    commit = commit.max(position.index);
                }
            }
            Ok(())
        })?;
        Ok(Self {
            data,
            store,
            commit,
            terms,
            last,
            #[cfg(feature = "durable")]
            shadow: None,
        })
    }

    /// Applies the log up to `last`, included, committed or not.
    pub(crate) fn apply_through(&mut self, last: LogIndex) -> Result<(), RepairError> {
        let Self { data, store, .. } = self;
        let applied = for_each_run(&*data.log, store.applied().index, |entries| {
            let entries = entries.into_iter().filter(|entry| entry.position.index <= last);
            let entries = entries.map(committed_entry).collect::<Result<Vec<_>, _>>();
            let entries = entries.map_err(|detail| RepairError::DamagedEntry { detail })?;
            // The responses are not needed.
            store.apply_entries(&entries, &mut Vec::new())?;
            Ok(())
        });
        applied.map_err(|error| self.explain(error))
    }
}

/// Reads the log after an index, in runs of several entries.
pub(super) fn for_each_run(
    log: &dyn LogStore,
    after: LogIndex,
    mut take: impl FnMut(Vec<LogEntry>) -> Result<(), RepairError>,
) -> Result<(), RepairError> {
    let reader = log.reader();
    let end = log.state().last.next();
    let mut next = after.next();
    while next < end {
        let entries = reader.entries(next, end, RUN_SIZE.bytes())?;
        next = entries.last().map_or(end, |entry| entry.position.index.next());
        take(entries)?;
    }
    Ok(())
}

/// The size that a member applies at once.
const RUN_SIZE: ByteSize = ByteSize::mib(4);
