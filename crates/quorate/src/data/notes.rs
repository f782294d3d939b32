//! Small files of a data folder that a member can do without: `ADVERTISED`, `PEERS`, `SCRUB` and
//! `BACKUP`; see `docs/disk_format.md`.

use std::path::Path;

use quorate_storage::StorageError;
use quorate_storage::files::{read_file, replace_file};

/// Reads the text of a note; `None` if there is no file, or if it is damaged.
pub(crate) fn load(folder: &Path, name: &str) -> Option<String> {
    let found = String::from_utf8(read_file(&folder.join(name)).ok()??).ok()?;
    let text = found.strip_prefix("1 ")?.rsplit_once(' ')?.0;
    (found == content(text)).then(|| text.to_owned())
}

/// Writes a note durably.
pub(crate) fn store(folder: &Path, name: &str, text: &str) -> Result<(), StorageError> {
    replace_file(folder, name, content(text).as_bytes())
}

fn content(text: &str) -> String {
    let body = format!("1 {text} ");
    format!("{body}{:08x}\n", crc32c::crc32c(body.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_read_back_unless_a_bit_differs() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let folder = folder.path();
        assert_eq!(load(folder, "NOTE"), None);
        for text in ["", "http://10.0.0.1:2380,http://a.example:2380", "two\nlines of text"] {
            store(folder, "NOTE", text).expect("it can be written");
            assert_eq!(load(folder, "NOTE").as_deref(), Some(text));
        }
        let whole = std::fs::read(folder.join("NOTE")).expect("readable");
        for index in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[index] ^= 1;
            std::fs::write(folder.join("NOTE"), damaged).expect("writable");
            assert_eq!(load(folder, "NOTE"), None, "byte {index}");
        }
        for damaged in ["", "1 ", "1 http://10.0.0.1:2380 00000000\n", "2 a 1"] {
            std::fs::write(folder.join("NOTE"), damaged).expect("writable");
            assert_eq!(load(folder, "NOTE"), None, "{damaged:?}");
        }
    }
}
