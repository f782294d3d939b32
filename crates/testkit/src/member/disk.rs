//! The free space on the disk of a simulated member.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_storage::space::Disk;
use quorate_types::ByteSize;

/// A disk without a reserve. The world sets its free space before each measurement.
#[derive(Debug)]
pub(crate) struct SimulatedDisk {
    free: AtomicU64,
}

impl Default for SimulatedDisk {
    fn default() -> Self {
        Self { free: AtomicU64::new(u64::MAX) }
    }
}

impl SimulatedDisk {
    pub(crate) fn set_free(&self, free: u64) {
        self.free.store(free, Ordering::Relaxed);
    }
}

impl Disk for SimulatedDisk {
    fn capacity(&self) -> u64 {
        CAPACITY
    }

    fn free(&self) -> u64 {
        self.free.load(Ordering::Relaxed)
    }
}

pub(crate) const CAPACITY: u64 = ByteSize::mib(64).bytes();
