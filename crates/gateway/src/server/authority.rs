//! Accepts HTTP/2 requests with an invalid `:authority`.
//!
//! etcd's Go clients send `http://HOST:PORT` (3.4), `#initially=[…]` (3.5.0) or the path of a
//! socket. Go's server ignores the value; `h2` resets the stream before any handler runs. So such a
//! value is replaced with one letter. The tables of HPACK (RFC 7541) stay in step: entries are
//! numbered from the newest, and with a shorter one the server only keeps old entries longer.
//!
//! If the first request of a connection is valid, the rest of it is not examined.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use httlib_huffman::DecoderSpeed;
use http::uri::Authority;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::frames::{FrameHead, HEAD_SIZE, HEADERS, PREFACE};

/// A connection with the authorities of its requests corrected.
pub(crate) struct AuthorityFilter<Io> {
    io: Io,
    /// The received bytes that have not been returned yet.
    held: Vec<u8>,
    /// The number of these bytes that can be returned.
    ready: usize,
    stage: FilterStage,
    /// Whether a request was repaired. Its client sends the value again when it leaves the table.
    has_repaired: bool,
    /// The deadline for the client to show which protocol it speaks.
    deadline: Option<Pin<Box<Sleep>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FilterStage {
    /// The protocol is not known yet.
    Preface,
    /// HTTP/2 frames are examined.
    Frames,
    /// All further bytes are passed through unchanged.
    Through,
}

impl<Io> AuthorityFilter<Io> {
    /// Wraps a connection. The client must show within `deadline` which protocol it speaks.
    pub(crate) fn new(io: Io, deadline: Duration) -> Self {
        let deadline = Some(Box::pin(tokio::time::sleep(deadline)));
        Self {
            io,
            held: Vec::new(),
            ready: 0,
            stage: FilterStage::Preface,
            has_repaired: false,
            deadline,
        }
    }

    /// Parses the held bytes and updates how many of them can be returned.
    fn look(&mut self) {
        if self.stage == FilterStage::Preface {
            let known = self.held.len().min(PREFACE.len());
            if self.held[..known] != PREFACE[..known] {
                self.stage = FilterStage::Through;
            } else if known == PREFACE.len() {
                self.stage = FilterStage::Frames;
                self.ready = known;
            }
        }
        while self.stage == FilterStage::Frames {
            let Some(head) = FrameHead::read(&self.held[self.ready..]) else { return };
            if head.size > FRAME_SIZE_MAX {
                self.stage = FilterStage::Through;
            } else if self.held.len() < self.ready + HEAD_SIZE + head.size {
                return;
            } else if head.kind == HEADERS {
                self.repair(head);
            } else {
                self.ready += HEAD_SIZE + head.size;
            }
        }
        if self.stage == FilterStage::Through {
            self.ready = self.held.len();
        }
    }

    /// Repairs and releases the next frame, which is complete and starts a request.
    fn repair(&mut self, FrameHead { mut size, flags, .. }: FrameHead) {
        let start = self.ready + HEAD_SIZE;
        if let Some(value) = invalid_authority(&self.held[start..start + size], flags) {
            size = size + REPLACEMENT.len() - value.len();
            self.held.splice(start + value.start..start + value.end, REPLACEMENT);
            self.held[self.ready..][..3].copy_from_slice(&(size as u32).to_be_bytes()[1..]);
            self.has_repaired = true;
        } else if !self.has_repaired {
            self.stage = FilterStage::Through;
        }
        self.ready = start + size;
    }
}

/// Returns the position of the encoded authority in the payload of a frame, if it is invalid.
fn invalid_authority(payload: &[u8], flags: u8) -> Option<Range<usize>> {
    let position = usize::from(flags & PADDED != 0) + 5 * usize::from(flags & PRIORITY != 0);
    let mut fields = HpackReader { payload, position };
    loop {
        let (prefix_bits, has_value) = match payload.get(fields.position)? {
            0x80.. => (7, false), // an entry of the table
            0x40.. => (6, true),
            0x20.. => (5, false), // a new size of the table
            _ => (4, true),
        };
        let index = fields.integer(prefix_bits)?;
        if !has_value {
            continue;
        }
        let is_authority = index == 1 || (index == 0 && fields.text()? == b":authority");
        let start = fields.position;
        let value = fields.text()?;
        if is_authority {
            let is_invalid = !value.is_empty() && Authority::try_from(value).is_err();
            return is_invalid.then_some(start..fields.position);
        }
    }
}

/// Reads the primitives of HPACK; `None` stands for malformed or incomplete ones.
struct HpackReader<'a> {
    payload: &'a [u8],
    position: usize,
}

impl HpackReader<'_> {
    fn take(&mut self, size: usize) -> Option<&[u8]> {
        self.position += size;
        self.payload.get(self.position - size..self.position)
    }

    fn integer(&mut self, prefix_bits: u32) -> Option<usize> {
        let mask = (1 << prefix_bits) - 1;
        let mut value = usize::from(self.take(1)?[0]) & mask;
        if value < mask {
            return Some(value);
        }
        for shift in [0, 7, 14, 21] {
            let byte = self.take(1)?[0];
            value += usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn text(&mut self) -> Option<Vec<u8>> {
        let is_plain = *self.payload.get(self.position)? < 0x80;
        let size = self.integer(7)?;
        let encoded = self.take(size)?;
        if is_plain {
            return Some(encoded.to_vec());
        }
        let mut text = Vec::new();
        httlib_huffman::decode(encoded, &mut text, DecoderSpeed::OneBit).ok()?;
        Some(text)
    }
}

impl<Io: AsyncRead + Unpin> AsyncRead for AuthorityFilter<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        while this.ready == 0 {
            if this.stage == FilterStage::Through {
                return Pin::new(&mut this.io).poll_read(context, buffer);
            }
            if this.stage != FilterStage::Preface {
                this.deadline = None;
            }
            let is_over =
                this.deadline.as_mut().is_some_and(|it| it.as_mut().poll(context).is_ready());
            if is_over {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            let mut piece = [0; PIECE_SIZE];
            let mut piece = ReadBuf::new(&mut piece);
            ready!(Pin::new(&mut this.io).poll_read(context, &mut piece))?;
            if piece.filled().is_empty() {
                // The held bytes are the last ones.
                this.stage = FilterStage::Through;
            }
            this.held.extend_from_slice(piece.filled());
            this.look();
        }
        let given = this.ready.min(buffer.remaining());
        buffer.put_slice(&this.held[..given]);
        this.held.drain(..given);
        this.ready -= given;
        Poll::Ready(Ok(()))
    }
}

impl<Io: AsyncWrite + Unpin> AsyncWrite for AuthorityFilter<Io> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

/// The largest frame that a client may send before the server allows more.
const FRAME_SIZE_MAX: usize = 16 << 10;
const PIECE_SIZE: usize = 4 << 10;

/// Flags of a frame whose fields follow one, or five, other bytes.
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// An encoded text of one letter.
const REPLACEMENT: [u8; 2] = [1, b'x'];

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// Checks what a server reads when the client's data arrives in pieces of various sizes.
    fn check(sent: &[u8], expected: &[u8]) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let runtime = runtime.expect("it starts");
        for size in [1, 7, sent.len()] {
            let mut read = Vec::new();
            let reading = async {
                let mut pieces =
                    AuthorityFilter::new(Pieces { sent, size }, Duration::from_hours(1));
                pieces.read_to_end(&mut read).await
            };
            runtime.block_on(reading).expect("nothing fails");
            assert_eq!(read, expected, "in pieces of {size}");
        }
    }

    struct Pieces<'a> {
        sent: &'a [u8],
        size: usize,
    }

    impl AsyncRead for Pieces<'_> {
        fn poll_read(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            let size = self.size.min(self.sent.len()).min(buffer.remaining());
            let (piece, rest) = self.sent.split_at(size);
            buffer.put_slice(piece);
            self.sent = rest;
            Poll::Ready(Ok(()))
        }
    }

    /// Returns the data of an HTTP/2 connection with settings, a request with these headers, and
    /// more bytes.
    fn connection(headers: &[u8]) -> Vec<u8> {
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let size = u8::try_from(headers.len()).expect("they are short");
        let request = [0, 0, size, HEADERS, 4, 0, 0, 0, 1];
        [PREFACE, &settings, &request, headers, b"anything \x41\x86\x9d\x29\xae\xe3\x0c\x00"]
            .concat()
    }

    #[test]
    fn url_in_authority_becomes_a_name() {
        // `http://0`; the 0 starts within the last byte.
        let url = connection(b"\x83\x41\x86\x9d\x29\xae\xe3\x0c\x03\x86");
        let name = connection(b"\x83\x41\x01x\x86");
        check(&url, &name);
    }

    #[test]
    fn values_of_any_length_are_found() {
        for size in 0..40 {
            let mut encoded = Vec::new();
            httlib_huffman::encode(format!("#{}", "a".repeat(size)).as_bytes(), &mut encoded)
                .unwrap();
            let field = [&[0x41, 0x80 | encoded.len() as u8], &encoded[..]].concat();
            assert_eq!(invalid_authority(&field, 0), Some(1..field.len()), "{size}");
        }
        check(
            &connection(b"\x20\0\x0a:authority\x02/s"),
            &connection(b"\x20\0\x0a:authority\x01x"),
        );
    }

    #[test]
    fn damaged_fields_cause_no_panic() {
        let fields = b"\x83\x41\x86\x9d\x29\xae\xe3\x0c\x03\x86";
        for (position, byte) in (0..fields.len()).flat_map(|at| (0..=255).map(move |it| (at, it))) {
            let mut damaged = *fields;
            damaged[position] = byte;
            assert!(invalid_authority(&damaged, 0).is_none_or(|it| it.end <= damaged.len()));
        }
    }

    #[test]
    fn other_connections_are_unchanged() {
        let name = connection(b"\x83\x41\x86\xa0\xe4\x1d\x13\x9d\x09\x86");
        check(&name, &name);
        check(b"GET / HTTP/1.1\r\n\r\n", b"GET / HTTP/1.1\r\n\r\n");
        check(b"PRI * HT", b"PRI * HT");
        check(&name[..40], &name[..40]);
        check(b"", b"");
    }
}
