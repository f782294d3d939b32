//! The things that commands read: folders and files of Quorate and of etcd.

use std::fs::{File, Permissions};
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use indicatif::ProgressBar;
use quorate::backup::BackupInfo;
use quorate::migration::{EtcdFile, Import, ImportOptions};
use quorate::repair::{Inspection, RepairError};
use quorate::{ByteSize, Config, OpenError};
use quorate_etcd_files::{START_SIZE, is_database};
use quorate_storage::StorageError;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use tempfile::TempDir;

use crate::failure::{Failure, STOP_IT};
use crate::progress::{self, ShownFile};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    MemberFolder,
    EtcdFolder,
    /// A snapshot or database of etcd.
    EtcdFile,
    /// Any other file, which should be a backup.
    Backup,
}

/// The folder for temporary copies.
pub(crate) struct Scratch(pub(crate) PathBuf);

/// A source that was copied, so that it can be read like a member.
pub(crate) struct OpenSource {
    pub(crate) content: Inspection,
    /// The header, if it is a backup in Quorate's format.
    pub(crate) backup: Option<BackupInfo>,
    /// The members that etcd has recorded, in JSON.
    pub(crate) etcd_members: Vec<Bytes>,
    /// It is removed after the content is closed.
    _folder: Option<TempDir>,
}

impl Kind {
    pub(crate) fn of(path: &Path) -> Result<Self, Failure> {
        if !path.is_dir() {
            let mut start = Vec::new();
            let read = progress::open(path)?.take(START_SIZE as u64).read_to_end(&mut start);
            read.map_err(|error| Failure::io("read", path, &error))?;
            return Ok(if is_database(&start) { Self::EtcdFile } else { Self::Backup });
        }
        let has = |name: &Path| name.try_exists().map_err(|it| Failure::io("read", path, &it));
        if has(&path.join("IDENTITY"))? {
            Ok(Self::MemberFolder)
        } else if has(&member_folder(path).join(DATABASE))? {
            Ok(Self::EtcdFolder)
        } else {
            let failure = Failure::new(format!("{} is no data folder", path.display()));
            Err(failure.advice("Give the folder that contains IDENTITY, or etcd's member/snap/db."))
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::MemberFolder => "data folder of Quorate",
            Self::EtcdFolder => "data folder of etcd",
            Self::EtcdFile => "snapshot in etcd's format",
            Self::Backup => "backup of Quorate",
        }
    }
}

impl Scratch {
    pub(crate) fn folder(&self) -> Result<TempDir, Failure> {
        // The copies contain secrets.
        let private = Permissions::from_mode(0o700);
        let folder =
            tempfile::Builder::new().prefix("quorate-").permissions(private).tempdir_in(&self.0);
        folder.map_err(|error| Failure::io("create a folder in", &self.0, &error))
    }

    /// Creates a file without a name, which cannot be left behind.
    pub(crate) fn file(&self) -> Result<File, Failure> {
        tempfile::tempfile_in(&self.0).map_err(|it| Failure::io("create a file in", &self.0, &it))
    }
}

impl OpenSource {
    /// Opens a source of any kind without changing it.
    pub(crate) fn new(path: &Path, kind: Kind, scratch: &Scratch) -> Result<Self, Failure> {
        if let Kind::EtcdFile | Kind::EtcdFolder = kind {
            return Self::of_etcd(&mut open_etcd(path, None)?.0, &ImportOptions::new(), scratch);
        }
        let (content, backup, folder) = if kind == Kind::Backup {
            let folder = scratch.folder()?;
            let file = ShownFile::new(progress::open(path)?, 1);
            let (content, info) = Inspection::of_backup(file, &frugal(folder.path()))?;
            (content, Some(info), Some(folder))
        } else {
            let _spinner = progress::spinner("opening a copy");
            let content = Inspection::of_member(&frugal(path)).map_err(|error| match error {
                RepairError::Open(OpenError::Storage(StorageError::Locked { .. })) => in_use(path),
                other => other.into(),
            });
            (content?, None, None)
        };
        Ok(Self { content, backup, etcd_members: Vec::new(), _folder: folder })
    }

    pub(crate) fn of_etcd(
        file: &mut EtcdFile<ShownFile>,
        options: &ImportOptions,
        scratch: &Scratch,
    ) -> Result<Self, Failure> {
        let folder = scratch.folder()?;
        let content = Inspection::of_import(Import::begin(file, &frugal(folder.path()), options)?)?;
        Ok(Self {
            content,
            backup: None,
            etcd_members: file.members().to_vec(),
            _folder: Some(folder),
        })
    }
}

/// Opens a snapshot, or the data folder of a stopped etcd. The bar counts two passes over it.
pub(crate) fn open_etcd(
    path: &Path,
    log: Option<&Path>,
) -> Result<(EtcdFile<ShownFile>, ProgressBar), Failure> {
    let folder = path.is_dir().then(|| member_folder(path));
    let database = folder.as_ref().map_or(path.to_owned(), |folder| folder.join(DATABASE));
    let file = progress::open(&database)?;
    // etcd locks its database while it runs. This lock keeps it from starting.
    if flock(&file, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK) {
        let failure = Failure::new(format!("an etcd is running on {}", database.display()));
        return Err(failure.advice("Stop it, or give its URL instead of its folder."));
    }
    let (file, bar) = read_etcd(file)?;
    match log.map(Path::to_owned).or(folder.map(|folder| folder.join("wal"))) {
        Some(log) => Ok((file.with_log(&log)?, bar)),
        None => Ok((file, bar)),
    }
}

pub(crate) fn read_etcd(file: File) -> Result<(EtcdFile<ShownFile>, ProgressBar), Failure> {
    let file = ShownFile::new(file, 2);
    let bar = file.bar();
    Ok((EtcdFile::open(file)?, bar))
}

/// Returns the text of an argument that is a URL instead of a path.
pub(crate) fn as_url(source: &Path) -> Option<&str> {
    source.to_str().filter(|text| text.starts_with("http://") || text.starts_with("https://"))
}

/// Returns a configuration with a small write buffer, so that data of any size need less than
/// 200 MiB. A smaller cache would not hold the filters and indexes of gigabytes.
pub(crate) fn frugal(data: &Path) -> Config {
    Config::new(data).write_buffer_size(ByteSize::mib(24))
}

/// Returns etcd's folder `member`, given that folder or the one around it.
pub(crate) fn member_folder(path: &Path) -> PathBuf {
    if path.join("member").is_dir() { path.join("member") } else { path.to_owned() }
}

fn in_use(path: &Path) -> Failure {
    Failure::new(format!("{} is in use by a member", path.display())).advice(STOP_IT)
}

const DATABASE: &str = "snap/db";
