//! A member's data folder, or its equivalent in memory.

pub(crate) mod contact;
pub mod descriptors;
#[cfg(feature = "discovery-no-provider")]
mod discover;
#[cfg(feature = "durable")]
mod engine;
mod first_start;
#[cfg(feature = "durable")]
pub(crate) mod folder;
pub(crate) mod given_addresses;
#[cfg(feature = "durable")]
pub(crate) mod identity_file;
pub(crate) mod join;
pub(crate) mod last_backup;
pub(crate) mod lost_state;
#[cfg(feature = "durable")]
pub(crate) mod notes;
#[cfg(feature = "durable")]
mod ownership;
#[cfg(feature = "durable")]
mod peers_file;
pub(crate) mod repairs;

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_mvcc::{Store, StoreError};
use quorate_storage::{Engine, LogStore, Repair, StorageError};
use quorate_types::{ByteSize, DataId};

use crate::config::identity::Identity;
use crate::config::memory::MemoryData;
use crate::config::seal::{Seal, check_seal, check_seal_for_repair};
use crate::config::{Config, Data};
use crate::error::OpenError;

/// The opened stores of a member, and its identity.
pub(crate) struct OpenData {
    pub(crate) identity: Identity,
    pub(crate) data_id: DataId,
    pub(crate) engine: Arc<dyn Engine>,
    /// `None` for data in memory.
    pub(crate) engine_kind: Option<crate::config::engine::Engine>,
    pub(crate) log: Box<dyn LogStore>,
    pub(crate) folder: HeldData,
    /// `None` for data in memory.
    pub(crate) disk: Option<Arc<dyn quorate_storage::space::Disk>>,
    /// The space quota of a member that is configured without one.
    pub(crate) quota_default: Option<ByteSize>,
    /// The repairs of the opening, which are logged.
    pub(crate) repairs: Vec<Repair>,
}

/// The location of the data, locked against other members until it is dropped.
#[derive(Debug)]
pub(crate) enum HeldData {
    /// A locked folder. Closing the file releases the lock.
    #[cfg_attr(not(feature = "durable"), expect(dead_code, reason = "no stores for folders"))]
    Folder {
        path: PathBuf,
        #[cfg(feature = "durable")]
        _handover: Option<ownership::OwnerGuard>,
        _lock: File,
    },
    /// Memory that is in use.
    Memory(MemoryData),
}

impl HeldData {
    /// Returns the path of the folder, or a placeholder for memory.
    pub(crate) fn path(&self) -> PathBuf {
        match self {
            Self::Folder { path, .. } => path.clone(),
            Self::Memory(_) => memory_path(),
        }
    }

    /// Discovers the other members of the cluster to bootstrap, if discovery is configured.
    #[cfg(not(feature = "discovery-no-provider"))]
    pub(crate) fn discover(&self, _config: &Config) -> Result<Option<Identity>, OpenError> {
        Ok(None)
    }

    /// Returns the address of the member that was configured at the previous opening, if it was
    /// recorded.
    pub(crate) fn advertised(&self) -> Option<String> {
        match self {
            Self::Folder { .. } => self.note(ADVERTISED),
            Self::Memory(data) => data.advertised.lock().clone(),
        }
    }

    /// Records the configured address durably.
    pub(crate) fn note_advertised(&self, address: &str) -> Result<(), StorageError> {
        if let Self::Memory(data) = self {
            *data.advertised.lock() = Some(address.to_owned());
        }
        self.set_note(ADVERTISED, address)
    }

    /// Returns the text of a note in the folder, if there is an intact one.
    #[cfg_attr(not(feature = "durable"), expect(unused_variables, reason = "no folders"))]
    pub(crate) fn note(&self, name: &str) -> Option<String> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } => notes::load(path, name),
            _ => None,
        }
    }

    /// Writes a note durably. Memory keeps none.
    #[cfg_attr(not(feature = "durable"), expect(unused_variables, reason = "no folders"))]
    pub(crate) fn set_note(&self, name: &str, text: &str) -> Result<(), StorageError> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } => notes::store(path, name, text),
            _ => Ok(()),
        }
    }

    /// Writes the file with the identity again if it is damaged.
    #[cfg_attr(not(feature = "durable"), expect(unused_variables, reason = "no folders"))]
    pub(crate) fn scrub_identity(
        &self,
        identity: &Identity,
        data_id: DataId,
    ) -> Result<Option<Repair>, OpenError> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } => {
                let identity = identity.clone();
                identity_file::IdentityFile { identity, data_id: Some(data_id) }.scrub(path)
            }
            _ => Ok(None),
        }
    }

    /// Durably records the reason why no member may open the data, or removes it.
    pub(crate) fn seal(&self, seal: Option<Seal>) -> Result<(), OpenError> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } => crate::data::folder::write_seal(path, seal)?,
            #[cfg(not(feature = "durable"))]
            Self::Folder { .. } => {}
            Self::Memory(data) => *data.seal.lock() = seal,
        }
        Ok(())
    }

    /// Durably assigns the data to another member.
    pub(crate) fn give_to(&self, identity: Identity, data_id: DataId) -> Result<(), OpenError> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } => {
                let data_id = Some(data_id);
                crate::data::identity_file::IdentityFile { identity, data_id }.store(path)?;
            }
            #[cfg(not(feature = "durable"))]
            Self::Folder { .. } => {}
            Self::Memory(data) => {
                debug_assert_eq!(data.data_id, data_id, "data keeps its id");
                *data.identity.lock() = Some(identity);
            }
        }
        Ok(())
    }
}

impl Drop for HeldData {
    fn drop(&mut self) {
        if let Self::Memory(data) = self {
            data.in_use.store(false, Ordering::Release);
        }
    }
}

impl OpenData {
    /// Opens the data of a member, or creates them.
    pub(crate) fn open(config: &Config) -> Result<Self, OpenError> {
        match &config.data {
            #[cfg(feature = "durable")]
            Data::Folder(path) => crate::data::folder::open(config, path),
            #[cfg(not(feature = "durable"))]
            Data::Folder(path) => Err(no_folders(path)),
            Data::Memory(data) => {
                let folder = hold(data)?;
                check_seal(*data.seal.lock(), &folder.path())?;
                let known = data.identity.lock().clone();
                let identity = known.map_or_else(|| config.new_identity(&folder), Ok)?;
                config.check_identity(&identity, &memory_path())?;
                *data.identity.lock() = Some(identity.clone());
                Ok(open_memory(data, folder, identity))
            }
        }
    }

    /// Opens the state machine.
    pub(crate) fn open_store(&self) -> Result<Store, OpenError> {
        Store::open(self.engine.clone()).map_err(|error| match error {
            StoreError::NewerFormat { found, supported } => {
                OpenError::NewerFormat { path: self.folder.path(), found, supported }
            }
            StoreError::Storage(cause) => OpenError::Storage(cause),
            other => OpenError::Store(other),
        })
    }

    /// Returns the member to which the data belong, and the reason why no member may open them.
    /// Opens nothing.
    pub(crate) fn owner(data: &Data) -> Result<(Identity, Option<Seal>), OpenError> {
        match data {
            #[cfg(feature = "durable")]
            Data::Folder(path) => crate::data::folder::owner(path),
            #[cfg(not(feature = "durable"))]
            Data::Folder(path) => Err(no_folders(path)),
            Data::Memory(data) => {
                let identity = data.identity.lock().clone();
                let identity = identity.ok_or_else(|| OpenError::NoData { path: memory_path() })?;
                Ok((identity, *data.seal.lock()))
            }
        }
    }

    /// Opens the data for repair, whatever member they belong to. They must exist.
    pub(crate) fn open_for_repair(config: &Config) -> Result<Self, OpenError> {
        match &config.data {
            #[cfg(feature = "durable")]
            Data::Folder(path) => crate::data::folder::open_for_repair(config, path),
            #[cfg(not(feature = "durable"))]
            Data::Folder(path) => Err(no_folders(path)),
            Data::Memory(data) => {
                let folder = hold(data)?;
                let seal = *data.seal.lock();
                check_seal_for_repair(seal, &folder.path())?;
                let identity = data.identity.lock().clone();
                let identity = identity.ok_or_else(|| OpenError::NoData { path: folder.path() })?;
                Ok(open_memory(data, folder, identity))
            }
        }
    }

    /// Creates data for a member, to be filled from a backup. The data cannot be opened until
    /// [`HeldData::seal`] has removed the mark.
    pub(crate) fn begin_restore(config: &Config, identity: Identity) -> Result<Self, OpenError> {
        match &config.data {
            #[cfg(feature = "durable")]
            Data::Folder(path) => crate::data::folder::begin_restore(config, path, identity),
            #[cfg(not(feature = "durable"))]
            Data::Folder(path) => Err(no_folders(path)),
            Data::Memory(data) => {
                let folder = hold(data)?;
                let is_begun = *data.seal.lock() == Some(Seal::Restore);
                if data.identity.lock().is_some() && !is_begun {
                    return Err(OpenError::DataExists { path: folder.path() });
                }
                folder.seal(Some(Seal::Restore))?;
                folder.give_to(identity.clone(), data.data_id)?;
                Ok(open_memory(data, folder, identity))
            }
        }
    }

    /// Opens the data of an interrupted restore; `None` if there are no data.
    pub(crate) fn resume_restore(config: &Config) -> Result<Option<Self>, OpenError> {
        match &config.data {
            #[cfg(feature = "durable")]
            Data::Folder(path) => crate::data::folder::resume_restore(config, path),
            #[cfg(not(feature = "durable"))]
            Data::Folder(path) => Err(no_folders(path)),
            Data::Memory(data) => {
                let folder = hold(data)?;
                let Some(identity) = data.identity.lock().clone() else { return Ok(None) };
                if *data.seal.lock() != Some(Seal::Restore) {
                    return Err(OpenError::DataExists { path: folder.path() });
                }
                Ok(Some(open_memory(data, folder, identity)))
            }
        }
    }
}

impl Data {
    /// Returns the path of the folder, or a placeholder for memory.
    pub(crate) fn path(&self) -> PathBuf {
        match self {
            Self::Folder(path) => path.clone(),
            Self::Memory(_) => memory_path(),
        }
    }
}

#[cfg(not(feature = "durable"))]
pub(crate) fn no_folders(path: &std::path::Path) -> OpenError {
    OpenError::Config(crate::error::ConfigError {
        field: "data",
        found: format!("folder {}", path.display()),
        expected: "data in memory, because the feature `durable` is disabled".to_owned(),
    })
}

/// Locks the data against other members.
fn hold(data: &MemoryData) -> Result<HeldData, OpenError> {
    if data.in_use.swap(true, Ordering::AcqRel) {
        return Err(StorageError::Locked { path: memory_path() }.into());
    }
    Ok(HeldData::Memory(data.clone()))
}

fn open_memory(data: &MemoryData, folder: HeldData, identity: Identity) -> OpenData {
    data.engine.reopen();
    data.log.reopen();
    let engine = Arc::new(data.engine.clone());
    let log = Box::new(data.log.clone());
    let data_id = data.data_id;
    let repairs = Vec::new();
    OpenData {
        identity,
        data_id,
        engine,
        engine_kind: None,
        log,
        folder,
        disk: None,
        quota_default: crate::settings::Engine::Checkpoint
            .default_quota()
            .filter(|_| data.is_in_service),
        repairs,
    }
}

fn memory_path() -> PathBuf {
    PathBuf::from("(memory)")
}

/// The note with the address that was configured at the last opening.
const ADVERTISED: &str = "ADVERTISED";
