//! Reads the commands of a log entry, which is a [`CommandBatch`](super::CommandBatch).

use bytes::Bytes;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, fixed64, skip_field, uint64,
};
use quorate_types::{CommandId, LoggedCommand, MemberId};

use super::scan::FieldScanner;

/// A command whose payload is still a part of its entry.
pub(crate) struct BorrowedCommand<'a> {
    pub(crate) id: CommandId,
    floor: u64,
    pub(crate) payload: &'a [u8],
}

/// Decodes the data of a normal log entry. The payloads share its memory.
///
/// Entries are checked before they enter the log, so an error means that the entry is damaged.
pub(crate) fn decode_commands(data: &Bytes) -> Result<Vec<LoggedCommand>, String> {
    let mut commands = Vec::with_capacity(FieldScanner::of(data).take(RESERVED_MAX).count());
    visit_commands(data, |BorrowedCommand { id, floor, payload }| {
        commands.push(LoggedCommand { id, floor, payload: data.slice_ref(payload) });
    })?;
    Ok(commands)
}

/// Calls `visit` with each command of a normal log entry, without allocating memory.
pub(crate) fn visit_commands<'a>(
    data: &'a [u8],
    mut visit: impl FnMut(BorrowedCommand<'a>),
) -> Result<(), String> {
    for field in FieldScanner::of(data) {
        let (number, content) = field?;
        if number == COMMANDS_FIELD {
            visit(decode(content).ok_or("command is malformed or has the member id 0")?);
        }
    }
    Ok(())
}

/// Reads the fields of a [`WireCommand`](super::WireCommand).
fn decode(mut rest: &[u8]) -> Option<BorrowedCommand<'_>> {
    let [mut origin, mut incarnation, mut sequence, mut floor] = [0; 4];
    let mut payload = &[][..];
    while !rest.is_empty() {
        let (number, kind) = decode_key(&mut rest).ok()?;
        let ctx = DecodeContext::default();
        match number {
            1 => fixed64::merge(kind, &mut origin, &mut rest, ctx).ok()?,
            2 => uint64::merge(kind, &mut incarnation, &mut rest, ctx).ok()?,
            3 => uint64::merge(kind, &mut sequence, &mut rest, ctx).ok()?,
            4 => uint64::merge(kind, &mut floor, &mut rest, ctx).ok()?,
            5 if kind != WireType::LengthDelimited => return None,
            5 => {
                let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                (payload, rest) = rest.split_at_checked(length)?;
            }
            _ => skip_field(kind, number, &mut rest, ctx).ok()?,
        }
    }
    let id = CommandId { origin: MemberId::from_u64(origin)?, incarnation, sequence };
    Some(BorrowedCommand { id, floor, payload })
}

const COMMANDS_FIELD: usize = 1;
/// Two bytes make a field, so only so many get memory before they are known to be commands.
const RESERVED_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use prost::Message;
    use quorate_types::SplitMix64;

    use super::*;
    use crate::wire::WireCommand;

    #[test]
    fn changed_commands_are_read_as_prost_reads_them() {
        let payload = Bytes::from("\x10\x05put");
        let command = WireCommand { origin: 1, incarnation: 2, sequence: 300, floor: 4, payload };
        let mut random = SplitMix64::new(1);
        for _ in 0..50_000 {
            let mut bytes = command.encode_to_vec().repeat(2);
            for _ in 0..random.below(3) {
                let position = random.below(bytes.len() as u64) as usize;
                bytes[position] = random.draw() as u8;
            }
            let expected = WireCommand::decode(&bytes[..]).ok().filter(|it| it.origin != 0);
            let found = decode(&bytes).map(|BorrowedCommand { id, floor, payload }| {
                WireCommand::new(LoggedCommand { id, floor, payload: payload.to_vec().into() })
            });
            assert_eq!(found, expected, "{bytes:?}");
        }
    }
}
