//! The owner and the watermark of a log. They are recorded outside the log's folder, so that a
//! missing log, an older copy or another member's log is detected.

use std::path::{Path, PathBuf};

use quorate_types::DataId;

use super::meta::LogMeta;
use crate::StorageError;
use crate::files::{read_file, replace_file};
use crate::sealed::{seal, unseal};

/// The data folder that a log belongs to.
///
/// Each record of the log contains its id. The watermark is the number of a record that the log has
/// contained: a log that ends before it has lost data. It is updated when an incarnation begins,
/// when the log is purged and when it is closed. So any loss from a log that was closed properly is
/// detected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogOwner {
    /// The id of the data folder.
    pub data_id: DataId,
    /// The path of the watermark file, outside the log's folder.
    pub watermark: PathBuf,
}

impl LogOwner {
    /// Records that the log has not been written yet. From then on, a missing log counts as new
    /// only as long as this file says so.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    pub fn found(&self) -> Result<(), StorageError> {
        self.note(0)
    }

    /// Records durably the number of a record in the log, which must be durable itself.
    pub(super) fn note(&self, record: u64) -> Result<(), StorageError> {
        let folder = self.watermark.parent().filter(|folder| !folder.as_os_str().is_empty());
        let name = self.watermark.file_name().and_then(|name| name.to_str());
        let name = name.expect("the watermark is a file with a name in UTF-8");
        replace_file(folder.unwrap_or(Path::new(".")), name, self.line(record).as_bytes())
    }

    /// Returns the content of the watermark for a record.
    pub(super) fn line(&self, record: u64) -> String {
        seal(&format!("{VERSION} {} {record:016}", self.data_id))
    }

    /// Returns the number recorded last, or `None` without a watermark.
    pub(super) fn noted(&self) -> Result<Option<u64>, StorageError> {
        let Some(line) = read_file(&self.watermark)? else { return Ok(None) };
        let Some((data_id, record)) = decode(&line) else {
            let detail =
                "invalid watermark: remove this file if the log is known to be the newest one"
                    .to_owned();
            return Err(StorageError::Corrupt { path: self.watermark.clone(), offset: 0, detail });
        };
        self.expect(&self.watermark, Some(data_id))?;
        Ok(Some(record))
    }

    /// Refuses the log in `folder`, with `last` in its last record, if it belongs to another data
    /// folder or ends before the recorded number `noted`.
    pub(super) fn check(
        &self,
        folder: &Path,
        last: Option<&LogMeta>,
        noted: Option<u64>,
    ) -> Result<(), StorageError> {
        let found = last.map_or(0, |last| last.number);
        let Some(expected) = noted else {
            if last.is_some() {
                return Ok(());
            }
            let detail = format!("the file is missing, and so is the log in {}", folder.display());
            return Err(StorageError::Corrupt { path: self.watermark.clone(), offset: 0, detail });
        };
        match last.map(|last| last.data_id) {
            // A log in the old format without an id, which has not got an owner yet.
            Some(None) if expected == 0 => {}
            Some(data_id) => self.expect(folder, data_id)?,
            None => {}
        }
        if found < expected {
            return Err(StorageError::Outdated { path: folder.into(), found, expected });
        }
        Ok(())
    }

    fn expect(&self, path: &Path, found: Option<DataId>) -> Result<(), StorageError> {
        if found == Some(self.data_id) {
            return Ok(());
        }
        Err(StorageError::Foreign { path: path.into(), found, expected: self.data_id })
    }
}

fn decode(line: &[u8]) -> Option<(DataId, u64)> {
    let mut fields = unseal(line)?.split(' ');
    if fields.next()? != VERSION {
        return None;
    }
    let data_id = u64::from_str_radix(fields.next()?, 16).ok().and_then(DataId::from_u64)?;
    Some((data_id, fields.next()?.parse().ok()?))
}

const VERSION: &str = "1";

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_watermark_is_one_line_with_a_checksum() {
        let folder = tempfile::tempdir().unwrap();
        let owner =
            LogOwner { data_id: DataId::new(0xda7a), watermark: folder.path().join("WATERMARK") };
        assert_eq!(owner.noted().unwrap(), None);
        owner.found().unwrap();
        assert_eq!(owner.noted().unwrap(), Some(0));
        owner.note(17).unwrap();
        let line = fs::read_to_string(&owner.watermark).unwrap();
        assert_eq!(line, "1 000000000000da7a 0000000000000017 e9193d10\n");
        assert_eq!(owner.noted().unwrap(), Some(17));
        let other = LogOwner { data_id: DataId::new(1), ..owner.clone() };
        assert!(matches!(other.noted(), Err(StorageError::Foreign { .. })));
        for offset in 0..line.len() {
            let mut damaged = line.clone().into_bytes();
            damaged[offset] ^= 1;
            fs::write(&owner.watermark, &damaged).unwrap();
            assert!(matches!(owner.noted(), Err(StorageError::Corrupt { .. })), "byte {offset}");
        }
    }
}
