//! The frames of HTTP/2 (RFC 9113, section 4), as far as the layers in front of the server read
//! them.

/// The first bytes of a client.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(super) const HEAD_SIZE: usize = 9;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const PING: u8 = 6;

/// The head of a frame.
#[derive(Clone, Copy)]
pub(super) struct FrameHead {
    /// The size of the payload.
    pub(super) size: usize,
    pub(super) kind: u8,
    pub(super) flags: u8,
}

impl FrameHead {
    /// Reads the head at the start of `bytes`, if it is complete.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let [a, b, c, kind, flags, ..] = *bytes.first_chunk::<HEAD_SIZE>()?;
        Some(Self { size: u32::from_be_bytes([0, a, b, c]) as usize, kind, flags })
    }
}

/// Finds the heads of frames in bytes that pass in pieces.
#[derive(Default)]
pub(super) struct FrameScanner {
    head: Vec<u8>,
    payload_left: usize,
}

impl FrameScanner {
    pub(super) fn scan(&mut self, mut bytes: &[u8], mut found: impl FnMut(FrameHead)) {
        while !bytes.is_empty() {
            let skipped = self.payload_left.min(bytes.len());
            self.payload_left -= skipped;
            let end = bytes.len().min(skipped + HEAD_SIZE - self.head.len());
            self.head.extend_from_slice(&bytes[skipped..end]);
            bytes = &bytes[end..];
            if let Some(head) = FrameHead::read(&self.head) {
                self.head.clear();
                self.payload_left = head.size;
                found(head);
            }
        }
    }

    pub(super) fn is_between_frames(&self) -> bool {
        self.head.is_empty() && self.payload_left == 0
    }
}
