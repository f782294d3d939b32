//! The file format of bbolt, version 2, as little-endian machines write it.
//!
//! A file consists of pages. Pages 0 and 1 are *meta pages*, which name the root of a B+ tree of
//! buckets. Each bucket is a B+ tree of its own. A *node* of a tree takes one or more consecutive
//! pages: a header, a table of elements, and their keys and values.

pub(crate) mod reader;
pub(crate) mod writer;

/// The number of bytes at the start of a file that [`is_database`] needs.
pub const START_SIZE: usize = HEADER_SIZE + 4;

/// Returns whether a file that begins with `start` is a bbolt database.
pub fn is_database(start: &[u8]) -> bool {
    start.get(HEADER_SIZE..START_SIZE) == Some(&MAGIC.to_le_bytes())
}

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// The header of a node: `u64` page, `u16` kind, `u16` count, `u32` number of further pages.
const HEADER_SIZE: usize = 16;

/// An element of a leaf: `u32` flags, distance to its key, size of the key, size of the value. An
/// element of a branch: `u32` distance to its key, `u32` size of the key, `u64` page of the child.
const ELEMENT_SIZE: usize = 16;

/// The value of a bucket: `u64` root page, `u64` sequence. With page 0, its only leaf follows.
const BUCKET_SIZE: usize = 16;

/// A meta page after its header: `u32` magic, version, page size and flags; `u64` root page,
/// sequence, page of the free list, number of pages, and transaction. A checksum follows.
const META_SIZE: usize = 56;

const KIND_BRANCH: u16 = 0x01;
const KIND_LEAF: u16 = 0x02;
const KIND_META: u16 = 0x04;
const KIND_FREE_LIST: u16 = 0x10;

/// The flag of an element whose value is a bucket.
const FLAG_BUCKET: u32 = 1;

/// Returns the checksum of a meta page: FNV-1a with 64 bits.
fn checksum(bytes: &[u8]) -> u64 {
    let add = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, add)
}
