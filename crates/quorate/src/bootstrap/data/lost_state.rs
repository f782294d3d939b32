//! Opens a member whose state is damaged or missing. Its log and its vote are intact, so it can get
//! a new state from its peers.

use quorate_mvcc::{Store, StoreError};
use quorate_storage::{Remedy, Repair, StorageError};
use quorate_transport::PeerAddress;

use crate::bootstrap::config::{Config, Network};
use crate::bootstrap::data::{HeldData, OpenData};
use crate::bootstrap::identity::Identity;
use crate::error::OpenError;

impl OpenData {
    /// Opens the data of a member and its state machine. If the state is lost and the member has
    /// peers, the store waits for a snapshot from one of them.
    pub(crate) fn open_with_store(config: &Config) -> Result<(Self, Store), OpenError> {
        let ((data, store), damage) = match Self::open_both(config) {
            Ok(opened) => (opened, None),
            Err(error) => {
                let Some(damage) = damage_of_state(&error, config) else { return Err(error) };
                let Some(config) = set_aside(config)? else { return Err(error) };
                (Self::open_both(&config)?, Some(damage))
            }
        };
        let path = data.place.path().join("state");
        let start = data.log.state().start;
        if store.applied().index < start.index && has_peers(config, &data.place, &data.identity) {
            let detail =
                format!("it is missing or ends before the log, which starts after {start}");
            let missing = || StorageError::Corrupt { path, offset: 0, detail }.into();
            store.reader().mark_as_lost(&damage.unwrap_or_else(missing));
        } else if let Some(damage) = damage {
            // The log has every entry.
            data.repairs.note(replacement_of(&damage, &data.place));
        }
        let store = store.answering_only(data.identity.member_id);
        Ok((data, store.with_tree_history(config.tree_history)))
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
            Self::Folder { path, .. } => super::peers_file::load(path),
            _ => None,
        }
    }

    /// Records the other members durably, unless they are recorded already.
    #[cfg_attr(not(feature = "durable"), expect(unused_variables, reason = "no folders"))]
    pub(crate) fn note_peers(&self, peers: &[PeerAddress]) -> Result<(), StorageError> {
        match self {
            #[cfg(feature = "durable")]
            Self::Folder { path, .. } if self.peers().is_none_or(|known| known != peers) => {
                super::peers_file::store(path, peers)
            }
            _ => Ok(()),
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

/// Describes the repair of a state with this damage.
pub(crate) fn replacement_of(damage: &StoreError, place: &HeldData) -> Repair {
    let file = match damage {
        StoreError::Storage(cause) => cause.corruption().map(|(path, _)| path.to_owned()),
        _ => None,
    };
    let path = file.unwrap_or_else(|| place.path().join("state"));
    Repair::new(path, damage.to_string(), Remedy::StateReplaced)
}

/// Returns whether the member has another one to get a state from.
pub(super) fn has_peers(config: &Config, place: &HeldData, identity: &Identity) -> bool {
    let peers = place.peers().unwrap_or_else(|| identity.peers());
    !matches!(config.network, Network::None)
        && peers.iter().any(|peer| peer.member != identity.member_id)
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
        crate::bootstrap::config::Data::Folder(path) => super::folder::set_aside(config, path),
        _ => Ok(None),
    }
}
