//! The address that was configured at the last opening of the member: `DATA/ADVERTISED`, see
//! `docs/disk_format.md`.

use std::path::Path;

use quorate_storage::StorageError;
use quorate_storage::files::{read_file, replace_file};

/// Reads the address; `None` if there is no file, or if it is damaged.
pub(crate) fn load(folder: &Path) -> Option<String> {
    let found = String::from_utf8(read_file(&folder.join(NAME)).ok()??).ok()?;
    let address = found.strip_prefix("1 ")?.rsplit_once(' ')?.0;
    (found == text(address)).then(|| address.to_owned())
}

/// Writes the file durably.
pub(crate) fn store(folder: &Path, address: &str) -> Result<(), StorageError> {
    replace_file(folder, NAME, text(address).as_bytes())
}

fn text(address: &str) -> String {
    let body = format!("1 {address} ");
    format!("{body}{:08x}\n", crc32c::crc32c(body.as_bytes()))
}

const NAME: &str = "ADVERTISED";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_address_is_read_back() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let folder = folder.path();
        assert_eq!(load(folder), None);
        for address in ["", "http://10.0.0.1:2380,http://a.example:2380"] {
            store(folder, address).expect("it can be written");
            assert_eq!(load(folder).as_deref(), Some(address));
        }
        for damaged in ["", "1 ", "1 http://10.0.0.1:2380 00000000\n", "2 a 1"] {
            std::fs::write(folder.join(NAME), damaged).expect("writable");
            assert_eq!(load(folder), None, "{damaged:?}");
        }
    }
}
