//! The calls for the claims and the backups of an archive. All of them block.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use crate::catalog::{BackupName, Catalog, Claim, object_of};
use crate::error::ArchiveError;
use crate::keys::Keys;
use crate::retention::Retention;
use crate::store::{ArchiveStore, ObjectContent};

/// An archive with its store and its keys.
pub struct OpenArchive {
    pub(crate) name: String,
    pub(crate) store: Arc<dyn ArchiveStore>,
    pub(crate) keys: Keys,
    /// Whether it writes with its first key. Otherwise the keys only decrypt.
    pub(crate) encrypts: bool,
    pub(crate) retention: Retention,
    /// Whether two create-only puts of one name have succeeded, and no long test has passed since.
    pub(crate) is_suspect: AtomicBool,
    /// For a folder: whether a listing has shown a claim.
    pub(crate) was_claimed: Option<AtomicBool>,
}

impl OpenArchive {
    /// Returns its backups, from the oldest.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`].
    pub fn backups(&self) -> Result<Vec<BackupName>, ArchiveError> {
        Ok(sorted(&self.list()?, BackupName::parse))
    }

    /// Returns its backups, its last claim, and the last heads of the newest chains.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], [`ArchiveError::NewerFormat`], or [`ArchiveError::Damaged`] for
    /// that claim.
    pub fn catalog(&self) -> Result<Catalog, ArchiveError> {
        self.catalog_with(0)
    }

    /// Returns a catalog that also has the last head of one further generation.
    ///
    /// # Errors
    ///
    /// As [`Self::catalog`].
    pub fn catalog_with(&self, generation: u64) -> Result<Catalog, ArchiveError> {
        self.catalog_of(&self.list()?, generation)
    }

    pub(crate) fn catalog_of(
        &self,
        names: &[String],
        generation: u64,
    ) -> Result<Catalog, ArchiveError> {
        let claim = sorted(names, Claim::generation_in).pop().map(|last| self.read_claim(last));
        let mut catalog = Catalog {
            time: seconds_since_1970(),
            names: names.iter().filter(|name| name.ends_with(".service")).cloned().collect(),
            claim: claim.transpose()?,
            backups: sorted(names, BackupName::parse),
            ..Catalog::default()
        };
        self.read_last_heads(&mut catalog, names, generation)?;
        Ok(catalog)
    }

    /// Returns whether a cluster has the claim of a generation, and none has a later one.
    ///
    /// Old claims are deleted from the oldest. So if the next claim is missing and then this one
    /// exists, there has never been a later one.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], [`ArchiveError::Damaged`].
    pub fn has_last_claim(&self, cluster: u64, generation: u64) -> Result<bool, ArchiveError> {
        Ok(self.find_claim(generation + 1)?.is_none()
            && self.find_claim(generation)?.is_some_and(|claim| claim.cluster == cluster))
    }

    /// Writes a claim unless its generation has one. Only a later catalog shows which one counts.
    /// A repetition under another name of the service records that name. `token` is random.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], [`ArchiveError::IgnoresCondition`].
    pub fn claim(&self, claim: &Claim, token: u64) -> Result<(), ArchiveError> {
        let create = |name: &str, content: &[u8]| {
            self.store.create(name, content).map_err(|it| ArchiveError::store("create", name, it))
        };
        self.test_condition(token)?;
        if !create(&Claim::name_of(claim.generation), &claim.to_bytes())? {
            let first = self.read_claim(claim.generation)?;
            if first.cluster == claim.cluster && first.service != claim.service {
                create(&object_of(&claim.service), claim.service.as_bytes())?;
            }
        }
        Ok(())
    }

    /// Opens a backup. Its reader reports damage as [`ErrorKind::InvalidData`] or
    /// [`ErrorKind::UnexpectedEof`].
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], [`ArchiveError::WrongKey`], [`ArchiveError::Damaged`].
    pub fn read(&self, backup: &BackupName) -> Result<Box<dyn Read + '_>, ArchiveError> {
        let name = backup.to_string();
        let reader = self.store.read(&name).map_err(|it| ArchiveError::store("read", &name, it))?;
        if backup.is_encrypted { self.keys.decrypt(&name, reader) } else { Ok(reader) }
    }

    /// Writes and checks a backup, encrypted if there is a key. Returns its name.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`].
    pub fn write(
        &self,
        backup: BackupName,
        plain: &mut dyn ObjectContent,
    ) -> Result<BackupName, ArchiveError> {
        let backup = BackupName { is_encrypted: self.encrypts, ..backup };
        let name = backup.to_string();
        let written = if self.encrypts {
            self.store.write(&name, &mut EncryptedContent { keys: &self.keys, plain })
        } else {
            self.store.write(&name, plain)
        };
        written.map(|()| backup).map_err(|it| ArchiveError::store("write", &name, it))
    }

    pub(crate) fn list(&self) -> Result<Vec<String>, ArchiveError> {
        let failed = |error| ArchiveError::store("list", &self.name, error);
        let names = self.store.list().map_err(failed)?;
        // The point at which a volume was mounted looks like a new archive, on the pod's own disk.
        if let Some(was_claimed) = &self.was_claimed {
            let has_claim = names.iter().any(|name| Claim::generation_in(name).is_some());
            if was_claimed.fetch_or(has_claim, Ordering::Relaxed) && !has_claim {
                return Err(failed(io::Error::other(LOST_CLAIMS)));
            }
        }
        Ok(names)
    }

    fn find_claim(&self, generation: u64) -> Result<Option<Claim>, ArchiveError> {
        let read = self.read_claim(generation);
        let is_missing = match &read {
            Err(ArchiveError::Store { cause, .. }) => match cause.kind() {
                ErrorKind::NotFound => true,
                // S3 says this of a missing object if the caller may list only a prefix.
                ErrorKind::PermissionDenied => !self.list()?.contains(&Claim::name_of(generation)),
                _ => false,
            },
            _ => false,
        };
        if is_missing { Ok(None) } else { read.map(Some) }
    }

    fn read_claim(&self, generation: u64) -> Result<Claim, ArchiveError> {
        let name = Claim::name_of(generation);
        let mut bytes = Vec::new();
        let read =
            self.store.read(&name).and_then(|it| it.take(CLAIM_SIZE_MAX).read_to_end(&mut bytes));
        read.map_err(|error| ArchiveError::store("read", &name, error))?;
        let claim = Claim::from_bytes(&bytes).filter(|claim| claim.generation == generation);
        claim.ok_or_else(|| ArchiveError::damaged(&name, "its checksum or version is wrong"))
    }
}

struct EncryptedContent<'a> {
    keys: &'a Keys,
    plain: &'a mut dyn ObjectContent,
}

impl ObjectContent for EncryptedContent<'_> {
    fn fill(&mut self, writer: &mut dyn Write) -> io::Result<()> {
        self.keys.encrypt(&mut |writer| self.plain.fill(writer), writer)
    }

    fn check(&self, reader: &mut dyn Read) -> io::Result<()> {
        match self.keys.decrypt("the copy", reader) {
            Ok(mut reader) => self.plain.check(&mut reader),
            Err(error) if error.is_retryable() => Err(io::Error::other(error)),
            Err(error) => Err(io::Error::new(ErrorKind::InvalidData, error)),
        }
    }
}

pub(crate) fn sorted<T: Ord>(names: &[String], parse: fn(&str) -> Option<T>) -> Vec<T> {
    let mut parsed = Vec::from_iter(names.iter().filter_map(|name| parse(name)));
    parsed.sort();
    parsed
}

pub(crate) fn seconds_since_1970() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

const CLAIM_SIZE_MAX: u64 = 65_536;

const LOST_CLAIMS: &str = "the folder has lost its claims; mount its volume again, or replace the \
                           replicas one by one if it was emptied on purpose";
