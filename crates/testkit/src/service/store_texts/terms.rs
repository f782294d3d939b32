//! Reads the terms in the keys of sorted indexes; see `typed/term.rs` in the client.

use std::time::Duration;

use crate::timeline::words::long_bytes;

/// Returns a key such as `by/price%%is/` and its encoded term as `by/price/(12, "red")/name`.
pub(super) fn entry(key: &[u8]) -> Option<String> {
    let marker = key.windows(2).position(|pair| pair == b"%%")?;
    let (index, rest) = (&key[..marker], &key[marker + 2..]);
    let (shape, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'/')?);
    let mut rest = &rest[1..];
    let mut parts = Vec::new();
    for letter in shape {
        // A bound of a query has only the first parts.
        if rest.is_empty() {
            break;
        }
        let is_reversed = letter.is_ascii_uppercase();
        let bytes = Vec::from_iter(rest.iter().map(|byte| if is_reversed { !byte } else { *byte }));
        let (part, size) = read_part(letter.to_ascii_lowercase(), &bytes)?;
        parts.push(part);
        rest = &rest[size..];
    }
    let name = if rest.is_empty() { String::new() } else { format!("/{}", long_bytes(rest)) };
    Some(format!("{}/({}){name}", long_bytes(index), parts.join(", ")))
}

/// Returns the first part of a term, and its size.
fn read_part(letter: u8, bytes: &[u8]) -> Option<(String, usize)> {
    match letter {
        b'b' => return Some(((*bytes.first()? == b'1').to_string(), 1)),
        b's' => {
            let end = bytes.windows(2).position(|pair| pair == [0, 1])?;
            return Some((format!("\"{}\"", long_bytes(&bytes[..end])), end + 2));
        }
        _ => {}
    }
    let is_negative = *bytes.first()? < 0x80;
    let plain = |byte: &u8| if is_negative { !byte } else { *byte };
    let size = usize::from(plain(&bytes[0]) - 0x80);
    let digits = bytes.get(1..=size).filter(|_| size <= size_of::<u128>())?;
    let amount = digits.iter().fold(0, |sum, byte| sum << 8 | u128::from(plain(byte)));
    let seconds = || Duration::from_nanos(amount.try_into().unwrap_or(u64::MAX));
    let text = match letter {
        b'i' => amount.to_string(),
        b'f' => f64::from_bits(amount as u64).to_string(),
        b'd' => format!("{:?}", seconds()),
        b't' => format!("{:?} since 1970", seconds()),
        _ => return None,
    };
    Some((if is_negative { format!("-{text}") } else { text }, 1 + size))
}
