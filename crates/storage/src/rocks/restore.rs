//! New content for the engine: sorted files in a folder of their own, ingested into a new database.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rocksdb::{Options, SstFileWriter};
use self_cell::self_cell;

use super::engine::OpenEngine;
use super::error::translate;
use super::generation::RocksGeneration;
use super::ingest::add_files;
use super::pointer::{generation_path, restore_path};
use super::remover::OldRocksGeneration;
use crate::files::{create_folder, remove_folder};
use crate::{Restore, StorageError, Table, WriteBatch};

/// Writes pairs, as they arrive, to sorted files of a limited size.
pub(super) struct RocksRestore {
    shared: Arc<OpenEngine>,
    /// The number of the generation to build.
    number: u64,
    /// The folder for the sorted files.
    folder: PathBuf,
    tables: Vec<Table>,
    /// The table that pairs are being added to.
    present: Option<Table>,
    /// The last key added to it.
    last: Option<Vec<u8>>,
    /// The file that pairs are written to, and their size so far.
    file: Option<SortedFile>,
    file_size: usize,
    /// The files of each table, in the order of the tables.
    files: Vec<(Table, Vec<PathBuf>)>,
    files_count: u64,
}

self_cell!(
    /// A writer together with its options.
    struct SortedFile {
        owner: Options,
        #[covariant]
        dependent: SstFileWriter,
    }
);

impl RocksRestore {
    pub(super) fn new(shared: Arc<OpenEngine>) -> Result<Self, StorageError> {
        let tables = shared.current.read().tables().to_vec();
        let number = shared.next_number.fetch_add(1, Ordering::Relaxed);
        let folder = restore_path(&shared.path, number);
        shared.options.waits.repeat(|| create_folder(&folder))?;
        Ok(Self {
            shared,
            number,
            folder,
            tables,
            present: None,
            last: None,
            file: None,
            file_size: 0,
            files: Vec::new(),
            files_count: 0,
        })
    }

    fn turn_to(&mut self, table: Table) -> Result<(), StorageError> {
        if self.present == Some(table) {
            return Ok(());
        }
        self.finish_file()?;
        if !self.tables.contains(&table) {
            return Err(self.disorder(format!("unknown table {}", table.0)));
        }
        if self.files.iter().any(|(done, _)| *done == table) {
            return Err(self.disorder(format!("table {} occurs twice", table.0)));
        }
        self.files.push((table, Vec::new()));
        self.present = Some(table);
        self.last = None;
        Ok(())
    }

    /// Creates the next file of the current table.
    fn create_file(&mut self) -> Result<SortedFile, StorageError> {
        let path = self.folder.join(format!("{:08}.sst", self.files_count));
        let options = self.shared.options.of_table(self.present.expect("a table has begun").0);
        let file = SortedFile::new(options, |it| SstFileWriter::create(it));
        let open = || file.borrow_dependent().open(&path).map_err(|error| self.failed(&error));
        self.shared.options.waits.repeat(open)?;
        self.files.last_mut().expect("a table has begun").1.push(path);
        self.files_count += 1;
        self.file_size = 0;
        Ok(file)
    }

    fn finish_file(&mut self) -> Result<(), StorageError> {
        let Some(mut file) = self.file.take() else { return Ok(()) };
        file.with_dependent_mut(|_, writer| writer.finish()).map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &rocksdb::Error) -> StorageError {
        translate("write", &self.folder, error)
    }

    /// Builds the new database, complete and durable, but not the current one yet.
    fn build(&self) -> Result<RocksGeneration, StorageError> {
        self.shared.probe_descriptors()?;
        let path = generation_path(&self.shared.path, self.number);
        // An earlier attempt may have lacked file descriptors.
        remove_folder(&path)?;
        let generation = RocksGeneration::open(&path, &self.tables, &self.shared.options, true)?;
        for (table, files) in self.files.iter().filter(|(_, files)| !files.is_empty()) {
            add_files(&generation, generation.family(*table), files, true)?;
        }
        generation.flush()?;
        Ok(generation)
    }

    fn disorder(&self, detail: String) -> StorageError {
        StorageError::Corrupt { path: self.folder.clone(), offset: 0, detail }
    }
}

impl Restore for RocksRestore {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        self.turn_to(table)?;
        if self.last.as_ref().is_some_and(|last| &last[..] >= key) {
            return Err(self.disorder(format!("keys of table {} are not ascending", table.0)));
        }
        key.clone_into(self.last.get_or_insert_default());
        let mut file = self.file.take().map_or_else(|| self.create_file(), Ok)?;
        let written = file.with_dependent_mut(|_, writer| writer.put(key, value));
        written.map_err(|error| self.failed(&error))?;
        self.file = Some(file);
        self.file_size += key.len() + value.len();
        if self.file_size >= FILE_SIZE { self.finish_file() } else { Ok(()) }
    }

    fn commit(mut self: Box<Self>) -> Result<(), StorageError> {
        self.shared.latch.check_restorable()?;
        let shared = Arc::clone(&self.shared);
        self.finish_file().map_err(|cause| shared.latch.stop(cause))?;
        let mut unflushed = shared.writer.lock();
        shared.latch.check_restorable()?;
        let replace = || shared.switch_to(self.number, self.build()?, 0);
        let replaced = shared.options.waits.repeat_with_room(|| 0, replace);
        replaced.map_err(|cause| shared.latch.stop(cause))?;
        *unflushed = WriteBatch::new();
        shared.latch.clear_damage();
        Ok(())
    }
}

impl Drop for RocksRestore {
    fn drop(&mut self) {
        self.file = None;
        self.shared
            .remover
            .remove(OldRocksGeneration { database: None, path: self.folder.clone() });
    }
}

/// How many bytes of keys and values one sorted file contains: limits the memory of its index
/// and filter.
const FILE_SIZE: usize = 32 << 20;
