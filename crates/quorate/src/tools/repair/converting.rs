//! Moves the state of a stopped member to another engine.

use std::fs;
use std::path::Path;

use quorate_mvcc::TABLES;
use quorate_storage::files::{remove_folder, sync_folder};
use quorate_storage::{Direction, KeyRange, StorageError};

use crate::config::Config;
use crate::config::engine::Engine;
use crate::config::seal::Seal;
use crate::data::folder::{hold_for_conversion, write_seal};
use crate::error::OpenError;

use super::RepairError;

/// Converts the state of a stopped member to another engine. The log, the identity of the member
/// and its place in the cluster stay the same. Nothing happens if the folder has that engine.
///
/// The folder needs room for both copies. If the conversion is interrupted, the member cannot be
/// opened or can be opened with its old engine; call the function again to complete it.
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
/// build; [`RepairError::Store`] if the state cannot be read or written.
pub fn convert_engine(folder: impl AsRef<Path>, engine: Engine) -> Result<(), RepairError> {
    let (folder, data_id, seal, _lock) = hold_for_conversion(folder.as_ref())?;
    if seal == Some(Seal::Conversion) {
        replace_state(&folder)?;
    }
    let state = folder.join(STATE);
    let new = folder.join(NEW_STATE);
    remove_folder(&new).map_err(OpenError::from)?;
    let Some(found) = Engine::of(&state)?.filter(|found| *found != engine) else {
        return Ok(());
    };
    let config = Config::new(&folder);
    let source = found.open(&config, &state, data_id, None)?;
    let target = engine.open(&config, &new, data_id, None)?;
    copy(&*source, &*target).map_err(|cause| RepairError::Store(cause.into()))?;
    drop((source, target));
    write_seal(&folder, Some(Seal::Conversion)).map_err(OpenError::from)?;
    replace_state(&folder)
}

fn copy(
    source: &dyn quorate_storage::Engine,
    target: &dyn quorate_storage::Engine,
) -> Result<(), StorageError> {
    let view = source.view()?;
    let mut restore = target.restore()?;
    for table in TABLES {
        for row in view.scan(*table, &KeyRange::all(), Direction::Forward) {
            let (key, value) = row?;
            restore.put(*table, &key, &value)?;
        }
    }
    restore.commit()
}

/// Puts the new state, which is complete, in the place of the old one. Each step can be repeated,
/// so that an interrupted conversion continues here.
fn replace_state(folder: &Path) -> Result<(), RepairError> {
    let [state, new, old] = [STATE, NEW_STATE, OLD_STATE].map(|name| folder.join(name));
    let replace = || {
        let rename = |from: &Path, to: &Path| {
            fs::rename(from, to).map_err(|error| StorageError::io("rename", from, error))
        };
        if new.exists() {
            if state.exists() {
                remove_folder(&old)?;
                rename(&state, &old)?;
            }
            rename(&new, &state)?;
        }
        sync_folder(folder)?;
        write_seal(folder, None)?;
        remove_folder(&old)
    };
    Ok(replace().map_err(OpenError::from)?)
}

const STATE: &str = "state";
const NEW_STATE: &str = "state-new";
const OLD_STATE: &str = "state-old";
