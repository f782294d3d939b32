//! The space on a disk, and what the stores need of it. Not for applications.

use std::fmt::Debug;

use quorate_types::ByteSize;

use crate::StorageError;
#[cfg(feature = "durable")]
pub use crate::reserve::free_space;

/// The file system that contains a data folder. By default it has no reserve, and allows no waits.
pub trait Disk: Debug + Send + Sync {
    /// Returns its size in bytes.
    fn capacity(&self) -> u64;

    /// Returns the bytes that can be written now.
    fn free(&self) -> u64;

    /// Returns the bytes that the reserve has given away.
    fn reserve_missing(&self) -> u64 {
        0
    }

    /// Frees half of the reserve, for deletions and flushes.
    fn shrink_reserve(&self) {}

    /// Restores the reserve.
    fn refill_reserve(&self) {}

    /// Returns the bytes that [`Self::draw`] can free. The rest of the reserve is for openings.
    fn drawable(&self) -> u64 {
        0
    }

    /// Frees room for `size` bytes from the reserve. Returns whether it had them.
    fn draw(&self, _size: u64) -> bool {
        false
    }

    /// Frees a part of the reserve for the opening of a store. Returns whether it had one.
    fn lend(&self) -> bool {
        false
    }

    /// Returns to the reserve what the openings have not used, before another program takes it.
    fn take_back(&self) {}

    /// Pauses, and waits until `size` bytes fit. Returns false as soon as waits are not allowed.
    fn wait_for(&self, _size: u64) -> bool {
        false
    }

    /// Sets whether stores wait for room, or fail. At first they fail.
    fn allow_waits(&self, _are_allowed: bool) {}
}

/// Returns whether a change was refused for lack of room, and may be repeated. After a failed sync
/// it is unknown what the disk has.
pub fn is_full(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { action, cause, .. }
        if *action != "sync" && cause.kind() == std::io::ErrorKind::StorageFull)
}

/// The free space that an engine needs for the content that it has now, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SpaceNeeds {
    /// What the next flush writes.
    pub flush: u64,
    /// What must stay free so that this flush and all later work succeed, also the deletion of the
    /// content.
    pub total: u64,
}

/// Returns whether a file of `size` bytes fits into `free` bytes, and leaves space for the log.
pub fn fits(size: u64, free: u64) -> bool {
    size == 0 || size.saturating_add(LEFT_FOR_LOG) <= free
}

/// Returns the size of the log's files above which some are removed, on a disk of this capacity.
pub fn log_size(capacity: u64) -> u64 {
    (capacity / 32).clamp(ByteSize::mib(2).bytes(), ByteSize::mib(128).bytes())
}

/// The log allocates this much at once.
pub const LEFT_FOR_LOG: u64 = ByteSize::mib(2).bytes();
