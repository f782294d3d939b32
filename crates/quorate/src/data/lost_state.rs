//! Opens a member whose state is damaged or missing. Its log and its vote are intact, so it can get
//! a new state from its peers.

use std::path::Path;

use quorate_mvcc::{Store, StoreError};
use quorate_storage::{Remedy, Repair, StorageError};
use quorate_transport::PeerAddress;
use tracing::error;

#[cfg(feature = "durable")]
use super::peers_file::PeersFile;
#[cfg(feature = "durable")]
use crate::config::Data;
#[cfg(feature = "durable")]
use crate::config::engine::Engine;
use crate::config::{Config, Network};
use crate::data::repairs::damaged_file;
use crate::data::{HeldData, OpenData, last_backup};
use crate::error::OpenError;

impl OpenData {
    /// Opens the data of a member and its state machine. If the state is lost and the member has
    /// peers, the store waits for a snapshot from one of them.
    pub(crate) fn open_with_store(config: &Config) -> Result<(Self, Store), OpenError> {
        let is_missing = is_state_missing(config);
        let ((mut data, store), damage) = match Self::open_both(config) {
            Ok(opened) => (opened, None),
            Err(error) => {
                let damage = damage_of_state(&error, config);
                let aside = damage.as_ref().map_or(Ok(None), |_| set_aside(config))?;
                let Some((config, damage)) = aside.zip(damage) else {
                    return Err(with_advice(error, config));
                };
                (Self::open_both(&config)?, Some(damage))
            }
        };
        let path = data.folder.path().join("state");
        let start = data.log.state().start;
        let is_lost = store.applied().index < start.index;
        if is_lost && is_alone(config) {
            error!(advice = advice(config), "the state is lost");
        } else if is_lost {
            let detail =
                format!("it is missing or ends before the log, which starts after {start}");
            let missing = || StorageError::Corrupt { path, offset: 0, detail }.into();
            store.reader().mark_as_lost(&damage.unwrap_or_else(missing));
        } else if let Some(damage) = damage {
            // The log has every entry.
            data.note(replacement_of(&damage, &data.folder));
        } else if is_missing && data.log.state().last > start.index {
            data.note(Repair::new(path, "it is missing", Remedy::StateReplaced));
        }
        let store = config.budget().fit(store).responding_only(data.identity.member_id);
        Ok((data, store.with_v2_history(config.v2_history)))
    }

    fn open_both(config: &Config) -> Result<(Self, Store), OpenError> {
        let data = Self::open(config)?;
        let store = data.open_store()?;
        Ok((data, store))
    }
}

impl HeldData {
    /// Returns the other members as they were last recorded, if they were.
    pub(crate) fn peers(&self) -> Option<Vec<PeerAddress>> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } => PeersFile::load(path).map(|file| file.peers),
            _ => None,
        }
    }

    /// Records the other members durably, unless they are recorded already. Returns the repair if
    /// the record was damaged.
    #[cfg_attr(not(feature = "durable"), expect(unused_variables, reason = "no folders"))]
    pub(crate) fn note_peers(&self, peers: &[PeerAddress]) -> Result<Option<Repair>, OpenError> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } => PeersFile::update(path, peers),
            _ => Ok(None),
        }
    }

    /// Removes the damaged state that an opening has set aside, if there is one.
    pub(crate) fn remove_damaged_state(&self) -> Result<(), StorageError> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } => super::folder::remove_damaged_state(path),
            _ => Ok(()),
        }
    }
}

/// Returns whether the data are in a folder without a state.
fn is_state_missing(config: &Config) -> bool {
    match &config.data {
        #[cfg(feature = "durable")]
        Data::Folder(path) => matches!(Engine::of(&path.join("state")), Ok(None)),
        _ => false,
    }
}

/// Describes the repair of a state with this damage.
pub(crate) fn replacement_of(damage: &StoreError, folder: &HeldData) -> Repair {
    let path = damaged_file(damage).map_or_else(|| folder.path().join("state"), Into::into);
    Repair::new(path, damage.to_string(), Remedy::StateReplaced)
}

/// Returns whether the member is known to have no other one to get a state from. One that has lost
/// the record of its peers waits until they contact it.
pub(super) fn is_alone(config: &Config) -> bool {
    let has_no_peers = match &config.data {
        #[cfg(feature = "durable")]
        Data::Folder(path) => PeersFile::load(path).is_some_and(|file| file.peers.is_empty()),
        _ => OpenData::owner(&config.data).is_ok_and(|(identity, _)| identity.peers().is_empty()),
    };
    has_no_peers || matches!(config.network, Network::None)
}

/// Says which backup a lone member needs.
fn advice(config: &Config) -> String {
    let backup = match &config.data {
        #[cfg(feature = "durable")]
        Data::Folder(path) => last_backup::noted_in(path),
        _ => None,
    };
    last_backup::advice(backup.as_ref())
}

/// Adds that to the error of a lone member with a damaged store.
fn with_advice(mut error: OpenError, config: &Config) -> OpenError {
    let folder = std::path::absolute(config.data.path()).unwrap_or_default();
    let is_of_store =
        |file: &Path| ["log", "state"].iter().any(|it| file.starts_with(folder.join(it)));
    match &mut error {
        _ if !is_alone(config) => {}
        OpenError::Storage(StorageError::Corrupt { path, detail, .. }) if is_of_store(path) => {
            *detail = format!("{detail}; {}", advice(config));
        }
        OpenError::Store(cause) if cause.is_damage() => {
            error!(advice = advice(config), "the state is damaged");
        }
        _ => {}
    }
    error
}

/// Returns the cause of a failed opening if that is damage in the folder of the state.
fn damage_of_state(error: &OpenError, config: &Config) -> Option<StoreError> {
    match error {
        OpenError::Store(cause) if cause.is_damage() => Some(cause.clone()),
        OpenError::Storage(cause) => {
            let state = std::path::absolute(config.data.path()).ok()?.join("state");
            cause.corruption()?.0.starts_with(state).then(|| cause.clone().into())
        }
        _ => None,
    }
}

/// Moves the damaged state out of the way, unless the member is alone. Returns the configuration
/// that creates a new state with the same engine.
fn set_aside(config: &Config) -> Result<Option<Config>, OpenError> {
    match &config.data {
        #[cfg(feature = "durable")]
        Data::Folder(path) => super::folder::set_aside(config, path),
        _ => Ok(None),
    }
}
