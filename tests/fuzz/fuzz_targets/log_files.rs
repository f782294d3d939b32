//! Fuzzes the files of the Raft log with the check that runs before they are opened. The check must
//! either reject them, or leave files that it accepts the next time, with the same newest record.
#![no_main]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::pieces;
use quorate_storage::{HardState, LogState, StorageError};

/// The parts of the crate's module with this name that the check needs.
mod files {
    use std::fs::OpenOptions;
    use std::path::Path;

    use crate::StorageError;

    pub fn options() -> OpenOptions {
        OpenOptions::new()
    }

    /// Nothing here has to survive a crash.
    pub fn sync_folder(_path: &Path) -> Result<(), StorageError> {
        Ok(())
    }
}

#[path = "../../../crates/storage/src/raft_engine_log/meta.rs"]
mod meta;
#[path = "../../../crates/storage/src/raft_engine_log/record.rs"]
mod record;
#[path = "../../../crates/storage/src/raft_engine_log/tail_check.rs"]
mod tail_check;

/// Names of the files that the pieces of an input fill, with their numbers.
const FILES: [(&str, u32); 3] = [
    ("0000000000000001.raftlog", 1),
    ("0000000000000002.raftlog", 2),
    ("0000000000000001.rewrite", 1),
];

fuzz_target!(|input: &[u8]| {
    let folder = folder();
    for (name, _) in FILES {
        let _ = fs::remove_file(folder.join(name));
    }
    for ((name, number), content) in FILES.into_iter().zip(pieces(input)) {
        if !content.is_empty() {
            fs::write(folder.join(name), sealed(content, number)).expect("a folder in memory");
        }
    }
    let Ok(checked) = tail_check::check(folder, 0) else { return };
    let last = checked.last;
    checked.repair().expect("a folder in memory");
    let again = tail_check::check(folder, last.map_or(0, |last| last.number));
    let again = again.unwrap_or_else(|error| panic!("a repaired log is in order: {error}"));
    assert_eq!(last, again.last);
});

/// Returns a folder for this process, in memory.
fn folder() -> &'static Path {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    FOLDER.get_or_init(|| {
        let folder = Path::new("/dev/shm").join(format!("quorate-fuzz-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder in memory");
        folder
    })
}

/// Returns the file with the right checksums after the records that their headers describe.
fn sealed(content: &[u8], number: u32) -> Vec<u8> {
    let mut content = content.to_vec();
    let mut offset = record::FILE_HEADER_SIZE;
    while let Some(header) = content.get(offset..offset + 16) {
        let size = header[..7].iter().fold(0, |size, byte| size << 8 | usize::from(*byte));
        let items = header[8..].iter().fold(0, |items, byte| items << 8 | usize::from(*byte));
        let fits = size <= content.len() - offset && (16..size.saturating_sub(4)).contains(&items);
        if !fits {
            break;
        }
        let record = &mut content[offset..offset + size];
        if items > 20 {
            seal(&mut record[16..items], 0);
        }
        seal(&mut record[items..], number);
        offset += size;
    }
    content
}

fn seal(bytes: &mut [u8], signature: u32) {
    let end = bytes.len() - 4;
    let checksum = crc32fast::hash(&bytes[..end]) ^ signature;
    bytes[end..].copy_from_slice(&checksum.to_le_bytes());
}
