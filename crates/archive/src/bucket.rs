//! Objects in S3, Google Cloud Storage or Azure.

mod client;
mod requests;
mod transfers;

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt as _, stream};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, PutMode};

use self::requests::{Requests, failure};
use self::transfers::{Download, Upload};
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, ObjectContent};

pub(crate) struct BucketStore {
    objects: Arc<dyn ObjectStore>,
    parts: Arc<dyn MultipartStore>,
    prefix: Path,
    requests: Requests,
}

impl BucketStore {
    /// Reads the settings. It sends nothing.
    pub(crate) fn new(url: &str, options: &[(String, String)]) -> Result<Self, ArchiveError> {
        let prefix = Path::from_url_path(url.splitn(4, '/').nth(3).unwrap_or_default());
        let prefix = prefix.map_err(|error| ArchiveError::invalid("URL", error))?;
        let (objects, parts) = client::connect(url, options)
            .map_err(|error| ArchiveError::invalid("options", failure(error)))?;
        Ok(Self { objects, parts, prefix, requests: Requests::default() })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.clone().join(name)
    }

    async fn put_new(&self, path: &Path, content: Bytes) -> object_store::Result<bool> {
        match self.objects.put_opts(path, content.into(), PutMode::Create.into()).await {
            Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
            other => other.map(|_| true),
        }
    }
}

impl ArchiveStore for BucketStore {
    fn list(&self) -> io::Result<Vec<String>> {
        let list = || self.objects.list_with_delimiter(Some(&self.prefix));
        let found = self.requests.send(LISTING_SIZE, list)?.objects;
        Ok(found.iter().filter_map(|it| it.location.filename()).map(str::to_owned).collect())
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(Download::begin(self, self.path(name))?))
    }

    /// A repetition may find the object of the first attempt. Callers read what has the name.
    fn create(&self, name: &str, content: &[u8]) -> io::Result<bool> {
        let path = self.path(name);
        let content = Bytes::copy_from_slice(content);
        self.requests.send(content.len(), || self.put_new(&path, content.clone()))
    }

    fn write(&self, name: &str, content: &mut dyn ObjectContent) -> io::Result<()> {
        let mut upload = Upload::new(self, self.path(name));
        if let Err(error) = content.fill(&mut upload).and_then(|()| upload.finish()) {
            upload.abort();
            return Err(error);
        }
        drop(upload);
        content.check(&mut self.read(name)?).inspect_err(|error| {
            if error.kind() == ErrorKind::InvalidData {
                let _a_restore_refuses_it = self.delete(name);
            }
        })
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        match self.requests.send(0, || self.objects.delete(&path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn read_all(&self, names: &[String], size_max: u64) -> Vec<io::Result<Vec<u8>>> {
        let read = |name: &String| {
            let path = self.path(name);
            async move {
                let get = || async {
                    let found = self.objects.get(&path).await?;
                    // The caller finds that no such object is intact.
                    if found.meta.size > size_max { Ok(Bytes::new()) } else { found.bytes().await }
                };
                self.requests.pace().repeat(READ_SIZE, get).await.map(Vec::from)
            }
        };
        match self.requests.runtime() {
            Ok(runtime) => runtime.block_on(async { join_all(names.iter().map(read)).await }),
            Err(error) => names.iter().map(|_| Err(io::Error::other(error.to_string()))).collect(),
        }
    }

    fn create_in_race(&self, name: &str, content: &[u8], count: usize) -> io::Result<usize> {
        let path = self.path(name);
        let content = Bytes::copy_from_slice(content);
        let race = || try_join_all((0..count).map(|_| self.put_new(&path, content.clone())));
        Ok(self.requests.send(0, race)?.into_iter().filter(|has_won| *has_won).count())
    }

    fn delete_all(&self, names: &[String]) -> io::Result<()> {
        for names in names.chunks(DELETED_AT_ONCE) {
            let paths = Vec::from_iter(names.iter().map(|name| self.path(name)));
            self.requests.send(LISTING_SIZE, || async {
                let paths = stream::iter(paths.clone()).map(Ok).boxed();
                let mut results = self.objects.delete_stream(paths);
                while let Some(result) = results.next().await {
                    match result {
                        Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                        Err(error) => return Err(error),
                    }
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}

/// About the bytes that list the objects of a busy archive.
const LISTING_SIZE: usize = 1 << 20;
/// The bytes of a full segment.
const READ_SIZE: usize = 2 << 20;
/// Azure takes no more in one request.
const DELETED_AT_ONCE: usize = 256;
