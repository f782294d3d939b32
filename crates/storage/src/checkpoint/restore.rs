//! A new content for the engine: a checkpoint file, and the same rows in memory.

use std::sync::Arc;

use super::engine::{OpenCheckpoint, memory_of, remove};
use super::file::{FileWriter, Label};
use super::pointer::checkpoint_path;
use crate::btree::rewrite::TableRewrite;
use crate::{Restore, StorageError, Table};

/// Collects rows. Until it is committed those that differ are in memory twice. If they are many,
/// it only writes the file, which the engine reads after it has dropped its content.
pub(super) struct CheckpointRestore {
    shared: Arc<OpenCheckpoint>,
    label: Label,
    /// `None` once the file is complete.
    writer: Option<FileWriter>,
    /// The tables begun so far, the present one last.
    begun: Vec<Table>,
    /// Their rows, while few of them differ.
    rows: Option<Vec<TableRewrite>>,
    /// The key of the last row of the present table.
    last: Option<Vec<u8>>,
    /// The memory that is left for the present table and the later ones.
    room: u64,
    /// Whether the file may count by now, and must stay.
    may_count: bool,
}

impl CheckpointRestore {
    pub(super) fn new(shared: Arc<OpenCheckpoint>) -> Result<Self, StorageError> {
        let label = shared.next_label()?;
        let path = checkpoint_path(&shared.path, label.number);
        let writer = FileWriter::create(path, label, &shared.waits)?;
        let room = shared.small_size();
        Ok(Self {
            shared,
            label,
            writer: Some(writer),
            begun: Vec::new(),
            rows: Some(Vec::new()),
            last: None,
            room,
            may_count: false,
        })
    }

    fn begin_table(&mut self, table: Table) -> Result<(), StorageError> {
        if self.begun.last() == Some(&table) {
            return Ok(());
        }
        if !self.shared.tables.contains(&table) {
            return Err(self.disorder(format!("unknown table {}", table.0)));
        }
        if self.begun.contains(&table) {
            return Err(self.disorder(format!("table {} comes twice", table.0)));
        }
        self.begun.push(table);
        self.last = None;
        if let Some(rows) = &mut self.rows {
            self.room -= rows.last().map_or(0, |it| memory_of(it.added));
            rows.push(self.shared.rewrite(table));
        }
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
        if self.last.as_deref() >= Some(key) {
            return Err(self.disorder(format!("keys of table {} are not ascending", table.0)));
        }
        key.clone_into(self.last.get_or_insert_default());
        if let Some((rows, earlier)) = self.rows.as_mut().and_then(|it| it.split_last_mut()) {
            let mut originals = None;
            if let Some(repeats) = self.shared.repeats.filter(|it| it.copies == table)
                && let Some(index) = self.begun.iter().position(|it| *it == repeats.originals)
            {
                originals = Some((*repeats, &mut earlier[index]));
            }
            rows.push(key, value, originals);
            if memory_of(rows.added) > self.room {
                self.rows = None;
            }
        }
        self.writer.as_mut().map_or(Ok(()), |writer| writer.put(key, value))
    }

    fn needs_old_memory(&self) -> bool {
        self.rows.is_none()
    }

    fn commit(mut self: Box<Self>) -> Result<(), StorageError> {
        let Some(writer) = self.writer.take() else { return Ok(()) };
        writer.finish().map_err(|cause| self.shared.stop(cause))?;
        let content = self.rows.take().map(|rows| {
            let mut content = self.shared.empty_content();
            self.begun
                .iter()
                .zip(rows)
                .for_each(|(table, rows)| content.replace(*table, rows.finish()));
            content
        });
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
