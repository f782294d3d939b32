//! Decoding of commands from untrusted bytes.

use prost::encoding::{WireType, decode_key, decode_varint};

use crate::command::NESTING;
use crate::{KvError, Limits, TxnRequest};

/// Refuses a payload with more than [`Limits::COMMAND_PARTS_MAX`] operations. Two encoded bytes can
/// produce an operation that takes a hundred times as much memory.
pub(crate) fn check_parts(payload: &[u8]) -> Result<(), KvError> {
    let parts = parts_of_command(payload).filter(|it| *it <= Limits::COMMAND_PARTS_MAX as usize);
    parts.map(drop).ok_or(KvError::MalformedCommand)
}

impl TxnRequest {
    /// Checks the number of compares and operations of an encoded transaction before memory is
    /// allocated for them. Two encoded bytes are enough for one operation.
    ///
    /// # Errors
    ///
    /// [`KvError::TooManyOperations`] if there are more than [`Limits::txn_parts_max`];
    /// [`KvError::MalformedCommand`] if the encoding is long enough for that many and is malformed.
    ///
    /// ```
    /// use quorate_kv_api::{Limits, TxnRequest};
    /// let encoded = [0x12, 0].repeat(1_000_000);
    /// assert!(TxnRequest::check_encoded(&encoded, &Limits::default()).is_err());
    /// ```
    #[doc(hidden)]
    pub fn check_encoded(encoded: &[u8], limits: &Limits) -> Result<(), KvError> {
        let limit = limits.txn_parts_max();
        // Too short to hold more than `limit` operations.
        if encoded.len() / PART_SIZE_MIN <= limit as usize {
            return Ok(());
        }
        let count = parts_of_txn(encoded, 0).ok_or(KvError::MalformedCommand)? as u64;
        if count > u64::from(limit) {
            return Err(KvError::TooManyOperations { count, limit });
        }
        Ok(())
    }
}

/// Counts the messages in the lists of an encoded command; returns `None` if it is malformed.
fn parts_of_command(bytes: &[u8]) -> Option<usize> {
    let mut parts = 0;
    for_each_message(bytes, |tag, message| {
        match tag {
            TXN => parts += parts_of_txn(message, 0)?,
            NESTING => parts += parts_of_nested(message)?,
            LEASE_CHECKPOINT => for_each_message(message, |_, _| {
                parts += 1;
                Some(())
            })?,
            _ => {}
        }
        Some(())
    })?;
    Some(parts)
}

/// Returns whether a nested command is a transaction or a group, of which the state keeps no part.
pub(crate) fn is_transient(mut nested: &[u8]) -> bool {
    matches!(decode_key(&mut nested), Ok((EXTENDED | GROUP, _)))
}

/// Counts the operations and options of a nested command.
fn parts_of_nested(bytes: &[u8]) -> Option<usize> {
    let mut parts = 0;
    for_each_message(bytes, |tag, command| match tag {
        EXTENDED => count_extended(command, &mut parts),
        GROUP => for_each_message(command, |_, grouped| {
            parts += 1;
            for_each_message(grouped, |tag, field| match tag {
                GROUPED_REQUEST => count_extended(field, &mut parts),
                _ => Some(()),
            })
        }),
        _ => Some(()),
    })?;
    Some(parts)
}

fn count_extended(request: &[u8], parts: &mut usize) -> Option<()> {
    for_each_message(request, |tag, field| {
        *parts += if tag == EXTENDED_TXN { parts_of_txn(field, 0)? } else { 1 };
        Some(())
    })
}

/// Counts the compares and operations of an encoded transaction at a nesting depth.
pub(crate) fn parts_of_txn(bytes: &[u8], depth: u32) -> Option<usize> {
    if depth == Limits::TXN_DEPTH_MAX {
        return None;
    }
    let mut parts = 0;
    for_each_message(bytes, |list, part| {
        parts += 1;
        if list != TXN_COMPARE {
            for_each_message(part, |tag, op| {
                if tag == OP_TXN {
                    parts += parts_of_txn(op, depth + 1)?;
                }
                Some(())
            })?;
        }
        Some(())
    })?;
    Some(parts)
}

/// Calls `visit` with the number and content of each length-delimited field. Returns `None` if a
/// field is malformed or `visit` returns `None`.
pub(crate) fn for_each_message(
    mut bytes: &[u8],
    mut visit: impl FnMut(u32, &[u8]) -> Option<()>,
) -> Option<()> {
    while !bytes.is_empty() {
        let (tag, wire_type) = decode_key(&mut bytes).ok()?;
        let length = match wire_type {
            WireType::Varint => {
                decode_varint(&mut bytes).ok()?;
                continue;
            }
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut bytes).ok()?).ok()?,
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            // Groups are deprecated since protobuf 2; no supported writer emits them.
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let (field, rest) = bytes.split_at_checked(length)?;
        if wire_type == WireType::LengthDelimited {
            visit(tag, field)?;
        }
        bytes = rest;
    }
    Some(())
}

/// The encoded size of an empty operation: its field number and its length.
const PART_SIZE_MIN: usize = 2;

/// The field number of a transaction in a command.
const TXN: u32 = 6;

/// The nested number of a transaction with options, and the field of the transaction in it.
const EXTENDED: u32 = 10;
const EXTENDED_TXN: u32 = 1;
/// The nested number of a group, and the field of the request in each of its transactions.
const GROUP: u32 = 13;
const GROUPED_REQUEST: u32 = 1;

/// The field number of lease checkpoints in a command.
const LEASE_CHECKPOINT: u32 = 11;

/// The field number of the compares in a transaction. All other fields are operations.
const TXN_COMPARE: u32 = 1;

/// The field number of a nested transaction in an operation.
const OP_TXN: u32 = 4;

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Command, Proposal};
    use crate::{LeaseCheckpoint, LeaseCheckpointRequest, PutRequest, RangeRequest};

    fn parts(command: impl Into<Command>) -> Option<usize> {
        parts_of_command(&command.into().to_payload())
    }

    #[test]
    fn messages_in_lists_are_counted() {
        assert_eq!(parts(PutRequest::new("k", vec![7; 1000])), Some(0));
        let inner = TxnRequest {
            compare: vec![Default::default(); 3],
            success: vec![PutRequest::new("k", vec![7; 1000]).into()],
            failure: vec![RangeRequest::key("k").into(); 2],
        };
        assert_eq!(parts(inner.clone()), Some(6));
        let outer = TxnRequest { success: vec![inner.into(); 2], ..TxnRequest::default() };
        let request = crate::extended::ExtendedRequest::new(outer.clone(), Vec::new());
        let transactions = vec![crate::group::GroupedTxn { request, sources: vec![0] }; 2];
        let group = crate::group::GroupRequest { transactions, ..Default::default() };
        assert_eq!((parts(outer), parts(group)), (Some(14), Some(31)));
        let checkpoint = LeaseCheckpoint { id: 7, remaining_ttl: 1, renewed_at: 1 };
        assert_eq!(
            parts(LeaseCheckpointRequest { checkpoints: vec![checkpoint; 5], of_nodes: false }),
            Some(5)
        );
    }

    #[test]
    fn short_payload_cannot_allocate_much_memory() {
        let txn = |count: u32| {
            // The second list of a transaction, filled with empty messages.
            let ops = [0x12, 0].repeat(count as usize);
            let mut payload = vec![0x32];
            prost::encoding::encode_varint(ops.len() as u64, &mut payload);
            payload.extend(ops);
            Proposal::from_payload(&payload.into())
        };
        assert!(txn(Limits::COMMAND_PARTS_MAX).is_ok());
        assert_eq!(txn(Limits::COMMAND_PARTS_MAX + 1), Err(KvError::MalformedCommand));
        let announced = Bytes::from_static(b"\x32\xff\xff\xff\xff\x0f\x12\0");
        assert_eq!(Proposal::from_payload(&announced), Err(KvError::MalformedCommand));
    }
}
