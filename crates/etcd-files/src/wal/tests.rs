//! Tests with logs that a real etcd rarely leaves.

use std::assert_matches;

use quorate_kv_api::{Command, PutRequest};
use quorate_types::SplitMix64;

use super::*;
use crate::Action;

/// The bytes of one file.
struct LogBytes {
    bytes: Vec<u8>,
    sum: u32,
}

impl LogBytes {
    fn after(sum: u32) -> Self {
        Self { bytes: Vec::new(), sum }.record(frames::KIND_SUM, Vec::new())
    }

    fn record(mut self, kind: i64, data: Vec<u8>) -> Self {
        self.sum = crc32c::crc32c_append(self.sum, &data);
        let record = Record { kind, sum: self.sum, data: data.into() }.encode_to_vec();
        let padding = (record.len().next_multiple_of(8) - record.len()) as u64;
        let mark = if padding > 0 { (0x80 | padding) << 56 } else { 0 };
        self.bytes.extend((record.len() as u64 | mark).to_le_bytes());
        self.bytes.extend(record);
        self.bytes.resize(self.bytes.len() + padding as usize, 0);
        self
    }

    fn put(self, index: u64, key: &'static str) -> Self {
        let put = Command::from(PutRequest::new(key, vec![7; 2_000])).to_payload().to_vec();
        // An empty header, which is field 100.
        let data = [&put[..], b"\xa2\x06\x00"].concat().into();
        self.record(KIND_ENTRY, Entry { kind: ENTRY_NORMAL, index, data }.encode_to_vec())
    }
}

/// Returns the keys of the puts after `applied`, in files with these first indexes.
fn keys(files: &[(u64, &[u8])], applied: u64) -> Result<Vec<u8>, FileError> {
    let folder = tempfile::tempdir().unwrap();
    for (sequence, (first, bytes)) in files.iter().enumerate() {
        fs::write(folder.path().join(format!("{sequence:016x}-{first:016x}.wal")), bytes).unwrap();
    }
    let key = |request: LoggedRequest| match request.action {
        Action::Command(Command::Put(put)) => put.key,
        other => panic!("{other:?}"),
    };
    Ok(LogTail::read(folder.path(), applied)?.requests.into_iter().flat_map(key).collect())
}

#[test]
fn a_later_entry_replaces_those_from_its_index_on() {
    let first = LogBytes::after(0).put(1, "a").put(2, "b").put(3, "c").put(4, "d");
    let second = LogBytes::after(first.sum).put(3, "e");
    let files = [(0, &first.bytes[..]), (5, &second.bytes[..])];
    assert_eq!(keys(&files, 1).unwrap(), b"be");
    assert_eq!(keys(&files, 3).unwrap(), b"");
}

#[test]
fn only_the_last_file_may_have_a_torn_end() {
    let log = LogBytes::after(0).put(1, "a").put(2, "b");
    let size = log.bytes.len();
    let mut zeroed = log.bytes.clone();
    zeroed[size - 1_100..].fill(0);
    for torn in [&log.bytes[..size - 9], &zeroed] {
        assert_eq!(keys(&[(0, torn)], 0).unwrap(), b"a");
        let read = keys(&[(0, torn), (3, &LogBytes::after(log.sum).bytes)], 0);
        assert_matches!(read, Err(FileError::LogDamaged { .. }));
    }
}

#[test]
fn missing_entries_are_refused() {
    let skipping = LogBytes::after(0).put(1, "a").put(3, "c");
    let commit = HardState { commit: 9 }.encode_to_vec();
    let with_snapshot = LogBytes::after(0).put(1, "a").record(KIND_STATE, commit);
    for files in [&[(0, &skipping.bytes[..])][..], &[(0, &with_snapshot.bytes)], &[(3, &[])], &[]] {
        let read = keys(files, 1);
        assert_matches!(read, Err(FileError::LogGap { missing: 2, .. }));
    }
    let read = LogTail::read(Path::new("no such folder"), 0);
    assert_matches!(read, Err(FileError::LogRead { .. }));
}

#[test]
fn damage_never_yields_other_requests() {
    let log = LogBytes::after(0).put(1, "a").put(2, "b").put(3, "c");
    let mut random = SplitMix64::new(1);
    let mut refused = 0;
    for round in 0..600 {
        let mut bytes = log.bytes.clone();
        // The headers of the first records, and then any byte.
        let offset = if round < 100 { round } else { random.draw() as usize % bytes.len() };
        bytes[offset] ^= 1 << (random.draw() % 8);
        match keys(&[(0, &bytes)], 0) {
            Ok(keys) => assert!(b"abc".starts_with(&keys), "{keys:?} after damage at {offset}"),
            Err(_) => refused += 1,
        }
    }
    assert!(refused > 500, "{refused}");
}
