//! Reading and writing of frames.

use std::io::{self, BufReader, Read, Write};

use bytes::Bytes;

use super::config::TcpConfig;
use super::pace::PacedStream;
use super::wire::{
    FRAME_HEADER_SIZE, Frame, FrameKind, WireError, frame_header, open_frame, payload_size,
};

/// Why no frame could be read.
#[derive(Debug)]
pub(super) enum FrameError {
    Io(io::Error),
    Malformed(WireError),
}

/// Splits a byte stream into frames.
pub(super) struct FrameReader<R> {
    reader: BufReader<PacedStream<R>>,
}

impl<R: Read> FrameReader<R> {
    pub(super) fn new(stream: R, config: &TcpConfig) -> Self {
        Self {
            reader: BufReader::with_capacity(BUFFER_SIZE, PacedStream::new(stream, config.pace())),
        }
    }

    /// Does the same as [`FrameReader::read`] while no frame is due: the first byte may take until
    /// the peer has something to send, and only the rest must arrive in time.
    pub(super) fn wait(&mut self, size_max: u64) -> Result<Option<Frame>, FrameError> {
        if self.reader.buffer().is_empty() {
            self.reader.get_mut().rest();
        }
        self.read(size_max)
    }

    /// Returns the next frame with a payload of at most `size_max` bytes; `None` if the stream ends
    /// before it.
    pub(super) fn read(&mut self, size_max: u64) -> Result<Option<Frame>, FrameError> {
        let mut header = [0; FRAME_HEADER_SIZE];
        let count = self.read_some(&mut header)?;
        if count == 0 {
            return Ok(None);
        }
        self.reader.read_exact(&mut header[count..])?;
        let size = payload_size(&header, size_max)?;
        let mut payload = Vec::new();
        self.fill(&mut payload, size)?;
        Ok(Some(open_frame(&header, Bytes::from(payload))?))
    }

    /// Reads `size` bytes into the empty `payload`. Its memory grows with the bytes that arrive,
    /// not with the size that a header claims.
    fn fill(&mut self, payload: &mut Vec<u8>, size: usize) -> io::Result<()> {
        while payload.len() < size {
            let end = size.min(BUFFER_SIZE.max(payload.len() * 2));
            let missing = end - payload.len();
            payload.reserve_exact(missing);
            let limit = u64::try_from(missing).expect("limits are far below 2^64");
            if self.reader.by_ref().take(limit).read_to_end(payload)? < missing {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }

    fn read_some(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.reader.read(bytes) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }
}

impl From<io::Error> for FrameError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // The TLS library uses this kind for data that it cannot decode.
            io::ErrorKind::InvalidData => Self::Malformed(WireError(error.to_string())),
            _ => Self::Io(error),
        }
    }
}

impl From<WireError> for FrameError {
    fn from(malformed: WireError) -> Self {
        Self::Malformed(malformed)
    }
}

/// Combines small frames into one write; large payloads are written without a copy.
pub(super) struct FrameWriter<W> {
    stream: W,
    gathered: Vec<u8>,
}

impl<W: Write> FrameWriter<W> {
    pub(super) fn new(stream: W) -> Self {
        Self { stream, gathered: Vec::new() }
    }

    pub(super) fn get_ref(&self) -> &W {
        &self.stream
    }

    /// Adds one frame. It may stay buffered until [`FrameWriter::flush`].
    pub(super) fn add(&mut self, kind: FrameKind, payload: &[u8]) -> io::Result<()> {
        self.gathered.extend_from_slice(&frame_header(kind, payload));
        if payload.len() > COPY_SIZE_MAX {
            self.flush()?;
            return self.stream.write_all(payload);
        }
        self.gathered.extend_from_slice(payload);
        if self.gathered.len() >= BUFFER_SIZE { self.flush() } else { Ok(()) }
    }

    /// Adds the end of a frame whose beginning was written to the stream in another way.
    pub(super) fn add_rest(&mut self, rest: &[u8]) {
        self.gathered.extend_from_slice(rest);
    }

    /// Writes the buffered frames.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        let written = self.stream.write_all(&self.gathered);
        self.gathered.clear();
        written
    }
}

/// How many bytes are buffered before they are written, and how many one read asks for: one system
/// call for many small messages.
const BUFFER_SIZE: usize = 64 * 1024;

/// Payloads above this size are not copied into the buffer: a system call costs less than the copy.
const COPY_SIZE_MAX: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn reader(bytes: &[u8]) -> FrameReader<&[u8]> {
        let config = TcpConfig::unprotected();
        FrameReader::new(bytes, &config)
    }

    fn written(payloads: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = FrameWriter::new(&mut bytes);
        for payload in payloads {
            writer.add(FrameKind::Message, payload).expect("memory takes all");
        }
        writer.flush().expect("memory takes all");
        bytes
    }

    fn read(bytes: &[u8], size_max: u64) -> Result<Vec<Bytes>, FrameError> {
        let mut reader = reader(bytes);
        let mut payloads = Vec::new();
        while let Some(frame) = reader.read(size_max)? {
            payloads.push(frame.payload);
        }
        Ok(payloads)
    }

    #[test]
    fn frames_of_all_sizes_arrive_unaltered() {
        let large = vec![7; COPY_SIZE_MAX + 1];
        let huge = vec![8; BUFFER_SIZE * 3];
        let payloads: [&[u8]; 5] = [b"", b"small", &large, &huge, b"last"];
        assert_eq!(read(&written(&payloads), 1 << 20).expect("all is well"), payloads);
    }

    #[test]
    fn a_stream_that_ends_within_a_frame_is_an_error() {
        let bytes = written(&[b"whole", b"cut"]);
        for end in FRAME_HEADER_SIZE + 6..bytes.len() {
            let error = read(&bytes[..end], 100).expect_err("the second frame is cut");
            let FrameError::Io(error) = error else { panic!("{error:?}") };
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn a_long_frame_is_refused_before_it_is_read() {
        let bytes = written(&[b"12345"]);
        assert!(read(&bytes, 5).is_ok());
        assert!(matches!(read(&bytes[..FRAME_HEADER_SIZE], 4), Err(FrameError::Malformed(_))));
    }

    #[test]
    fn a_large_frame_is_read_in_growing_steps() {
        let size = 32 << 20;
        let arrived = 1 << 20;
        let mut payload = Vec::new();
        reader(&vec![7; arrived]).fill(&mut payload, size).expect_err("most is missing");
        assert_eq!(payload.len(), arrived);
        assert!(payload.capacity() <= 2 * arrived, "{} B held", payload.capacity());
    }

    proptest! {
        #[test]
        fn memory_grows_with_the_input(arrived in 0_usize..300_000, size in 0_usize..64 << 20) {
            let mut payload = Vec::new();
            let filled = reader(&vec![7; arrived]).fill(&mut payload, size);
            prop_assert_eq!(filled.is_ok(), arrived >= size);
            prop_assert_eq!(payload.len(), arrived.min(size));
            prop_assert!(payload.capacity() <= BUFFER_SIZE.max(2 * arrived));
        }

        /// Any input comes to an end, and yields a message only if the checksum matches.
        #[test]
        fn random_bytes_yield_no_frame(
            bytes in prop::collection::vec(any::<u8>(), 0..2_000),
            limit in 0..99_u64,
        ) {
            if let Ok(frames) = read(&bytes, limit) {
                prop_assert!(frames.is_empty(), "random bytes have no checksum");
                prop_assert!(bytes.is_empty());
            }
        }

        #[test]
        fn a_damaged_frame_yields_no_message(
            payload in prop::collection::vec(any::<u8>(), 0..200),
            index in any::<prop::sample::Index>(),
            change in 1..=u8::MAX,
        ) {
            let mut bytes = written(&[&payload, b"second"]);
            let index = index.index(bytes.len());
            bytes[index] ^= change;
            let mut reader = reader(&bytes);
            while let Ok(Some(frame)) = reader.read(1_000) {
                prop_assert!(frame.payload == payload || frame.payload == b"second"[..]);
            }
        }
    }
}
