//! Binary encoding of numbers and keys.

use bytes::{BufMut, Bytes};

/// The reason why bytes cannot be decoded.
pub(crate) type Malformed = &'static str;

/// The largest encoded size of a variable-length number, in bytes.
pub(crate) const VARINT_LEN_MAX: usize = 10;

/// Appends `value` as LEB128: seven-bit groups, the lowest first, with the top bit set in all bytes
/// but the last.
pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Returns the number of bytes that [`put_varint`] appends.
pub(crate) fn varint_len(value: u64) -> usize {
    let bits = u64::BITS - (value | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

/// Reads a record from its beginning.
pub(crate) struct Decoder<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, position: 0 }
    }

    /// Returns the number of bytes read.
    pub(crate) fn position(&self) -> usize {
        self.position
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.position == self.bytes.len()
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Malformed> {
        let byte = *self.bytes.get(self.position).ok_or("data is truncated")?;
        self.position += 1;
        Ok(byte)
    }

    /// Reads the version byte at the start of every record.
    pub(crate) fn version(&mut self, known: u8) -> Result<(), Malformed> {
        if self.byte()? == known { Ok(()) } else { Err("unknown version") }
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0;
        for shift in (0..).step_by(7).take(VARINT_LEN_MAX) {
            let byte = self.byte()?;
            if shift == 63 && byte > 1 {
                return Err("a number is too large");
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err("a number is too long")
    }

    /// Reads a non-negative number.
    pub(crate) fn natural(&mut self) -> Result<i64, Malformed> {
        i64::try_from(self.varint()?).map_err(|_| "a number is too large")
    }

    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let end = self.position.checked_add(length).ok_or("a length is too large")?;
        let taken = self.bytes.get(self.position..end).ok_or("data is truncated")?;
        self.position = end;
        Ok(taken)
    }

    /// Reads all remaining bytes.
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        let rest = &self.bytes[self.position..];
        self.position = self.bytes.len();
        rest
    }

    /// Reads a length, then that many bytes.
    pub(crate) fn sized(&mut self) -> Result<&'a [u8], Malformed> {
        let length = usize::try_from(self.varint()?).map_err(|_| "a length is too large")?;
        self.take(length)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        self.take(4)?.try_into().map(u32::from_be_bytes).map_err(|_| "data is truncated")
    }

    pub(crate) fn u64(&mut self) -> Result<u64, Malformed> {
        self.take(8)?.try_into().map(u64::from_be_bytes).map_err(|_| "data is truncated")
    }

    pub(crate) fn i64(&mut self) -> Result<i64, Malformed> {
        self.u64().map(|value| value as i64)
    }

    /// Returns an error if bytes remain.
    pub(crate) fn end(&self) -> Result<(), Malformed> {
        if self.is_at_end() { Ok(()) } else { Err("unexpected bytes after the end") }
    }
}

/// Appends `key` in an escaped form that is prefix-free and keeps the order of keys: a zero byte
/// becomes `00 ff`, and `00 01` ends the key.
pub(crate) fn put_escaped(out: &mut impl BufMut, key: &[u8]) {
    if key.contains(&0) {
        for &byte in key {
            out.put_u8(byte);
            if byte == 0 {
                out.put_u8(0xff);
            }
        }
    } else {
        out.put_slice(key);
    }
    out.put_slice(&TERMINATOR);
}

/// Returns the number of bytes that [`put_escaped`] appends.
pub(crate) fn escaped_len(key: &[u8]) -> usize {
    key.len() + key.iter().filter(|byte| **byte == 0).count() + TERMINATOR.len()
}

/// Decodes a key written by [`put_escaped`]; `escaped` must contain nothing else.
pub(crate) fn unescape(escaped: &Bytes) -> Result<Bytes, Malformed> {
    let body = escaped.strip_suffix(&TERMINATOR).ok_or("key has no terminator")?;
    if !body.contains(&0) {
        return Ok(escaped.slice(..body.len()));
    }
    let mut key = Vec::with_capacity(body.len());
    let mut bytes = body.iter();
    while let Some(&byte) = bytes.next() {
        key.push(byte);
        if byte == 0 && bytes.next() != Some(&0xff) {
            return Err("key has an invalid escape");
        }
    }
    Ok(key.into())
}

/// The terminator of an escaped key.
pub(crate) const TERMINATOR: [u8; 2] = [0, 1];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_survive_encoding_and_decoding() {
        for value in [0, 1, 0x7f, 0x80, 0x3fff, 0x4000, u64::MAX >> 1, u64::MAX] {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, value);
            assert_eq!(bytes.len(), varint_len(value));
            let mut decoder = Decoder::new(&bytes);
            assert_eq!(decoder.varint(), Ok(value));
            assert_eq!(decoder.end(), Ok(()));
        }
    }

    #[test]
    fn malformed_numbers_are_refused() {
        assert!(Decoder::new(&[0x80]).varint().is_err());
        assert!(Decoder::new(&[0xff; 10]).varint().is_err());
        assert!(Decoder::new(&[0xff; 11]).varint().is_err());
    }

    #[test]
    fn escaped_keys_keep_their_order() {
        let keys: [&[u8]; 9] =
            [b"", b"\0", b"\0\0", b"\0\x01", b"\0a", b"\x01", b"a", b"a\0", b"a\0b"];
        let escaped = keys.map(|key| {
            let mut out = Vec::new();
            put_escaped(&mut out, key);
            assert_eq!(out.len(), escaped_len(key));
            assert_eq!(unescape(&Bytes::from(out.clone())), Ok(Bytes::from_static(key)));
            out
        });
        assert!(escaped.is_sorted());
        assert!(unescape(&Bytes::from_static(b"a\0b\0\x01")).is_err());
        assert!(unescape(&Bytes::from_static(b"a")).is_err());
    }
}
