//! Options of the engine, and the options of RocksDB derived from them.

use std::sync::Arc;

use quorate_types::{ByteSize, DataId};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BlockBasedTablePinningTier, Cache, DBCompressionType,
    LogLevel, Options,
};

use super::memory::{EngineMemory, in_bytes};
use crate::descriptors::WaitPolicy;
use crate::{StorageError, Table};

/// Options of a [`RocksEngine`](super::RocksEngine).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RocksOptions {
    /// The size of the cache for uncompressed blocks, indexes and filters in bytes, shared by all
    /// tables. A quarter of it, up to 32 MiB, holds the rows of gets and scans.
    ///
    /// Default 64 MiB; 1 MiB (most reads go to the disk) to 1 TiB.
    pub block_cache_size: ByteSize,
    /// The most unflushed data in bytes, over all tables; RocksDB flushes by itself when it is
    /// exceeded.
    ///
    /// Default 64 MiB; 1 MiB (many small files and frequent compactions) to 16 GiB (long flushes).
    pub write_buffer_size: ByteSize,
    /// The most table files that are kept open.
    ///
    /// Default 512; 64 (reads often have to open files) to 1,000,000. The process needs as many
    /// file descriptors.
    pub open_files_max: u32,
    /// The number of threads for flushes and compactions in the background, shared by all engines
    /// of the process.
    ///
    /// Default 2; 1 (a long compaction delays flushes) to 64.
    pub background_jobs_max: u32,
    /// The data folder that the store belongs to. A store of another data folder is refused; one
    /// without an id gets this one.
    ///
    /// Default none, which opens any store.
    pub data_id: Option<DataId>,
    /// Whether the disk is full. Then compactions are off, and only explicit flushes write to the
    /// disk: written data stays in memory, even beyond `write_buffer_size`.
    ///
    /// Default false.
    pub is_disk_full: bool,
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self {
            block_cache_size: ByteSize::mib(64),
            write_buffer_size: ByteSize::mib(64),
            open_files_max: 512,
            background_jobs_max: 2,
            data_id: None,
            is_disk_full: false,
        }
    }
}

impl RocksOptions {
    /// Checks every field against its range.
    ///
    /// # Errors
    ///
    /// [`StorageError::InvalidOption`] with the first field that is outside its range.
    pub fn validate(&self) -> Result<(), StorageError> {
        let mib = ByteSize::mib(1).bytes();
        let tib = ByteSize::gib(1024).bytes();
        let buffer_max = WRITE_BUFFER_SIZE_MAX.bytes();
        let check = StorageError::check_option;
        check("block_cache_size", self.block_cache_size.bytes(), mib..=tib)?;
        check("write_buffer_size", self.write_buffer_size.bytes(), mib..=buffer_max)?;
        check("open_files_max", self.open_files_max.into(), 64..=1_000_000)?;
        check("background_jobs_max", self.background_jobs_max.into(), 1..=64)
    }
}

/// How the rows of some tables arrive. Applications must not use it.
#[derive(Clone, Copy, Default, Debug)]
pub struct TableKinds {
    /// New rows come in no order, so a young file overlaps all others.
    pub scattered: &'static [Table],
    /// New rows come at the end. Most reads are scans, and a get finds its row.
    pub appended: &'static [Table],
}

/// The options of RocksDB for one engine; cheap to clone, and the clones share one block cache.
#[derive(Clone)]
pub(super) struct DbOptions {
    pub(super) database: Options,
    pub(super) table: Options,
    /// Sorted changes of this size in bytes are worth files of their own.
    pub(super) ingested_size_min: usize,
    /// Whether the folder is a temporary copy with symbolic links to the original table files.
    pub(super) has_links: bool,
    /// The size in bytes of a file that suits the disk. Levels and compactions are multiples of it.
    pub(super) file_size: u64,
    /// Whether compactions may ever run.
    pub(super) may_merge: bool,
    pub(super) waits: WaitPolicy,
    pub(super) memory: Arc<EngineMemory>,
    kinds: TableKinds,
    /// As it was at the opening.
    write_buffer_size: ByteSize,
}

impl DbOptions {
    /// Derives the options for a disk of `capacity` bytes. `options` must be valid.
    pub(super) fn new(options: &RocksOptions, kinds: TableKinds, capacity: u64) -> Self {
        let count = |count: u32| i32::try_from(count).unwrap_or(i32::MAX);
        let write_buffer_size =
            if options.is_disk_full { WRITE_BUFFER_SIZE_MAX } else { options.write_buffer_size };

        let memory = Arc::new(EngineMemory::new(options.block_cache_size, write_buffer_size));
        let mut database = database_options();
        database.set_atomic_flush(true);
        database.set_paranoid_checks(true);
        database.create_missing_column_families(true);
        // With 64 shards, a few files in the same one would close each other all the time.
        database.set_table_cache_num_shard_bits(1);
        database.set_max_open_files(count(options.open_files_max));
        database.set_max_background_jobs(count(options.background_jobs_max));
        // By default, RocksDB opens table files on 16 threads, and aborts the process if it cannot
        // start them.
        database.set_max_file_opening_threads(1);
        database.set_db_write_buffer_size(in_bytes(write_buffer_size));
        // The default of 1 MiB would stay with each thread that writes table files.
        database.set_writable_file_max_buffer_size(256 << 10);
        // Manifests are small, and preallocated space for them would be missing on a full disk.
        database.set_manifest_preallocation_size(64 << 10);
        // The manifest is read completely at each flush.
        database.set_max_manifest_file_size(4 << 20);
        // RocksDB's own log is useful for its developers only, so it is kept short.
        database.set_log_level(LogLevel::Warn);
        database.set_keep_log_file_num(2);
        database.set_max_log_file_size(1 << 20);
        database.set_stats_dump_period_sec(0);

        let range_deletions_max = if options.is_disk_full { 0 } else { RANGE_DELETIONS_MAX };
        let table = format!("memtable_max_range_deletions={range_deletions_max}");
        let table = Options::default().get_options_from_string(table);
        let mut table = table.expect("RocksDB knows its own option");
        table.set_write_buffer_size(in_bytes(write_buffer_size));
        table.set_disable_auto_compactions(options.is_disk_full);
        // RocksDB either accepts a write or refuses it, but never delays the writer.
        table.set_level_zero_slowdown_writes_trigger(LEVEL_ZERO_FILES_MAX);
        table.set_level_zero_stop_writes_trigger(LEVEL_ZERO_FILES_MAX);
        table.set_soft_pending_compaction_bytes_limit(0);
        table.set_level_compaction_dynamic_level_bytes(true);
        // Otherwise deleted data would keep its disk space until further writes trigger a
        // compaction.
        table.add_compact_on_deletion_collector_factory(0, 0, REMOVALS_RATIO);
        table.set_compression_type(DBCompressionType::Lz4);
        table.set_block_based_table_factory(&block_options(&memory.blocks));
        // A small disk has room only for small compactions.
        let file_size = (capacity / FILES_PER_DISK).clamp(FILE_SIZE_MIN, FILE_SIZE_MAX);
        table.set_target_file_size_base(file_size.min(UPPER_FILE_SIZE));
        // From 16 GiB on, deleted rows may wait longer, and files grow with the levels, so that not
        // too many are open.
        if file_size == FILE_SIZE_MAX {
            table.set_level_zero_file_num_compaction_trigger(MERGED_FILES);
            table.set_target_file_size_multiplier(2);
        }
        table.set_max_bytes_for_level_base(4 * file_size);
        table.set_max_compaction_bytes(FILES_PER_MERGE * file_size);
        Self {
            database,
            table,
            ingested_size_min: in_bytes(write_buffer_size) / INGESTED_SHARE,
            has_links: false,
            file_size,
            may_merge: !options.is_disk_full,
            waits: WaitPolicy::default(),
            memory,
            kinds,
            write_buffer_size: options.write_buffer_size,
        }
    }

    /// Returns the bytes that a compaction usually writes at most, before it removes its input.
    pub(super) fn merge_size_max(&self) -> u64 {
        FILES_PER_MERGE * self.file_size
    }

    /// Returns the options of the table with this name.
    pub(super) fn of_table(&self, name: &str) -> Options {
        let mut options = self.table.clone();
        let is_among = |tables: &[Table]| tables.iter().any(|table| table.0 == name);
        if is_among(self.kinds.scattered) {
            options.set_max_bytes_for_level_multiplier(SCATTERED_LEVEL_GROWTH);
            if self.file_size == FILE_SIZE_MAX {
                options.set_level_zero_file_num_compaction_trigger(SCATTERED_MERGED_FILES);
                let size = self.write_buffer_size.bytes().max(SCATTERED_LEVEL_SIZE_MIN);
                options.set_max_bytes_for_level_base(size.min(SCATTERED_LEVEL_SIZE_MAX));
                options.set_target_file_size_base(SCATTERED_LEVEL_SIZE_MIN / 2);
            } else {
                options.set_level_zero_file_num_compaction_trigger(MERGED_FILES);
                let size = SCATTERED_LEVEL_SIZE_MIN.min(4 * self.file_size);
                options.set_max_bytes_for_level_base(size);
            }
        }
        if is_among(self.kinds.appended) {
            // The last level then has no filters.
            options.set_optimize_filters_for_hits(true);
            let mut blocks = block_options(&self.memory.blocks);
            blocks.set_block_size(APPENDED_BLOCK_SIZE);
            options.set_block_based_table_factory(&blocks);
        }
        options
    }
}

/// Returns the options of the database and of its tables for scrubbing.
pub(super) fn scrubbing_options(is_direct: bool) -> (Options, Options) {
    let mut database = database_options();
    database.set_use_direct_reads(is_direct);
    database.set_max_open_files(SCRUBBED_FILES_MAX);
    database.set_max_file_opening_threads(1);
    let mut blocks = block_options(&Cache::new_lru_cache(0));
    // That makes RocksDB read all of the index and the filter of each file that it opens.
    blocks.set_partition_pinning_tier(BlockBasedTablePinningTier::All);
    let mut table = Options::default();
    table.set_block_based_table_factory(&blocks);
    table.set_level_compaction_dynamic_level_bytes(true);
    (database, table)
}

/// Returns options of a database that loses unflushed data when it is closed, as in a crash. By
/// default, RocksDB would flush: a failed member would write data that it must not write, and a
/// test that simulates a crash would find more than a crash leaves.
fn database_options() -> Options {
    // btrfs never releases preallocated space. Elsewhere it only helps the write-ahead log, which
    // is not used.
    let options = "avoid_flush_during_shutdown=true;allow_fallocate=false";
    let set = Options::default().get_options_from_string(options);
    set.expect("RocksDB knows its own option")
}

fn block_options(cache: &Cache) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    // Indexes and filters are kept in the cache, or else memory use would grow with the data.
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // They are read in pieces. As a whole, those of a large file exceed a shard of the cache, and
    // each lookup would read them again.
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_pin_top_level_index_and_filter(true);
    blocks.set_bloom_filter(10.0, false);
    blocks.set_whole_key_filtering(true);
    blocks
}

/// The least that RocksDB accepts. A scan needs only the files of level 0, and one of each other.
const SCRUBBED_FILES_MAX: i32 = 20;

/// A read after a range deletion sorts all unflushed ones again, so this many cause a flush.
const RANGE_DELETIONS_MAX: u32 = 500;

/// The most files in level 0. Every read examines each of them.
const LEVEL_ZERO_FILES_MAX: i32 = 40;
/// Compaction starts at so many, because each rewrites much of the next level. On a small disk,
/// tables that are not scattered keep RocksDB's four.
const MERGED_FILES: i32 = 8;
/// The same for a scattered table on a large disk. More would slow down its short scans.
const SCATTERED_MERGED_FILES: i32 = 12;
/// The next level of a scattered table has the size of the write buffer, within these limits. That
/// is a few times what one compaction brings. With more, each would rewrite a whole table of short
/// rows, and with less, rows would pass through one more level.
const SCATTERED_LEVEL_SIZE_MIN: u64 = ByteSize::mib(16).bytes();
const SCATTERED_LEVEL_SIZE_MAX: u64 = ByteSize::mib(64).bytes();
const SCATTERED_LEVEL_GROWTH: f64 = 5.0;
/// Twice the usual size. Fewer blocks are written and scanned faster, but a get reads one whole.
const APPENDED_BLOCK_SIZE: usize = 8 << 10;
/// A file with at least this ratio of deletions is compacted at once. Where values are overwritten,
/// the ratio is one half.
pub(super) const REMOVALS_RATIO: f64 = 0.75;
/// Files are ingested from this fraction of the write buffer on: 512 KiB by default.
const INGESTED_SHARE: usize = 128;

const FILES_PER_DISK: u64 = 256;
const FILE_SIZE_MIN: u64 = ByteSize::kib(256).bytes();
const FILE_SIZE_MAX: u64 = ByteSize::mib(64).bytes();
/// The size of files in the upper levels. One deletion makes a compaction rewrite its whole file,
/// whose index and filter stay in memory until it is complete.
const UPPER_FILE_SIZE: u64 = ByteSize::mib(16).bytes();
/// A file is merged with about ten of the next level.
const FILES_PER_MERGE: u64 = 16;
const WRITE_BUFFER_SIZE_MAX: ByteSize = ByteSize::gib(16);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_outside_their_range_are_refused() {
        fn check(change: impl Fn(&mut RocksOptions), expected: &str) {
            let mut options = RocksOptions::default();
            change(&mut options);
            assert_eq!(options.validate().unwrap_err().to_string(), expected);
        }
        assert!(RocksOptions::default().validate().is_ok());
        check(
            |options| options.block_cache_size = ByteSize::kib(1),
            "invalid block_cache_size: found 1024, expected 1048576 to 1099511627776",
        );
        check(
            |options| options.write_buffer_size = ByteSize::gib(17),
            "invalid write_buffer_size: found 18253611008, expected 1048576 to 17179869184",
        );
        check(
            |options| options.open_files_max = 3,
            "invalid open_files_max: found 3, expected 64 to 1000000",
        );
        check(
            |options| options.background_jobs_max = 0,
            "invalid background_jobs_max: found 0, expected 1 to 64",
        );
    }
}
