//! The pointer file, which names the current generation, and the names of folders.

use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};

use quorate_types::DataId;

use super::manifest::Manifest;
use crate::StorageError;
use crate::checkpoint::pointer::is_of_checkpoints;
use crate::files::{read_file, replace_file};
use crate::sealed::{seal, unseal};

/// The content of the file `CURRENT-GENERATION`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CurrentFile {
    /// The current generation.
    pub(super) generation: u64,
    /// The data folder that the store belongs to, if known.
    pub(super) data_id: Option<DataId>,
    /// The durable part of its manifest; `None` if that was never recorded.
    pub(super) manifest: Option<Manifest>,
    /// The number of sorted files that are being ingested together; 0 between ingestions.
    pub(super) ingested_files: usize,
}

impl CurrentFile {
    /// Reads the pointer; returns `None` if no generation was ever completed.
    pub(super) fn read(state: &Path) -> Result<Option<Self>, StorageError> {
        let path = state.join(POINTER_NAME);
        let Some(content) = read_file(&path)? else { return Ok(None) };
        match Self::decode(&content) {
            Some(pointer) => Ok(Some(pointer)),
            None if is_of_checkpoints(&content) => Err(StorageError::OtherEngine {
                path: state.into(),
                found: "checkpoint",
                expected: "rocksdb",
            }),
            None => Err(StorageError::Corrupt {
                path,
                offset: 0,
                detail: format!(
                    "invalid name of a generation: {}",
                    String::from_utf8_lossy(&content)
                ),
            }),
        }
    }

    /// Makes this generation the current one, durably and atomically.
    pub(super) fn write(self, state: &Path) -> Result<(), StorageError> {
        replace_file(state, POINTER_NAME, self.encode().as_bytes())
    }

    /// Encodes the pointer as one line: the version of the file, the number of the generation, the
    /// id of the data folder or zero, the manifest's number, size and CRC-32, and the CRC-32 of all
    /// that. During an ingestion the version is another one, which earlier releases refuse, and the
    /// number of files precedes the last CRC-32.
    fn encode(self) -> String {
        let data_id = self.data_id.map_or(0, DataId::get);
        let manifest = self.manifest.unwrap_or(Manifest { number: 0, size: 0, checksum: 0 });
        let Manifest { number, size, checksum } = manifest;
        let generation = self.generation;
        let fields = format!("{generation:016} {data_id:016x} {number} {size} {checksum:08x}");
        match self.ingested_files {
            0 => seal(&format!("{POINTER_VERSION} {fields}")),
            files => seal(&format!("{POINTER_VERSION_INGESTING} {fields} {files}")),
        }
    }

    fn decode(content: &[u8]) -> Option<Self> {
        let mut fields: Vec<&str> = unseal(content)?.split(' ').collect();
        let mut ingested_files = 0;
        if fields[0] == POINTER_VERSION_INGESTING {
            fields[0] = POINTER_VERSION;
            ingested_files = fields.pop()?.parse().ok()?;
        }
        match fields[..] {
            [POINTER_VERSION, generation, data_id, number, size, checksum] => {
                let manifest = Manifest {
                    number: number.parse().ok()?,
                    size: size.parse().ok()?,
                    checksum: u32::from_str_radix(checksum, 16).ok()?,
                };
                Some(Self {
                    generation: generation.parse().ok()?,
                    data_id: DataId::from_u64(u64::from_str_radix(data_id, 16).ok()?),
                    manifest: Some(manifest).filter(|manifest| manifest.number > 0),
                    ingested_files,
                })
            }
            [POINTER_VERSION_OLD, generation] => {
                let generation = generation.parse().ok()?;
                Some(Self { generation, data_id: None, manifest: None, ingested_files })
            }
            _ => None,
        }
    }
}

/// Returns the folder of generation `number`.
pub(super) fn generation_path(state: &Path, number: u64) -> PathBuf {
    state.join(format!("{GENERATION_PREFIX}{number:016}"))
}

/// Returns the folder where a restore collects the files of generation `number`.
pub(super) fn restore_path(state: &Path, number: u64) -> PathBuf {
    state.join(format!("{RESTORE_PREFIX}{number:016}"))
}

/// Returns the folders that an engine creates, with their generations: the current one, former
/// ones, and those of running or interrupted restores. Folders with other names are ignored.
pub(super) fn folders(state: &Path) -> Result<Vec<(u64, PathBuf)>, StorageError> {
    let number = |entry: &DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let number =
            [GENERATION_PREFIX, RESTORE_PREFIX].iter().find_map(|p| name.strip_prefix(p))?;
        number.parse().ok().filter(|_| number.len() == NUMBER_WIDTH)
    };
    let mut folders = Vec::new();
    for entry in entries(state)? {
        if let Some(number) = number(&entry)
            && entry.path().is_dir()
        {
            folders.push((number, entry.path()));
        }
    }
    Ok(folders)
}

/// Returns whether the folder of a database contains no data, but only the files that RocksDB
/// creates for an empty one. There is no write-ahead log, so all data is in table files.
pub(super) fn is_without_data(generation: &Path) -> Result<bool, StorageError> {
    let is_bare = |entry: &DirEntry| {
        let Ok(name) = entry.file_name().into_string() else { return false };
        let is_empty = || entry.metadata().is_ok_and(|metadata| metadata.len() == 0);
        BARE_NAMES.contains(&&name[..])
            || BARE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || name.ends_with(".dbtmp")
            || (name.ends_with(".log") && is_empty())
    };
    Ok(entries(generation)?.iter().all(is_bare))
}

pub(super) fn entries(folder: &Path) -> Result<Vec<DirEntry>, StorageError> {
    let failed = |error| StorageError::io("list", folder, error);
    fs::read_dir(folder).map_err(failed)?.map(|entry| entry.map_err(failed)).collect()
}

const POINTER_NAME: &str = "CURRENT-GENERATION";
const POINTER_VERSION: &str = "2";
const POINTER_VERSION_INGESTING: &str = "4";
const POINTER_VERSION_OLD: &str = "1";
const GENERATION_PREFIX: &str = "generation-";
const RESTORE_PREFIX: &str = "restore-";
const NUMBER_WIDTH: usize = 16;

const BARE_NAMES: [&str; 4] = ["CURRENT", "IDENTITY", "LOCK", "LOG"];
const BARE_PREFIXES: [&str; 3] = ["LOG.old.", "MANIFEST-", "OPTIONS-"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pointer_is_one_line_with_a_checksum() {
        let manifest = Manifest { number: 18, size: 1_234, checksum: 0xc4ec };
        let data_id = Some(DataId::new(0xda7a));
        let pointer =
            CurrentFile { generation: 7, data_id, manifest: Some(manifest), ingested_files: 0 };
        let expected = "2 0000000000000007 000000000000da7a 18 1234 0000c4ec 4b5961ef\n";
        assert_eq!(pointer.encode(), expected);
        assert_eq!(CurrentFile::decode(pointer.encode().as_bytes()), Some(pointer));
        let ingesting = CurrentFile { ingested_files: 3, ..pointer };
        let expected = seal("4 0000000000000007 000000000000da7a 18 1234 0000c4ec 3");
        assert_eq!(ingesting.encode(), expected);
        assert_eq!(CurrentFile::decode(expected.as_bytes()), Some(ingesting));
        let bare = CurrentFile { data_id: None, manifest: None, ..pointer };
        assert_eq!(CurrentFile::decode(bare.encode().as_bytes()), Some(bare));
        assert_eq!(CurrentFile::decode(b"1 0000000000000007 05d01aec\n"), Some(bare));
        for damaged in ["", "1", "1 0000000000000008 05d01aec\n", "1 0000000000000007 05d01aec"] {
            assert_eq!(CurrentFile::decode(damaged.as_bytes()), None, "{damaged}");
        }
    }
}
