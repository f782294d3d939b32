//! Reads the few fields of messages between members that checkers need.
//!
//! This is a separate parser instead of the members' code: messages have a documented format (see
//! `docs/wire_format.md`), and a checker should not share the bugs of the code that it checks.

/// Fields of a message of the Raft algorithm.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct RaftFields {
    pub(crate) kind: u64,
    pub(crate) to: u64,
    pub(crate) from: u64,
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) reject: bool,
}

pub(crate) const APPEND_RESPONSE: u64 = 4;
pub(crate) const REQUEST_VOTE: u64 = 5;
pub(crate) const REQUEST_VOTE_RESPONSE: u64 = 6;
pub(crate) const READ_INDEX: u64 = 15;
pub(crate) const REQUEST_PRE_VOTE: u64 = 17;
pub(crate) const REQUEST_PRE_VOTE_RESPONSE: u64 = 18;

/// Returns the fields of a Raft message; `None` for other messages and for invalid bytes.
pub(crate) fn raft_fields(message: &[u8]) -> Option<RaftFields> {
    let mut outer = WireFields(message);
    let (number, value) = outer.next()?;
    let WireValue::Bytes(inner) = value else { return None };
    if number != 1 {
        return None;
    }
    let mut found = RaftFields::default();
    let mut fields = WireFields(inner);
    while !fields.0.is_empty() {
        let (number, value) = fields.next()?;
        let WireValue::Number(value) = value else { continue };
        match number {
            1 => found.kind = value,
            2 => found.to = value,
            3 => found.from = value,
            4 => found.term = value,
            6 => found.index = value,
            10 => found.reject = value != 0,
            _ => {}
        }
    }
    Some(found)
}

struct WireFields<'a>(&'a [u8]);

enum WireValue<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> WireFields<'a> {
    fn next(&mut self) -> Option<(u64, WireValue<'a>)> {
        let key = self.varint()?;
        let value = match key & 7 {
            0 => WireValue::Number(self.varint()?),
            1 => WireValue::Number(u64::from_le_bytes(self.take(8)?.try_into().ok()?)),
            2 => {
                let length = usize::try_from(self.varint()?).ok()?;
                WireValue::Bytes(self.take(length)?)
            }
            _ => return None,
        };
        Some((key >> 3, value))
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.take(1)?.first()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_of_a_vote_are_found() {
        let inner = [8, 6, 17, 2, 0, 0, 0, 0, 0, 0, 0, 25, 1, 0, 0, 0, 0, 0, 0, 0, 32, 7, 80, 1];
        let mut message = vec![10, inner.len() as u8];
        message.extend(inner);
        let found = raft_fields(&message).expect("a raft message");
        let expected = RaftFields { kind: 6, to: 2, from: 1, term: 7, index: 0, reject: true };
        assert_eq!(found, expected);
    }

    #[test]
    fn other_and_damaged_messages_are_ignored() {
        assert_eq!(raft_fields(&[18, 0]), None);
        assert_eq!(raft_fields(&[10, 5, 8]), None);
        assert_eq!(raft_fields(&[]), None);
        assert_eq!(raft_fields(&[10, 2, 8, 0xff]), None);
    }
}
