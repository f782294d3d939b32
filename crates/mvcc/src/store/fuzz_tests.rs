//! Fuzz tests of all decoders: arbitrary bytes are decoded or refused, and never cause a panic.

use std::iter::once;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, RngSeed};

use crate::keys::record::{HistoryRecord, LiveHeader, OldVersion, Revision, user_key};
use crate::lease::decode_lease;
use crate::members::alarm::AlarmSet;
use crate::members::comparison::HashComparison;
use crate::members::sessions::SessionTable;
use crate::snapshot::decode_block;
use crate::tables::codec::unescape;
use crate::tables::meta::{Head, check_format, read_collected};

/// Generates records that mostly start with a known version, so that the rest is decoded.
fn record() -> impl Strategy<Value = Bytes> {
    let byte = prop_oneof![3 => any::<u8>(), 2 => 0u8..4, 1 => Just(0xff)];
    let bytes = prop::collection::vec(byte, 0..60);
    (prop::bool::weighted(0.9), bytes).prop_map(|(is_known, bytes)| {
        if is_known { once(1).chain(bytes).collect() } else { bytes.into() }
    })
}

proptest! {
    #![proptest_config(Config {
        cases: 5_000,
        failure_persistence: None,
        rng_algorithm: RngAlgorithm::ChaCha,
        rng_seed: RngSeed::Fixed(0x71756f72),
        ..Config::default()
    })]

    #[test]
    fn no_record_panics(key in record(), record in record()) {
        let _refused_or_not = (
            LiveHeader::decode(&record).map(|header| header.value(&record)),
            HistoryRecord::decode(record.clone()),
            OldVersion::decode(&key, &record),
            (Revision::from_key(&key), user_key(&key), unescape(&key)),
            (decode_lease(&key, &record), decode_lease(&[7; 8], &record)),
            SessionTable::check(&[7; 8], &record),
            SessionTable::check(&key, &record),
            (AlarmSet::load(Some(record.clone())), HashComparison::load(Some(record.clone()))),
            (check_format(Some(key)), read_collected(Some(record.clone()), &Head::FRESH)),
        );
        if let Ok(head) = Head::decode(&record) {
            prop_assert_eq!(head.encode(), record);
        }
    }

    #[test]
    fn no_block_panics(bytes in prop::collection::vec(any::<u8>(), 0..80), kind in 0u8..4) {
        let _refused = decode_block(&bytes, 0);
        let mut body = vec![1, kind];
        body.extend_from_slice(&[0; 8]);
        body.extend_from_slice(&bytes);
        let block = [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat();
        if let Ok(rows) = decode_block(&block, 0) {
            prop_assert!(rows <= bytes.len());
        }
    }
}
