//! Writes a database from sorted rows, front to back.
//!
//! Each node follows its children. The meta pages come first and name the last page, so the same
//! rows are written twice: once to measure the [`Layout`], and once for real.

use std::collections::BTreeMap;
use std::io::{self, Write};

use super::{
    BUCKET_SIZE, ELEMENT_SIZE, FLAG_BUCKET, HEADER_SIZE, KIND_BRANCH, KIND_FREE_LIST, KIND_LEAF,
    KIND_META, MAGIC, VERSION, checksum,
};

/// What the start of a file says about its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Layout {
    root: u64,
    pages: u64,
}

impl Layout {
    /// Returns the size of the database in bytes, without the checksum of a snapshot.
    pub fn database_size(self) -> u64 {
        self.pages * PAGE_SIZE as u64
    }
}

/// A database that is being written, one bucket after the other.
pub(crate) struct BoltWriter<W> {
    out: W,
    /// The number of pages written.
    pages: u64,
    /// The root page of each complete bucket.
    buckets: BTreeMap<&'static str, u64>,
    /// The flags, key size and value size of each row of the current leaf.
    elements: Vec<[u32; 3]>,
    /// Their keys and values.
    rows: Vec<u8>,
    /// The nodes without a parent, for each level from the leaves upwards.
    orphans: Vec<Vec<ChildPage>>,
}

/// The first key of a node, and its page.
type ChildPage = (Vec<u8>, u64);

impl<W: Write> BoltWriter<W> {
    pub(crate) fn new(out: W, layout: Layout) -> io::Result<Self> {
        let mut writer = Self {
            out,
            pages: 0,
            buckets: BTreeMap::new(),
            elements: Vec::new(),
            rows: Vec::new(),
            orphans: Vec::new(),
        };
        for transaction in 0..2 {
            let mut meta = [MAGIC, VERSION, PAGE_SIZE as u32, 0].map(u32::to_le_bytes).concat();
            let numbers = [layout.root, 0, FREE_LIST_PAGE, layout.pages, transaction];
            meta.extend(numbers.map(u64::to_le_bytes).concat());
            meta.extend(checksum(&meta).to_le_bytes());
            writer.node(KIND_META, 0, [&meta, &[]])?;
        }
        writer.node(KIND_FREE_LIST, 0, [&[], &[]])?;
        Ok(writer)
    }

    /// Adds a row to the current bucket. Keys must ascend.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.put_flagged(0, key, value)
    }

    fn put_flagged(&mut self, flags: u32, key: &[u8], value: &[u8]) -> io::Result<()> {
        let size = HEADER_SIZE + self.elements.len() * ELEMENT_SIZE + self.rows.len();
        let room = size.next_multiple_of(PAGE_SIZE) - size;
        // A leaf takes further pages until at most a ninth of it is unused.
        if ELEMENT_SIZE + key.len() + value.len() > room && room * 8 <= size {
            self.end_leaf()?;
        }
        self.elements.push([flags, size_of_part(key)?, size_of_part(value)?]);
        self.rows.extend_from_slice(key);
        self.rows.extend_from_slice(value);
        Ok(())
    }

    /// Names the rows since the last bucket.
    pub(crate) fn end_bucket(&mut self, name: &'static str) -> io::Result<()> {
        let root = self.end_btree()?;
        self.buckets.insert(name, root);
        Ok(())
    }

    /// Writes the list of buckets.
    pub(crate) fn finish(mut self) -> io::Result<(W, Layout)> {
        for (name, root) in std::mem::take(&mut self.buckets) {
            let mut bucket = [0; BUCKET_SIZE];
            bucket[..8].copy_from_slice(&root.to_le_bytes());
            self.put_flagged(FLAG_BUCKET, name.as_bytes(), &bucket)?;
        }
        let root = self.end_btree()?;
        Ok((self.out, Layout { root, pages: self.pages }))
    }

    /// Writes the remaining nodes of a tree, and returns its root.
    fn end_btree(&mut self) -> io::Result<u64> {
        // The current leaf is empty only if the whole tree is.
        self.end_leaf()?;
        let mut level = 0;
        while level + 1 < self.orphans.len() || self.orphans[level].len() > 1 {
            let children = std::mem::take(&mut self.orphans[level]);
            self.branch(level, children)?;
            level += 1;
        }
        Ok(std::mem::take(&mut self.orphans)[level][0].1)
    }

    fn end_leaf(&mut self) -> io::Result<()> {
        let elements = std::mem::take(&mut self.elements);
        let mut rows = std::mem::take(&mut self.rows);
        let mut table = Vec::with_capacity(elements.len() * ELEMENT_SIZE);
        let mut distance = (elements.len() * ELEMENT_SIZE) as u32;
        for [flags, key_size, value_size] in &elements {
            let fields = [*flags, distance, *key_size, *value_size];
            table.extend(fields.into_iter().flat_map(u32::to_le_bytes));
            distance = distance + key_size + value_size - ELEMENT_SIZE as u32;
        }
        let page = self.node(KIND_LEAF, elements.len(), [&table, &rows])?;
        let first = rows[..elements.first().map_or(0, |element| element[1] as usize)].to_vec();
        rows.clear();
        self.rows = rows;
        self.add_orphan(0, (first, page))
    }

    fn add_orphan(&mut self, level: usize, child: ChildPage) -> io::Result<()> {
        if self.orphans.len() == level {
            self.orphans.push(Vec::new());
        }
        self.orphans[level].push(child);
        // bbolt panics at a branch with one child, so two are kept for the last one.
        if self.orphans[level].len() == CHILDREN + 2 {
            let children = self.orphans[level].drain(..CHILDREN).collect();
            self.branch(level, children)?;
        }
        Ok(())
    }

    /// Writes the parent of nodes of `level`.
    fn branch(&mut self, level: usize, mut children: Vec<ChildPage>) -> io::Result<()> {
        assert!(children.len() >= 2, "a branch has {} children", children.len());
        let mut table = Vec::new();
        let mut keys = Vec::new();
        for (key, page) in &children {
            let distance = children.len() * ELEMENT_SIZE - table.len() + keys.len();
            table.extend((distance as u32).to_le_bytes());
            table.extend((key.len() as u32).to_le_bytes());
            table.extend(page.to_le_bytes());
            keys.extend_from_slice(key);
        }
        let page = self.node(KIND_BRANCH, children.len(), [&table, &keys])?;
        self.add_orphan(level + 1, (children.swap_remove(0).0, page))
    }

    /// Writes a node, and returns its first page.
    fn node(&mut self, kind: u16, count: usize, parts: [&[u8]; 2]) -> io::Result<u64> {
        let size = HEADER_SIZE + parts[0].len() + parts[1].len();
        let pages = size.div_ceil(PAGE_SIZE);
        let page = self.pages;
        let mut header = page.to_le_bytes().to_vec();
        header.extend(kind.to_le_bytes());
        header.extend((count as u16).to_le_bytes());
        header.extend((pages as u32 - 1).to_le_bytes());
        for part in [&header, parts[0], parts[1], &ZEROS[..pages * PAGE_SIZE - size]] {
            self.out.write_all(part)?;
        }
        self.pages += pages as u64;
        Ok(page)
    }
}

fn size_of_part(part: &[u8]) -> io::Result<u32> {
    let size = u32::try_from(part.len()).ok().filter(|size| *size <= PART_SIZE_MAX);
    size.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "a row is too large for bbolt"))
}

const PAGE_SIZE: usize = 4 << 10;
const FREE_LIST_PAGE: u64 = 2;

/// The children of a branch. With etcd's revisions as keys they fill most of a page.
const CHILDREN: usize = 100;

/// Positions within a node have 32 bits. A key or value of Quorate is much shorter.
const PART_SIZE_MAX: u32 = 1 << 30;

static ZEROS: [u8; PAGE_SIZE] = [0; PAGE_SIZE];
