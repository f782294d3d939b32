//! Chooses the engine of a data folder, and opens it.

use std::path::Path;
use std::sync::Arc;

use quorate_mvcc::{REPEATED_VALUES, TABLES};
use quorate_storage::StorageError;
#[cfg(feature = "rocksdb")]
use quorate_storage::buffer::{BufferOptions, BufferedEngine};
use quorate_storage::checkpoint::{CheckpointEngine, CheckpointMemory, CheckpointOptions};
#[cfg(feature = "rocksdb")]
use quorate_storage::rocks::{RocksEngine, RocksOptions, TableKinds};
use quorate_storage::space::Disk;
#[cfg(feature = "rocksdb")]
use quorate_types::ByteSize;
use quorate_types::DataId;

use crate::config::Config;
use crate::config::engine::Engine;
#[cfg(not(feature = "rocksdb"))]
use crate::error::ConfigError;
use crate::error::OpenError;

impl Engine {
    /// Returns the engine whose data the folder `state` contains; `None` if it contains none.
    pub(crate) fn of(state: &Path) -> Result<Option<Self>, OpenError> {
        Ok(match quorate_storage::checkpoint::has_checkpoints(state)? {
            Some(true) => Some(Self::Checkpoint),
            Some(false) => Some(Self::RocksDb),
            None => None,
        })
    }

    /// Returns the engine to open `state` with: as configured, or else the one that wrote it, or
    /// else the `former` one of a lost state, or else the default.
    pub(crate) fn choose(
        config: &Config,
        state: &Path,
        former: Option<Self>,
    ) -> Result<Self, OpenError> {
        let has_rocksdb = cfg!(feature = "rocksdb");
        let default = if has_rocksdb { former.unwrap_or(Self::RocksDb) } else { Self::Checkpoint };
        let found = Self::of(state)?;
        match (config.engine, found) {
            (Some(expected), Some(found)) if expected != found => {
                let found = found.name();
                let expected = expected.name();
                Err(StorageError::OtherEngine { path: state.into(), found, expected }.into())
            }
            (configured, found) => Ok(configured.or(found).unwrap_or(default)),
        }
    }

    /// Opens the engine in the folder `state`, which is created if it does not exist.
    pub(crate) fn open(
        self,
        config: &Config,
        state: &Path,
        data_id: DataId,
        disk: Option<Arc<dyn Disk>>,
    ) -> Result<Arc<dyn quorate_storage::Engine>, OpenError> {
        match self {
            Self::Checkpoint => {
                let options = CheckpointOptions { data_id: Some(data_id) };
                let memory = CheckpointMemory {
                    room: config.budget().for_state(),
                    repeats: Some(&REPEATED_VALUES),
                };
                Ok(Arc::new(
                    CheckpointEngine::open_within(state, TABLES, options, memory)?.on_disk(disk),
                ))
            }
            #[cfg(feature = "rocksdb")]
            Self::RocksDb => open_rocksdb(config, state, data_id, disk),
            #[cfg(not(feature = "rocksdb"))]
            Self::RocksDb => {
                let _ = config;
                Err(OpenError::Config(ConfigError {
                    field: "engine",
                    found: format!("rocksdb in {}", state.display()),
                    expected: WITHOUT_ROCKSDB.to_owned(),
                }))
            }
        }
    }
}

/// Opens RocksDB behind a write buffer. Its two layers share the configured size.
#[cfg(feature = "rocksdb")]
fn open_rocksdb(
    config: &Config,
    state: &Path,
    data_id: DataId,
    disk: Option<Arc<dyn Disk>>,
) -> Result<Arc<dyn quorate_storage::Engine>, OpenError> {
    let share = config.budget().for_rocksdb();
    let write_buffer_size = config.write_buffer_size.unwrap_or(share);
    let options = RocksOptions {
        block_cache_size: config.cache_size.unwrap_or(share),
        write_buffer_size,
        open_files_max: crate::data::descriptors::table_files_max(),
        data_id: Some(data_id),
        ..RocksOptions::default()
    };
    let cache = options.block_cache_size;
    let kinds = TableKinds {
        scattered: quorate_mvcc::SCATTERED_TABLES,
        appended: quorate_mvcc::APPENDED_TABLES,
    };
    let rocksdb = match config.is_shadow {
        true => RocksEngine::open_shadow(state, TABLES, options)?,
        false => RocksEngine::open_tuned(state, TABLES, kinds, options)?,
    };
    let rocksdb = Arc::new(rocksdb.on_disk(disk.clone()));
    let layer_size = ByteSize::new(write_buffer_size.bytes() / 2);
    let options = BufferOptions { layer_size, ..BufferOptions::default() };
    let buffered = BufferedEngine::new(rocksdb, TABLES, options)?.on_disk(disk);
    Ok(Arc::new(buffered.with_filter(quorate_mvcc::FILTERED_TABLES, cache)))
}

#[cfg(not(feature = "rocksdb"))]
const WITHOUT_ROCKSDB: &str = "checkpoint, because the feature `rocksdb` is disabled: use a build \
    with that feature; there a replica with the engine checkpoint converts its folder, and so does \
    `quorate convert-engine`";
