//! Moves the state of a stopped member to another engine.
//!
//! 1. The rows of `state` are copied into `state-new`, a few at a time.
//! 2. The folder is sealed. Until the seal is removed, both states are complete and equal.
//! 3. `state` becomes `state-old`, and `state-new` becomes `state`.
//! 4. The seal is removed, and then `state-old`.
//!
//! So after a crash only `state` counts, unless the folder is sealed. Then either state will do.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_mvcc::{StoreError, TABLES, check_format_in_row};
use quorate_storage::checkpoint::CheckpointFile;
use quorate_storage::files::{remove_folder, sync_folder};
use quorate_storage::{KeyRange, Restore, StorageError, Table, View};
use quorate_types::DataId;

use crate::config::Config;
use crate::config::engine::Engine;
use crate::config::seal::Seal;
use crate::data::HeldData;
use crate::data::folder::{UNFINISHED, hold_for_conversion, remove, write_seal};
use crate::error::OpenError;
use crate::member::maintenance::scrubber;

use super::RepairError;

/// Converts the state of a stopped member to another engine. The log, the identity of the member
/// and its place in the cluster stay the same. Nothing happens if the folder has that engine. A
/// [`Replica`](crate::Replica) does this itself; see [`Config::engine`].
///
/// The folder needs room for both copies, and neither is loaded into memory. If the conversion is
/// interrupted, the member cannot be opened or can be opened with one of the engines; call the
/// function again to complete it.
///
/// ```
/// use quorate::{Config, Node, repair, settings::Engine};
/// let folder = tempfile::tempdir()?;
/// let node = Node::open(Config::new(folder.path()).engine(Engine::Checkpoint))?;
/// node.put("k", "v").wait()?;
/// node.close().wait()?;
/// repair::convert_engine(folder.path(), Engine::Checkpoint)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// [`RepairError::Open`] if the folder has no data, is in use, or the engine is not part of this
/// build; [`RepairError::Store`] if the state cannot be read or written, or has a newer format.
pub fn convert_engine(folder: impl AsRef<Path>, engine: Engine) -> Result<(), RepairError> {
    let config = Config::new(folder.as_ref());
    let folder = ConvertedFolder::hold(&config, Some(engine))?;
    match folder.open_other_than(engine)? {
        Some(state) => folder.convert(state, engine, &|| false),
        None => Ok(()),
    }
}

/// The locked folder of a stopped member, with exactly one state or none.
pub(crate) struct ConvertedFolder<'a> {
    /// It has the sizes of the caches.
    config: &'a Config,
    path: PathBuf,
    data_id: DataId,
    _lock: HeldData,
}

/// A state that is open for reading.
pub(crate) enum SourceState {
    Checkpoint(CheckpointFile),
    RocksDb { view: Arc<dyn View>, _engine: Arc<dyn quorate_storage::Engine> },
}

type Rows<'a> = Box<dyn Iterator<Item = Result<(Table, Bytes, Bytes), StorageError>> + 'a>;

impl<'a> ConvertedFolder<'a> {
    /// Returns whether a conversion of the folder may have been interrupted. Locks nothing.
    pub(crate) fn has_remains(path: &Path) -> bool {
        [UNFINISHED, NEW_STATE, OLD_STATE].iter().any(|name| path.join(name).exists())
    }

    /// Locks the folder of `config`, and ends a conversion that was interrupted. Of two complete
    /// states it keeps the one of the `preferred` engine, and else the new one.
    pub(crate) fn hold(config: &'a Config, preferred: Option<Engine>) -> Result<Self, OpenError> {
        let (path, data_id, seal, _lock) = hold_for_conversion(&config.data.path())?;
        let folder = Self { config, path, data_id, _lock };
        if seal == Some(Seal::Conversion) {
            if preferred.is_some() && preferred == folder.former_engine()? {
                folder.keep_former_state()?;
            } else {
                folder.keep_new_state()?;
            }
        }
        folder.remove_other_states()?;
        Ok(folder)
    }

    /// Opens the state, if there is one of another engine than `engine`.
    pub(crate) fn open_other_than(&self, engine: Engine) -> Result<Option<SourceState>, OpenError> {
        let state = self.path.join(STATE);
        Ok(match Engine::of(&state)?.filter(|found| *found != engine) {
            None => None,
            Some(Engine::Checkpoint) => {
                Some(SourceState::Checkpoint(CheckpointFile::find(&state, self.data_id)?))
            }
            Some(Engine::RocksDb) => {
                let engine = Engine::RocksDb.open(self.config, &state, self.data_id, None)?;
                Some(SourceState::RocksDb { view: engine.view()?, _engine: engine })
            }
        })
    }

    /// Replaces the state by a copy for `engine`, unless it is cancelled before that is complete.
    pub(crate) fn convert(
        &self,
        source: SourceState,
        engine: Engine,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), RepairError> {
        let copied = self.write_new_state(&source, engine, is_cancelled);
        drop(source);
        if !matches!(copied, Ok(true)) {
            // An incomplete copy must not keep the disk full.
            self.remove_other_states().map_err(OpenError::from)?;
            return copied.map(drop);
        }
        Ok(self.replace_state().map_err(OpenError::from)?)
    }

    /// Returns whether the new state is complete and durable.
    fn write_new_state(
        &self,
        source: &SourceState,
        engine: Engine,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<bool, RepairError> {
        let new = self.path.join(NEW_STATE);
        Ok(match engine {
            Engine::Checkpoint => {
                let target =
                    CheckpointFile::create(&new, self.data_id).map_err(StoreError::from)?;
                copy(source, target, is_cancelled)?
            }
            Engine::RocksDb => {
                let target = engine.open(self.config, &new, self.data_id, None)?;
                copy(source, target.restore().map_err(StoreError::from)?, is_cancelled)?
            }
        })
    }

    fn replace_state(&self) -> Result<(), StorageError> {
        // The note has a position in the files of the former engine.
        remove(&self.path, scrubber::NOTE)?;
        write_seal(&self.path, Some(Seal::Conversion))?;
        self.keep_new_state()?;
        self.remove_other_states()
    }

    /// Returns the engine of the state from before the conversion, in a sealed folder.
    fn former_engine(&self) -> Result<Option<Engine>, OpenError> {
        let is_unmoved = self.has(STATE) && self.has(NEW_STATE);
        Engine::of(&self.path.join(if is_unmoved { STATE } else { OLD_STATE }))
    }

    /// Takes the remaining steps in a sealed folder, up to the removal of the seal.
    fn keep_new_state(&self) -> Result<(), StorageError> {
        if self.has(NEW_STATE) {
            if self.has(STATE) {
                remove_folder(&self.path.join(OLD_STATE))?;
                self.rename(STATE, OLD_STATE)?;
            }
            self.rename(NEW_STATE, STATE)?;
        }
        write_seal(&self.path, None)
    }

    /// Takes those steps back. A crash meanwhile leaves the folder as after one of them.
    fn keep_former_state(&self) -> Result<(), StorageError> {
        if !self.has(NEW_STATE) {
            self.rename(STATE, NEW_STATE)?;
        }
        if !self.has(STATE) {
            self.rename(OLD_STATE, STATE)?;
        }
        write_seal(&self.path, None)
    }

    fn remove_other_states(&self) -> Result<(), StorageError> {
        remove_folder(&self.path.join(NEW_STATE))?;
        remove_folder(&self.path.join(OLD_STATE))
    }

    fn has(&self, name: &str) -> bool {
        self.path.join(name).exists()
    }

    /// Renames a state durably.
    fn rename(&self, from: &str, to: &str) -> Result<(), StorageError> {
        let from = self.path.join(from);
        let renamed = fs::rename(&from, self.path.join(to));
        renamed.map_err(|error| StorageError::io("rename", &from, error))?;
        sync_folder(&self.path)
    }
}

impl SourceState {
    /// Returns all rows, table by table.
    pub(crate) fn rows(&self) -> Result<Rows<'_>, StorageError> {
        Ok(match self {
            Self::Checkpoint(file) => Box::new(file.rows(TABLES)?),
            Self::RocksDb { view, .. } => Box::new(TABLES.iter().flat_map(|&table| {
                let rows = view.bulk_scan(table, &KeyRange::all());
                rows.map(move |row| row.map(|(key, value)| (table, key, value)))
            })),
        })
    }
}

/// Returns whether it has copied all rows and committed them.
fn copy(
    source: &SourceState,
    mut target: Box<dyn Restore>,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<bool, StoreError> {
    for row in source.rows()? {
        if is_cancelled() {
            return Ok(false);
        }
        let (table, key, value) = row?;
        // A later release may have further tables, which the copy would lack.
        check_format_in_row(table, &key, &value)?;
        target.put(table, &key, &value)?;
    }
    target.commit()?;
    Ok(true)
}

const STATE: &str = "state";
const NEW_STATE: &str = "state-new";
const OLD_STATE: &str = "state-old";

#[cfg(all(test, feature = "rocksdb"))]
mod tests {
    use super::*;
    use crate::Node;

    #[test]
    fn a_cancelled_conversion_leaves_the_former_state_alone() {
        let root = tempfile::tempdir().unwrap();
        let config = Config::new(root.path()).engine(Engine::Checkpoint);
        let node = Node::open(config.clone()).unwrap();
        node.put("k", "v").wait().unwrap();
        node.close().wait().unwrap();
        let folder = ConvertedFolder::hold(&config, None).unwrap();
        let state = folder.open_other_than(Engine::RocksDb).unwrap().unwrap();
        folder.convert(state, Engine::RocksDb, &|| true).unwrap();
        drop(folder);
        assert!(!ConvertedFolder::has_remains(root.path()));
        assert!(Node::open(config).unwrap().get("k").wait().unwrap().is_some());
    }
}
