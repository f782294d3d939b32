//! Decodes a text file, and splits it into lines.

use std::borrow::Cow;
use std::io;

/// Removes a byte order mark, and converts the UTF-16 that it may announce to UTF-8.
pub(super) fn decode(bytes: &[u8]) -> io::Result<Cow<'_, [u8]>> {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return Ok(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes).into()),
    };
    let (pairs, rest) = bytes[2..].as_chunks();
    match char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>() {
        Ok(text) if rest.is_empty() => Ok(text.into_bytes().into()),
        _ => Err(io::Error::other("invalid UTF-16")),
    }
}

/// Returns the lines without their ends: `\n`, `\r\n`, or `\r` in a text without other ones.
pub(super) fn split(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let end = if text.contains(&b'\n') { b'\n' } else { b'\r' };
    text.split_inclusive(move |byte| *byte == end).map(|line| {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        line.strip_suffix(b"\r").unwrap_or(line)
    })
}
