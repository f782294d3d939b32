//! The bytes exchanged between two members: handshake, reply and frames. `docs/wire_format.md` has
//! the tables.
//!
//! All numbers are big-endian, all checksums CRC-32C. This module consists of pure functions and
//! does no I/O.

use bytes::Bytes;
use quorate_types::{ClusterId, MemberId};

/// The version of this protocol. Any change of the bytes below needs a new one.
pub const WIRE_VERSION: u16 = 2;

/// The version in the handshake of an unknown peer, used for nothing else. A member without support
/// for such requests responds to it with `UnsupportedVersion`, like any unknown version, so the
/// caller learns reliably that the member is too old; with another magic or kind of stream, such a
/// member would just close the connection. The handshake between peers must skip this version
/// number when it changes.
const CONTACT_VERSION: u16 = 3;

/// The length of a handshake in bytes, the same in every version.
pub(crate) const HELLO_SIZE: usize = 40;

/// The length of the reply to a handshake in bytes, the same in every version.
pub(crate) const REPLY_SIZE: usize = 12;

/// The bytes before a frame's payload: length, checksum, group and kind.
pub(crate) const FRAME_HEADER_SIZE: usize = 13;

/// The only group so far. The field allows several groups of one process to share a connection.
const GROUP: u32 = 0;

/// What a connection carries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum StreamKind {
    Message = 1,
    Bulk = 2,
}

/// The first bytes of a connection, from the member that opened it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Hello {
    pub(crate) cluster: ClusterId,
    pub(crate) from: MemberId,
    pub(crate) to: MemberId,
    pub(crate) kind: StreamKind,
}

/// The result of a handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReplyCode {
    Welcome = 0,
    /// The caller belongs to another cluster.
    ForeignCluster = 1,
    /// The caller expected another member.
    WrongMember = 2,
    UnsupportedVersion = 3,
    /// The caller is not a peer of this member.
    UnknownCaller = 4,
    /// The caller's certificate is another member's.
    OtherCertificate = 5,
    /// The caller's certificate contains none of the allowed names.
    NotAllowed = 6,
    /// One side uses TLS and the other does not. Always sent unencrypted.
    OtherSecurity = 7,
}

/// The reply to a [`Hello`]. It reveals nothing about the sender, since the caller may be unknown;
/// a welcome only confirms the cluster and the member in the hello.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct HelloReply {
    pub(crate) code: ReplyCode,
    pub(crate) version: u16,
}

/// What a frame carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FrameKind {
    /// One message.
    Message = 1,
    /// No payload; the member that accepted the connection responds to it with the same.
    KeepAlive = 2,
    /// The head of a bulk stream, its first frame: [`BulkHead`].
    BulkHead = 3,
    /// The next bytes of a bulk stream, at least one.
    BulkChunk = 4,
    /// The end of a bulk stream: [`BulkEnd`].
    BulkEnd = 5,
    /// The receiver's result: one byte, 0 for accepted and 1 for refused, then the reason in UTF-8.
    BulkReply = 6,
    /// A request of an unknown peer.
    ContactRequest = 7,
    /// The reply to that request: [`ContactResponse`].
    ContactResponse = 8,
}

/// A frame with a correct checksum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Frame {
    pub(crate) kind: FrameKind,
    pub(crate) payload: Bytes,
}

/// The information that precedes the content of a bulk stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct BulkHead {
    /// The most bytes in all chunks together.
    pub(crate) size_max: u64,
    /// The sender's header, not interpreted here.
    pub(crate) header: Bytes,
}

/// The length and checksum of a bulk stream over all its chunks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct BulkEnd {
    pub(crate) size: u64,
    pub(crate) checksum: u32,
}

/// The reply to a request of an unknown peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ContactResponse {
    Given(Bytes),
    /// The reason, for people.
    Refused(String),
    /// The member already handles as many requests as it allows.
    Busy,
}

/// Why bytes are invalid: the expected and the found value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WireError(pub(crate) String);

/// Why a handshake could not be decoded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum HelloError {
    /// Not a handshake of any version.
    Malformed(WireError),
    /// A handshake of another version, which is given here.
    Version(u16),
}

impl Hello {
    pub(crate) fn encode(&self) -> [u8; HELLO_SIZE] {
        let mut bytes = [0; HELLO_SIZE];
        bytes[..4].copy_from_slice(&HELLO_MAGIC);
        bytes[4..6].copy_from_slice(&WIRE_VERSION.to_be_bytes());
        bytes[6] = self.kind as u8;
        bytes[8..16].copy_from_slice(&self.cluster.get().to_be_bytes());
        bytes[16..24].copy_from_slice(&self.from.get().to_be_bytes());
        bytes[24..32].copy_from_slice(&self.to.get().to_be_bytes());
        bytes[32..36].copy_from_slice(&GROUP.to_be_bytes());
        seal(&mut bytes);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; HELLO_SIZE]) -> Result<Self, HelloError> {
        open(bytes, HELLO_MAGIC).map_err(HelloError::Malformed)?;
        let version = u16_at(bytes, 4);
        if version != WIRE_VERSION {
            return Err(HelloError::Version(version));
        }
        let malformed = |what: &str| HelloError::Malformed(WireError(what.to_owned()));
        let kind = match bytes[6] {
            1 => StreamKind::Message,
            2 => StreamKind::Bulk,
            other => return Err(malformed(&format!("stream kind {other}"))),
        };
        check_group(u32_at(bytes, 32)).map_err(HelloError::Malformed)?;
        Ok(Self {
            kind,
            cluster: cluster_at(bytes, 8).map_err(HelloError::Malformed)?,
            from: member_at(bytes, 16).map_err(HelloError::Malformed)?,
            to: member_at(bytes, 24).map_err(HelloError::Malformed)?,
        })
    }
}

/// Returns the handshake of an unknown peer. It is always the same, since the caller has no ids and
/// asks for no certain member.
pub(crate) fn contact_hello() -> [u8; HELLO_SIZE] {
    let mut bytes = [0; HELLO_SIZE];
    bytes[..4].copy_from_slice(&HELLO_MAGIC);
    bytes[4..6].copy_from_slice(&CONTACT_VERSION.to_be_bytes());
    seal(&mut bytes);
    bytes
}

impl HelloReply {
    pub(crate) fn encode(&self) -> [u8; REPLY_SIZE] {
        let mut bytes = [0; REPLY_SIZE];
        bytes[..4].copy_from_slice(&REPLY_MAGIC);
        bytes[4..6].copy_from_slice(&self.version.to_be_bytes());
        bytes[6] = self.code as u8;
        seal(&mut bytes);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; REPLY_SIZE]) -> Result<Self, WireError> {
        open(bytes, REPLY_MAGIC)?;
        let code = match bytes[6] {
            0 => ReplyCode::Welcome,
            1 => ReplyCode::ForeignCluster,
            2 => ReplyCode::WrongMember,
            3 => ReplyCode::UnsupportedVersion,
            4 => ReplyCode::UnknownCaller,
            5 => ReplyCode::OtherCertificate,
            6 => ReplyCode::NotAllowed,
            7 => ReplyCode::OtherSecurity,
            other => return Err(WireError(format!("answer code {other}"))),
        };
        Ok(Self { code, version: u16_at(bytes, 4) })
    }
}

impl FrameKind {
    fn from_u8(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Message,
            2 => Self::KeepAlive,
            3 => Self::BulkHead,
            4 => Self::BulkChunk,
            5 => Self::BulkEnd,
            6 => Self::BulkReply,
            7 => Self::ContactRequest,
            8 => Self::ContactResponse,
            _ => return None,
        })
    }
}

/// Returns whether the bytes begin with a TLS handshake instead of this protocol's: a record of
/// kind 22 (RFC 8446, appendix B.1) and version 3.
pub(crate) fn is_tls_hello(bytes: &[u8; HELLO_SIZE]) -> bool {
    bytes.starts_with(&[22, 3])
}

/// Returns the header of a frame with `payload`, which must be shorter than 4 GiB; the size limits
/// ensure that.
pub(crate) fn frame_header(kind: FrameKind, payload: &[u8]) -> [u8; FRAME_HEADER_SIZE] {
    let length = u32::try_from(payload.len() + 1).expect("payloads are at most MESSAGE_SIZE_MAX");
    let mut bytes = [0; FRAME_HEADER_SIZE];
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    bytes[8..12].copy_from_slice(&GROUP.to_be_bytes());
    bytes[12] = kind as u8;
    let checksum = frame_checksum(&bytes, payload);
    bytes[4..8].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

/// Returns the payload's length if it is at most `size_max`.
pub(crate) fn payload_size(
    header: &[u8; FRAME_HEADER_SIZE],
    size_max: u64,
) -> Result<usize, WireError> {
    let length = u64::from(u32_at(header, 0));
    if length == 0 || length - 1 > size_max {
        return Err(WireError(format!("frame of {length} bytes, expected 1 to {}", size_max + 1)));
    }
    usize::try_from(length - 1).map_err(|_| WireError(format!("frame of {length} bytes")))
}

/// Checks the checksum, group and kind of a complete frame.
pub(crate) fn open_frame(
    header: &[u8; FRAME_HEADER_SIZE],
    payload: Bytes,
) -> Result<Frame, WireError> {
    let expected = u32_at(header, 4);
    let found = frame_checksum(header, &payload);
    if expected != found {
        return Err(WireError(format!("frame checksum {expected:08x}, computed {found:08x}")));
    }
    check_group(u32_at(header, 8))?;
    let kind = FrameKind::from_u8(header[12]);
    let kind = kind.ok_or_else(|| WireError(format!("frame kind {}", header[12])))?;
    Ok(Frame { kind, payload })
}

impl BulkHead {
    pub(crate) fn encode(size_max: u64, header: &[u8]) -> Vec<u8> {
        [&size_max.to_be_bytes(), header].concat()
    }

    pub(crate) fn decode(mut payload: Bytes) -> Result<Self, WireError> {
        if payload.len() < BULK_HEAD_SIZE_MIN {
            return Err(WireError(format!("bulk head of {} bytes", payload.len())));
        }
        let header = payload.split_off(BULK_HEAD_SIZE_MIN);
        Ok(Self { size_max: u64_at(&payload, 0), header })
    }
}

impl BulkEnd {
    /// Adds one chunk.
    pub(crate) fn add(&mut self, chunk: &[u8]) {
        self.size += u64::try_from(chunk.len()).expect("a chunk is small");
        self.checksum = crc32c::crc32c_append(self.checksum, chunk);
    }

    pub(crate) fn encode(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&self.size.to_be_bytes());
        bytes[8..].copy_from_slice(&self.checksum.to_be_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let bytes: &[u8; 12] = bytes
            .try_into()
            .map_err(|_| WireError(format!("bulk end of {} bytes, expected 12", bytes.len())))?;
        Ok(Self { size: u64_at(bytes, 0), checksum: u32_at(bytes, 8) })
    }
}

/// Returns the payload of a [`FrameKind::BulkReply`]. A long reason is truncated.
pub(crate) fn encode_verdict(verdict: &Result<(), String>) -> Vec<u8> {
    match verdict {
        Ok(()) => vec![0],
        Err(reason) => encode_refusal(reason),
    }
}

fn encode_refusal(reason: &str) -> Vec<u8> {
    let end = reason.floor_char_boundary(REASON_SIZE_MAX);
    [&[1], &reason.as_bytes()[..end]].concat()
}

/// Decodes the payload of a [`FrameKind::BulkReply`].
pub(crate) fn decode_verdict(payload: &[u8]) -> Result<Result<(), String>, WireError> {
    match payload.split_first() {
        Some((0, [])) => Ok(Ok(())),
        Some((1, reason)) => Ok(Err(String::from_utf8_lossy(reason).into_owned())),
        _ => Err(WireError(format!("bulk answer of {} bytes", payload.len()))),
    }
}

impl ContactResponse {
    /// Returns the payload of a [`FrameKind::ContactResponse`]. A long reason is truncated.
    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Given(reply) => [&[0], reply.as_ref()].concat(),
            Self::Refused(reason) => encode_refusal(reason),
            Self::Busy => vec![2],
        }
    }

    pub(crate) fn decode(payload: Bytes) -> Result<Self, WireError> {
        match payload.split_first() {
            Some((0, _)) => Ok(Self::Given(payload.slice(1..))),
            Some((1, reason)) => Ok(Self::Refused(String::from_utf8_lossy(reason).into_owned())),
            Some((2, [])) => Ok(Self::Busy),
            _ => Err(WireError(format!("introduction answer of {} bytes", payload.len()))),
        }
    }
}

/// The length of a [`BulkHead`] without a header: the announced size.
pub(crate) const BULK_HEAD_SIZE_MIN: usize = 8;

/// The longest payload of a [`FrameKind::BulkReply`]: the code and the reason.
pub(crate) const VERDICT_SIZE_MAX: u64 = REASON_SIZE_MAX as u64 + 1;

fn frame_checksum(header: &[u8; FRAME_HEADER_SIZE], payload: &[u8]) -> u32 {
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&header[..4]), &header[8..]);
    crc32c::crc32c_append(checksum, payload)
}

/// Writes the checksum of all other bytes into the last four.
fn seal(bytes: &mut [u8]) {
    let end = bytes.len() - 4;
    let checksum = crc32c::crc32c(&bytes[..end]);
    bytes[end..].copy_from_slice(&checksum.to_be_bytes());
}

/// Checks the magic and the checksum that [`seal`] wrote.
fn open(bytes: &[u8], magic: [u8; 4]) -> Result<(), WireError> {
    if bytes[..4] != magic {
        return Err(WireError(format!("magic {:02x?}, expected {magic:02x?}", &bytes[..4])));
    }
    let end = bytes.len() - 4;
    let expected = u32_at(bytes, end);
    let found = crc32c::crc32c(&bytes[..end]);
    if expected != found {
        return Err(WireError(format!("handshake checksum {expected:08x}, computed {found:08x}")));
    }
    Ok(())
}

fn check_group(group: u32) -> Result<(), WireError> {
    if group == GROUP { Ok(()) } else { Err(WireError(format!("group {group}, expected {GROUP}"))) }
}

fn cluster_at(bytes: &[u8], offset: usize) -> Result<ClusterId, WireError> {
    let id = ClusterId::from_u64(u64_at(bytes, offset));
    id.ok_or_else(|| WireError("cluster id 0".to_owned()))
}

fn member_at(bytes: &[u8], offset: usize) -> Result<MemberId, WireError> {
    let id = MemberId::from_u64(u64_at(bytes, offset));
    id.ok_or_else(|| WireError("member id 0".to_owned()))
}

fn u16_at(bytes: &[u8], offset: usize) -> u16 {
    u16::from_be_bytes(array_at(bytes, offset))
}

fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_be_bytes(array_at(bytes, offset))
}

fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_be_bytes(array_at(bytes, offset))
}

fn array_at<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    let mut array = [0; N];
    array.copy_from_slice(&bytes[offset..offset + N]);
    array
}

const HELLO_MAGIC: [u8; 4] = *b"QRTH";
const REPLY_MAGIC: [u8; 4] = *b"QRTA";

/// The longest reason of a refusal in bytes: room for a line of text, but too small to exhaust
/// memory.
const REASON_SIZE_MAX: usize = 1_024;

#[cfg(test)]
mod tests;
