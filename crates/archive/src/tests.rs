use std::fs;
use std::io::{self, Read, Write};

use super::*;

/// A content, and what a check expects.
struct Text(&'static str, &'static str);

impl ObjectContent for Text {
    fn fill(&mut self, writer: &mut dyn Write) -> io::Result<()> {
        writer.write_all(self.0.as_bytes())
    }

    fn check(&self, reader: &mut dyn Read) -> io::Result<()> {
        (io::read_to_string(reader)? == self.1)
            .then_some(())
            .ok_or(io::ErrorKind::InvalidData.into())
    }
}

fn backup(generation: u64, revision: i64) -> BackupName {
    BackupName { generation, is_final: false, revision, time: 9, cluster: 7, is_encrypted: false }
}

fn add(archive: &OpenArchive, name: BackupName) -> Result<(), ArchiveError> {
    archive.rotate(&archive.write(name, &mut Text("secret", "secret"))?)
}

#[test]
fn only_exact_names_are_backups() {
    for name in ["0000000000000007-9-3.backup", "0000000002-00000000000000ab-9-3.final.backup.age"]
    {
        assert_eq!(BackupName::parse(name).unwrap().to_string(), name);
        for other in [format!("{name}.part"), format!("copy-{name}"), name[1..].to_owned()] {
            assert_eq!(BackupName::parse(&other), None);
        }
    }
}

#[test]
fn the_first_claim_counts_and_a_damaged_one_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let archive = Archive::folder(folder.path()).open().unwrap();
    let claim = |cluster| Claim {
        generation: 2,
        cluster,
        origin: 3,
        given_up: 1,
        service: "s".into(),
        revision: 5,
        lease_seconds: 0,
    };
    [7, 8].into_iter().for_each(|cluster| archive.claim(&claim(cluster), cluster).unwrap());
    assert_eq!(archive.catalog().unwrap().claim, Some(claim(7)));
    let path = folder.path().join("0000000002.claim");
    let mut bytes = fs::read(&path).unwrap();
    assert!(
        bytes.starts_with(
            b"\x01\x08\x02\x11\x07\0\0\0\0\0\0\0\x19\x03\0\0\0\0\0\0\0 \x01*\x01s0\x05"
        )
    );
    bytes[4] ^= 1;
    fs::write(path, bytes).unwrap();
    assert!(matches!(archive.catalog(), Err(ArchiveError::Damaged { .. })));
}

#[test]
fn rotation_spares_newer_and_foreign_backups_and_a_bad_copy_never_appears() {
    let folder = tempfile::tempdir().unwrap();
    let archive = Archive::new_folder(folder.path().into()).keep(1).open().unwrap();
    let foreign = BackupName { cluster: 8, ..backup(0, 1) };
    for name in [foreign, backup(1, 50), backup(2, 10), backup(1, 60)] {
        add(&archive, name).unwrap();
    }
    assert!(archive.write(backup(2, 11), &mut Text("this", "that")).is_err());
    assert_eq!(archive.backups().unwrap(), [foreign, backup(1, 60), backup(2, 10)]);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
}

#[test]
fn bad_locations_are_refused_without_showing_secrets() {
    for url in ["", "shop", "s3://", "s3:///shop", "s3://id:hunter2@bucket", "ftp://host/a"] {
        let error = Archive::url(url).unwrap_err();
        assert!(
            matches!(error, ArchiveError::InvalidSetting { .. })
                && !error.to_string().contains("hunter2")
        );
    }
    let archive =
        Archive::url(" S3://bucket/shop\n").unwrap().option("token", "hunter2").key("hunter2");
    assert_eq!(format!("{archive:?}"), "Archive(s3://bucket/shop)");
    let folder = tempfile::tempdir().unwrap();
    let missing = Archive::folder(folder.path().join("missing")).open().unwrap();
    assert!(matches!(missing.catalog(), Err(ArchiveError::Store { .. })));
}

#[cfg(feature = "age")]
#[test]
#[expect(deprecated, reason = "age-keygen makes such keys by default")]
fn backups_of_another_key_are_neither_read_nor_deleted() {
    use age::secrecy::ExposeSecret as _;
    let [old, new] =
        [(); 2].map(|()| age::x25519::Identity::generate().to_string().expose_secret().to_owned());
    let folder = tempfile::tempdir().unwrap();
    let with = |text: &str| Archive::new_folder(folder.path().into()).keep(1).key(text).open();
    add(&with(&old).unwrap(), backup(1, 1)).unwrap();
    let wrong = with(&new).unwrap();
    assert!(matches!(add(&wrong, backup(1, 2)), Err(ArchiveError::WrongKey { .. })));
    let first = wrong.backups().unwrap()[0];
    assert!(matches!(wrong.read(&first), Err(ArchiveError::WrongKey { .. })));
    assert!(
        fs::read(folder.path().join(first.to_string()))
            .unwrap()
            .starts_with(b"age-encryption.org/v1")
    );

    let both =
        with(&format!("\u{feff}# created\r\n {new} \r\n\r\n{}", old.to_lowercase())).unwrap();
    assert_eq!(io::read_to_string(both.read(&first).unwrap()).unwrap(), "secret");
    add(&both, backup(1, 3)).unwrap();
    assert!(matches!(&both.backups().unwrap()[..], [only] if wrong.read(only).is_ok()));
    assert!(with("").is_err() && with("# no key\n").is_err());
}
