//! Disk space that is taken before it is written.
//!
//! Only Linux has the calls. What `rustix` offers as `fallocate` on macOS can shorten a file, and
//! allocates the whole new length again behind its end.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

/// Allocates a part of a file if that is possible without writing it.
pub(crate) fn preallocate(file: &File, offset: u64, size: u64) -> io::Result<()> {
    if !cfg!(target_os = "linux") {
        return Ok(());
    }
    match fallocate(file, FallocateFlags::empty(), offset, size) {
        Err(Errno::OPNOTSUPP) => Ok(()),
        result => Ok(result?),
    }
}

/// Makes a file occupy at least `size` bytes of its disk.
pub(crate) fn occupy(file: &File, size: u64) -> io::Result<()> {
    match cfg!(target_os = "linux") {
        true => Ok(fallocate(file, FallocateFlags::empty(), 0, size)?),
        false => fill_with_zeros(file, size),
    }
}

fn fill_with_zeros(mut file: &File, size: u64) -> io::Result<()> {
    let missing = size.saturating_sub(file.seek(SeekFrom::End(0))?);
    io::copy(&mut io::repeat(0).take(missing), &mut file).map(drop)
}

/// Returns whether a disk quota leaves less than `size` bytes. The free space does not show that,
/// so a file without a name is allocated and dropped.
#[cfg(target_os = "linux")]
pub(crate) fn exceeds_quota(folder: &Path, size: u64) -> bool {
    use rustix::fs::{Mode, OFlags, open};

    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let allocate = |file| fallocate(file, FallocateFlags::empty(), 0, size);
    open(folder, flags, Mode::empty()).and_then(allocate) == Err(Errno::DQUOT)
}

/// Returns false: APFS has quotas only for whole volumes, and their free space shows them.
#[cfg(not(target_os = "linux"))]
pub(crate) fn exceeds_quota(_folder: &Path, _size: u64) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_grows_to_the_size_and_never_shrinks() {
        for grow in [occupy, fill_with_zeros] {
            let file = tempfile::tempfile().unwrap();
            for (size, expected) in [(10_000, 10_000), (30_000, 30_000), (20_000, 30_000)] {
                grow(&file, size).unwrap();
                assert_eq!(file.metadata().unwrap().len(), expected);
            }
        }
    }
}
