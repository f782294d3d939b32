//! Scans an encoded protobuf message without allocating memory for its parts.
//!
//! An element of a repeated field takes two bytes on the wire and may take a hundred in memory. So
//! bytes from peers are scanned before anything is built from them.

use prost::DecodeError;

/// The length-delimited fields of one message: strings, bytes and messages. All others are skipped.
pub(super) struct FieldScanner<'a> {
    rest: &'a [u8],
}

impl<'a> FieldScanner<'a> {
    pub(super) fn of(message: &'a [u8]) -> Self {
        Self { rest: message }
    }

    fn next_field(&mut self) -> Result<Option<(usize, &'a [u8])>, String> {
        while !self.rest.is_empty() {
            let key = self.number()?;
            match key & 7 {
                WIRE_VARINT => drop(self.number()?),
                WIRE_FIXED64 => drop(self.take(8)?),
                WIRE_FIXED32 => drop(self.take(4)?),
                WIRE_LENGTH => {
                    let length = self.number()?;
                    return Ok(Some((key >> 3, self.take(length)?)));
                }
                kind => return Err(format!("unsupported wire type {kind}")),
            }
        }
        Ok(None)
    }

    fn number(&mut self) -> Result<usize, String> {
        prost::decode_length_delimiter(&mut self.rest).map_err(|e: DecodeError| e.to_string())
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], String> {
        let (taken, rest) = self
            .rest
            .split_at_checked(length)
            .ok_or_else(|| format!("{length} bytes expected, {} left", self.rest.len()))?;
        self.rest = rest;
        Ok(taken)
    }
}

impl<'a> Iterator for FieldScanner<'a> {
    /// The number and content of a field; the error says what is wrong with the bytes.
    type Item = Result<(usize, &'a [u8]), String>;

    fn next(&mut self) -> Option<Self::Item> {
        let field = self.next_field();
        if field.is_err() {
            self.rest = &[];
        }
        field.transpose()
    }
}

const WIRE_VARINT: usize = 0;
const WIRE_FIXED64: usize = 1;
const WIRE_LENGTH: usize = 2;
const WIRE_FIXED32: usize = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_length_delimited_fields_and_skips_others() {
        // 1: varint 300, 2: "ab", 3: fixed64, 2: "", 4: fixed32.
        let bytes = b"\x08\xac\x02\x12\x02ab\x19\0\0\0\0\0\0\0\0\x12\0\x25\0\0\0\0";
        let fields: Result<Vec<_>, _> = FieldScanner::of(bytes).collect();
        assert_eq!(fields, Ok(vec![(2, &b"ab"[..]), (2, &b""[..])]));
    }

    #[test]
    fn stops_at_the_first_invalid_field() {
        for bytes in
            [&b"\x12\x05ab"[..], b"\x13", b"\x19\0", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"]
        {
            let fields: Vec<_> = FieldScanner::of(bytes).collect();
            assert!(matches!(fields[..], [Err(_)]), "{bytes:?}: {fields:?}");
        }
    }
}
