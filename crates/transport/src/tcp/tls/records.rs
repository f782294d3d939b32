//! Splits the bytes of a socket into TLS records.
//!
//! The TLS library would do that, too, but does not report whether it has received part of a
//! record. That distinguishes an idle peer from one that stalls within a record, and an orderly end
//! from a broken connection.

use std::io::{self, Read};
use std::time::Instant;

use crate::TlsFault;
use crate::tcp::line::RawSocket;
use crate::tcp::pace::WaitBudget;

/// Received bytes that are not decrypted yet.
pub(super) struct RecordBuffer {
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    pace: WaitBudget,
}

impl RecordBuffer {
    pub(super) fn new(pace: WaitBudget) -> Self {
        Self { buffer: vec![0; RECORD_SIZE_MAX], start: 0, end: 0, pace }
    }

    /// Returns whether the next bytes look like TLS, as far as they have arrived.
    pub(super) fn is_tls(&self) -> bool {
        let held = &self.buffer[self.start..self.end];
        held.first().is_none_or(|kind| RECORD_KINDS.contains(kind))
    }

    /// Waits for the next complete record; returns `None` if the stream ends before it.
    pub(super) fn next(&mut self, mut line: RawSocket<'_>) -> io::Result<Option<&[u8]>> {
        loop {
            let held = &self.buffer[self.start..self.end];
            if let Some(size) = record_size(held)?.filter(|size| *size <= held.len()) {
                let start = self.start;
                self.start += size;
                return Ok(Some(&self.buffer[start..self.start]));
            }
            let is_due = !held.is_empty();
            self.make_room();
            let begun = Instant::now();
            let count = line.read(&mut self.buffer[self.end..])?;
            if count == 0 && is_due {
                return Err(io::ErrorKind::UnexpectedEof.into());
            } else if count == 0 {
                return Ok(None);
            }
            self.end += count;
            if !is_due {
                self.pace.rest();
            } else if !line.is_timed() {
                self.pace.settle(begun.elapsed(), count)?;
            }
        }
    }

    /// Makes room for the rest of the largest record behind the buffered bytes. If the peer has
    /// filled the buffer, it grows to its maximum, since more data is likely to follow.
    fn make_room(&mut self) {
        let was_full = self.end == self.buffer.len();
        self.buffer.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        if was_full && self.buffer.len() < BUFFER_SIZE_MAX {
            self.buffer.resize(BUFFER_SIZE_MAX, 0);
        }
    }
}

/// Returns the length of the record that begins here, with its header; `None` if its header is
/// incomplete.
fn record_size(bytes: &[u8]) -> io::Result<Option<usize>> {
    if bytes.first().is_some_and(|kind| !RECORD_KINDS.contains(kind)) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, TlsFault::Broken));
    }
    let Some(&[high, low]) = bytes.get(3..HEADER_SIZE) else { return Ok(None) };
    let size = HEADER_SIZE + usize::from(u16::from_be_bytes([high, low]));
    if size > RECORD_SIZE_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, TlsFault::Broken));
    }
    Ok(Some(size))
}

/// Kind, version and length.
const HEADER_SIZE: usize = 5;

/// RFC 8446, section 5.2: at most 2^14 + 256 bytes after the header.
const RECORD_SIZE_MAX: usize = HEADER_SIZE + (1 << 14) + 256;

/// Four records, which saves system calls when a peer sends much data.
const BUFFER_SIZE_MAX: usize = 4 * RECORD_SIZE_MAX;

/// RFC 8446, appendix B.1: from `change_cipher_spec` to `application_data`.
const RECORD_KINDS: std::ops::RangeInclusive<u8> = 20..=23;
