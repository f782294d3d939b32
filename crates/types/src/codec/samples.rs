//! A test of the tables, for the crates that have them.

use std::fmt::Debug;

use super::{Bytes, Record, encode};
use crate::SplitMix64;
use crate::positional::{self, Wire};

/// Tests the fields of a type: the samples survive, also beside unknown fields, and what is decoded
/// from mutated bytes survives too.
///
/// # Panics
///
/// If an implementation fails the test.
pub fn check_samples<T: Record + Debug>(samples: &[T]) {
    for sample in samples {
        let grown = [UNKNOWN_FIELDS, &encode(sample), UNKNOWN_FIELDS].concat().into();
        for read in [T::read_fields(encode(sample)), T::read_fields(grown)] {
            assert_eq!(format!("{read:?}"), format!("{:?}", Some(sample)));
        }
    }
    check_mutations(samples, encode, T::read_fields);
}

/// Tests the positional encoding of a type in the same way. It must also refuse each prefix.
///
/// # Panics
///
/// If an implementation fails the test.
pub fn check_positional_samples<T: Wire + Debug>(samples: &[T]) {
    for sample in samples {
        let bytes = positional::encode(sample);
        let is_refused = |size| positional::decode::<T>(bytes.slice(..size)).is_none();
        assert!((0..bytes.len()).all(is_refused), "a prefix of {sample:?} is accepted");
        assert_eq!(format!("{:?}", positional::decode::<T>(bytes)), format!("{:?}", Some(sample)));
    }
    check_mutations(samples, positional::encode, |mut bytes| T::take(&mut bytes));
}

fn check_mutations<T>(samples: &[T], encode: fn(&T) -> Bytes, decode: fn(Bytes) -> Option<T>) {
    let encoded: Vec<Bytes> = samples.iter().map(encode).filter(|it| !it.is_empty()).collect();
    let mut random = SplitMix64::new(1);
    for bytes in encoded.iter().cycle().take(MUTATIONS) {
        let mut mutated = bytes.to_vec();
        for _ in 0..=random.below(3) {
            let at = random.below(mutated.len() as u64) as usize;
            mutated[at] = random.draw() as u8 >> random.below(8);
        }
        if let Some(once) = decode(mutated.into()).as_ref().map(encode) {
            assert_eq!(decode(once.clone()).as_ref().map(encode), Some(once));
        }
    }
}

/// Field 1000 as a varint, as bytes, and with 32 bits.
const UNKNOWN_FIELDS: &[u8] = b"\xc0\x3e\x07\xc2\x3e\x01x\xc5\x3eabcd";

const MUTATIONS: usize = 20_000;
