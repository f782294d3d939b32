//! Scrubbing of the database.
//!
//! The open database would respond from its caches. So each step opens the files a second time, for
//! reading only, as the next start would find them. RocksDB removes no file meanwhile.

use std::sync::Arc;

use rocksdb::{ColumnFamilyDescriptor, DB, ReadOptions};

use super::engine::OpenEngine;
use super::generation::RocksGeneration;
use super::options::scrubbing_options;
use super::pointer::{CurrentFile, entries};
use crate::checkpoint::pointer::POINTER_NAME;
use crate::scrub::reading::evict;
use crate::{Remedy, Repair, ScrubStep, StorageError};

impl OpenEngine {
    /// See [`Engine::scrub`](crate::Engine::scrub). A position is the name of a table, a zero byte
    /// and a key.
    pub(super) fn scrub(&self, from: &[u8], size_max: u64) -> Result<ScrubStep, StorageError> {
        self.latch.check()?;
        let current = Arc::clone(&self.current.read());
        let database = current.database();
        database.disable_file_deletions().map_err(|error| current.error("read", &error))?;
        let result = self.scrub_files(&current, from, size_max);
        database.enable_file_deletions().map_err(|error| current.error("read", &error))?;
        if !Arc::ptr_eq(&current, &self.current.read()) {
            // Damage of a generation that was replaced does not count.
            return Ok(ScrubStep { size: 0, next: Some(from.to_vec()) });
        }
        result.map_err(|failure| self.explain(failure))
    }

    fn scrub_files(
        &self,
        current: &RocksGeneration,
        from: &[u8],
        size_max: u64,
    ) -> Result<ScrubStep, StorageError> {
        current.check_background_work()?;
        if from.is_empty() {
            self.scrub_metadata(current)?;
        }
        match read(current, from, size_max, true) {
            // The first attempt may have met a change of the manifest. Damage is found again.
            Err(error) if error.corruption().is_some() => read(current, from, size_max, true),
            // Some file systems have no direct reads.
            Err(_) => read(current, from, size_max, false),
            scrubbed => scrubbed,
        }
    }

    /// Verifies the manifest. The two files that name it are written again from memory.
    fn scrub_metadata(&self, current: &RocksGeneration) -> Result<(), StorageError> {
        let paths = entries(current.path())?.into_iter().map(|entry| entry.path());
        paths.filter(|path| path.extension().is_none()).for_each(|path| evict(&path));
        let path = self.path.join(POINTER_NAME);
        evict(&path);
        let noted = self.pointer.lock();
        match CurrentFile::read(&self.path) {
            Ok(Some(found)) if found == *noted => {}
            Err(error @ StorageError::Io { .. }) => return Err(error),
            // After a failed write, the file may be newer than the pointer in memory.
            _ => {
                self.latch.check()?;
                noted.write(&self.path)?;
                self.repairs.lock().push(Repair::new(path, "invalid content", Remedy::Rewritten));
            }
        }
        let manifest = noted.manifest;
        drop(noted);
        let Some(manifest) = manifest else { return Ok(()) };
        let repair = manifest.repair_current(current.path())?;
        self.repairs.lock().extend(repair);
        manifest.check(current.path())
    }
}

/// Reads about `size_max` bytes of rows. With `is_direct`, the operating system caches nothing.
fn read(
    current: &RocksGeneration,
    from: &[u8],
    size_max: u64,
    is_direct: bool,
) -> Result<ScrubStep, StorageError> {
    let failed = |error| current.scrub_error(&error);
    let (options, of_table) = scrubbing_options(is_direct);
    let tables = current.tables();
    let families = tables.iter().map(|it| ColumnFamilyDescriptor::new(it.0, of_table.clone()));
    let database = DB::open_cf_descriptors_read_only(&options, current.path(), families, false)
        .map_err(failed)?;
    let key_in = |name: &str| from.strip_prefix(name.as_bytes())?.strip_prefix(&[0]);
    let first = tables.iter().position(|table| key_in(table.0).is_some()).unwrap_or(0);
    let mut size = 0;
    for table in &tables[first..] {
        let family = database.cf_handle(table.0).expect("it was opened with this table");
        let mut options = ReadOptions::default();
        options.set_verify_checksums(true);
        options.fill_cache(false);
        options.set_readahead_size(READ_SIZE);
        let mut rows = database.raw_iterator_cf_opt(family, options);
        rows.seek(key_in(table.0).unwrap_or_default());
        while let Some((key, value)) = rows.item() {
            if size >= size_max.max(1) {
                let next = Some([table.0.as_bytes(), &[0], key].concat());
                return Ok(ScrubStep { size, next });
            }
            size += (key.len() + value.len()) as u64;
            rows.next();
        }
        rows.status().map_err(failed)?;
    }
    Ok(ScrubStep { size, next: None })
}

/// How much of a file is read at once.
const READ_SIZE: usize = 256 << 10;
