//! Correction of a flipped bit in a small file.
//!
//! A checksum cannot both find the bit and confirm it, because other damage looks like a flipped
//! bit by chance. So the right content must be known from elsewhere.

use std::path::Path;

use crate::files::{read_file, replace_file};
use crate::{Remedy, Repair, StorageError};

/// Corrects the file `path` if one bit distinguishes it from `expected`, which must have a valid
/// checksum. No other thread may write the file. Applications must not use this.
///
/// # Errors
///
/// As [`read_file`] and [`replace_file`].
pub fn correct_small_file(path: &Path, expected: &[u8]) -> Result<Option<Repair>, StorageError> {
    let Some(content) = read_file(path)? else { return Ok(None) };
    if content.len() != expected.len() || flips(&content, expected) != 1 {
        return Ok(None);
    }
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.expect("the files of a member have names in UTF-8");
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    replace_file(folder.unwrap_or(Path::new(".")), name, expected)?;
    let offset = content.iter().zip(expected).take_while(|(a, b)| a == b).count();
    Ok(Some(corrected(path, offset as u64)))
}

/// Returns the number of bits that differ.
pub(crate) fn flips(found: &[u8], expected: &[u8]) -> u32 {
    found.iter().zip(expected).map(|(a, b)| (a ^ b).count_ones()).sum()
}

/// Returns the description of a corrected bit in the byte at `offset`.
pub(crate) fn corrected(path: &Path, offset: u64) -> Repair {
    Repair::new(path, format!("a flipped bit in byte {offset}"), Remedy::BitCorrected)
}
