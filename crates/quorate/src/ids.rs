//! Ids that are drawn, or derived from a digest.

use std::hash::{BuildHasher as _, RandomState};
use std::time::SystemTime;

use quorate_types::DataId;

/// Returns an id that no other folder has.
pub(crate) fn draw_data_id() -> DataId {
    loop {
        if let Some(id) = DataId::from_u64(draw_number()) {
            return id;
        }
    }
}

/// Returns a number that no process is likely to have drawn before. It may be predictable.
pub(crate) fn draw_number() -> u64 {
    // The keys of the hasher come from the operating system.
    RandomState::new().hash_one((SystemTime::now(), std::process::id()))
}

/// Returns the first eight bytes of a digest as a number.
pub(crate) fn first_eight(digest: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&digest[..8]);
    u64::from_be_bytes(bytes)
}
