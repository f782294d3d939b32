//! A message that needs several frames.

use bytes::Bytes;
use prost::encoding::message;
use quorate_kv_api::KeyValue;

/// The unsent rest of a message. The keys of a range are encoded only when they are due, and then
/// freed, so that a response is never in memory twice.
#[derive(Debug)]
pub(super) struct LongMessage {
    encoded: Bytes,
    /// The sent bytes that are freed with `encoded`.
    sent_size: usize,
    kvs: std::vec::IntoIter<KeyValue>,
    /// The bytes of `encoded` and of the encoded `kvs`.
    size: usize,
}

impl LongMessage {
    /// Creates a message that ends with a `RangeResponse`, to which `kvs` belong.
    pub(super) fn new(encoded: Bytes, kvs: Vec<KeyValue>) -> Self {
        let size = encoded.len() + encoded_size(&kvs);
        Self { encoded, sent_size: 0, kvs: kvs.into_iter(), size }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Returns the memory that it takes beyond its size.
    pub(super) fn overhead(&self) -> usize {
        self.sent_size + self.kvs.len() * size_of::<KeyValue>()
    }

    /// Removes the first `size_max` bytes, or all.
    pub(super) fn take(&mut self, size_max: usize) -> Bytes {
        let size = size_max.min(self.size);
        if self.encoded.len() < size {
            let mut encoded = Vec::with_capacity(2 * size);
            encoded.extend_from_slice(&self.encoded);
            while encoded.len() < size
                && let Some(kv) = self.kvs.next()
            {
                message::encode(KVS_FIELD, &kv, &mut encoded);
            }
            self.encoded = encoded.into();
            self.sent_size = 0;
        }
        self.size -= size;
        self.sent_size += size;
        self.encoded.split_to(size)
    }
}

/// Returns the bytes of keys within a `RangeResponse`.
pub(super) fn encoded_size(kvs: &[KeyValue]) -> usize {
    message::encoded_len_repeated(KVS_FIELD, kvs)
}

const KVS_FIELD: u32 = 2;

#[cfg(test)]
mod tests {
    use quorate_kv_api::Response;
    use quorate_kv_api::{RangeResponse, ResponseHeader};

    use super::*;
    use crate::protocol::{FrameQueue, MemberMessage, MessageReader};

    #[test]
    fn a_range_arrives_whole_and_its_memory_shrinks_meanwhile() {
        for (count, size) in [(0, 0), (1, 200_000), (2, 32_740), (9_000, 0), (200, 1_000)] {
            let kv =
                |version| KeyValue { version, value: vec![7; size].into(), ..KeyValue::default() };
            let kvs = (0..count).map(kv).collect();
            let range = RangeResponse { header: ResponseHeader::at(5), kvs, more: true, count };
            let mut queue = FrameQueue::default();
            queue.push_reply(MemberMessage::Reply(9, Ok(Response::Range(range.clone()))));
            let before = queue.memory();
            let mut bytes = Vec::new();
            queue.drain(&mut bytes, 150_000);
            assert!(count < 3 || queue.memory() < before / 2, "{count}");
            queue.drain(&mut bytes, usize::MAX);
            assert_eq!(queue.memory(), 0);
            let mut reader = MessageReader::default();
            reader.receive(&bytes);
            let read = reader.read(usize::MAX).unwrap();
            let Some(MemberMessage::Reply(9, Ok(Response::Range(found)))) = read else {
                panic!("{count}")
            };
            assert!(found == range, "{count}");
        }
    }
}
