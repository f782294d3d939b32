//! Golden bytes, damaged bytes and random input.

use proptest::prelude::*;

use super::*;

const HELLO: Hello = Hello {
    cluster: ClusterId::new(0x0102_0304_0506_0708),
    from: MemberId::new(0x11),
    to: MemberId::new(0x22),
    kind: StreamKind::Message,
};

const REPLY: HelloReply = HelloReply { code: ReplyCode::Welcome, version: WIRE_VERSION };

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn read(bytes: &[u8], size_max: u64) -> Result<Frame, WireError> {
    let header = bytes[..FRAME_HEADER_SIZE].try_into().expect("the length is right");
    let size = payload_size(header, size_max)?;
    let payload = Bytes::copy_from_slice(&bytes[FRAME_HEADER_SIZE..][..size]);
    open_frame(header, payload)
}

fn frame(kind: FrameKind, payload: &[u8]) -> Vec<u8> {
    [&frame_header(kind, payload), payload].concat()
}

/// The bytes of `docs/wire_format.md`. They never change while `WIRE_VERSION` is 2.
#[test]
fn encoding_matches_the_documented_bytes() {
    assert_eq!(WIRE_VERSION, 2);
    assert_eq!(
        hex(&HELLO.encode()),
        "515254480002010001020304050607080000000000000011000000000000002200000000059eecb7"
    );
    assert_eq!(hex(&REPLY.encode()), "5152544100020000515aa2ca");
    assert_eq!(hex(&frame(FrameKind::Message, b"raft")), "000000059ac0432f000000000172616674");
    assert_eq!(hex(&frame(FrameKind::KeepAlive, b"")), "00000001b5ee734d0000000002");
    assert_eq!(
        hex(&frame(FrameKind::BulkHead, &BulkHead::encode(1 << 20, b"head"))),
        "0000000de8e915680000000003000000000010000068656164"
    );
    let mut end = BulkEnd::default();
    end.add(b"123456789");
    assert_eq!(
        hex(&frame(FrameKind::BulkEnd, &end.encode())),
        "0000000d6666c8e500000000050000000000000009e3069283"
    );
    assert_eq!(
        hex(&contact_hello()),
        "51525448000300000000000000000000000000000000000000000000000000000000000078ffedab"
    );
    assert_eq!(hex(&frame(FrameKind::ContactRequest, b"me")), "0000000311f2cd9300000000076d65");
    let reply = ContactResponse::Given(Bytes::from_static(b"you"));
    assert_eq!(
        hex(&frame(FrameKind::ContactResponse, &reply.encode())),
        "0000000579186541000000000800796f75"
    );
}

#[test]
fn encoded_values_decode_to_the_same() {
    assert_eq!(Hello::decode(&HELLO.encode()), Ok(HELLO));
    let bulk = Hello { kind: StreamKind::Bulk, ..HELLO };
    assert_eq!(Hello::decode(&bulk.encode()), Ok(bulk));
    for code in [
        ReplyCode::Welcome,
        ReplyCode::ForeignCluster,
        ReplyCode::WrongMember,
        ReplyCode::UnsupportedVersion,
        ReplyCode::UnknownCaller,
    ] {
        let reply = HelloReply { code, ..REPLY };
        assert_eq!(HelloReply::decode(&reply.encode()), Ok(reply));
    }
    for number in 1..=8 {
        let kind = FrameKind::from_u8(number).expect("all kinds are known");
        let payload = Bytes::from_static(b"payload");
        assert_eq!(read(&frame(kind, &payload), 7), Ok(Frame { kind, payload }));
    }
    let head = BulkHead { size_max: 7, header: Bytes::from_static(b"header") };
    assert_eq!(BulkHead::decode(BulkHead::encode(7, b"header").into()), Ok(head));
    let end = BulkEnd { size: 5, checksum: 6 };
    assert_eq!(BulkEnd::decode(&end.encode()), Ok(end));
    for verdict in [Ok(()), Err("no".to_owned()), Err(String::new())] {
        assert_eq!(decode_verdict(&encode_verdict(&verdict)), Ok(verdict));
    }
    for reply in [
        ContactResponse::Given(Bytes::new()),
        ContactResponse::Given(Bytes::from_static(b"answer")),
        ContactResponse::Refused("no".to_owned()),
        ContactResponse::Busy,
    ] {
        assert_eq!(ContactResponse::decode(reply.encode().into()), Ok(reply));
    }
}

#[test]
fn every_flipped_bit_is_detected() {
    let hello = HELLO.encode();
    for bit in 0..hello.len() * 8 {
        let mut bytes = hello;
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(Hello::decode(&bytes).is_err(), "bit {bit} of the handshake");
    }
    let message = frame(FrameKind::Message, b"a message");
    for bit in 32..message.len() * 8 {
        let mut bytes = message.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(read(&bytes, 64).is_err(), "bit {bit} of the frame");
    }
}

#[test]
fn frame_lengths_are_limited() {
    let check = |length: u32, size_max: u64, expected: Option<usize>| {
        let mut header = [0; FRAME_HEADER_SIZE];
        header[..4].copy_from_slice(&length.to_be_bytes());
        assert_eq!(payload_size(&header, size_max).ok(), expected, "length {length}");
    };
    check(0, 10, None);
    check(1, 10, Some(0));
    check(11, 10, Some(10));
    check(12, 10, None);
    check(u32::MAX, 1 << 20, None);
}

#[test]
fn other_versions_are_distinguished_from_invalid_bytes() {
    let mut bytes = HELLO.encode();
    bytes[5] = 3;
    seal(&mut bytes);
    assert_eq!(Hello::decode(&bytes), Err(HelloError::Version(3)));
    // Members without support for requests of unknown peers see another version here.
    assert_eq!(Hello::decode(&contact_hello()), Err(HelloError::Version(3)));
    bytes[0] = b'X';
    assert!(matches!(Hello::decode(&bytes), Err(HelloError::Malformed(_))));
    for (offset, what) in [(6, "stream kind"), (8, "cluster"), (16, "from"), (24, "to")] {
        let mut bytes = HELLO.encode();
        bytes[offset..offset + 8].fill(0);
        seal(&mut bytes);
        assert!(Hello::decode(&bytes).is_err(), "a zero {what}");
    }
    let mut bytes = HELLO.encode();
    bytes[35] = 1;
    seal(&mut bytes);
    assert!(matches!(Hello::decode(&bytes), Err(HelloError::Malformed(_))), "another group");
}

#[test]
fn a_long_reason_is_truncated_between_characters() {
    let verdict = encode_verdict(&Err("ä".repeat(1_000)));
    assert_eq!(verdict.len(), 1 + REASON_SIZE_MAX);
    assert_eq!(decode_verdict(&verdict), Ok(Err("ä".repeat(512))));
    assert_eq!(ContactResponse::Refused("ä".repeat(1_000)).encode(), verdict);
    for reply in [&[][..], &[2, 0], &[3]] {
        assert!(ContactResponse::decode(Bytes::from_static(reply)).is_err(), "{reply:?}");
    }
    assert!(decode_verdict(&[]).is_err() && decode_verdict(&[0, 1]).is_err());
    assert!(BulkEnd::decode(&[0; 11]).is_err());
    assert!(BulkHead::decode(Bytes::from_static(&[0; 7])).is_err());
}

/// Adds the right magic and checksum to `bytes`, so that the checks behind those are reached.
fn sealed<const N: usize>(mut bytes: [u8; N], magic: [u8; 4]) -> [u8; N] {
    bytes[..4].copy_from_slice(&magic);
    seal(&mut bytes);
    bytes
}

proptest! {
    #[test]
    fn any_hello_is_refused_or_decoded(bytes: [u8; HELLO_SIZE], right: bool) {
        let _ = Hello::decode(&bytes);
        let mut bytes = sealed(bytes, HELLO_MAGIC);
        if right {
            let kind = 1 + bytes[6] % 2;
            bytes[4..7].copy_from_slice(&[0, 2, kind]);
            bytes[32..36].fill(0);
            seal(&mut bytes);
        }
        if let Ok(hello) = Hello::decode(&bytes) {
            // The byte after the kind is ignored.
            bytes[7] = 0;
            seal(&mut bytes);
            prop_assert_eq!(hello.encode(), bytes);
        } else {
            prop_assert!(!right || bytes[8..32].chunks(8).any(|id| id == [0; 8]));
        }
    }

    #[test]
    fn any_response_is_refused_or_decoded(bytes: [u8; REPLY_SIZE]) {
        let _ = HelloReply::decode(&bytes);
        let mut bytes = sealed(bytes, REPLY_MAGIC);
        if let Ok(reply) = HelloReply::decode(&bytes) {
            bytes[7] = 0;
            seal(&mut bytes);
            prop_assert_eq!(reply.encode(), bytes);
        } else {
            prop_assert!(bytes[6] > 4);
        }
    }

    #[test]
    fn any_payload_is_refused_or_decoded(payload in prop::collection::vec(any::<u8>(), 0..64)) {
        let header = frame_header(FrameKind::Message, &payload);
        prop_assert_eq!(payload_size(&header, 64), Ok(payload.len()));
        let payload = Bytes::from(payload);
        prop_assert_eq!(BulkHead::decode(payload.clone()).is_ok(), payload.len() >= 8);
        prop_assert_eq!(BulkEnd::decode(&payload).is_ok(), payload.len() == 12);
        let _ = decode_verdict(&payload);
        if let Ok(ContactResponse::Given(reply)) = ContactResponse::decode(payload.clone()) {
            prop_assert_eq!(ContactResponse::Given(reply).encode(), payload);
        }
    }
}
