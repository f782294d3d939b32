//! Tests with invalid messages, and with messages that no client would send.

use std::time::Duration;

use ::http::uri::PathAndQuery;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use prost::encoding::encode_varint;
use prost_reflect::DescriptorPool;
use quorate_etcd_tests::generate::Draw;
use quorate_gateway::ClientLimits;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};

use crate::TestTarget;

#[test]
fn meaningless_messages_get_a_response() {
    let victim = TestTarget::new(ClientLimits::default());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("there are threads");
    let endpoint = Endpoint::from_shared(victim.url().to_owned()).expect("it is an address");
    runtime.block_on(async {
        let mut client = Grpc::new(endpoint.connect_lazy());
        let mut draw = Draw::new(1);
        for path in paths() {
            for _ in 0..MESSAGES {
                client.ready().await.expect("it stays connected");
                let request = Request::new(tokio_stream::once(message(&mut draw, 3)));
                let call = client.streaming(request, path.clone(), RawCodec);
                // Some calls never end; the client cancels them.
                if let Ok(Err(status)) = tokio::time::timeout(TIMEOUT, call).await {
                    assert!(EXPECTED.contains(&status.code()), "{path}: {status}");
                }
            }
        }
    });
    victim.assert_well();
}

/// Returns the path of every described call.
fn paths() -> Vec<PathAndQuery> {
    let bytes = include_bytes!("../../../../crates/gateway/src/generated/descriptors.bin");
    let pool = DescriptorPool::decode(&bytes[..]).expect("it is whole");
    let path = |service: &str, method: &str| format!("/{service}/{method}");
    let all = pool.services().flat_map(|service| {
        let names = service.methods().map(|it| path(service.full_name(), it.name()));
        names.collect::<Vec<_>>()
    });
    all.map(|path| path.parse().expect("it is a path")).collect()
}

/// Returns random bytes, or the fields of a message with random numbers and types.
fn message(draw: &mut Draw, depth: usize) -> Bytes {
    let mut bytes = BytesMut::new();
    if draw.chance(20) {
        (0..draw.below(40)).for_each(|_| bytes.put_u8(draw.below(256) as u8));
        return bytes.freeze();
    }
    for _ in 0..draw.below(6) {
        let field = 1 + draw.below(14) as u64;
        let kind = [0, 2, 2, 2, 1, 5][draw.below(6)];
        encode_varint(field << 3 | kind, &mut bytes);
        match kind {
            0 => encode_varint(NUMBERS[draw.below(NUMBERS.len())], &mut bytes),
            1 => bytes.put_u64(7),
            5 => bytes.put_u32(7),
            _ => {
                let inner = match depth {
                    0 => draw.key(),
                    _ => message(draw, depth - 1),
                };
                // Sometimes the length is wrong.
                encode_varint((inner.len() + usize::from(draw.once_in(30))) as u64, &mut bytes);
                bytes.put(inner);
            }
        }
    }
    bytes.freeze()
}

/// Encodes and decodes messages as raw bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Number of messages for each call.
const MESSAGES: usize = 60;
const TIMEOUT: Duration = Duration::from_millis(50);
const NUMBERS: [u64; 7] = [0, 1, 2, 7, 1 << 31, i64::MAX as u64, u64::MAX];
/// Codes that are permitted for an invalid message. `Internal` is returned for messages that cannot
/// be decoded, `Unknown` for what etcd's locks and elections refuse.
const EXPECTED: [Code; 9] = [
    Code::InvalidArgument,
    Code::Internal,
    Code::Unknown,
    Code::NotFound,
    Code::FailedPrecondition,
    Code::OutOfRange,
    Code::ResourceExhausted,
    Code::Unimplemented,
    Code::Unavailable,
];
