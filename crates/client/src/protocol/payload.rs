//! The memory of encoded commands.

use std::cell::Cell;

use bytes::{Bytes, BytesMut};
use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::{Caller, Command};

/// Encodes a command. The short commands of one thread share their allocations.
pub fn shared_payload(
    command: &Command,
    caller: &Caller,
    tag: Option<&WriteTag>,
    proposed_ms: u64,
) -> Bytes {
    thread_local! {
        static BLOCK: Cell<BytesMut> = Cell::default();
    }
    // Destructors of other thread-local values may get here after this one is gone.
    let mut block = BLOCK.try_with(Cell::take).unwrap_or_default();
    if block.capacity() < SHORT_SIZE_MAX {
        block = BytesMut::with_capacity(BLOCK_SIZE);
    }
    let payload = command.to_payload_in(caller, tag, proposed_ms, &mut block);
    let _is_gone = BLOCK.try_with(|kept| kept.set(block));
    payload
}

/// A block is freed with its last command.
const BLOCK_SIZE: usize = 8 << 10;
/// Commands up to this size always find room in a block.
const SHORT_SIZE_MAX: usize = 512;
