//! The file that names the checkpoint that counts, and the names of checkpoint files.
//!
//! It is the file in which the RocksDB engine names its generation, so that each engine recognizes
//! a folder of the other one.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_types::DataId;

use super::file::Label;
use crate::StorageError;
use crate::files::{read_file, replace_file};
use crate::sealed::{seal, unseal};

/// Returns whether the folder belongs to the checkpoint engine (`true`) or to the RocksDB engine
/// (`false`); `None` if it is empty or missing.
///
/// # Errors
///
/// [`StorageError::Io`]. Damage is reported when the engine is opened.
pub fn has_checkpoints(folder: &Path) -> Result<Option<bool>, StorageError> {
    if !folder.is_dir() {
        return Ok(None);
    }
    let pointer = read_file(&folder.join(POINTER_NAME))?;
    match pointer {
        Some(content) if decode(&content).is_some() => Ok(Some(true)),
        Some(content) if is_of_rocks(&content) => Ok(Some(false)),
        _ if !checkpoints(folder)?.is_empty() => Ok(Some(true)),
        _ => Ok(generation_of_rocks(folder).map(|_| false)),
    }
}

/// Reads which checkpoint counts; `None` if there never was one.
pub(super) fn read(folder: &Path) -> Result<Option<Label>, StorageError> {
    let path = folder.join(POINTER_NAME);
    let Some(content) = read_file(&path)? else { return Ok(None) };
    if let Some(label) = decode(&content) {
        return Ok(Some(label));
    }
    if is_of_rocks(&content) {
        let path = folder.into();
        return Err(StorageError::OtherEngine { path, found: "rocksdb", expected: "checkpoint" });
    }
    let detail = format!("no name of a checkpoint: {}", String::from_utf8_lossy(&content));
    Err(StorageError::Corrupt { path, offset: 0, detail })
}

/// Lets this checkpoint count from now on, durably and in one step.
pub(super) fn write(folder: &Path, label: Label) -> Result<(), StorageError> {
    replace_file(folder, POINTER_NAME, encode(label).as_bytes())
}

/// One line: the version of the file, the engine, the number of the checkpoint, the id of the data
/// folder or zero, and the CRC-32 of all that.
fn encode(label: Label) -> String {
    let data_id = label.data_id.map_or(0, DataId::get);
    seal(&format!("{VERSION} {ENGINE} {:016} {data_id:016x}", label.number))
}

fn decode(content: &[u8]) -> Option<Label> {
    match unseal(content)?.split(' ').collect::<Vec<_>>()[..] {
        [VERSION, ENGINE, number, data_id] => {
            let data_id = DataId::from_u64(u64::from_str_radix(data_id, 16).ok()?);
            Some(Label { number: number.parse().ok()?, data_id })
        }
        _ => None,
    }
}

/// Returns whether a file that names what counts is one of this engine.
#[cfg(feature = "rocksdb")]
pub(crate) fn is_of_checkpoints(content: &[u8]) -> bool {
    decode(content).is_some()
}

fn is_of_rocks(content: &[u8]) -> bool {
    unseal(content).is_some_and(|text| ["1 ", "2 ", "4 "].iter().any(|it| text.starts_with(it)))
}

/// Returns the first folder in which the RocksDB engine keeps data, if there is one.
pub(super) fn generation_of_rocks(folder: &Path) -> Option<PathBuf> {
    Some(folder.join("generation-0000000000000001")).filter(|path| path.is_dir())
}

/// Returns the path of checkpoint `number`.
pub(super) fn checkpoint_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("{PREFIX}{number:016}"))
}

/// Returns all checkpoint files, complete or not, with their numbers.
pub(crate) fn checkpoints(folder: &Path) -> Result<Vec<(u64, PathBuf)>, StorageError> {
    let failed = |error| StorageError::io("list", folder, error);
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse().ok());
        if let Some(number) = number
            && checkpoint_path(folder, number).file_name() == Some(&name)
        {
            found.push((number, folder.join(name)));
        }
    }
    Ok(found)
}

/// The same as that of the RocksDB engine.
pub(crate) const POINTER_NAME: &str = "CURRENT-GENERATION";
const VERSION: &str = "3";
const ENGINE: &str = "checkpoint";
const PREFIX: &str = "checkpoint-";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pointer_is_one_line_with_a_checksum() {
        let label = Label { number: 7, data_id: Some(DataId::new(0xda7a)) };
        let line = encode(label);
        assert!(line.starts_with("3 checkpoint 0000000000000007 000000000000da7a "), "{line}");
        assert_eq!(decode(line.as_bytes()), Some(label));
        for damaged in ["", "3 checkpoint 0000000000000007 000000000000da7a", &line[1..]] {
            assert_eq!(decode(damaged.as_bytes()), None, "{damaged}");
        }
        assert!(is_of_rocks(b"1 0000000000000007 05d01aec\n"));
    }
}
