//! The state of a simulated member in its cluster, as the simulator knows it.

use std::collections::BTreeMap;

use quorate_mvcc::TABLES;
use quorate_storage::memory::{MemoryEngine, MemoryLog};
use quorate_storage::{Direction, Engine as _, KeyRange, LogBatch, LogStore as _, StorageError};
use quorate_types::DataId;

use crate::member::machine::new_engine;

/// Addresses of other members, by position.
pub(crate) type Addresses = BTreeMap<usize, String>;

/// The part of a member in the cluster, also before it joins and after it was removed.
pub(crate) struct Enrollment {
    /// Whether it was ever started.
    pub(crate) has_begun: bool,
    /// Its addresses. Earlier ones are kept until the change that moved it has ended.
    pub(crate) addresses: Vec<String>,
    /// Its last address in the replicated state.
    pub(crate) listed: String,
    /// Its new address after a move of its own, until the replicated state contains it.
    pub(crate) moved_to: Option<String>,
    /// Addresses by member name that it was given when all members moved last.
    pub(crate) given: BTreeMap<String, String>,
    /// Members that it knows while its own state contains none.
    pub(crate) contacts: Addresses,
    /// Address of an existing member that it was given when it was last opened.
    pub(crate) via: Option<String>,
    /// Id of its data folder.
    pub(crate) data: DataId,
    /// Whether its cluster has recorded other data of it than it has.
    pub(crate) is_lost: bool,
    /// The only incarnation that it may have on an old copy of its disk.
    pub(crate) last_incarnation: Option<u64>,
    /// Whether it was notified of its removal, and has stopped for good.
    pub(crate) is_retired: bool,
    /// Copy of its disk from when it was last opened, if that will be needed.
    pub(crate) copy: Option<DiskCopy>,
}

/// The content of a disk at some time.
pub(crate) struct DiskCopy {
    pub(crate) log: MemoryLog,
    pub(crate) engine: MemoryEngine,
}

impl Enrollment {
    /// Returns the seat of a member that was never started.
    pub(crate) fn vacant(slot: usize) -> Self {
        Self {
            has_begun: false,
            addresses: vec![address_of(slot, 0)],
            listed: address_of(slot, 0),
            moved_to: None,
            given: BTreeMap::new(),
            contacts: Addresses::new(),
            via: None,
            data: DataId::new(slot as u64 + 1),
            is_lost: false,
            last_incarnation: None,
            is_retired: false,
            copy: None,
        }
    }

    /// Returns its latest address.
    pub(crate) fn address(&self) -> &str {
        self.addresses.last().map_or("", String::as_str)
    }

    /// Returns whether one of these addresses, which are separated by commas, is its own.
    pub(crate) fn is_at(&self, addresses: &str) -> bool {
        addresses.split(',').any(|address| self.addresses.iter().any(|own| own == address))
    }

    /// Records its address in the replicated state. If that is new, the member was moved there.
    pub(crate) fn move_to(&mut self, address: &str) {
        if self.listed != address && self.address() != address {
            self.addresses.push(address.to_owned());
        }
        address.clone_into(&mut self.listed);
    }

    /// Replaces its addresses while it is down.
    pub(crate) fn return_at(&mut self, address: String) {
        self.addresses = vec![address.clone()];
        self.moved_to = Some(address);
    }

    /// Drops the addresses before this one, because all members know it now.
    pub(crate) fn settle_at(&mut self, address: &str) {
        if let Some(slot) = self.addresses.iter().position(|own| own == address) {
            self.addresses.drain(..slot);
        }
    }

    /// Returns whether it runs with its own data and belongs to the cluster.
    pub(crate) fn is_sound(&self) -> bool {
        self.has_begun && !self.is_lost && !self.is_retired
    }
}

impl DiskCopy {
    /// Copies the content of both stores, all of which counts as persisted.
    pub(crate) fn of(log: &MemoryLog, engine: &MemoryEngine) -> Result<Self, StorageError> {
        let state = log.state();
        let mut copy = MemoryLog::new();
        if state.incarnation > 0 {
            copy.begin_at(state.incarnation)?;
        }
        let first = state.start.index.next();
        let end = state.last.next();
        let entries = match first < end {
            true => log.reader().entries(first, end, u64::MAX)?,
            false => Vec::new(),
        };
        let hard_state = Some(state.hard_state);
        let reset = Some(state.start);
        copy.append(&LogBatch { hard_state, reset, entries }, true)?;
        let view = engine.view()?;
        let restored = new_engine();
        let mut restore = restored.restore()?;
        for table in TABLES {
            for row in view.scan(*table, &KeyRange::all(), Direction::Forward) {
                let (key, value) = row?;
                restore.put(*table, &key, &value)?;
            }
        }
        restore.commit()?;
        Ok(Self { log: copy, engine: restored })
    }
}

/// Returns the address of a member after this number of moves.
pub(crate) fn address_of(slot: usize, moves: u64) -> String {
    format!("node-{}-{moves}", slot + 1)
}

/// Returns the address of a member after one more move.
pub(crate) fn next_address(slot: usize, address: &str) -> String {
    let moves = address.rsplit('-').next().and_then(|moves| moves.parse::<u64>().ok());
    address_of(slot, moves.unwrap_or(0) + 1)
}
