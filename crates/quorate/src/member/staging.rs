//! Receives snapshots within the room of the disk.
//!
//! A snapshot is stored beside the present state. If it does not fit there, the rest of its stream
//! is only verified. That proves that the peer has an intact copy, so the member discards its own
//! state, which is damaged or behind, and the next snapshot gets the room.

use std::any::Any;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_mvcc::{Reader, StagedSnapshot, StoreError};
use quorate_raft_node::{MachineError, Staged, Stager};
use quorate_storage::space::{fits, is_full};
use quorate_storage::{Engine, StorageError};
use quorate_types::{LogPosition, SnapshotPart};

use crate::member::room::DiskSpace;

/// Begins the snapshots of one member.
#[derive(Clone)]
pub(super) struct SnapshotStager {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) reader: Reader,
    pub(super) room: Arc<DiskSpace>,
}

/// A snapshot that is being received.
pub(super) struct IncomingSnapshot {
    pub(super) staged: StagedSnapshot,
    stager: SnapshotStager,
    /// Whether the state waited for its repair when the stream began.
    is_repair: bool,
    /// The free space at that time.
    free_at_start: u64,
    /// Set once the blocks are only verified.
    overflow: Option<Overflow>,
}

/// The part of a snapshot that had arrived when the disk was full.
#[derive(Clone, Copy)]
struct Overflow {
    stream_size: u64,
    /// Less, if the engine compresses.
    disk_size: u64,
}

impl Stager for SnapshotStager {
    fn begin(&self) -> Result<Box<dyn Staged>, MachineError> {
        let free_at_start = self.room.free();
        let (staged, overflow) = match StagedSnapshot::begin(&self.engine) {
            Err(StoreError::Storage(cause)) if is_full(&cause) => {
                (StagedSnapshot::only_checking(), Some(Overflow { stream_size: 0, disk_size: 0 }))
            }
            begun => (begun.map_err(MachineError::new)?, None),
        };
        let is_repair = self.reader.check_intact().is_err();
        let stager = self.clone();
        Ok(Box::new(IncomingSnapshot { staged, stager, is_repair, free_at_start, overflow }))
    }
}

impl IncomingSnapshot {
    /// Returns whether the blocks so far may fit once the state is discarded. A state that only is
    /// behind still serves local reads, and is not given up in vain.
    fn may_fit_alone(&self, overflow: Overflow) -> bool {
        let reader = &self.stager.reader;
        let rest = self.staged.part().size - overflow.stream_size;
        let percent = (overflow.disk_size * 100).checked_div(overflow.stream_size).unwrap_or(100);
        let size = overflow.disk_size + rest / 100 * percent;
        let free = self.free_at_start.saturating_add(reader.size_bytes());
        !reader.is_discarded() && (self.is_repair || fits(size, free))
    }

    /// Records that no snapshot fits, and returns the error for this one.
    fn refuse(&self) -> MachineError {
        self.stager.room.lacks_for_snapshot.store(true, Ordering::Relaxed);
        MachineError::new(no_room())
    }
}

impl Staged for IncomingSnapshot {
    fn push(&mut self, block: &[u8]) -> Result<(), MachineError> {
        let free = self.stager.room.free();
        if self.overflow.is_none() && !fits(2 * block.len() as u64, free) {
            let stream_size = self.staged.part().size;
            let disk_size = self.free_at_start.saturating_sub(free).min(stream_size);
            self.overflow = Some(Overflow { stream_size, disk_size });
            self.staged.stop_storing();
        }
        self.staged.push_block(block).map_err(MachineError::new)?;
        match self.overflow {
            Some(overflow) if !self.may_fit_alone(overflow) => Err(self.refuse()),
            _ => Ok(()),
        }
    }

    fn part(&self) -> SnapshotPart {
        self.staged.part()
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M393))]
    fn finish(&mut self) -> Result<LogPosition, MachineError> {
        self.staged.finish().map_err(MachineError::new)?;
        let position = self.staged.position();
        if self.overflow.is_none() {
            return Ok(position);
        }
        let reader = &self.stager.reader;
        // Another snapshot, or the log of another leader, may have arrived meanwhile.
        let is_useless = || match self.is_repair {
            true => reader.check_intact().is_err(),
            false => reader.applied().index < position.index,
        };
        reader.discard_if(is_useless, &no_room()).map_err(MachineError::new)?;
        Err(MachineError::new(no_room()))
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

fn no_room() -> StoreError {
    StorageError::io("write", "a snapshot", ErrorKind::StorageFull.into()).into()
}
