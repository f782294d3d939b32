//! Sorted changes as table files, which RocksDB ingests without searching for any key.
//!
//! RocksDB ingests the file of each table separately, but a crash must keep all of them or none. So
//! the files are made durable first, then the pointer file records their number, and they stay
//! until all are ingested. After a crash they are all ingested again. That does no harm, because
//! nothing was written in between.
//!
//! A table that grows at its end and loses old rows would get files that span all rows between, and
//! each compaction would rewrite those. So RocksDB gets such a file in two parts. The whole file is
//! for a crash, after which an earlier release may open the folder.

use std::fs;
use std::hint::black_box;
use std::io;
use std::path::{Path, PathBuf};

use rocksdb::{ColumnFamily, IngestExternalFileOptions, Options, SstFileWriter};

use super::error::translate;
use super::generation::RocksGeneration;
use super::options::{DbOptions, REMOVALS_RATIO};
use super::pointer::entries;
use crate::files::{create_folder, options, refuse_links, remove_folder, sync_folder};
use crate::{StorageError, WriteOp};

/// Durable files that belong together, each named after its table.
pub(super) struct Ingestion {
    folder: PathBuf,
    /// The files that RocksDB gets for each table.
    tables: Vec<(String, Vec<SortedFile>)>,
}

struct SortedFile {
    path: PathBuf,
    /// `None` if it is unknown.
    first_key: Option<Vec<u8>>,
}

/// Returns whether sorted changes should be ingested: they put at least `size_min` bytes, and
/// delete no range.
pub(super) fn is_worthwhile(ops: &[WriteOp<'_>], size_min: usize) -> bool {
    let puts = ops.iter().filter(|op| matches!(op, WriteOp::Put { .. }));
    puts.map(WriteOp::size).sum::<usize>() >= size_min
        && !ops.iter().any(|op| matches!(op, WriteOp::DeleteRange { .. }))
}

/// Returns the deletions that should also be written in the usual way after an ingestion: those of
/// tables with mostly deletions. RocksDB compacts a file because of its deletions only if it wrote
/// that file itself.
pub(super) fn repeated_deletions<'a>(
    ops: &[WriteOp<'a>],
) -> impl Iterator<Item = WriteOp<'a>> + Clone {
    let is_deletion = |op: &WriteOp<'_>| matches!(op, WriteOp::Delete { .. });
    let has_many = move |of_table: &&[WriteOp<'_>]| {
        let deletions = of_table.iter().copied().filter(is_deletion).count();
        deletions as f64 >= REMOVALS_RATIO * of_table.len() as f64
    };
    let tables: Vec<_> = ops.chunk_by(|a, b| a.table() == b.table()).filter(has_many).collect();
    tables.into_iter().flatten().copied().filter(is_deletion)
}

impl Ingestion {
    /// Writes changes that [`is_worthwhile`] accepts to files in the folder `state`. Without
    /// `split_for`, it splits no file.
    pub(super) fn write(
        state: &Path,
        options: &DbOptions,
        split_for: Option<&RocksGeneration>,
        ops: &[WriteOp<'_>],
    ) -> Result<Self, StorageError> {
        // A file that is left may share its content with one of the database.
        Self::remove(state)?;
        let mut ingestion = Self { folder: state.join(FOLDER), tables: Vec::new() };
        create_folder(&ingestion.folder)?;
        for of_table in ops.chunk_by(|a, b| a.table() == b.table()) {
            let table = of_table[0].table().0;
            let path = ingestion.file(table);
            let table_options = options.of_table(table);
            let write = |path: PathBuf, ops: &[WriteOp<'_>]| {
                let written = write_file(&path, &table_options, ops);
                written.map_err(|error| translate("write", &ingestion.folder, &error))?;
                Ok::<_, StorageError>(SortedFile {
                    path,
                    first_key: Some(key_of(&ops[0]).to_vec()),
                })
            };
            let mut files = vec![write(path.clone(), of_table)?];
            if let Some((old, new)) = split_for.and_then(|it| split_at_end(of_table, it)) {
                files = vec![
                    write(path.with_extension("old"), old)?,
                    write(path.with_extension("new"), new)?,
                ];
            }
            for SortedFile { path, .. } in &files {
                load_into_cache(path).map_err(|error| StorageError::io("read", path, error))?;
            }
            ingestion.tables.push((table.to_owned(), files));
        }
        sync_folder(&ingestion.folder)?;
        Ok(ingestion)
    }

    /// Finds the `count` files of an ingestion that a crash interrupted.
    pub(super) fn interrupted(state: &Path, count: usize) -> Result<Self, StorageError> {
        let folder = state.join(FOLDER);
        let mut tables = Vec::new();
        if folder.is_dir() {
            refuse_links(&folder)?;
            let names = entries(&folder)?.into_iter().flat_map(|it| it.file_name().into_string());
            tables.extend(names.filter_map(|name| {
                let file = SortedFile { path: folder.join(&name), first_key: None };
                Some((name.strip_suffix(SUFFIX)?.to_owned(), vec![file]))
            }));
        }
        if tables.len() != count {
            let detail = format!("expected {count} table files, found {}", tables.len());
            return Err(StorageError::Corrupt { path: folder, offset: 0, detail });
        }
        Ok(Self { folder, tables })
    }

    pub(super) fn files_count(&self) -> usize {
        self.tables.len()
    }

    /// Adds the files to the database, durably. May be repeated.
    pub(super) fn ingest(&self, generation: &RocksGeneration) -> Result<(), StorageError> {
        let database = generation.database();
        for (table, files) in &self.tables {
            let Some(family) = database.cf_handle(table) else {
                let detail = "the database has no such table".to_owned();
                return Err(StorageError::Corrupt { path: self.file(table), offset: 0, detail });
            };
            for SortedFile { path, first_key } in files {
                let is_appended =
                    first_key.as_ref().is_some_and(|it| !generation.ends().covers(table, it));
                add_files(generation, family, std::slice::from_ref(path), is_appended)?;
            }
        }
        Ok(())
    }

    /// Removes the files, which the pointer file must not count any more.
    pub(super) fn remove(state: &Path) -> Result<(), StorageError> {
        remove_folder(&state.join(FOLDER))
    }

    fn file(&self, table: &str) -> PathBuf {
        self.folder.join(format!("{table}{SUFFIX}"))
    }
}

/// Returns the changes before and after the end of their table, if they are worth two files.
fn split_at_end<'a, 'b>(
    ops: &'a [WriteOp<'b>],
    generation: &RocksGeneration,
) -> Option<(&'a [WriteOp<'b>], &'a [WriteOp<'b>])> {
    let ends = generation.ends();
    let (old, new) = ops.split_at(ops.partition_point(|op| ends.covers(op.table().0, key_of(op))));
    let size = |ops: &[WriteOp<'_>]| ops.iter().map(WriteOp::size).sum::<usize>();
    let mostly_grows = !old.is_empty() && size(new) >= SPLIT_SIZE_MIN && size(new) > size(old);
    (mostly_grows && generation.is_shallow(ops[0].table())).then_some((old, new))
}

fn key_of<'a>(op: &WriteOp<'a>) -> &'a [u8] {
    match *op {
        WriteOp::Put { key, .. } | WriteOp::Delete { key, .. } => key,
        WriteOp::DeleteRange { .. } => unreachable!("deleted ranges are not ingested"),
    }
}

/// Adds sorted files to a table, durably. The files stay, so this may be repeated.
/// `is_appended` says that they lie beyond the [end of the table](super::ends).
pub(super) fn add_files(
    generation: &RocksGeneration,
    family: &ColumnFamily,
    files: &[PathBuf],
    is_appended: bool,
) -> Result<(), StorageError> {
    // RocksDB removes the name of a file that it moves, so it gets a second one. Without hard links
    // it makes a copy.
    let link = |file: &PathBuf| {
        let link = file.with_extension("link");
        let _absent_unless_interrupted = fs::remove_file(&link);
        fs::hard_link(file, &link).ok().map(|()| link)
    };
    let links: Option<Vec<PathBuf>> = files.iter().map(link).collect();
    let mut options = IngestExternalFileOptions::default();
    options.set_snapshot_consistency(!is_appended);
    options.set_move_files(links.is_some());
    let files = links.unwrap_or_else(|| files.to_vec());
    let ingested = generation.database().ingest_external_file_cf_opts(family, &options, files);
    ingested.map_err(|error| generation.error("write", &error))?;
    generation.cover_files()
}

/// Writes and syncs the file of one table.
fn write_file(path: &Path, options: &Options, ops: &[WriteOp<'_>]) -> Result<(), rocksdb::Error> {
    let mut writer = SstFileWriter::create(options);
    writer.open(path)?;
    for op in ops.chunks(PRELOADED_COUNT).inspect(|ops| preload(ops)).flatten() {
        match op {
            WriteOp::Put { key, value, .. } => writer.put(key, value)?,
            WriteOp::Delete { key, .. } => writer.delete(key)?,
            WriteOp::DeleteRange { .. } => unreachable!("deleted ranges are not ingested"),
        }
    }
    writer.finish()
}

/// Loads rows into the processor's cache together. They lie in memory in the order of arrival.
fn preload(ops: &[WriteOp<'_>]) {
    for op in ops {
        if let WriteOp::Put { key, value, .. } = op {
            black_box([key.first(), key.last(), value.first(), value.last()].map(|it| it.copied()));
        }
    }
}

/// Reads a new file once. RocksDB's writer has dropped it from the cache of the operating system,
/// and the newest rows are those that are read most.
fn load_into_cache(path: &Path) -> io::Result<()> {
    let file = options().read(true).open(path)?;
    io::copy(&mut io::BufReader::with_capacity(READ_SIZE, file), &mut io::sink()).map(drop)
}

const FOLDER: &str = "ingest";
const SUFFIX: &str = ".sst";
/// Fewer bytes are not worth a file that may never be merged.
const SPLIT_SIZE_MIN: usize = 256 << 10;
const PRELOADED_COUNT: usize = 32;
const READ_SIZE: usize = 64 << 10;
