//! A new content for the engine: a checkpoint file, and the same rows in memory.

use std::sync::Arc;

use super::engine::{OpenCheckpoint, remove};
use super::file::{FileWriter, Label};
use super::pointer::checkpoint_path;
use crate::btree::Content;
use crate::btree::rewrite::TableRewrite;
use crate::{Restore, StorageError, Table};

/// Collects rows. Until it is committed those that differ are in memory twice.
pub(super) struct CheckpointRestore {
    shared: Arc<OpenCheckpoint>,
    label: Label,
    /// `None` once the file is complete.
    writer: Option<FileWriter>,
    /// The tables begun so far, the present one last.
    begun: Vec<(Table, TableRewrite)>,
    /// Whether the file may count by now, and must stay.
    may_count: bool,
}

impl CheckpointRestore {
    pub(super) fn new(shared: Arc<OpenCheckpoint>) -> Result<Self, StorageError> {
        let label = shared.next_label()?;
        let path = checkpoint_path(&shared.path, label.number);
        let writer = FileWriter::create(path, label, &shared.waits)?;
        let begun = Vec::new();
        Ok(Self { shared, label, writer: Some(writer), begun, may_count: false })
    }

    fn begin_table(&mut self, table: Table) -> Result<(), StorageError> {
        if self.begun.last().is_some_and(|it| it.0 == table) {
            return Ok(());
        }
        if !self.shared.tables.contains(&table) {
            return Err(self.disorder(format!("unknown table {}", table.0)));
        }
        if self.begun.iter().any(|it| it.0 == table) {
            return Err(self.disorder(format!("table {} comes twice", table.0)));
        }
        self.begun.push((table, self.shared.rewrite(table)));
        self.writer.as_mut().map_or(Ok(()), |writer| writer.begin_table(table.0))
    }

    fn disorder(&self, detail: String) -> StorageError {
        let path = checkpoint_path(&self.shared.path, self.label.number);
        StorageError::Corrupt { path, offset: 0, detail }
    }
}

impl Restore for CheckpointRestore {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        self.begin_table(table)?;
        if !self.begun.last_mut().is_some_and(|(_, rows)| rows.push(key, value)) {
            return Err(self.disorder(format!("keys of table {} are not ascending", table.0)));
        }
        self.writer.as_mut().map_or(Ok(()), |writer| writer.put(key, value))
    }

    fn commit(mut self: Box<Self>) -> Result<(), StorageError> {
        let Some(writer) = self.writer.take() else { return Ok(()) };
        writer.finish().map_err(|cause| self.shared.stop(cause))?;
        let mut content = Content::new(&self.shared.tables);
        self.begun.drain(..).for_each(|(table, rows)| content.replace(table, rows.finish()));
        self.may_count = true;
        self.shared.install(content, self.label)
    }
}

impl Drop for CheckpointRestore {
    fn drop(&mut self) {
        if !self.may_count {
            remove(&checkpoint_path(&self.shared.path, self.label.number));
        }
    }
}
