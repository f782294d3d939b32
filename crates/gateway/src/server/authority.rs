//! Accepts HTTP/2 requests with a whole URL as `:authority`.
//!
//! `etcdctl` 3.4 calls some services with `http://HOST:PORT` as `:authority`, where HTTP/2 requires
//! `HOST:PORT`. Go's server ignores this; the one used here ends such calls with a `PROTOCOL_ERROR`
//! before any handler runs. The value is never used, so it is converted into a valid name: `://`
//! becomes `j--`, which has the same length in bits in the Huffman code of HPACK, and in bytes
//! without it. A client sends the name once, in its first request, and refers to it in later ones.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// A connection with the authority of its first request corrected.
pub(crate) struct Repaired<Io> {
    io: Io,
    /// The received bytes that have not been returned yet.
    held: Vec<u8>,
    /// The number of these bytes that can be returned.
    ready: usize,
    stage: Stage,
    /// The deadline for the client to show which protocol it speaks.
    patience: Option<Pin<Box<Sleep>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The protocol is not known yet.
    Preface,
    /// HTTP/2 frames before the first request.
    Frames,
    /// All further bytes are passed through unchanged.
    Through,
}

impl<Io> Repaired<Io> {
    /// Wraps a connection. The client must show within `patience` which protocol it speaks.
    pub(crate) fn new(io: Io, patience: Duration) -> Self {
        let patience = Some(Box::pin(tokio::time::sleep(patience)));
        Self { io, held: Vec::new(), ready: 0, stage: Stage::Preface, patience }
    }

    /// Parses the held bytes and updates how many of them can be returned.
    fn look(&mut self) {
        if self.stage == Stage::Preface {
            let known = self.held.len().min(PREFACE.len());
            if self.held[..known] != PREFACE[..known] {
                self.stage = Stage::Through;
            } else if known == PREFACE.len() {
                self.stage = Stage::Frames;
                self.ready = known;
            }
        }
        while self.stage == Stage::Frames {
            let Some(head) = self.held[self.ready..].first_chunk::<FRAME_HEAD_SIZE>() else {
                return;
            };
            let size = head[..3].iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
            let end = self.ready + FRAME_HEAD_SIZE + size;
            let is_request = head[3] == HEADERS;
            if size > FRAME_SIZE_MAX {
                self.stage = Stage::Through;
            } else if self.held.len() < end {
                return;
            } else {
                if is_request {
                    mend(&mut self.held[self.ready + FRAME_HEAD_SIZE..end]);
                    self.stage = Stage::Through;
                }
                self.ready = end;
            }
        }
        if self.stage == Stage::Through {
            self.ready = self.held.len();
        }
    }
}

/// Replaces the scheme in the authority of a request, if it is a URL.
fn mend(headers: &mut [u8]) {
    for Scheme { url, name, last_bits } in SCHEMES {
        // Only the first bits of the last byte belong to the scheme.
        let mask = [0xff, 0xff, 0xff, 0xff, 0xff, last_bits];
        let found = headers.windows(2 + mask.len()).position(|window| {
            let (start, value) = window.split_at(2);
            let mut bytes = value.iter().zip(url).zip(mask);
            start[0] == AUTHORITY
                && start[1] & HUFFMAN != 0
                && bytes.all(|((found, wanted), mask)| (found ^ wanted) & mask == 0)
        });
        if let Some(place) = found {
            for ((byte, name), mask) in headers[place + 2..].iter_mut().zip(name).zip(mask) {
                *byte = *byte & !mask | name;
            }
        }
    }
}

impl<Io: AsyncRead + Unpin> AsyncRead for Repaired<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        while this.ready == 0 {
            if this.stage == Stage::Through {
                return Pin::new(&mut this.io).poll_read(context, buffer);
            }
            if this.stage != Stage::Preface {
                this.patience = None;
            }
            let is_over =
                this.patience.as_mut().is_some_and(|it| it.as_mut().poll(context).is_ready());
            if is_over {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            let mut piece = [0; PIECE_SIZE];
            let mut piece = ReadBuf::new(&mut piece);
            ready!(Pin::new(&mut this.io).poll_read(context, &mut piece))?;
            if piece.filled().is_empty() {
                // The held bytes are the last ones.
                this.stage = Stage::Through;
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

impl<Io: AsyncWrite + Unpin> AsyncWrite for Repaired<Io> {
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

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_SIZE: usize = 9;
/// The type of the frame that starts a request.
const HEADERS: u8 = 1;
/// The largest frame that a client may send before the server allows more.
const FRAME_SIZE_MAX: usize = 16 << 10;
const PIECE_SIZE: usize = 4 << 10;

/// A literal header to be indexed, with the first name of HPACK's static table.
const AUTHORITY: u8 = 0x41;
/// Marks a value as Huffman-coded.
const HUFFMAN: u8 = 0x80;

/// The scheme of a URL and its replacement, in the Huffman code of HPACK.
struct Scheme {
    url: [u8; 6],
    name: [u8; 6],
    /// The bits of the last byte that belong to the scheme.
    last_bits: u8,
}

const SCHEMES: [Scheme; 2] = [
    // `http://` and `httpj--`: 41 bits.
    Scheme {
        url: [0x9d, 0x29, 0xae, 0xe3, 0x0c, 0x00],
        name: [0x9d, 0x29, 0xaf, 0xa2, 0xcb, 0x00],
        last_bits: 0x80,
    },
    // `https://` and `httpsj--`: 46 bits.
    Scheme {
        url: [0x9d, 0x29, 0xad, 0x17, 0x18, 0x60],
        name: [0x9d, 0x29, 0xad, 0x1d, 0x16, 0x58],
        last_bits: 0xfc,
    },
];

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
                let mut pieces = Repaired::new(Pieces { sent, size }, Duration::from_secs(3_600));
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
        let name = connection(b"\x83\x41\x86\x9d\x29\xaf\xa2\xcb\x03\x86");
        check(&url, &name);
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
