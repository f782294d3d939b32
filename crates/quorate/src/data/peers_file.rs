//! What a member needs of its state when that is lost: `DATA/PEERS`, see `docs/disk_format.md`.

use std::path::Path;

use quorate_storage::files::evict;
use quorate_storage::{Remedy, Repair};
use quorate_transport::PeerAddress;
use quorate_types::MemberId;

use super::notes;
use crate::config::engine::Engine;
use crate::error::OpenError;

/// The content of the file.
#[derive(PartialEq)]
pub(crate) struct PeersFile {
    pub(crate) engine: Engine,
    pub(crate) peers: Vec<PeerAddress>,
}

impl PeersFile {
    /// Reads the file; `None` if there is none, or if it is damaged.
    pub(crate) fn load(folder: &Path) -> Option<Self> {
        let text = notes::load(folder, NAME)?;
        let mut lines = text.split('\n');
        let engine = lines.next()?.parse().ok()?;
        let peer = |line: &str| {
            let (member, address) = line.split_once(' ')?;
            let member = MemberId::from_u64(u64::from_str_radix(member, 16).ok()?)?;
            Some(PeerAddress { member, address: address.to_owned() })
        };
        Some(Self { engine, peers: lines.map(peer).collect::<Option<_>>()? })
    }

    /// Records `peers` and the engine of the state durably, unless the file has them. Returns the
    /// repair if the file was damaged.
    pub(crate) fn update(
        folder: &Path,
        peers: &[PeerAddress],
    ) -> Result<Option<Repair>, OpenError> {
        let Some(engine) = Engine::of(&folder.join("state"))? else { return Ok(None) };
        let path = folder.join(NAME);
        evict(&path);
        let found = Self::load(folder);
        if found == Some(Self { engine, peers: peers.to_vec() }) {
            return Ok(None);
        }
        let is_damaged = found.is_none() && path.exists();
        let lines = peers.iter().map(|it| format!("\n{:016x} {}", it.member.get(), it.address));
        notes::store(folder, NAME, &format!("{engine}{}", lines.collect::<String>()))?;
        Ok(is_damaged.then(|| Repair::new(path, "invalid content", Remedy::Rewritten)))
    }
}

const NAME: &str = "PEERS";
