//! The interface between consensus and the replicated state machine.

use std::sync::Arc;

use bytes::Bytes;
use quorate_storage::StorageError;
pub use quorate_types::errors::MachineError;
use quorate_types::lineage::Lineage;
use quorate_types::{CommandId, CommittedEntry, Instant, LogPosition, SnapshotPart};

use crate::bootstrap::BootstrapCommand;
use crate::core::IsUrgent;
use crate::membership::target::TargetMembership;

/// The replicated state machine: a pure function of the committed log.
///
/// A single thread owns it. Every error but repairable damage is final for the member: consensus
/// stops it and reports the cause.
pub trait StateMachine: Send + 'static {
    /// The response that a command returns to its caller.
    type Response: Send + 'static;

    /// Returns the position of the last applied entry; zero at first. After a crash this may be an
    /// earlier position, and the entries after it are applied again.
    fn applied(&self) -> LogPosition;

    /// Returns the last applied membership, encoded; empty if none was applied.
    fn membership(&self) -> Bytes;

    /// Returns the cluster's members as of the last applied entry. `None` while the state machine
    /// records no members; consensus then keeps its current membership. Returns a new `Arc` if and
    /// only if the members have changed.
    fn target_membership(&self) -> Option<Arc<TargetMembership>> {
        None
    }

    /// Returns the function that builds the command that registers the members of a new cluster.
    /// The first leader puts this command before all others. `None` if this member does not
    /// bootstrap a cluster.
    fn bootstrap(&self) -> Option<BootstrapCommand> {
        None
    }

    /// Returns the function that decides which commands are urgent. By default none is.
    fn is_urgent(&self) -> IsUrgent {
        |_| false
    }

    /// Returns the function that says whether a command is certain to be applied within
    /// microseconds. The log thread of a lone member applies a few such commands itself. By default
    /// none is.
    fn is_quick(&self) -> fn(&[u8]) -> bool {
        |_| false
    }

    /// Applies a run of entries in one atomic change that includes the new applied position. Adds
    /// to `responses` the response of every command applied by this call; commands that were
    /// already applied get none.
    ///
    /// # Errors
    ///
    /// Any failure of the underlying store.
    fn apply(
        &mut self,
        entries: &[CommittedEntry],
        responses: &mut Vec<(CommandId, Self::Response)>,
    ) -> Result<(), MachineError>;

    /// Returns a handle that makes the applied state durable from another thread.
    fn flusher(&self) -> Arc<dyn Flusher>;

    /// Opens a consistent snapshot of the current state, to be sent to a peer.
    ///
    /// # Errors
    ///
    /// Any failure of the underlying store.
    fn snapshot(&self) -> Result<Box<dyn SnapshotSource>, MachineError>;

    /// Returns a handle that another thread uses to receive a peer's snapshot; the current state is
    /// not touched.
    fn stager(&self) -> Arc<dyn Stager>;

    /// Replaces the whole state with a received snapshot. The new state is durable when this
    /// returns; a crash leaves either the old state or the new one.
    ///
    /// # Errors
    ///
    /// Any failure of the underlying store.
    fn install(&mut self, staged: Box<dyn Staged>) -> Result<(), MachineError>;

    /// Whether the state shows that a command has been applied or never will be. Its response was
    /// already returned, or was produced on another member.
    fn is_over(&self, id: CommandId) -> bool;

    /// Returns the handle that decides whether a snapshot replaces a state that has failed. By
    /// default there is none, and every failure stops the member.
    fn damage_handler(&self) -> Option<Arc<dyn DamageHandler>> {
        None
    }

    /// Returns the eras up to the applied entry, once all members keep them. By default they do
    /// not.
    fn lineage(&self) -> Option<Lineage> {
        None
    }

    /// Returns the parts that serve commands before their member has applied them. By default
    /// there are none.
    fn early_responses(&self) -> Option<EarlyParts<Self::Response>> {
        None
    }
}

/// The parts that serve commands early. Applications must not use it.
pub type EarlyParts<R> = (Box<dyn Lookahead>, EarlyCodec<R>);

/// Finds responses that do not depend on the entries before them. Applications must not use it.
pub trait Lookahead: Send {
    /// Returns the encoded responses that are certain among those to `entries`. These are
    /// committed, and the state machine is late with them. Each entry is passed once.
    fn responses(&mut self, entries: &[CommittedEntry], now: Instant) -> Vec<(CommandId, Bytes)>;
}

/// The commands that may be served early, and the form in which their responses travel.
/// Applications must not use it.
#[derive(Debug)]
pub struct EarlyCodec<R> {
    /// Returns whether the command with this payload may be served early. It must be urgent.
    pub is_eligible: fn(&[u8]) -> bool,
    /// Encodes the response to such a command; `None` for any other.
    pub encode: fn(&R) -> Option<Bytes>,
    /// Decodes such a response.
    pub decode: fn(CommandId, Bytes) -> Option<R>,
}

/// Decides about the repair of a state. Applications must not use it.
pub trait DamageHandler: Send + Sync {
    /// Returns whether a snapshot from a peer repairs this failure. If so, the state waits for one
    /// from now on.
    fn takes(&self, failure: &MachineError) -> bool;

    /// Returns whether the state waits for a snapshot. [`StateMachine::install`] ends that.
    fn awaits_repair(&self) -> bool;

    /// Returns whether only reads of the damaged state have failed.
    fn is_usable(&self) -> bool;

    /// Ends the wait, or begins it again.
    fn carry_out(&self, order: RepairOrder);
}

/// What a state machine must do with its damaged state before it applies further entries.
/// Applications must not use it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairOrder {
    /// Use it again if it is usable, beginning with the entries that were held back. Failed reads
    /// begin no repair from then on.
    Resume,
    /// Stop using it, as after new damage.
    Suspend,
}

/// Makes applied state durable.
pub trait Flusher: Send + Sync {
    /// Returns when everything applied before the call is durable.
    ///
    /// # Errors
    ///
    /// A disk failure; the member must stop.
    fn flush(&self) -> Result<(), StorageError>;

    /// Returns how many bytes a flush writes, however little changed since the last one. The log is
    /// purged only after a flush, so it grows to this size. Zero, the default, if a flush writes
    /// what changed.
    fn flush_size(&self) -> u64 {
        0
    }

    /// Returns whether the disk has room for a flush. If not, flushes wait for one that is
    /// requested later, and the log keeps the changes. Not for applications.
    fn has_room(&self) -> bool {
        true
    }
}

/// A consistent snapshot of the state, as a sequence of blocks.
pub trait SnapshotSource: Send {
    /// Returns the position of the last entry that the snapshot contains.
    fn position(&self) -> LogPosition;

    /// Returns the encoded membership at that position; empty if none was applied.
    fn membership(&self) -> Bytes;

    /// Returns an upper bound for the size of all blocks together, plus four bytes for each. The
    /// receiver is sent this bound and rejects anything above it.
    ///
    /// # Errors
    ///
    /// Any failure of the underlying store.
    fn size_max(&self) -> Result<u64, MachineError>;

    /// Returns the next block, or `None` after the last one. A block has at most 64 MiB.
    ///
    /// # Errors
    ///
    /// Any failure of the underlying store.
    fn next_block(&mut self) -> Result<Option<Bytes>, MachineError>;

    /// Returns the count, size and digest of the blocks that [`Self::next_block`] has returned so
    /// far.
    fn part(&self) -> SnapshotPart;

    /// Moves back to a position after at most `blocks` blocks, and not many fewer. The blocks that
    /// follow are the same as before.
    fn go_back(&mut self, blocks: u64);
}

/// Resumes `source` after the part that a receiver already has. Returns false if that part does not
/// match this snapshot, or once `goes_on` returns false. Some blocks may have to be read again.
///
/// # Errors
///
/// Any failure of the underlying store.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M119))]
pub fn go_on_after(
    source: &mut dyn SnapshotSource,
    part: &SnapshotPart,
    goes_on: impl Fn() -> bool,
) -> Result<bool, MachineError> {
    source.go_back(part.blocks);
    while source.part().blocks < part.blocks {
        if !goes_on() || source.next_block()?.is_none() {
            return Ok(false);
        }
    }
    Ok(source.part() == *part)
}

/// Begins to receive snapshots from peers.
pub trait Stager: Send + Sync {
    /// Begins an empty staged snapshot.
    ///
    /// # Errors
    ///
    /// Any failure of the underlying store.
    fn begin(&self) -> Result<Box<dyn Staged>, MachineError>;
}

/// A snapshot that is being received. Dropping it discards it.
pub trait Staged: Send {
    /// Adds the next block.
    ///
    /// # Errors
    ///
    /// If a block is damaged or out of order, or if the underlying store fails.
    fn push(&mut self, block: &[u8]) -> Result<(), MachineError>;

    /// Returns the count, size and digest of the blocks added so far. Receiving may pause and
    /// resume from there.
    fn part(&self) -> SnapshotPart;

    /// Completes the snapshot and returns its position.
    ///
    /// # Errors
    ///
    /// If blocks are missing.
    fn finish(&mut self) -> Result<LogPosition, MachineError>;

    /// Converts to `Any`, so that [`StateMachine::install`] can get its own type back.
    fn into_any(self: Box<Self>) -> Box<dyn std::any::Any>;
}
