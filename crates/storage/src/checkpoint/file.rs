//! Checkpoint files: all tables, sorted, in blocks with checksums.
//!
//! `docs/disk_format.md` describes the format.

pub(super) mod stream;

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use quorate_types::DataId;

use crate::btree::Content;
use crate::descriptors::WaitPolicy;
use crate::files::options;
use crate::scrub::reading::{decode, encode, evict, unreadable};
use crate::{ScrubStep, StorageError};

/// What a checkpoint file says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Label {
    pub(super) number: u64,
    /// The data folder that the file belongs to, if that is known.
    pub(super) data_id: Option<DataId>,
}

/// Writes a checkpoint file in the order of its rows.
pub(super) struct FileWriter {
    path: PathBuf,
    file: File,
    /// The block that rows are being added to, behind room for its head.
    block: Vec<u8>,
    /// The checksum of the last block, which that of the next one continues.
    checksum: u32,
    rows: u64,
    unsynced_size: u64,
}

impl FileWriter {
    /// Creates the file, or replaces one that was never completed.
    pub(super) fn create(
        path: PathBuf,
        label: Label,
        waits: &WaitPolicy,
    ) -> Result<Self, StorageError> {
        let create = || {
            let file = options().create(true).write(true).truncate(true).open(&path);
            file.map_err(|error| StorageError::io("create", &path, error))
        };
        let file = waits.repeat(create)?;
        let mut writer = Self {
            path,
            file,
            block: Vec::with_capacity(BLOCK_SIZE),
            checksum: 0,
            rows: 0,
            unsynced_size: 0,
        };
        let mut head = MAGIC.to_vec();
        head.extend(FORMAT_VERSION.to_be_bytes());
        head.extend(label.number.to_be_bytes());
        head.extend(label.data_id.map_or(0, DataId::get).to_be_bytes());
        writer.checksum = crc32c::crc32c(&head);
        head.extend(writer.checksum.to_be_bytes());
        writer.write(&head)?;
        Ok(writer)
    }

    /// Begins a table. Tables have different names.
    pub(super) fn begin_table(&mut self, name: &str) -> Result<(), StorageError> {
        self.end_block()?;
        self.block.extend([0; BLOCK_HEAD_SIZE]);
        self.block.push(KIND_TABLE);
        self.block.extend(name.as_bytes());
        self.end_block()
    }

    /// Adds a row to the table begun last; keys ascend.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        self.put_parts(key, [value, &[]])
    }

    /// Does the same for a value in two parts.
    pub(super) fn put_parts(
        &mut self,
        key: &[u8],
        [head, end]: [&[u8]; 2],
    ) -> Result<(), StorageError> {
        if self.block.is_empty() {
            self.block.extend([0; BLOCK_HEAD_SIZE]);
            self.block.push(KIND_ROWS);
        }
        self.block.extend(size_of(key).to_be_bytes());
        self.block.extend((size_of(head) + size_of(end)).to_be_bytes());
        self.block.extend(key);
        self.block.extend(head);
        self.block.extend(end);
        self.rows += 1;
        if self.block.len() >= BLOCK_SIZE { self.end_block() } else { Ok(()) }
    }

    /// Ends the file. It is durable when this returns, but its name in the folder may not be.
    pub(super) fn finish(mut self) -> Result<(), StorageError> {
        self.end_block()?;
        self.block.extend([0; BLOCK_HEAD_SIZE]);
        self.block.push(KIND_END);
        self.block.extend(self.rows.to_be_bytes());
        self.end_block()?;
        self.sync()
    }

    fn end_block(&mut self) -> Result<(), StorageError> {
        if self.block.is_empty() {
            return Ok(());
        }
        let mut block = std::mem::take(&mut self.block);
        let size = size_of(&block[BLOCK_HEAD_SIZE..]);
        block[..4].copy_from_slice(&size.to_be_bytes());
        self.checksum = checksum(self.checksum, size, &block[BLOCK_HEAD_SIZE..]);
        block[4..BLOCK_HEAD_SIZE].copy_from_slice(&self.checksum.to_be_bytes());
        self.write(&block)?;
        // A block with a long value must not keep that much memory.
        block.clear();
        block.shrink_to(2 * BLOCK_SIZE);
        self.block = block;
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        let written = self.file.write_all(bytes);
        written.map_err(|error| StorageError::io("write", &self.path, error))?;
        self.unsynced_size += bytes.len() as u64;
        if self.unsynced_size >= SYNC_SIZE { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.unsynced_size = 0;
        self.file.sync_data().map_err(|error| StorageError::io("sync", &self.path, error))
    }
}

/// Reads a checkpoint file into an empty `content`.
///
/// # Errors
///
/// [`StorageError::Corrupt`] with the offset of the damage if the file is not whole;
/// [`StorageError::Foreign`] if it belongs to another data folder; [`StorageError::Io`].
pub(super) fn read(
    path: &Path,
    label: Label,
    mut content: Content,
) -> Result<Content, StorageError> {
    let mut reader = FileReader::open(path)?;
    reader.check_head(label)?;
    let mut index = None;
    let mut rows = 0;
    while let Some(block) = reader.next_block()? {
        let (kind, body) = block.split_first().ok_or_else(|| reader.corrupt("an empty block"))?;
        match *kind {
            KIND_TABLE => {
                let name = std::str::from_utf8(body).ok().filter(|name| !name.is_empty());
                let name = name.ok_or_else(|| reader.corrupt("a table without a name"))?;
                index = Some(content.index_of_name(name));
                if index.is_some_and(|index| content.btree(index).size().rows > 0) {
                    return Err(reader.corrupt("a table comes twice"));
                }
            }
            KIND_ROWS => {
                let index = index.ok_or_else(|| reader.corrupt("rows without a table"))?;
                rows += reader.rows(body, |key, value| content.append(index, key, value))?;
            }
            KIND_END if body == rows.to_be_bytes() && reader.left == 0 => {
                return Ok(content);
            }
            KIND_END => return Err(reader.corrupt("the end does not fit what is before it")),
            _ => return Err(reader.corrupt("an unknown kind of block")),
        }
    }
    Err(reader.corrupt("the file ends too early"))
}

/// Verifies about `size_max` bytes of a checkpoint file. A position is the number of the
/// checkpoint, an offset, and the checksum of all before it. A file that is newer than the position
/// was just written, and is not read.
pub(super) fn scrub(
    path: &Path,
    label: Label,
    from: &[u8],
    size_max: u64,
) -> Result<ScrubStep, StorageError> {
    let [number, offset, checksum] = decode(from);
    if number != 0 && number != label.number {
        return Ok(ScrubStep::default());
    }
    evict(path);
    let mut reader = FileReader::open(path)?;
    reader.check_head(label)?;
    if let Some(checksum) = u32::try_from(checksum).ok().filter(|_| offset > reader.offset) {
        let sought = reader.file.seek(SeekFrom::Start(offset));
        sought.map_err(|error| StorageError::io("read", path, error))?;
        reader.left = reader.left.saturating_sub(offset - reader.offset);
        reader.offset = offset;
        reader.checksum = checksum;
    }
    while let Some(block) = reader.next_block()? {
        let size = reader.offset - offset;
        if block.first() == Some(&KIND_END) && reader.left == 0 {
            return Ok(ScrubStep { size, next: None });
        }
        if size >= size_max {
            let next = Some(encode([label.number, reader.offset, reader.checksum.into()]));
            return Ok(ScrubStep { size, next });
        }
    }
    Err(reader.corrupt("the file ends too early"))
}

struct FileReader<'a> {
    path: &'a Path,
    file: BufReader<File>,
    /// Where the present block begins.
    block_offset: u64,
    offset: u64,
    /// How many bytes come after `offset`.
    left: u64,
    checksum: u32,
}

impl<'a> FileReader<'a> {
    fn open(path: &'a Path) -> Result<Self, StorageError> {
        let failed = |error| StorageError::io("open", path, error);
        let file = match options().read(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let detail = "the checkpoint that counts is missing".to_owned();
                return Err(StorageError::Corrupt { path: path.into(), offset: 0, detail });
            }
            file => file.map_err(failed)?,
        };
        let left = file.metadata().map_err(failed)?.len();
        let file = BufReader::with_capacity(READ_SIZE, file);
        Ok(Self { path, file, block_offset: 0, offset: 0, left, checksum: 0 })
    }

    fn check_head(&mut self, label: Label) -> Result<(), StorageError> {
        let head = self.take(HEAD_SIZE)?;
        let (fields, sum) = head.split_at(HEAD_SIZE - 4);
        self.checksum = crc32c::crc32c(fields);
        if !fields.starts_with(&MAGIC) || sum != self.checksum.to_be_bytes() {
            return Err(self.corrupt("the head is not that of a checkpoint"));
        }
        let numbers = &fields[MAGIC.len()..];
        if numbers[..4] != FORMAT_VERSION.to_be_bytes() {
            return Err(self.corrupt("the format is newer than this version of Quorate knows"));
        }
        let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        let found = DataId::from_u64(number(&numbers[12..]));
        match label.data_id {
            Some(expected) if found.is_some_and(|found| found != expected) => {
                Err(StorageError::Foreign { path: self.path.into(), found, expected })
            }
            _ if number(&numbers[4..12]) == label.number => Ok(()),
            _ => Err(self.corrupt("the file has the name of another checkpoint")),
        }
    }

    /// Returns the next block without its head, or `None` at the end of the file.
    fn next_block(&mut self) -> Result<Option<Vec<u8>>, StorageError> {
        self.block_offset = self.offset;
        if self.left == 0 {
            return Ok(None);
        }
        let head = self.take(BLOCK_HEAD_SIZE)?;
        let size = u32::from_be_bytes([head[0], head[1], head[2], head[3]]);
        let block = self.take(size as usize)?;
        self.checksum = checksum(self.checksum, size, &block);
        if head[4..] != self.checksum.to_be_bytes() {
            return Err(self.corrupt("the checksum does not fit the block"));
        }
        Ok(Some(block))
    }

    /// Calls `put` with each row of a block; returns how many there were.
    fn rows(
        &self,
        mut body: &[u8],
        mut put: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<u64, StorageError> {
        let mut count = 0;
        while !body.is_empty() {
            let mut next = |size: usize| {
                let (taken, rest) = body.split_at_checked(size)?;
                body = rest;
                Some(taken)
            };
            let mut row = || {
                let sizes = next(ROW_HEAD_SIZE)?;
                let size = |index: usize| {
                    let bytes = [0, 1, 2, 3].map(|it| sizes[index + it]);
                    u32::from_be_bytes(bytes) as usize
                };
                Some((next(size(0))?, next(size(4))?))
            };
            let (key, value) = row().ok_or_else(|| self.corrupt("a row is cut off"))?;
            if !put(key, value) {
                return Err(self.corrupt("the keys do not ascend"));
            }
            count += 1;
        }
        Ok(count)
    }

    fn take(&mut self, size: usize) -> Result<Vec<u8>, StorageError> {
        // Looked at first, so that a damaged size does not cost memory.
        if size as u64 > self.left {
            return Err(self.corrupt("the file ends too early"));
        }
        let mut bytes = vec![0; size];
        let read = self.file.read_exact(&mut bytes);
        read.map_err(|error| unreadable(self.path, self.offset, error))?;
        self.offset += size as u64;
        self.left -= size as u64;
        Ok(bytes)
    }

    fn corrupt(&self, detail: &str) -> StorageError {
        let detail = detail.to_owned();
        StorageError::Corrupt { path: self.path.into(), offset: self.block_offset, detail }
    }
}

/// Continues the checksum of the blocks before, so that none can be missing or in another place.
fn checksum(before: u32, size: u32, block: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(before, &size.to_be_bytes()), block)
}

/// # Panics
///
/// If a key, a value or a block with a single row has 4 GiB; requests are far shorter.
fn size_of(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("requests are shorter than 4 GiB")
}

const MAGIC: [u8; 8] = *b"QUORCKPT";
const FORMAT_VERSION: u32 = 1;
/// Magic, version, number, data id, checksum.
const HEAD_SIZE: usize = 8 + 4 + 8 + 8 + 4;
/// Size and checksum.
const BLOCK_HEAD_SIZE: usize = 8;
/// The sizes of key and value.
const ROW_HEAD_SIZE: usize = 8;
const KIND_TABLE: u8 = 1;
const KIND_ROWS: u8 = 2;
const KIND_END: u8 = 3;

/// A block ends once it has so many bytes.
const BLOCK_SIZE: usize = 64 << 10;
/// After so many bytes the file is synced: the log on the same disk must not wait for a long sync.
const SYNC_SIZE: u64 = 8 << 20;
const READ_SIZE: usize = 256 << 10;
