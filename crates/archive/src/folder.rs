//! Objects as the files of a folder.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use tempfile::NamedTempFile;

use crate::store::{ArchiveStore, ObjectContent};

pub(crate) struct FolderStore {
    pub(crate) path: PathBuf,
    /// Whether a missing folder is created. It may be a volume that is not mounted.
    pub(crate) may_create: bool,
}

impl FolderStore {
    fn draft(&self) -> io::Result<NamedTempFile> {
        tempfile::Builder::new().prefix(DRAFT).tempfile_in(&self.path)
    }

    /// Removes what killed writers have left. A younger draft may be that of another replica.
    fn remove_drafts(&self) -> io::Result<()> {
        for name in self.list()?.iter().filter(|name| name.starts_with(DRAFT)) {
            let changed = fs::metadata(self.path.join(name)).and_then(|it| it.modified());
            if changed.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > DRAFT_AGE_MAX)) {
                self.delete(name)?;
            }
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }
}

impl ArchiveStore for FolderStore {
    fn list(&self) -> io::Result<Vec<String>> {
        if self.may_create {
            fs::create_dir_all(&self.path)?;
        }
        let entries = fs::read_dir(&self.path)?;
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(BufReader::new(File::open(self.path.join(name))?)))
    }

    fn create(&self, name: &str, content: &[u8]) -> io::Result<bool> {
        let mut draft = self.draft()?;
        draft.write_all(content)?;
        draft.as_file().sync_all()?;
        let is_new = match draft.persist_noclobber(self.path.join(name)) {
            Ok(_) => true,
            Err(refused) if refused.error.kind() == ErrorKind::AlreadyExists => false,
            Err(refused) => return Err(refused.error),
        };
        self.sync().map(|()| is_new)
    }

    fn write(&self, name: &str, content: &mut dyn ObjectContent) -> io::Result<()> {
        let _only_untidy = self.remove_drafts();
        let draft = self.draft()?;
        let mut writer = BufWriter::new(draft.as_file());
        content.fill(&mut writer)?;
        writer.into_inner()?.sync_all()?;
        content.check(&mut BufReader::new(draft.reopen()?))?;
        draft.persist(self.path.join(name))?;
        self.sync()
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.path.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}

const DRAFT: &str = ".quorate-draft-";
/// Longer than the check of a backup takes.
const DRAFT_AGE_MAX: Duration = Duration::from_mins(10);
