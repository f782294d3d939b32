//! Outlasts a lack of file descriptors or of room.
//!
//! If one of RocksDB's threads cannot open or write a file, the database refuses all writes. Its
//! files are intact, though. They get second names in a new generation, which is opened in its
//! place and receives the unflushed changes again. Views keep reading the old one.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::engine::OpenEngine;
use super::generation::RocksGeneration;
use super::manifest::Manifest;
use super::pointer::{CurrentFile, entries, generation_path};
use super::remover::OldRocksGeneration;
use crate::descriptors::ResourceError as _;
use crate::files::{create_folder, options, sync_folder};
use crate::space::is_full;
use crate::{StorageError, WriteBatch};

impl OpenEngine {
    /// Repeats a change of the database while there are no file descriptors or no room. `unflushed`
    /// has all changes since the last flush.
    pub(super) fn persist(
        &self,
        unflushed: &WriteBatch,
        change: impl Fn(&RocksGeneration) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut is_stuck = false;
        let attempt = || {
            if is_stuck {
                self.reopen(unflushed)?;
            }
            let current = Arc::clone(&self.current.read());
            change(&current)
                .inspect_err(|error| is_stuck = is_full(error) || current.check_writable().is_err())
        };
        self.options.waits.repeat_with_room(|| unflushed.size() as u64, attempt)
    }

    /// Opens the database again after a flush, if a merge has failed on a disk that is nearly
    /// full. RocksDB starts no other before more is free than a small disk may ever have.
    pub(super) fn resume_merges(&self) -> Result<(), StorageError> {
        let waits = &self.options.waits;
        if !waits.waits_for_room() || !self.current.read().has_failed_merge() {
            return Ok(());
        }
        waits.repeat_with_room(|| 0, || self.reopen(&WriteBatch::new()))
    }

    /// Replaces the current generation by one with the same content.
    fn reopen(&self, unflushed: &WriteBatch) -> Result<(), StorageError> {
        self.probe_descriptors()?;
        let old = Arc::clone(&self.current.read());
        old.freeze_files()?;
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let path = generation_path(&self.path, number);
        let replace = || {
            link_database(old.path(), &path)?;
            let new = RocksGeneration::open(&path, old.tables(), &self.options, false)?;
            new.write(&unflushed.ops())?;
            // An ingestion that has begun is still completed after a crash.
            let ingested_files = self.pointer.lock().ingested_files;
            self.switch_to(number, new, ingested_files)
        };
        // After any other failure, the pointer may name the folder.
        replace().inspect_err(|error| {
            if error.is_lack() || is_full(error) {
                self.remover.remove(OldRocksGeneration { database: None, path: path.clone() });
            }
        })
    }

    /// Makes a complete generation the current one, durably. The writer's lock must be held.
    pub(super) fn switch_to(
        &self,
        number: u64,
        new: RocksGeneration,
        ingested_files: usize,
    ) -> Result<(), StorageError> {
        let manifest = Some(Manifest::read(new.path())?);
        let mut noted = self.pointer.lock();
        let pointer = CurrentFile { generation: number, manifest, ingested_files, ..*noted };
        pointer.write(&self.path)?;
        *noted = pointer;
        let old = std::mem::replace(&mut *self.current.write(), Arc::new(new));
        old.retire(Arc::clone(&self.remover));
        Ok(())
    }
}

/// Creates a durable copy of a database that does not change. Table files are shared.
fn link_database(from: &Path, to: &Path) -> Result<(), StorageError> {
    create_folder(to)?;
    for entry in entries(from)? {
        let name = entry.file_name();
        let source = entry.path();
        let target = to.join(&name);
        let name = name.to_string_lossy();
        let is_done = name == "LOCK"
            || name.starts_with("LOG")
            || (name.ends_with(".sst") && fs::hard_link(&source, &target).is_ok());
        match if is_done { Ok(()) } else { copy(&source, &target) } {
            // RocksDB was about to remove a file that it no longer needs.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result.map_err(|error| StorageError::io("copy", &source, error))?,
        }
    }
    sync_folder(to)
}

fn copy(source: &Path, target: &Path) -> io::Result<()> {
    let mut source = options().read(true).open(source)?;
    let mut target = options().create_new(true).write(true).open(target)?;
    io::copy(&mut source, &mut target)?;
    target.sync_all()
}
