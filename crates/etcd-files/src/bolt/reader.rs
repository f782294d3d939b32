//! Reads the buckets of a database. No byte of the file is trusted.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;

use bytes::Bytes;

use super::{
    BUCKET_SIZE, ELEMENT_SIZE, FLAG_BUCKET, HEADER_SIZE, KIND_BRANCH, KIND_LEAF, META_SIZE,
    VERSION, checksum, is_database,
};
use crate::FileError;

/// An open database.
pub(crate) struct BoltFile<R> {
    file: R,
    size: u64,
    meta: BoltMeta,
    buckets: BTreeMap<Bytes, BoltRoot>,
}

#[derive(Clone, Copy, Default)]
struct BoltMeta {
    page_size: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

/// The root of a tree.
#[derive(Clone)]
enum BoltRoot {
    Page(u64),
    /// A leaf within the page at this offset.
    Inline(u64, Bytes),
}

/// A key and its value.
pub(crate) struct BoltRow {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    is_bucket: bool,
    /// The offset of its page.
    offset: u64,
}

impl<R: Read + Seek> BoltFile<R> {
    pub(crate) fn open(mut file: R) -> Result<Self, FileError> {
        let size = file.seek(SeekFrom::End(0)).map_err(|error| unreadable(0, error))?;
        let mut database = Self { file, size, meta: BoltMeta::default(), buckets: BTreeMap::new() };
        database.meta = database.newest_meta()?;
        let expected = database.meta.pages.saturating_mul(database.meta.page_size);
        if size < expected {
            return Err(FileError::Truncated { size, expected });
        }
        let mut buckets = BTreeMap::new();
        let root = BoltRoot::Page(database.meta.root);
        for row in database.btree(Some(root)) {
            let BoltRow { key, value, is_bucket, offset } = row?;
            if !is_bucket || value.len() < BUCKET_SIZE || buckets.len() == BUCKETS_MAX {
                return Err(damaged(offset, "the list of buckets is malformed"));
            }
            let root = match number::<8>(&value, 0) {
                0 => BoltRoot::Inline(offset, value.slice(BUCKET_SIZE..)),
                page => BoltRoot::Page(page),
            };
            buckets.insert(key, root);
        }
        Ok(Self { buckets, ..database })
    }

    /// Returns the size of the file in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    pub(crate) fn has_bucket(&self, name: &str) -> bool {
        self.buckets.contains_key(name.as_bytes())
    }

    /// Returns the rows of a bucket in key order; none if the bucket does not exist.
    pub(crate) fn rows(&mut self, bucket: &str) -> BoltRows<'_, R> {
        self.btree(self.buckets.get(bucket.as_bytes()).cloned())
    }

    /// Returns the rows of several buckets, each with the name of its bucket.
    pub(crate) fn rows_of(
        &mut self,
        mut buckets: &'static [&'static str],
    ) -> impl Iterator<Item = Result<(&'static str, BoltRow), FileError>> {
        let mut rows = self.btree(None);
        let mut bucket = "";
        std::iter::from_fn(move || {
            loop {
                if let Some(row) = rows.next() {
                    return Some(row.map(|row| (bucket, row)));
                }
                bucket = buckets.split_off_first()?;
                rows.root = rows.database.buckets.get(bucket.as_bytes()).cloned();
                rows.last = None;
            }
        })
    }

    fn btree(&mut self, root: Option<BoltRoot>) -> BoltRows<'_, R> {
        let pages_left = self.meta.pages;
        BoltRows { database: self, root, path: Vec::new(), last: None, pages_left }
    }

    /// Fills `bytes` from `offset` on.
    pub(crate) fn read_at(&mut self, offset: u64, bytes: &mut [u8]) -> Result<(), FileError> {
        let expected = offset.saturating_add(bytes.len() as u64);
        if expected > self.size {
            return Err(FileError::Truncated { size: self.size, expected });
        }
        let found = self.file.seek(SeekFrom::Start(offset));
        found.and_then(|_| self.file.read_exact(bytes)).map_err(|error| unreadable(offset, error))
    }

    /// Returns the valid meta page of the later transaction. A loss of power can tear the other.
    fn newest_meta(&mut self) -> Result<BoltMeta, FileError> {
        let mut start = vec![0; self.size.min(META_END as u64) as usize];
        self.read_at(0, &mut start)?;
        if !is_database(&start) {
            return Err(FileError::NotADatabase);
        }
        let first = self.meta_at(0)?;
        let second = self.meta_at(first.map_or(PAGE_SIZE_USUAL, |meta| meta.page_size))?;
        let newest = second.into_iter().chain(first).max_by_key(|meta| meta.transaction);
        newest.ok_or(damaged(0, "both meta pages are invalid"))
    }

    fn meta_at(&mut self, offset: u64) -> Result<Option<BoltMeta>, FileError> {
        let mut page = [0; META_END];
        self.read_at(offset, &mut page)?;
        let meta = &page[HEADER_SIZE..];
        if !is_database(&page) || number::<8>(meta, META_SIZE) != checksum(&meta[..META_SIZE]) {
            return Ok(None);
        }
        let version = number::<4>(meta, 4);
        if version > VERSION.into() {
            let found = version.to_string();
            let supported = VERSION.to_string();
            return Err(FileError::Newer { what: "bbolt version", found, supported });
        }
        let page_size = number::<4>(meta, 8);
        let is_valid = version == u64::from(VERSION) && PAGE_SIZES.contains(&page_size);
        Ok(is_valid.then(|| BoltMeta {
            page_size,
            root: number::<8>(meta, 16),
            pages: number::<8>(meta, 40),
            transaction: number::<8>(meta, 48),
        }))
    }

    /// Reads the node that begins at `page`. The page at the offset `parent` refers to it.
    fn node(&mut self, page: u64, parent: u64) -> Result<BoltNode, FileError> {
        let BoltMeta { page_size, pages, .. } = self.meta;
        if !(2..pages).contains(&page) {
            return Err(damaged(parent, "it refers to a page that does not exist"));
        }
        let offset = page * page_size;
        let mut bytes = vec![0; page_size as usize];
        self.read_at(offset, &mut bytes)?;
        if number::<8>(&bytes, 0) != page {
            return Err(damaged(offset, "it has the number of another page"));
        }
        let count = 1 + number::<4>(&bytes, 12);
        if count > pages - page || count * page_size > NODE_SIZE_MAX {
            return Err(damaged(offset, "it is too long"));
        }
        if count > 1 {
            bytes.resize((count * page_size) as usize, 0);
            self.read_at(offset + page_size, &mut bytes[page_size as usize..])?;
        }
        BoltNode::new(offset, bytes.into())
    }
}

/// The rows of a tree. It ends after an error.
pub(crate) struct BoltRows<'a, R> {
    database: &'a mut BoltFile<R>,
    /// The root, until it is read.
    root: Option<BoltRoot>,
    /// The nodes from the root to the current one.
    path: Vec<BoltNode>,
    last: Option<Bytes>,
    /// A tree contains no page twice, so that it is no larger than the file.
    pages_left: u64,
}

impl<R: Read + Seek> BoltRows<'_, R> {
    fn advance(&mut self) -> Result<Option<BoltRow>, FileError> {
        match self.root.take() {
            Some(BoltRoot::Page(page)) => self.descend(page, 0)?,
            Some(BoltRoot::Inline(offset, bytes)) => self.path.push(BoltNode::new(offset, bytes)?),
            None => {}
        }
        while let Some(node) = self.path.last_mut() {
            let offset = node.offset;
            let Some(element) = node.next_element() else {
                self.path.pop();
                continue;
            };
            if !node.is_leaf {
                let child = number::<8>(&node.bytes, element + 8);
                self.descend(child, offset)?;
                continue;
            }
            let row = node.row(element)?;
            if self.last.as_ref().is_some_and(|last| *last >= row.key) {
                return Err(damaged(offset, "its keys are out of order"));
            }
            self.last = Some(row.key.clone());
            return Ok(Some(row));
        }
        Ok(None)
    }

    fn descend(&mut self, page: u64, parent: u64) -> Result<(), FileError> {
        let node = self.database.node(page, parent)?;
        let pages = node.bytes.len() as u64 / self.database.meta.page_size;
        if pages > self.pages_left || self.path.len() == DEPTH_MAX {
            return Err(damaged(parent, "it refers to a page that is in use elsewhere"));
        }
        self.pages_left -= pages;
        self.path.push(node);
        Ok(())
    }
}

impl<R: Read + Seek> Iterator for BoltRows<'_, R> {
    type Item = Result<BoltRow, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.advance();
        row.inspect_err(|_| self.path.clear()).transpose()
    }
}

/// A leaf or branch whose table of elements is within its bytes.
struct BoltNode {
    offset: u64,
    bytes: Bytes,
    is_leaf: bool,
    /// The elements that were not visited.
    elements: std::ops::Range<usize>,
    /// The size of the visited keys and values. They cannot overlap.
    used: u64,
}

impl BoltNode {
    fn new(offset: u64, bytes: Bytes) -> Result<Self, FileError> {
        let header = bytes.get(..HEADER_SIZE).ok_or(damaged(offset, "a bucket is truncated"))?;
        let kind = number::<2>(header, 8) as u16;
        let count = number::<2>(header, 10) as usize;
        if kind != KIND_LEAF && (kind != KIND_BRANCH || count == 0) {
            return Err(damaged(offset, "it is neither a leaf nor a branch"));
        }
        if HEADER_SIZE + count * ELEMENT_SIZE > bytes.len() {
            return Err(damaged(offset, "it has more elements than fit"));
        }
        Ok(Self { offset, bytes, is_leaf: kind == KIND_LEAF, elements: 0..count, used: 0 })
    }

    /// Returns the position of the next element.
    fn next_element(&mut self) -> Option<usize> {
        self.elements.next().map(|index| HEADER_SIZE + index * ELEMENT_SIZE)
    }

    fn row(&mut self, element: usize) -> Result<BoltRow, FileError> {
        let [flags, distance, key_size, value_size] =
            [0, 4, 8, 12].map(|field| number::<4>(&self.bytes, element + field));
        let start = element as u64 + distance;
        let end = start + key_size + value_size;
        self.used += key_size + value_size;
        if end.max(self.used) > self.bytes.len() as u64 {
            return Err(damaged(self.offset, "a row does not fit into it"));
        }
        let mut value = self.bytes.slice(start as usize..end as usize);
        let key = value.split_to(key_size as usize);
        let is_bucket = flags & u64::from(FLAG_BUCKET) != 0;
        Ok(BoltRow { key, value, is_bucket, offset: self.offset })
    }
}

/// Reads a little-endian number of `N` bytes, which the caller knows to exist.
fn number<const N: usize>(bytes: &[u8], at: usize) -> u64 {
    bytes[at..at + N].iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn damaged(offset: u64, detail: &'static str) -> FileError {
    FileError::Damaged { offset, detail }
}

fn unreadable(offset: u64, error: io::Error) -> FileError {
    FileError::Read { offset, cause: Arc::new(error) }
}

/// The end of the used part of a meta page.
const META_END: usize = HEADER_SIZE + META_SIZE + 8;

/// bbolt uses the page size of the machine.
const PAGE_SIZES: std::ops::RangeInclusive<u64> = 1 << 10..=1 << 20;
const PAGE_SIZE_USUAL: u64 = 4 << 10;

/// bbolt puts up to four rows of any size into one leaf.
const NODE_SIZE_MAX: u64 = 256 << 20;

/// Each branch has at least two children.
const DEPTH_MAX: usize = 48;

/// etcd has about ten.
const BUCKETS_MAX: usize = 1_000;
