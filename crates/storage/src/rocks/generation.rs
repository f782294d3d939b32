//! One RocksDB database, with reading and writing.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{
    ColumnFamily, ColumnFamilyDescriptor, DB, ErrorKind, FlushOptions, IteratorMode, ReadOptions,
    WriteOptions, properties,
};

use super::ends::TableEnds;
use super::error::{translate, translate_scrubbed};
use super::memory::EngineMemory;
use super::options::DbOptions;
use super::remover::{OldRocksGeneration, Remover};
use super::torn_end::cut_torn_end;
use crate::descriptors::{ResourceError as _, WaitPolicy};
use crate::files::{create_folder, refuse_links};
use crate::reserve::free_space;
use crate::space::{fits, is_full};
use crate::{ContentBound, KeyRange, StorageError, Table, WriteOp};

/// RocksDB never merges the files of its last level only because they are small.
const SHALLOW_FILES_MAX: u64 = 512;

/// A database in a folder of its own. When a retired generation is dropped, its folder is removed.
pub(super) struct RocksGeneration {
    /// `None` only during `drop`.
    database: Option<DB>,
    tables: Vec<Table>,
    path: PathBuf,
    /// Removes the folder; set when another generation becomes current.
    remover: OnceLock<Arc<Remover>>,
    /// Whether RocksDB may start compactions.
    merges: AtomicBool,
    /// The size of the table files when that of their keys was last determined, and that size.
    keys_size: Mutex<(u64, u64)>,
    /// They move before a write, and after an ingestion.
    ends: Mutex<Arc<TableEnds>>,
    pub(super) waits: WaitPolicy,
    pub(super) memory: Arc<EngineMemory>,
}

impl RocksGeneration {
    /// Opens the database in `path`; with `create` it must not exist yet.
    pub(super) fn open(
        path: &Path,
        tables: &[Table],
        options: &DbOptions,
        create: bool,
    ) -> Result<Self, StorageError> {
        let mut options = options.clone();
        options.database.create_if_missing(create);
        options.database.set_error_if_exists(create);
        let mut names: Vec<String> = tables.iter().map(|table| table.0.to_owned()).collect();
        names.push(rocksdb::DEFAULT_COLUMN_FAMILY_NAME.to_owned());
        if create {
            // RocksDB would not make the name of the folder durable, and the pointer file will
            // refer to it soon.
            create_folder(path)?;
        } else {
            if !options.has_links {
                refuse_links(path)?;
            }
            cut_torn_end(path)?;
            // RocksDB refuses to open only some of the column families.
            let present = DB::list_cf(&options.database, path);
            names.extend(present.map_err(|error| translate("open", path, &error))?);
        }
        let merges = options.may_merge && has_room_to_merge(path, options.merge_size_max());
        options.table.set_disable_auto_compactions(!merges);
        names.sort();
        names.dedup();
        let families =
            names.iter().map(|name| ColumnFamilyDescriptor::new(name, options.of_table(name)));
        let database = DB::open_cf_descriptors(&options.database, path, families)
            .map_err(|error| translate("open", path, &error))?;
        let generation = Self {
            database: Some(database),
            tables: tables.to_vec(),
            path: path.into(),
            remover: OnceLock::new(),
            merges: AtomicBool::new(merges),
            keys_size: Mutex::default(),
            ends: Mutex::default(),
            waits: options.waits.clone(),
            memory: options.memory.clone(),
        };
        generation.cover_files()?;
        generation.begin_to_count()?;
        generation.allow_merges(&options);
        Ok(generation)
    }

    /// Returns where the tables end now.
    pub(super) fn ends(&self) -> Arc<TableEnds> {
        Arc::clone(&self.ends.lock())
    }

    /// Returns whether a table has few files, and only one level below level 0. In a level between
    /// those, a file of deletions could wait for long, whatever space it would free.
    pub(super) fn is_shallow(&self, table: Table) -> bool {
        self.property(table, c"rocksdb.base-level") == 6
            && self.property(table, c"rocksdb.num-files-at-level6") < SHALLOW_FILES_MAX
    }

    /// Moves the ends of the tables beyond their files.
    pub(super) fn cover_files(&self) -> Result<(), StorageError> {
        let files = self.read(|| self.database().live_files())?;
        let mut ends = self.ends.lock();
        for file in files {
            let last = file.end_key.unwrap_or_default();
            Arc::make_mut(&mut ends).cover(&file.column_family_name, &last);
        }
        Ok(())
    }

    /// Moves the ends of the tables beyond the keys that are put.
    fn cover_puts<'a>(&self, ops: impl Iterator<Item = WriteOp<'a>>) {
        let mut highest: BTreeMap<Table, &[u8]> = BTreeMap::new();
        for op in ops {
            if let WriteOp::Put { table, key, .. } = op {
                highest.entry(table).and_modify(|last| *last = key.max(last)).or_insert(key);
            }
        }
        let mut ends = self.ends.lock();
        highest.into_iter().for_each(|(table, key)| Arc::make_mut(&mut ends).cover(table.0, key));
    }

    /// Allows compactions only while the disk has room for one: otherwise it would take the last
    /// space from the log.
    pub(super) fn allow_merges(&self, options: &DbOptions) {
        let size = self.size_bytes().min(options.merge_size_max());
        let merges = options.may_merge && has_room_to_merge(&self.path, size);
        if self.merges.swap(merges, Ordering::Relaxed) != merges {
            let option = [("disable_auto_compactions", if merges { "false" } else { "true" })];
            for table in &self.tables {
                // It takes effect even if RocksDB cannot write its list of options.
                let _ = self.database().set_options_cf(self.family(*table), &option);
            }
        }
    }

    /// Merges all levels, so that deletions meet what they delete.
    pub(super) fn merge_all(&self) {
        for table in self.tables.iter().filter(|_| self.merges.load(Ordering::Relaxed)) {
            self.database().compact_range_cf(self.family(*table), None::<&[u8]>, None::<&[u8]>);
        }
    }

    /// Returns whether one of RocksDB's threads has failed, although merges may run now.
    pub(super) fn has_failed_merge(&self) -> bool {
        let failures = self.database().property_int_value(properties::BACKGROUND_ERRORS);
        self.merges.load(Ordering::Relaxed)
            && failures.is_ok_and(|count| count > Some(0))
            && self.check_background_work().is_ok()
    }

    /// Returns the space that the records of deleting everything may take, if the content has
    /// `size` bytes. They repeat each key, and no value.
    pub(super) fn deletion_size(&self, size: u64) -> u64 {
        let most = 2 * size;
        if free_space(&self.path).map_or(true, |(free, _)| free / AMPLE_FACTOR > most) {
            return most;
        }
        let files_size = self.sum(&[c"rocksdb.live-sst-files-size"]);
        let mut known = self.keys_size.lock();
        if known.0 != files_size {
            let of_table = |table: &Table| {
                let name = properties::AGGREGATED_TABLE_PROPERTIES;
                let files = self.database().property_value_cf(self.family(*table), name);
                table_property(&files.ok()??, "raw key size")
            };
            let keys_size: Option<u64> = self.tables.iter().map(of_table).sum();
            *known = keys_size.map_or(*known, |keys_size| (files_size, keys_size));
        }
        most.min(DELETION_KEY_COPIES * known.1)
    }

    /// Fails if RocksDB refuses writes because one of its threads had no file descriptor or no
    /// room.
    pub(super) fn check_writable(&self) -> Result<(), StorageError> {
        self.background_failure().filter(|it| it.is_lack() || is_full(it)).map_or(Ok(()), Err)
    }

    /// Fails if one of RocksDB's threads has found damage.
    pub(super) fn check_background_work(&self) -> Result<(), StorageError> {
        self.background_failure().filter(|it| it.corruption().is_some()).map_or(Ok(()), Err)
    }

    /// Returns why RocksDB refuses writes, if it does.
    fn background_failure(&self) -> Option<StorageError> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        options.set_no_slowdown(true);
        let written = self.database().write_opt(rocksdb::WriteBatch::default(), &options);
        written.err().map(|error| self.error("write", &error))
    }

    /// Ends all changes of the files for good. The database can still be read.
    pub(super) fn freeze_files(&self) -> Result<(), StorageError> {
        self.database().cancel_all_background_work(true);
        self.database().disable_file_deletions().map_err(|error| self.error("write", &error))
    }

    /// Makes sure that the sequence number is not 0. RocksDB treats a snapshot with number 0, taken
    /// before the first write, as no snapshot: later writes to restored tables, which have no
    /// sequence numbers, would be visible in it. So this writes something to a column family that
    /// no table uses.
    fn begin_to_count(&self) -> Result<(), StorageError> {
        if self.database().latest_sequence_number() > 0 {
            return Ok(());
        }
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        let counted = self.database().delete_opt(b"", &options);
        counted.map_err(|error| self.error("write", &error))
    }

    /// Returns the tables that the database was opened with.
    pub(super) fn tables(&self) -> &[Table] {
        &self.tables
    }

    /// Returns the folder of the database.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the database itself.
    pub(super) fn database(&self) -> &DB {
        self.database.as_ref().expect("only `drop` takes the database")
    }

    /// Returns the column family of `table`.
    ///
    /// # Panics
    ///
    /// If the engine was not opened with this table.
    pub(super) fn family(&self, table: Table) -> &ColumnFamily {
        let family = self.database().cf_handle(table.0);
        assert!(family.is_some(), "the engine was opened without the table {}", table.0);
        family.expect("the line above stops if the table is unknown")
    }

    /// Translates an error of the database.
    pub(super) fn error(&self, action: &'static str, error: &rocksdb::Error) -> StorageError {
        translate(action, &self.path, error)
    }

    /// Translates an error that scrubbing has met.
    pub(super) fn scrub_error(&self, error: &rocksdb::Error) -> StorageError {
        translate_scrubbed(&self.path, error)
    }

    /// Writes a batch to the memtables of all tables, as soon as RocksDB accepts writes.
    pub(super) fn write<'a>(
        &self,
        ops: &(impl Iterator<Item = WriteOp<'a>> + Clone),
    ) -> Result<(), StorageError> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        // Otherwise RocksDB would wait itself, and for ever if a flush fails on a full disk
        // meanwhile: it recovers by another flush, which waits for the write.
        options.set_no_slowdown(true);
        self.cover_puts(ops.clone());
        loop {
            match self.database().write_opt(self.convert(ops)?, &options) {
                Err(error) if error.kind() == ErrorKind::Incomplete => {
                    thread::sleep(STALL_POLL_INTERVAL);
                    self.wait_until_writable()?;
                }
                result => return result.map_err(|error| self.error("write", &error)),
            }
        }
    }

    /// Waits while RocksDB refuses writes because flushes or compactions are behind. The write
    /// fails if one of them has also failed and there is no progress for a while.
    pub(super) fn wait_until_writable(&self) -> Result<(), StorageError> {
        let started = Instant::now();
        let is_set = |property| {
            let value = self.database().property_int_value(property);
            value.map_err(|error| self.error("write", &error)).map(|value| value != Some(0))
        };
        while is_set(properties::IS_WRITE_STOPPED)? {
            self.check_writable()?;
            self.check_background_work()?;
            if started.elapsed() > STALL_AFTER_FAILURE_MAX && is_set(properties::BACKGROUND_ERRORS)?
            {
                let cause =
                    io::Error::other("writes are stalled after a failed compaction or flush");
                return Err(StorageError::io("write", &self.path, cause));
            }
            thread::sleep(STALL_POLL_INTERVAL);
        }
        Ok(())
    }

    /// Converts the batch into RocksDB's type.
    fn convert<'a>(
        &self,
        ops: &(impl Iterator<Item = WriteOp<'a>> + Clone),
    ) -> Result<rocksdb::WriteBatch, StorageError> {
        let size = ops.clone().map(|op| op.size() + OP_OVERHEAD).sum();
        let mut converted = rocksdb::WriteBatch::with_capacity_bytes(size);
        for (index, op) in ops.clone().enumerate() {
            let family = self.family(op.table());
            match op {
                WriteOp::Put { key, value, .. } => converted.put_cf(family, key, value),
                WriteOp::Delete { key, .. } => converted.delete_cf(family, key),
                WriteOp::DeleteRange { range: KeyRange { start, end: Some(end) }, .. } => {
                    // RocksDB treats a range with its end before its start as an error.
                    if start < end {
                        converted.delete_range_cf(family, start, end);
                    }
                }
                WriteOp::DeleteRange { table, range: KeyRange { start, end: None } } => {
                    let end = self.end_of(table, ops.clone().take(index))?;
                    if *start < end {
                        converted.delete_range_cf(family, start, &end);
                    }
                }
            }
        }
        Ok(converted)
    }

    /// Returns a key after all keys of `table`, as of `ops`: RocksDB does not support ranges
    /// without an end.
    fn end_of<'a>(
        &self,
        table: Table,
        ops: impl Iterator<Item = WriteOp<'a>>,
    ) -> Result<Bytes, StorageError> {
        let family = self.family(table);
        let stored = self.database().iterator_cf(family, IteratorMode::End).next();
        let stored = stored.transpose().map_err(|error| self.error("read", &error))?;
        let mut last = stored.map(|(key, _)| Bytes::from(key.into_vec()));
        for op in ops {
            if let WriteOp::Put { table: written, key, .. } = op
                && written == table
            {
                last = last.max(Some(Bytes::copy_from_slice(key)));
            }
        }
        let Some(last) = last else { return Ok(Bytes::new()) };
        let mut end = Vec::with_capacity(last.len() + 1);
        end.extend_from_slice(&last);
        end.push(0);
        Ok(end.into())
    }

    /// Returns the newest value of `key`.
    pub(super) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let value = self.read(|| self.database().get_pinned_cf(self.family(table), key))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    /// Repeats a read while it cannot open a table file for lack of file descriptors.
    pub(super) fn read<T>(
        &self,
        mut read: impl FnMut() -> Result<T, rocksdb::Error>,
    ) -> Result<T, StorageError> {
        self.waits.repeat(|| read().map_err(|error| self.error("read", &error)))
    }

    /// Flushes all tables atomically.
    pub(super) fn flush(&self) -> Result<(), StorageError> {
        self.check_writable()?;
        let families: Vec<&ColumnFamily> =
            self.tables.iter().map(|table| self.family(*table)).collect();
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let result = self.database().flush_cfs_opt(&families, &options);
        result.map_err(|error| self.error("write", &error))
    }

    /// Returns the size of live files and memtables in bytes, over all tables.
    pub(super) fn size_bytes(&self) -> u64 {
        self.sum(&[c"rocksdb.live-sst-files-size", c"rocksdb.cur-size-all-mem-tables"])
    }

    /// Returns the size of the memtables in bytes.
    pub(super) fn unflushed_size(&self) -> u64 {
        self.sum(&[c"rocksdb.cur-size-all-mem-tables"])
    }

    /// Returns the size in bytes of memtables, of indexes outside the block cache, of that cache,
    /// which all tables share, and of the caches of views.
    pub(super) fn memory_bytes(&self) -> u64 {
        let names = [c"rocksdb.cur-size-all-mem-tables", c"rocksdb.estimate-table-readers-mem"];
        self.sum(&names) + self.memory.cached_size() as u64
    }

    /// Returns the sum of properties over all tables.
    fn sum(&self, names: &[&CStr]) -> u64 {
        let of_table =
            |table: &Table| -> u64 { names.iter().map(|name| self.property(*table, name)).sum() };
        self.tables.iter().map(of_table).sum()
    }

    /// Returns an integer property of a table; 0 if RocksDB cannot determine it. Writes ask for
    /// dozens at a time, and a `&str` would be copied for each.
    fn property(&self, table: Table, name: &CStr) -> u64 {
        let value = self.database().property_int_value_cf(self.family(table), name);
        value.ok().flatten().unwrap_or(0)
    }

    /// Returns whether RocksDB is compacting files, or is about to.
    pub(super) fn is_merging(&self) -> bool {
        let is_set = |family: &ColumnFamily, name| {
            let number = self.database().property_int_value_cf(family, name);
            // Unavailable properties count as 0, so that a caller does not wait for ever.
            number.ok().flatten().is_some_and(|number| number > 0)
        };
        self.tables.iter().any(|table| {
            let family = self.family(*table);
            is_set(family, properties::COMPACTION_PENDING)
                || is_set(family, properties::NUM_RUNNING_COMPACTIONS)
        })
    }

    /// Returns an upper bound of the content of all tables: everything that was written and not
    /// compacted away yet, before compression.
    pub(super) fn content_bound(&self) -> Result<ContentBound, StorageError> {
        let mut bound = ContentBound::default();
        for table in &self.tables {
            let family = self.family(*table);
            let number = |name| {
                let value = self.database().property_int_value_cf(family, name);
                value.map_err(|error| self.error("read", &error)).map(Option::unwrap_or_default)
            };
            // Memtables first: data that is flushed in between is counted twice, but never missed.
            // Their size in memory includes more than keys and values.
            bound.bytes += number(properties::SIZE_ALL_MEM_TABLES)?;
            bound.records += number(properties::NUM_ENTRIES_ACTIVE_MEM_TABLE)?;
            bound.records += number(properties::NUM_ENTRIES_IMM_MEM_TABLES)?;
            let files = self.file_properties(family)?;
            let number = |name| table_property(&files, name).ok_or_else(|| self.unknown_size());
            bound.records += number("# entries")?;
            bound.bytes += number("raw key size")? + number("raw value size")?;
        }
        Ok(bound)
    }

    /// Returns the aggregated properties of table files; nothing if one is unreadable. RocksDB does
    /// not say why, so it is asked again when file descriptors are free.
    fn file_properties(&self, family: &ColumnFamily) -> Result<String, StorageError> {
        let name = properties::AGGREGATED_TABLE_PROPERTIES;
        for _ in 0..PROPERTY_ATTEMPTS {
            if let Some(found) = self.read(|| self.database().property_value_cf(family, name))? {
                return Ok(found);
            }
            let spares = self.waits.spares(&self.path, PROPERTY_ATTEMPTS);
            spares.map_err(|error| StorageError::io("open", &self.path, error))?;
        }
        Ok(String::new())
    }

    /// Returns the error for a table file with unreadable properties.
    fn unknown_size(&self) -> StorageError {
        let detail = "cannot read the properties of a table file".to_owned();
        StorageError::Corrupt { path: self.path.clone(), offset: 0, detail }
    }

    /// Makes `remover` remove the folder as soon as the database is no longer in use.
    pub(super) fn retire(&self, remover: Arc<Remover>) {
        assert!(self.remover.set(remover).is_ok(), "a generation retires once");
    }
}

/// Returns whether there is room for a compaction of up to `size` bytes. Members keep that much
/// free, and deletions may use half of it.
fn has_room_to_merge(path: &Path, size: u64) -> bool {
    free_space(path).map_or(true, |(free, _)| fits(size / 2, free))
}

/// Returns one number of the aggregated properties of table files: `name=number; name=number`.
fn table_property(properties: &str, name: &str) -> Option<u64> {
    let pairs = properties.split("; ").filter_map(|pair| pair.split_once('='));
    pairs.into_iter().find(|(found, _)| *found == name)?.1.parse().ok()
}

/// Returns the options for reading the keys of a non-empty `range`.
pub(super) fn range_options(range: &KeyRange) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    options.set_iterate_lower_bound(range.start.to_vec());
    if let Some(end) = &range.end {
        options.set_iterate_upper_bound(end.to_vec());
    }
    options
}

impl Drop for RocksGeneration {
    fn drop(&mut self) {
        let database = self.database.take();
        if let Some(remover) = self.remover.take() {
            remover.remove(OldRocksGeneration { database, path: self.path.clone() });
        }
    }
}

/// A deletion and the collection of its garbage write a key about this many times.
const DELETION_KEY_COPIES: u64 = 3;
/// With so many times more free space than a rough estimate, an exact one is not worth its cost.
const AMPLE_FACTOR: u64 = 8;
/// Another thread may take the file descriptors that were just free.
const PROPERTY_ATTEMPTS: usize = 8;
/// How long writes wait after a failed flush or compaction. It may succeed later, when disk space
/// was freed.
const STALL_AFTER_FAILURE_MAX: Duration = Duration::from_secs(10);
/// How often the end of such a wait is checked; the wait takes as long as a flush or a compaction.
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The size of an operation in a batch besides its key and value: its kind, its table and their
/// lengths.
const OP_OVERHEAD: usize = 12;
