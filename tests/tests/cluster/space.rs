//! Test of a quota that is used up, and of freeing space.

use std::assert_matches;
use std::time::Duration;

use quorate::api::{AlarmType, CompactionRequest};
use quorate::error::KvError;
use quorate::settings::Engine;
use quorate::{ByteSize, Config, Error, Node};
use quorate_types::SplitMix64;
use tempfile::TempDir;

#[test]
fn a_quota_that_was_used_up_can_be_used_again() {
    [Engine::RocksDb, Engine::Checkpoint].into_iter().for_each(check);
}

fn check(engine: Engine) {
    let folder = TempDir::new().expect("a temporary folder");
    let config = Config::new(folder.path())
        .engine(engine)
        .compact_when_full(false)
        .space_quota(ByteSize::mib(16))
        .write_buffer_size(ByteSize::mib(2));
    let node = Node::open(config).expect("opens");
    let mut random = SplitMix64::new(0x5bace);
    let mut value = move || {
        // Random data cannot be compressed.
        let words = std::iter::repeat_with(|| random.draw().to_le_bytes());
        words.take(VALUE_SIZE / 8).flatten().collect::<Vec<u8>>()
    };
    for round in 0..3 {
        let mut count = 0;
        while let Ok(_put) = node.put(format!("{round}/{count}"), value()).wait() {
            count += 1;
        }
        assert!(count * VALUE_SIZE > 2 << 20, "round {round}: only {count} values");
        let full = node.put("more", value()).wait();
        assert_matches!(full, Err(Error::Refused(KvError::NoSpace)));
        let deleted = node.delete_prefix(format!("{round}/")).wait().expect("deleted");
        let revision = deleted.header.revision;
        let client = node.with_timeout(Duration::from_secs(60));
        let compaction = CompactionRequest { revision, physical: true };
        client.compact_with(compaction).wait().expect("compacted");
        node.clear_alarm(node.member_id(), AlarmType::NoSpace).wait().expect("cleared");
        node.put("k", "there is room").wait().expect("there is room");
    }
}

const VALUE_SIZE: usize = 16_000;
