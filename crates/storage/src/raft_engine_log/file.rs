//! An open file of the log, which several threads can read and write at any offset.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use raft_engine::env::Permission;
use rustix::fs::fstatfs;

use crate::allocation::preallocate;
use crate::files::options;

/// A file that is closed in child processes of the application. raft-engine's own implementation
/// would leave it open there, for writing.
pub(super) struct LogFile(File);

impl LogFile {
    /// Opens a file for reading and writing, and creates it if it is missing.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        options().read(true).write(true).create(true).truncate(false).open(path).map(Self)
    }

    /// Opens an existing file.
    pub(super) fn open(path: &Path, permission: Permission) -> io::Result<Self> {
        let writes = permission == Permission::ReadWrite;
        options().read(true).write(writes).open(path).map(Self)
    }

    pub(super) fn size(&self) -> io::Result<u64> {
        self.0.metadata().map(|metadata| metadata.len())
    }

    pub(super) fn truncate(&self, size: u64) -> io::Result<()> {
        self.0.set_len(size)
    }

    pub(super) fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.0.write_at(bytes, offset)
    }

    /// Returns whether the file system is known to write a block again in the same place.
    pub(super) fn overwrites_blocks(&self) -> bool {
        const EXT4: i128 = 0xef53;
        const XFS: i128 = 0x5846_5342;
        fstatfs(&self.0).is_ok_and(|system| matches!(system.f_type.into(), EXT4 | XFS))
    }

    /// Makes the written bytes and the size durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    /// Preallocates disk space, where the file system supports that.
    pub(super) fn allocate(&self, offset: u64, size: u64) -> io::Result<()> {
        preallocate(&self.0, offset, size)
    }
}

/// A position in a file, which advances with each read and write.
pub(super) struct FileCursor {
    file: Arc<LogFile>,
    pub(super) offset: u64,
}

impl FileCursor {
    pub(super) fn new(file: Arc<LogFile>) -> Self {
        Self { file, offset: 0 }
    }

    pub(super) fn file(&self) -> &LogFile {
        &self.file
    }

    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.0.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }

    pub(super) fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        loop {
            match self.file.write_at(buffer, self.offset) {
                // A signal interrupted the call; nothing was written.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => {
                    self.offset += *result.as_ref().unwrap_or(&0) as u64;
                    return result;
                }
            }
        }
    }
}

impl Seek for FileCursor {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        let offset = match position {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(distance) => self.offset.checked_add_signed(distance),
            SeekFrom::End(distance) => self.file.size()?.checked_add_signed(distance),
        };
        self.offset = offset.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.offset)
    }
}
