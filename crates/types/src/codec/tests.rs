use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use prost::Message as _;

use super::{Bytes, ErrorRecord, Output, Record, check_positional_samples, check_samples};
use crate::errors::{CoreError, MachineError, StopCause, StorageError, StoreError};
use crate::positional::{decode, encode};
use crate::{LogIndex, MemberId};

#[test]
fn plain_values_survive() {
    check_samples(&[(0_u64, 127_u64), (128, u64::MAX)]);
    check_samples(&[(i64::MIN, -1_i32, true)]);
    check_samples(&[
        Ok((vec!["ä".repeat(100), String::new()], Some(0_u32), None::<u32>)),
        Err(Duration::MAX),
    ]);
    check_samples(&[(MemberId::new(7), SystemTime::UNIX_EPOCH + Duration::from_micros(1))]);
}

#[test]
fn positional_values_survive_and_have_stable_bytes() {
    check_positional_samples(&[(0_u64, i64::MIN), (u64::MAX, 128)]);
    check_positional_samples(&[Ok(vec!["ä".repeat(100), String::new()]), Err(Some(-1_i32))]);
    let value = (300_u32, Some("k".to_owned()), vec![true, false], (2_u64, 5_u32));
    assert_eq!(encode(&value), b"\xac\x02\x01\x01k\x02\x01\x00\x02\x05"[..]);
}

#[test]
fn invalid_values_are_refused() {
    assert_eq!(decode::<u32>(encode(&u64::MAX)), None);
    assert_eq!(decode::<bool>(encode(&2_u8)), None);
    assert_eq!(decode::<String>(encode(&vec![0xff_u8])), None);
    assert_eq!(decode::<Vec<u64>>(encode(&u64::MAX)), None);
    assert_eq!(decode::<Bytes>(encode(&u64::MAX)), None);
}

#[test]
fn failures_keep_their_text_and_kind() {
    let full = io::Error::new(io::ErrorKind::StorageFull, "disk is full");
    let full = StorageError::io("write", "/data/log", full);
    let damage = Arc::new(StoreError::corrupt("live", b"k", "bad checksum"));
    let system = StorageError::io("sync", "/data", io::Error::from_raw_os_error(5));
    let samples = [
        StopCause::Closed,
        StopCause::Log(StorageError::Stopped { cause: Arc::new(full) }),
        StopCause::Machine(MachineError::new(StoreError::Repairing { cause: damage })),
        StopCause::Core(CoreError::HistoryContradicted { index: LogIndex::new(9) }),
        StopCause::Panic { thread: "apply", message: "bug".into() },
    ];
    for cause in [StopCause::Flush(system), StopCause::Machine(MachineError::new(std::fmt::Error))]
    {
        let read = StopCause::read_fields(super::encode(&cause));
        assert_eq!(read.unwrap().to_string(), cause.to_string());
    }
    // Last, because mutated texts use up the room for literals.
    check_samples(&samples);
}

#[test]
fn causes_beyond_the_depth_keep_their_text() {
    let wrap = |cause, _| StoreError::Stopped { cause: Arc::new(cause) };
    let deep = (0..40).fold(StoreError::Closed, wrap);
    let read = StoreError::read_fields(super::encode(&deep)).unwrap();
    assert!(read.to_string() == deep.to_string() && format!("{read:?}").contains("Unrecognized"));
}

#[test]
fn a_stored_error_has_neither_text_nor_flags() {
    let mut stored = Vec::new();
    StoreError::IncompleteSnapshot { blocks: 3 }.write_fields(&mut Output::stored(&mut stored));
    let expected = ErrorRecord { code: 6, data: vec![8, 3].into(), ..ErrorRecord::default() };
    assert_eq!(ErrorRecord::decode(&stored[..]), Ok(expected));
}
