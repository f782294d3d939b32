//! Reads the blocks of a snapshot stream.

use std::io::Read;

use quorate_transport::BulkSource;

/// Reads the next block of a stream; `None` at its end.
pub(super) fn read_block(source: &mut dyn BulkSource) -> Result<Option<Vec<u8>>, String> {
    let mut length = [0; LENGTH_SIZE];
    let read = source.read(&mut length[..1]).map_err(|e| e.to_string())?;
    if read == 0 {
        return Ok(None);
    }
    source.read_exact(&mut length[1..]).map_err(|e| e.to_string())?;
    let length = u32::from_be_bytes(length);
    if length > BLOCK_SIZE_MAX {
        return Err(format!("block of {length} bytes exceeds the limit of {BLOCK_SIZE_MAX}"));
    }
    // Memory grows with the bytes that arrive, not with the announced length.
    let mut block = Vec::with_capacity(length.min(FIRST_CAPACITY) as usize);
    let read = source.take(length.into()).read_to_end(&mut block).map_err(|e| e.to_string())?;
    if read < length as usize {
        return Err("the stream ended within a block".to_owned());
    }
    Ok(Some(block))
}

/// A smaller buffer might grow in the heap of another thread, which would keep that memory.
const FIRST_CAPACITY: u32 = 4 << 10;

/// The size of the length before each block.
pub(super) const LENGTH_SIZE: usize = 4;

/// The largest block that a state machine may produce; checked before memory is allocated for it.
const BLOCK_SIZE_MAX: u32 = 64 << 20;
