//! Reads that must reach the disk.

use std::io;
use std::path::Path;

use rustix::io::Errno;

use crate::StorageError;

/// Makes the next read of a file come from the disk, as far as the operating system allows that.
/// Applications must not use it.
pub fn evict(path: &Path) {
    #[cfg(target_os = "linux")]
    if let Ok(file) = crate::files::options().read(true).open(path) {
        // After a failure, the read verifies the cached copy.
        let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = path;
}

/// Returns the error of a failed read. A sector that the disk cannot read is damage.
pub(crate) fn unreadable(path: &Path, offset: u64, error: io::Error) -> StorageError {
    if error.raw_os_error() != Some(Errno::IO.raw_os_error()) {
        return StorageError::io("read", path, error);
    }
    StorageError::Corrupt { path: path.into(), offset, detail: error.to_string() }
}

/// Encodes a position that consists of numbers.
pub(crate) fn encode<const COUNT: usize>(numbers: [u64; COUNT]) -> Vec<u8> {
    numbers.into_iter().flat_map(u64::to_be_bytes).collect()
}

/// Decodes such a position. Any other one, such as that of another store, is all zeros.
pub(crate) fn decode<const COUNT: usize>(position: &[u8]) -> [u64; COUNT] {
    let (numbers, _) = position.as_chunks();
    <[_; COUNT]>::try_from(numbers).map_or([0; COUNT], |numbers| numbers.map(u64::from_be_bytes))
}
