//! Frames: checked pieces of the byte stream, which carry many short messages or a part of a long
//! one.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes, BytesMut};
use prost::encoding::{decode_varint, encode_varint};
use quorate_kv_api::Response;
use quorate_types::codec::Output;
use thiserror::Error;

use super::MemberMessage;
use super::codec::Message;
use super::long_message::{LongMessage, encoded_size};

/// Why bytes from the other side cannot be read. The connection must be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[doc(hidden)]
pub enum FrameError {
    /// A checksum or a length is wrong.
    #[error("a frame is damaged")]
    Damaged,
    /// A message is longer than this side accepts.
    #[error("a message is longer than {limit} bytes")]
    TooLong {
        /// The limit.
        limit: usize,
    },
    /// A message cannot be decoded, or is not allowed at this point.
    #[error("a message is malformed")]
    Malformed,
}

/// Whether a message keeps its order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum Lane {
    /// It follows all earlier messages of this lane.
    Ordered,
    /// If it fits into a frame, it does not wait for the other lane or for long messages.
    Quick,
    /// It is quick if it is small, and ordered otherwise.
    BySize,
}

/// The messages that wait to be sent.
#[derive(Debug, Default)]
pub struct FrameQueue {
    quick: VecDeque<Vec<u8>>,
    ordered: VecDeque<Queued>,
    size: usize,
    /// The memory of the long messages beyond their size.
    overhead: usize,
    is_ordered_next: bool,
    scratch: Vec<u8>,
    /// The payload that the other side has not acknowledged, and what this side has not.
    sent_size: usize,
    received_size: usize,
    is_withholding: bool,
}

#[derive(Debug)]
enum Queued {
    /// Messages with their lengths.
    Short(Vec<u8>),
    /// The rest of one message.
    Long(LongMessage),
}

impl FrameQueue {
    /// Adds a message.
    pub fn push(&mut self, lane: Lane, message: &impl Message) {
        self.scratch.clear();
        message.put(&mut self.scratch);
        self.push_scratch(lane);
    }

    /// Adds a reply to [`Lane::BySize`], without a copy of a large range.
    pub fn push_reply(&mut self, mut reply: MemberMessage) {
        let kvs = match &mut reply {
            MemberMessage::Reply(_, Ok(Response::Range(range)))
                if encoded_size(&range.kvs) > FRAME_SIZE_MAX =>
            {
                std::mem::take(&mut range.kvs)
            }
            _ => return self.push(Lane::BySize, &reply),
        };
        let mut head = Vec::new();
        quorate_types::codec::Record::write_fields(
            &reply,
            &mut Output::sent(&mut head).followed_by(encoded_size(&kvs)),
        );
        self.push_long(LongMessage::new(head.into(), kvs));
    }

    fn push_long(&mut self, message: LongMessage) {
        self.size += message.size();
        self.overhead += message.overhead();
        self.ordered.push_back(Queued::Long(message));
    }

    fn push_scratch(&mut self, lane: Lane) {
        let size = self.scratch.len() + LENGTH_SIZE_MAX;
        if size > FRAME_SIZE_MAX {
            let encoded = std::mem::take(&mut self.scratch).into();
            return self.push_long(LongMessage::new(encoded, Vec::new()));
        }
        let is_quick = lane == Lane::Quick || (lane == Lane::BySize && size <= QUICK_SIZE_MAX);
        let open = match self.ordered.back_mut() {
            _ if is_quick => self.quick.back_mut(),
            Some(Queued::Short(frame)) => Some(frame),
            _ => None,
        };
        let mut new = Vec::new();
        let frame = open.filter(|frame| frame.len() + size <= FRAME_SIZE_MAX).unwrap_or(&mut new);
        let before = frame.len();
        encode_varint(self.scratch.len() as u64, frame);
        frame.extend_from_slice(&self.scratch);
        self.size += frame.len() - before;
        match is_quick {
            _ if new.is_empty() => {}
            true => self.quick.push_back(new),
            false => self.ordered.push_back(Queued::Short(new)),
        }
        if self.scratch.capacity() > SCRATCH_SIZE_MAX {
            self.scratch = Vec::new();
        }
    }

    /// Returns the number of bytes that wait.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns that number without the long message that is next.
    pub fn backlog(&self) -> usize {
        match self.ordered.front() {
            Some(Queued::Long(rest)) => self.size - rest.size(),
            _ => self.size,
        }
    }

    /// Returns the memory of the messages that are not completely sent.
    pub fn memory(&self) -> usize {
        self.size + self.overhead
    }

    /// Takes note of the payload and the acknowledgements that the same connection has read.
    pub fn follow(&mut self, reader: &mut MessageReader) {
        self.received_size += std::mem::take(&mut reader.received_size);
        self.sent_size =
            self.sent_size.saturating_sub(std::mem::take(&mut reader.acknowledged_size));
    }

    /// Returns whether the other side has sent enough for an acknowledgement.
    pub fn owes_acknowledgement(&self) -> bool {
        self.received_size >= ACKNOWLEDGED_SIZE
    }

    /// Sets whether the ordered lane of the other side has to stop at the end of its window.
    pub fn withhold_acknowledgements(&mut self, is_withholding: bool) {
        self.is_withholding = is_withholding;
    }

    /// Returns whether the ordered lane has a frame that may be sent. Frames that fill the
    /// buffers of the network would delay the other lane.
    fn can_send_ordered(&self) -> bool {
        let has_room = self.sent_size < WINDOW_SIZE || self.backlog() >= BACKLOG_SIZE_MAX;
        has_room && !self.ordered.is_empty()
    }

    /// Appends frames to `output` while it is shorter than `size_max`. The lanes take turns.
    pub fn drain(&mut self, output: &mut Vec<u8>, size_max: usize) {
        while self.owes_acknowledgement() && !self.is_withholding && output.len() < size_max {
            self.received_size -= ACKNOWLEDGED_SIZE;
            put_frame(ACKNOWLEDGEMENT, &[], output);
        }
        while (!self.quick.is_empty() || self.can_send_ordered()) && output.len() < size_max {
            self.is_ordered_next = !self.is_ordered_next && self.can_send_ordered();
            let next = match self.is_ordered_next {
                true => self.ordered.pop_front(),
                false => self.quick.pop_front().map(Queued::Short),
            };
            let (kind, payload) = match next {
                None => continue,
                Some(Queued::Short(messages)) => (MESSAGES, messages.into()),
                Some(Queued::Long(mut rest)) => {
                    self.overhead -= rest.overhead();
                    let part = rest.take(FRAME_SIZE_MAX);
                    if rest.size() == 0 {
                        (LAST_PART, part)
                    } else {
                        self.overhead += rest.overhead();
                        self.ordered.push_front(Queued::Long(rest));
                        (PART, part)
                    }
                }
            };
            self.size -= payload.len();
            self.sent_size += payload.len();
            put_frame(kind, &payload, output);
        }
    }
}

fn put_frame(kind: u8, payload: &[u8], output: &mut Vec<u8>) {
    let start = output.len();
    output.extend_from_slice(&(u32::from(kind) << 24 | payload.len() as u32).to_be_bytes());
    output.extend_from_slice(&crc32c::crc32c(payload).to_be_bytes());
    let check = crc32c::crc32c(&output[start..]);
    output.extend_from_slice(&check.to_be_bytes());
    output.extend_from_slice(payload);
}

/// Splits the bytes that arrive into messages.
#[derive(Debug, Default)]
pub struct MessageReader {
    input: Vec<u8>,
    /// The start of the unread bytes.
    position: usize,
    /// The end of the checked frame whose messages are being read.
    frame_end: usize,
    /// The parts so far of a long message.
    long: Vec<u8>,
    /// The number of complete ones before it.
    long_count: u64,
    /// The memory of the last tiny message, which serves again unless a part of that is kept.
    reused: BytesMut,
    last_size: usize,
    /// The payload that has arrived, and that was acknowledged, since [`FrameQueue::follow`].
    received_size: usize,
    acknowledged_size: usize,
}

impl MessageReader {
    /// Adds bytes of the stream.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.drain(..self.position);
        self.frame_end = self.frame_end.saturating_sub(self.position);
        self.position = 0;
        self.input.extend_from_slice(bytes);
    }

    /// Returns whether more than a whole frame waits, so that further bytes are not needed yet.
    pub fn is_full(&self) -> bool {
        self.input.len() - self.position > 2 * FRAME_SIZE_MAX
    }

    /// Returns the next message, if it is complete. It shares no memory with other messages.
    ///
    /// # Errors
    ///
    /// [`FrameError`], also for a message of more than `size_max` bytes that has several parts.
    pub fn read<M: Message>(&mut self, size_max: usize) -> Result<Option<M>, FrameError> {
        let Some(bytes) = self.next_bytes(size_max)? else {
            if self.position == self.input.len() {
                // An idle connection keeps no buffer.
                (self.input, self.position, self.frame_end) = (Vec::new(), 0, 0);
            }
            return Ok(None);
        };
        self.last_size = bytes.len();
        M::decode(bytes).map(Some).ok_or(FrameError::Malformed)
    }

    /// Returns the number of the long message of which a part has arrived.
    pub fn arriving(&self) -> Option<u64> {
        (!self.long.is_empty()).then_some(self.long_count)
    }

    /// Returns the size of the last message.
    pub fn last_size(&self) -> usize {
        self.last_size
    }

    fn next_bytes(&mut self, size_max: usize) -> Result<Option<Bytes>, FrameError> {
        while self.position >= self.frame_end {
            let Some((kind, payload)) = first_frame(&self.input[self.position..])? else {
                return Ok(None);
            };
            self.position += HEADER_SIZE;
            self.received_size += payload.len();
            if kind == MESSAGES {
                self.frame_end = self.position + payload.len();
                continue;
            }
            if kind == ACKNOWLEDGEMENT {
                self.position += payload.len();
                self.acknowledged_size += ACKNOWLEDGED_SIZE;
                continue;
            }
            if self.long.len() + payload.len() > size_max {
                return Err(FrameError::TooLong { limit: size_max });
            }
            self.position += payload.len();
            self.long.extend_from_slice(payload);
            if kind == LAST_PART {
                self.long_count += 1;
                return Ok(Some(std::mem::take(&mut self.long).into()));
            }
        }
        let mut rest = &self.input[self.position..self.frame_end];
        let size = decode_varint(&mut rest).ok().and_then(|size| usize::try_from(size).ok());
        let split = size.and_then(|size| rest.split_at_checked(size));
        let (message, rest) = split.ok_or(FrameError::Malformed)?;
        self.position = self.frame_end - rest.len();
        if message.len() > REUSED_SIZE_MAX {
            return Ok(Some(Bytes::copy_from_slice(message)));
        }
        if !self.reused.try_reclaim(message.len()) {
            self.reused = BytesMut::with_capacity(message.len());
        }
        self.reused.extend_from_slice(message);
        Ok(Some(self.reused.split().freeze()))
    }
}

/// Returns the kind and the payload of the first frame, if it is complete. The header has its own
/// checksum, because a damaged length would make the reader wait for bytes that never come.
fn first_frame(input: &[u8]) -> Result<Option<(u8, &[u8])>, FrameError> {
    let Some((mut header, rest)) = input.split_at_checked(HEADER_SIZE) else { return Ok(None) };
    let expected = crc32c::crc32c(&header[..HEADER_SIZE - 4]);
    let kind = header.get_u8();
    let size = header.get_uint(3) as usize;
    let checksum = header.get_u32();
    if header.get_u32() != expected || size > FRAME_SIZE_MAX || kind > ACKNOWLEDGEMENT {
        return Err(FrameError::Damaged);
    }
    match rest.get(..size) {
        Some(payload) if crc32c::crc32c(payload) != checksum => Err(FrameError::Damaged),
        payload => Ok(payload.map(|payload| (kind, payload))),
    }
}

/// A key or value that its receiver keeps holds at most so much memory of other messages.
const REUSED_SIZE_MAX: usize = 512;

const MESSAGES: u8 = 0;
const PART: u8 = 1;
const LAST_PART: u8 = 2;
const ACKNOWLEDGEMENT: u8 = 3;

/// The unacknowledged payload at which the ordered lane waits. It takes two seconds at 1 Mbit/s.
const WINDOW_SIZE: usize = 256 * 1024;

/// The payload for which one acknowledgement stands.
const ACKNOWLEDGED_SIZE: usize = WINDOW_SIZE / 4;

/// The longest message of [`Lane::BySize`] that is quick.
const QUICK_SIZE_MAX: usize = 2 * 1024;

/// With such a backlog a member reads nothing more, so it cannot wait for acknowledgements.
pub const BACKLOG_SIZE_MAX: usize = 64 << 20;

const HEADER_SIZE: usize = 12;

/// A short message waits for at most one frame of a long one.
const FRAME_SIZE_MAX: usize = 32 * 1024;

/// The length of a message within a frame.
const LENGTH_SIZE_MAX: usize = 3;

/// What an idle connection keeps for encoding.
const SCRATCH_SIZE_MAX: usize = 4 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn push(queue: &mut FrameQueue, lane: Lane, size: usize) {
        queue.scratch = vec![7; size];
        queue.push_scratch(lane);
    }

    fn stream(messages: &[(Lane, usize)]) -> Vec<u8> {
        let mut queue = FrameQueue::default();
        for (lane, size) in messages {
            push(&mut queue, *lane, *size);
        }
        let mut output = Vec::new();
        queue.drain(&mut output, usize::MAX);
        assert_eq!(queue.size(), 0);
        output
    }

    fn sizes(stream: &[u8], chunk_size: usize) -> Result<Vec<usize>, FrameError> {
        let mut reader = MessageReader::default();
        let mut sizes = Vec::new();
        for chunk in stream.chunks(chunk_size) {
            reader.receive(chunk);
            while let Some(message) = reader.next_bytes(200_000)? {
                sizes.push(message.len());
            }
        }
        Ok(sizes)
    }

    #[test]
    fn short_messages_share_a_frame() {
        let stream = stream(&[(Lane::Quick, 1), (Lane::Quick, 0)]);
        assert_eq!((&stream[..4], &stream[12..]), (&[0, 0, 0, 3][..], &[1, 7, 0][..]));
    }

    #[test]
    fn only_quick_messages_overtake_a_long_one() {
        let stream = stream(&[(Lane::Ordered, 100_000), (Lane::Ordered, 2), (Lane::Quick, 3)]);
        for chunk_size in [1, 13, 40_000, 1_000_000] {
            assert_eq!(sizes(&stream, chunk_size), Ok(vec![3, 100_000, 2]));
        }
    }

    #[test]
    fn a_long_message_waits_for_acknowledgements_and_a_short_one_does_not() {
        let mut ends = [(); 2].map(|()| (FrameQueue::default(), MessageReader::default()));
        let mut pass = |from: usize, message: Option<usize>| {
            message.iter().for_each(|size| push(&mut ends[from].0, Lane::Quick, *size));
            let mut output = Vec::new();
            ends[from].0.drain(&mut output, usize::MAX);
            let (queue, reader) = &mut ends[1 - from];
            reader.receive(&output);
            let read = reader.next_bytes(usize::MAX).unwrap();
            queue.follow(reader);
            read.map(|message| message.len())
        };
        assert_eq!(
            [pass(0, Some(400_000)), pass(0, Some(1)), pass(0, None)],
            [None, Some(1), None]
        );
        assert_eq!([pass(1, None), pass(0, None)], [None, Some(400_000)]);
    }

    #[test]
    fn every_flipped_bit_is_noticed_at_once() {
        let stream = stream(&[(Lane::Quick, 9)]);
        for bit in 0..stream.len() * 8 {
            let mut damaged = stream.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(sizes(&damaged, 5), Err(FrameError::Damaged), "{bit}");
        }
    }

    #[test]
    fn a_message_beyond_the_limit_is_refused() {
        let stream = stream(&[(Lane::Quick, 200_001)]);
        assert_eq!(sizes(&stream, 1_000), Err(FrameError::TooLong { limit: 200_000 }));
    }
}
