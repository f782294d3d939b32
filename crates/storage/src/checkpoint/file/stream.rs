//! The rows of a checkpoint as a stream, which takes the memory of one block. No engine may have
//! the folder open meanwhile.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_types::DataId;

use super::{FileReader, FileWriter, KIND_END, KIND_ROWS, KIND_TABLE, Label};
use crate::checkpoint::pointer::{self, POINTER_NAME, checkpoint_path};
use crate::descriptors::WaitPolicy;
use crate::files::{create_folder, sync_folder};
use crate::{Restore, StorageError, Table};

/// The checkpoint that counts in the folder of a closed engine. Not for applications.
#[derive(Debug)]
pub struct CheckpointFile {
    path: PathBuf,
    label: Label,
}

/// A table, a key and a value.
type Row = (Table, Bytes, Bytes);

struct RowReader<'a> {
    file: FileReader<'a>,
    tables: &'a [Table],
    /// The table of the next rows; `None` if it is not one of `tables`.
    table: Option<Table>,
    /// The rest of the last block.
    rows: VecDeque<Row>,
    rows_read: u64,
    has_ended: bool,
}

struct RowWriter {
    folder: PathBuf,
    label: Label,
    file: FileWriter,
    table: Option<Table>,
}

impl CheckpointFile {
    /// Finds the checkpoint in `folder`.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`] if the folder names none; [`StorageError::OtherEngine`];
    /// [`StorageError::Io`].
    pub fn find(folder: &Path, data_id: DataId) -> Result<Self, StorageError> {
        let Some(Label { number, .. }) = pointer::read(folder)? else {
            let path = folder.join(POINTER_NAME);
            return Err(StorageError::Corrupt { path, offset: 0, detail: "it is missing".into() });
        };
        let label = Label { number, data_id: Some(data_id) };
        Ok(Self { path: checkpoint_path(folder, number), label })
    }

    /// Returns the rows of `tables`, table by table. Damage ends them with an error.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`]; [`StorageError::Foreign`]; [`StorageError::Io`].
    pub fn rows<'a>(
        &'a self,
        tables: &'a [Table],
    ) -> Result<impl Iterator<Item = Result<Row, StorageError>> + 'a, StorageError> {
        let mut file = FileReader::open(&self.path)?;
        file.check_head(self.label)?;
        let rows = VecDeque::new();
        Ok(RowReader { file, tables, table: None, rows, rows_read: 0, has_ended: false })
    }

    /// Begins the checkpoint of a new folder. An engine can open the folder after the commit. The
    /// caller gives the rows in the order that [`Restore::put`] demands.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    pub fn create(folder: &Path, data_id: DataId) -> Result<Box<dyn Restore>, StorageError> {
        create_folder(folder)?;
        let label = Label { number: CREATED_NUMBER, data_id: Some(data_id) };
        let path = checkpoint_path(folder, label.number);
        let file = FileWriter::create(path, label, &WaitPolicy::default())?;
        Ok(Box::new(RowWriter { folder: folder.into(), label, file, table: None }))
    }
}

impl RowReader<'_> {
    fn read_block(&mut self) -> Result<(), StorageError> {
        let Some(block) = self.file.next_block()? else {
            return Err(self.file.corrupt("the file ends too early"));
        };
        let block = Bytes::from(block);
        match block.split_first() {
            Some((&KIND_TABLE, name)) => {
                self.table = self.tables.iter().copied().find(|it| it.0.as_bytes() == name);
            }
            Some((&KIND_ROWS, body)) => {
                self.rows_read += self.file.rows(body, |key, value| {
                    if let Some(table) = self.table {
                        self.rows.push_back((table, block.slice_ref(key), block.slice_ref(value)));
                    }
                    true
                })?;
            }
            Some((&KIND_END, count)) => {
                if count != self.rows_read.to_be_bytes() || self.file.left > 0 {
                    return Err(self.file.corrupt("the end does not fit what is before it"));
                }
                self.has_ended = true;
            }
            _ => return Err(self.file.corrupt("an unknown kind of block")),
        }
        Ok(())
    }
}

impl Iterator for RowReader<'_> {
    type Item = Result<Row, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.rows.is_empty() && !self.has_ended {
            if let Err(error) = self.read_block() {
                self.rows.clear();
                self.has_ended = true;
                return Some(Err(error));
            }
        }
        self.rows.pop_front().map(Ok)
    }
}

impl Restore for RowWriter {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        if self.table != Some(table) {
            self.file.begin_table(table.0)?;
            self.table = Some(table);
        }
        self.file.put(key, value)
    }

    fn commit(self: Box<Self>) -> Result<(), StorageError> {
        self.file.finish()?;
        // A loss of power must not keep the pointer and lose the name of the file.
        sync_folder(&self.folder)?;
        pointer::write(&self.folder, self.label)
    }
}

/// An engine that misses the pointer would take checkpoint 1 for empty, and replace it.
const CREATED_NUMBER: u64 = 2;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Engine as _;
    use crate::checkpoint::{CheckpointEngine, CheckpointOptions};

    const TABLES: [Table; 3] = [Table("a"), Table("empty"), Table("b")];
    const DATA_ID: DataId = DataId::new(7);

    /// Writes rows for several blocks, and returns them.
    fn fill(folder: &Path) -> Vec<Row> {
        let mut rows = Vec::new();
        let mut writer = CheckpointFile::create(folder, DATA_ID).unwrap();
        for table in [TABLES[0], TABLES[2]] {
            for size in 0..500_u16 {
                let key = Bytes::copy_from_slice(&size.to_be_bytes());
                let value = Bytes::from(vec![1; size.into()]);
                writer.put(table, &key, &value).unwrap();
                rows.push((table, key, value));
            }
        }
        writer.commit().unwrap();
        rows
    }

    fn read(folder: &Path, data_id: DataId) -> Result<Vec<Row>, StorageError> {
        CheckpointFile::find(folder, data_id)?.rows(&TABLES)?.collect()
    }

    #[test]
    fn a_stream_and_the_engine_read_the_files_of_each_other() {
        let folder = tempfile::tempdir().unwrap();
        let mut rows = fill(folder.path());
        let options = CheckpointOptions { data_id: Some(DATA_ID) };
        let engine = CheckpointEngine::open(folder.path(), &TABLES, options).unwrap();
        let (table, key, value) = rows.pop().unwrap();
        assert_eq!(engine.get(table, &key).unwrap(), Some(value));
        let mut batch = crate::WriteBatch::new();
        batch.delete(table, key);
        engine.write(&batch).unwrap();
        engine.flush().unwrap();
        drop(engine);
        assert!(read(folder.path(), DATA_ID).unwrap() == rows);
    }

    #[test]
    fn a_stream_refuses_a_foreign_or_incomplete_checkpoint() {
        let folder = tempfile::tempdir().unwrap();
        fill(folder.path());
        let foreign = read(folder.path(), DataId::new(8));
        assert!(matches!(foreign, Err(StorageError::Foreign { .. })));
        let path = checkpoint_path(folder.path(), CREATED_NUMBER);
        let content = std::fs::read(&path).unwrap();
        let end_block_size = 17;
        std::fs::write(&path, &content[..content.len() - end_block_size]).unwrap();
        assert!(matches!(read(folder.path(), DATA_ID), Err(StorageError::Corrupt { .. })));
    }
}
