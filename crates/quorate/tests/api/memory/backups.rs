//! Backups: consistent during concurrent writes, and rejected when damaged.

use std::assert_matches;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::api::PutRequest;
use quorate::backup::{self, BackupError, Options, Restore};
use quorate::{ByteSize, Config, KeyValue, MemoryData, Node, Range, put};

use crate::memory::{RESPONDS, open};

/// Returns the backup of a small store with everything that a store can have.
fn small() -> Vec<u8> {
    let node = open();
    let lease = node.lease(Duration::from_mins(10)).wait().expect(RESPONDS).id();
    for i in 0..5 {
        node.put(format!("k{i}"), "v").wait().expect(RESPONDS);
    }
    let leased = PutRequest { lease, ..PutRequest::new("leased", "v") };
    node.put_with(leased).wait().expect(RESPONDS);
    node.delete("k0").wait().expect(RESPONDS);
    node.compact(3).wait().expect(RESPONDS);
    let mut file = Vec::new();
    node.backup(&mut file).expect("memory takes everything");
    file
}

#[test]
fn truncated_backups_are_rejected_with_their_size() {
    let file = small();
    assert_eq!(backup::verify(&file[..]).unwrap().size, file.len() as u64);
    assert!(matches!(backup::verify(&[][..]), Err(BackupError::NoBackup)));
    for length in 1..file.len() {
        let error = backup::verify(&file[..length]).unwrap_err();
        let BackupError::CutOff { offset, .. } = error else { panic!("{length}: {error}") };
        assert_eq!(offset, length as u64);
    }
    let longer = [&file[..], b"\n"].concat();
    assert!(matches!(backup::verify(&longer[..]), Err(BackupError::Damaged { .. })));
}

#[test]
fn trailing_checksum_of_etcd_clients_is_ignored() {
    let file = small();
    let sectors = file.len().next_multiple_of(512);
    let mut saved = file.clone();
    saved.resize(sectors, 0);
    saved.extend([7; 32]);
    assert_eq!(backup::verify(&saved[..]).unwrap().size, file.len() as u64);
    assert!(backup::verify(&saved[..sectors]).is_err(), "the sum is missing");
    saved[sectors - 1] = 1;
    assert!(backup::verify(&saved[..]).is_err(), "the filling is not empty");
}

#[test]
fn every_flipped_bit_is_detected() {
    let file = small();
    for offset in 0..file.len() {
        for bit in 0..8 {
            let mut damaged = file.clone();
            damaged[offset] ^= 1 << bit;
            let error = backup::verify(&damaged[..]).expect_err("it is damaged");
            let is_known = match offset {
                0..8 => matches!(error, BackupError::NoBackup),
                8..12 => !matches!(error, BackupError::NoBackup),
                _ => matches!(error, BackupError::Damaged { .. } | BackupError::CutOff { .. }),
            };
            assert!(is_known, "byte {offset}, bit {bit}: {error}");
        }
    }
}

#[test]
fn newer_version_is_not_reported_as_damage() {
    let mut file = small();
    file[11] = 9;
    let error = backup::verify(&file[..]).unwrap_err();
    assert!(matches!(error, BackupError::NewerFormat { found: 9, supported: 1 }), "{error}");
    let text = backup::verify(&b"key=value\n"[..]).unwrap_err();
    assert!(matches!(text, BackupError::NoBackup), "{text}");
}

/// Money moves between two accounts all the time, and each backup contains all of it.
#[test]
fn backup_is_consistent_during_writes() {
    let node = open();
    let share = |a: i64| {
        let txn = node.txn().then(put("a", a.to_string())).then(put("b", (1_000 - a).to_string()));
        txn.commit().wait().expect(RESPONDS)
    };
    share(500);
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for a in (0..1_000).cycle().take_while(|_| !ends.load(Ordering::Relaxed)) {
                share(a);
            }
        });
        for _ in 0..20 {
            let mut file = Vec::new();
            let info = node.backup(&mut file).unwrap();
            let data = MemoryData::new();
            let config = Config::in_memory(&data);
            assert_eq!(backup::restore(&file[..], &config, &Restore::default()).unwrap(), info);
            let restored = Node::open(config).unwrap();
            let found = restored.range(Range::all()).wait().expect(RESPONDS);
            let amount = |kv: &KeyValue| str::from_utf8(&kv.value).unwrap().parse::<i64>().unwrap();
            let sum: i64 = found.kvs.iter().map(amount).sum();
            assert_eq!((sum, found.kvs[0].mod_revision), (1_000, info.revision));
        }
        ends.store(true, Ordering::Relaxed);
    });
}

/// Accepts `room` bytes, then calls `then`.
struct LimitedWriter<F> {
    room: usize,
    then: F,
}

impl<F: FnMut() -> io::Result<usize>> Write for LimitedWriter<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.room == 0 {
            return (self.then)();
        }
        let taken = bytes.len().min(self.room);
        self.room -= taken;
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn failing_writer_only_aborts_the_backup() {
    let node = open();
    node.put("k", "v".repeat(2_000)).wait().expect(RESPONDS);
    for room in [0, 10, 100, 1_500] {
        let full = || Err(io::ErrorKind::StorageFull.into());
        let error = node.backup(LimitedWriter { room, then: full }).unwrap_err();
        assert!(
            matches!(error, BackupError::Write { offset, .. } if offset <= room as u64),
            "{error}"
        );
        assert!(error.is_retryable());
    }
    node.put("k", "again").wait().expect(RESPONDS);
}

#[test]
fn closing_a_member_aborts_its_backups() {
    let node = open();
    for i in 0..50 {
        node.put(format!("k{i}"), "v".repeat(100_000)).wait().expect(RESPONDS);
    }
    let source = node.backup_source();
    let (began, begins) = std::sync::mpsc::channel();
    let (goes_on, waits) = std::sync::mpsc::channel::<()>();
    let writing = std::thread::spawn(move || {
        let mut received = Some(began);
        let options = Options::new().progress(|done, of| {
            assert!(done <= of);
            if let Some(began) = received.take() {
                began.send(()).unwrap();
                waits.recv().unwrap();
            }
        });
        source.write(io::sink(), options)
    });
    begins.recv().unwrap();
    node.close().wait().expect("the backup does not hold it up");
    goes_on.send(()).unwrap();
    let result = writing.join().unwrap();
    assert_matches!(result, Err(BackupError::Stopped(_)));
}

#[test]
fn backup_respects_its_rate_limit() {
    let node = open();
    node.put("k", "v".repeat(20_000)).wait().expect(RESPONDS);
    let begun = node.now();
    let mut last = (0, 0);
    let options = Options::new().rate_max(ByteSize::kib(100));
    let options = options.progress(|done, of| last = (done, of));
    let info = node.backup_source().write(io::sink(), options).unwrap();
    let elapsed = node.now().saturating_since(begun);
    assert_eq!(last, (info.size, info.size));
    assert!(elapsed.as_secs_f64() > 0.15, "{} bytes within {elapsed:?}", info.size);
}

/// Closes a member in its first write.
struct ClosingWriter(Option<Node>);

impl Write for ClosingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(node) = self.0.take() {
            let closed = node.close().wait_timeout(std::time::Duration::from_secs(30));
            assert!(closed.is_some(), "the member waits for the writer");
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn member_closes_while_a_backup_blocks_in_its_first_write() {
    let node = open();
    let written = node.backup_source().write(ClosingWriter(Some(node)), Options::new());
    assert_matches!(written, Err(BackupError::Stopped(_)));
}
