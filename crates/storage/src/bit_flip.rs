//! Correction of a single flipped bit, which a checksum can locate.
//!
//! Other damage looks like a flipped bit by chance: of 2^32 checksums, one for each bit of the
//! content. So only short content is corrected.

use std::path::Path;

use crate::files::{read_file, replace_file};
use crate::{Remedy, Repair, StorageError};

/// Corrects the small file `path` if it is invalid, and valid with one bit flipped. `is_valid` must
/// verify a checksum. No other thread may write the file. Applications must not use this.
///
/// # Errors
///
/// As [`read_file`] and [`replace_file`].
#[doc(hidden)]
pub fn correct_small_file(
    path: &Path,
    is_valid: impl Fn(&[u8]) -> bool,
) -> Result<Option<Repair>, StorageError> {
    let Some(mut content) = read_file(path)? else { return Ok(None) };
    if content.len() > SMALL_SIZE_MAX || is_valid(&content) {
        return Ok(None);
    }
    let bits = 0..content.len() * 8;
    let Some(bit) = try_bits(&mut content, bits, is_valid) else { return Ok(None) };
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.expect("the files of a member have names in UTF-8");
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    replace_file(folder.unwrap_or(Path::new(".")), name, &content)?;
    Ok(Some(corrected(path, (bit / 8) as u64)))
}

/// Flips the first of `bits` that makes `content` valid, and returns it. Bits are counted from the
/// lowest of the first byte.
pub(crate) fn try_bits(
    content: &mut [u8],
    bits: impl IntoIterator<Item = usize>,
    is_valid: impl Fn(&[u8]) -> bool,
) -> Option<usize> {
    for bit in bits {
        content[bit / 8] ^= 1 << (bit % 8);
        if is_valid(content) {
            return Some(bit);
        }
        content[bit / 8] ^= 1 << (bit % 8);
    }
    None
}

/// Returns the bit whose flip explains the mismatch in `block`, which ends with the CRC-32 of the
/// bytes before, little-endian and XORed with `signature`.
pub(crate) fn locate(block: &[u8], signature: u32) -> Option<usize> {
    let (content, checksum) = block.split_last_chunk::<4>()?;
    let difference = crc32fast::hash(content) ^ u32::from_le_bytes(*checksum) ^ signature;
    let bits = content.len() * 8;
    if difference.is_power_of_two() {
        return Some(bits + difference.trailing_zeros() as usize);
    }
    // A CRC is linear: the effect of a flip depends only on its distance from the end.
    let mut effect = 1_u32;
    (0..bits).rev().find(|_| {
        effect = (effect >> 1) ^ if effect & 1 == 1 { POLYNOMIAL } else { 0 };
        effect == difference
    })
}

/// Returns the description of a corrected bit in the byte at `offset`.
pub(crate) fn corrected(path: &Path, offset: u64) -> Repair {
    Repair::new(path, format!("a flipped bit in byte {offset}"), Remedy::BitCorrected)
}

/// That of CRC-32 (IEEE), lowest bit first.
const POLYNOMIAL: u32 = 0xedb8_8320;

/// Each bit of a small file is tried, which takes a second at this size.
const SMALL_SIZE_MAX: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_single_bit_is_located_and_no_pair() {
        let mut block: Vec<u8> = (0..40).collect();
        block.extend((crc32fast::hash(&block) ^ 7).to_le_bytes());
        assert_eq!(locate(&block, 7), None);
        for bit in 0..block.len() * 8 {
            let mut damaged = block.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(locate(&damaged, 7), Some(bit));
            damaged[(bit / 8 + 5) % 44] ^= 1;
            assert_eq!(locate(&damaged, 7), None, "bit {bit} and another");
        }
    }
}
