use std::io;

use super::*;
use crate::errors::{CoreError, MachineError, StopCause, StorageError, StoreError};
use crate::{LogIndex, MemberId};

#[test]
fn plain_values_survive() {
    check_samples(&[0, 127, 128, u64::MAX]);
    check_samples(&[(i64::MIN, -1_i32, u128::MAX, true)]);
    check_samples(&[Ok(vec![Some("ä".to_owned()), None]), Err(Duration::MAX)]);
    check_samples(&[(MemberId::new(7), SystemTime::UNIX_EPOCH + Duration::from_micros(1))]);
}

#[test]
fn plain_values_have_stable_bytes() {
    let value = (300_u32, Some("k".to_owned()), vec![true, false], Duration::new(2, 5));
    assert_eq!(encode(&value), b"\xac\x02\x01\x01k\x02\x01\x00\x02\x05"[..]);
}

#[test]
fn invalid_values_are_refused() {
    assert_eq!(decode::<MemberId>(encode(&0_u64)), None);
    assert_eq!(decode::<u32>(encode(&u64::MAX)), None);
    assert_eq!(decode::<bool>(encode(&2_u8)), None);
    assert_eq!(decode::<String>(encode(&vec![0xff_u8])), None);
    assert_eq!(decode::<Duration>(encode(&(u64::MAX, u32::MAX))), None);
    assert_eq!(decode::<Vec<u128>>(encode(&u64::MAX)), None);
    assert_eq!(decode::<Bytes>(encode(&u64::MAX)), None);
}

#[test]
fn endless_causes_are_refused() {
    assert!(decode::<StoreError>(vec![7; 1 << 20].into()).is_none());
    assert!(decode::<StoreError>(vec![7, 7, 8].into()).is_some());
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
        assert_eq!(decode::<StopCause>(encode(&cause)).unwrap().to_string(), cause.to_string());
    }
    // Last, because mutated texts use up the room for literals.
    check_samples(&samples);
}
