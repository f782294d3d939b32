//! Fuzzes the data that arrives on a TCP connection: handshakes, responses and frames. Everything
//! that is accepted must be encoded in the same way again, and must respect the size limits.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;

#[path = "../../../crates/transport/src/tcp/wire.rs"]
mod wire;

use wire::{
    REPLY_SIZE, HelloReply, BulkEnd, BulkHead, FRAME_HEADER_SIZE, HELLO_SIZE, Hello,
    ContactResponse,
};

/// Small, so that inputs on both sides of the limit are found.
const SIZE_MAX: u64 = 100;

fuzz_target!(|input: &[u8]| {
    if let Some(bytes) = input.first_chunk::<HELLO_SIZE>() {
        let bytes = sealed(*bytes);
        if let Ok(hello) = Hello::decode(&bytes) {
            assert_eq!(hello.encode(), sealed(without_reserved(bytes)));
            assert_ne!(bytes, wire::contact_hello(), "a stranger is no peer");
        }
    }
    if let Some(bytes) = input.first_chunk::<REPLY_SIZE>() {
        let bytes = sealed(*bytes);
        if let Ok(response) = HelloReply::decode(&bytes) {
            assert_eq!(response.encode(), sealed(without_reserved(bytes)));
        }
    }
    if let Some((header, rest)) = input.split_first_chunk::<FRAME_HEADER_SIZE>() {
        frame(*header, rest);
    }
    if let Ok(head) = BulkHead::decode(Bytes::copy_from_slice(input)) {
        assert_eq!(BulkHead::encode(head.size_max, &head.header), input);
    }
    if let Ok(end) = BulkEnd::decode(input) {
        assert_eq!(end.encode(), input);
    }
    if let Ok(verdict) = wire::decode_verdict(input) {
        let again = wire::encode_verdict(&verdict);
        assert!(again.len() as u64 <= wire::VERDICT_SIZE_MAX);
        assert_eq!(verdict.is_ok(), again == [0]);
    }
    if let Ok(response) = ContactResponse::decode(Bytes::copy_from_slice(input)) {
        let again = response.encode();
        assert_eq!(again[0], input[0]);
        // The reason of a refusal may have been cleaned or shortened.
        assert!(again == input || matches!(response, ContactResponse::Refused(_)));
    }
});

fn frame(mut header: [u8; FRAME_HEADER_SIZE], rest: &[u8]) {
    let Ok(size) = wire::payload_size(&header, SIZE_MAX) else { return };
    assert!(size as u64 <= SIZE_MAX);
    let Some(payload) = rest.get(..size) else { return };
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&header[..4]), &header[8..]);
    let checksum = crc32c::crc32c_append(checksum, payload);
    header[4..8].copy_from_slice(&checksum.to_be_bytes());
    if let Ok(frame) = wire::open_frame(&header, Bytes::copy_from_slice(payload)) {
        assert_eq!(wire::frame_header(frame.kind, &frame.payload), header);
    }
}

/// Returns the bytes with the right checksum, which no fuzzer would guess.
fn sealed<const N: usize>(mut bytes: [u8; N]) -> [u8; N] {
    let checksum = crc32c::crc32c(&bytes[..N - 4]);
    bytes[N - 4..].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

fn without_reserved<const N: usize>(mut bytes: [u8; N]) -> [u8; N] {
    bytes[7] = 0;
    bytes
}
