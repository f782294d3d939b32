//! Ids that are drawn, or derived from a digest.

pub(crate) use quorate_runtime::threads::draw_number;
use quorate_types::DataId;

/// Returns an id that no other folder has.
pub(crate) fn draw_data_id() -> DataId {
    loop {
        if let Some(id) = DataId::from_u64(draw_number()) {
            return id;
        }
    }
}

/// Returns the first eight bytes of a digest as a number.
pub(crate) fn first_eight(digest: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&digest[..8]);
    u64::from_be_bytes(bytes)
}
