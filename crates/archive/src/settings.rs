//! Where an archive is, and what it keeps.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::error::ArchiveError;
use crate::folder::FolderStore;
use crate::keys::Keys;
use crate::open::OpenArchive;
use crate::retention::Retention;
use crate::store::ArchiveStore;

/// A folder, or a prefix in object storage, that keeps the data of one service while none of its
/// replicas runs. `Replicas::archive` takes it, and `Replica::start` checks its settings.
///
/// ```
/// # use quorate_archive::Archive;
/// let archive = Archive::folder("/mnt/shared/shop").keep(48);
/// ```
#[derive(Clone)]
#[must_use]
pub struct Archive {
    location: Location,
    options: Vec<(String, String)>,
    keys: Vec<String>,
    ends_encryption: bool,
    interval: Duration,
    retention: Retention,
    loss_max: Option<Duration>,
}

/// What the settings of an archive say about encryption.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encryption {
    /// Nothing. So the data may be written in the clear only if they have been so far.
    Unstated,
    /// They have a key.
    On,
    /// They end it.
    Ended,
}

#[derive(Clone)]
enum Location {
    Folder(Arc<FolderStore>),
    Bucket(String),
    Simulated(Arc<dyn ArchiveStore>),
}

impl Archive {
    /// Uses a folder that all replicas share. It must exist, because a missing one may be a volume
    /// that is not mounted.
    ///
    /// ```
    /// # use quorate_archive::Archive;
    /// let archive = Archive::folder("/mnt/shared/shop");
    /// ```
    pub fn folder(path: impl Into<PathBuf>) -> Self {
        Self::at(Location::Folder(Arc::new(FolderStore { path: path.into(), may_create: false })))
    }

    /// Uses `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`, with the feature
    /// `object-store`. The credentials are those of the platform, or of variables such as
    /// `AWS_ACCESS_KEY_ID`. `file:///path` and an absolute path name a [folder](Self::folder).
    ///
    /// ```
    /// # use quorate_archive::Archive;
    /// // One setting serves production and a test.
    /// let archive = Archive::url("s3://backups/shop")?;
    /// let archive = Archive::url("/mnt/shared/shop")?;
    /// # Ok::<(), quorate_archive::ArchiveError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`ArchiveError::InvalidSetting`] for any other text.
    pub fn url(url: impl AsRef<str>) -> Result<Self, ArchiveError> {
        let url = url.as_ref().trim();
        let (scheme, rest) = url.split_once("://").unwrap_or(("file", url));
        let is_plain = !rest.is_empty() && !rest.contains(['@', '?', '#']);
        match (&*scheme.to_ascii_lowercase(), rest.starts_with('/')) {
            ("file", true) => Ok(Self::folder(rest)),
            (scheme @ ("s3" | "gs" | "az"), false) if is_plain => {
                Ok(Self::at(Location::Bucket(format!("{scheme}://{rest}"))))
            }
            _ => Err(ArchiveError::invalid("URL", FORMS)),
        }
    }

    /// Sets an option of object storage, in preference to its variable of the environment. The
    /// names are those of the crate `object_store`: `endpoint`, `region`, `access_key_id`,
    /// `secret_access_key`, `allow_http`, `proxy_url`, `timeout`. One that cannot take effect is
    /// refused at the start.
    ///
    /// ```
    /// # use quorate_archive::Archive;
    /// // A server with the API of S3, in the own network.
    /// let archive = Archive::url("s3://backups/shop")?
    ///     .option("endpoint", "http://storage:9000")
    ///     .option("allow_http", "true");
    /// # Ok::<(), quorate_archive::ArchiveError>(())
    /// ```
    pub fn option(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.push((name.into(), value.into()));
        self
    }

    /// Encrypts the data, with the feature `age`. `key` is the text that `age-keygen` prints.
    /// Keys in further lines or calls only decrypt. Default: no encryption.
    ///
    /// ```
    /// # use quorate_archive::Archive;
    /// # let (new_key, former_key) = ("", "");
    /// // The first key encrypts. The second one still reads the older backups.
    /// let archive = Archive::folder("/mnt/shared/shop").key(new_key).key(former_key);
    /// ```
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.keys.push(key.into());
        self
    }

    /// Ends encryption: new objects are written in the clear, and all [keys](Self::key) only
    /// decrypt. Without this, a replica that lacks the key of an encrypted archive writes nothing.
    ///
    /// ```
    /// # use quorate_archive::Archive;
    /// # let former_key = "";
    /// let archive = Archive::folder("/mnt/shared/shop").key(former_key).unencrypted();
    /// ```
    pub fn unencrypted(mut self) -> Self {
        self.ends_encryption = true;
        self
    }

    /// Sets the time between two backups of a cluster that takes writes; 1 s to a year. Default:
    /// 15 min. Each backup has all data, and a restore replays the log since the last one. So a
    /// short time costs traffic, and a long one prolongs a restore.
    ///
    /// ```
    /// # use quorate_archive::Archive;
    /// use std::time::Duration;
    /// let archive = Archive::folder("/mnt/shared/shop").interval(Duration::from_hours(1));
    /// ```
    pub fn interval(mut self, interval: Duration) -> Self {
        self.interval = interval;
        self
    }

    /// Sets how many of the newest backups are kept; 1 to 10,000. Default: 24. Beside those, up to
    /// 32 older ones cover the last week.
    ///
    /// ```
    /// # use quorate_archive::Archive;
    /// // With the default interval, these are the backups of a day.
    /// let archive = Archive::folder("/mnt/shared/shop").keep(96);
    /// ```
    pub fn keep(mut self, count: usize) -> Self {
        self.retention.count = count;
        self
    }

    /// States the longest time whose writes may be lost with all replicas; whole seconds from 5 s
    /// to a day. New replicas then continue by themselves, once they have waited so long. In
    /// exchange, a cluster that has not reached its archive for that time refuses writes, renewals
    /// and linearizable reads.
    ///
    /// Default: none. No request then depends on the archive, and continuing needs an order.
    ///
    /// ```
    /// # use quorate_archive::Archive;
    /// use std::time::Duration;
    /// let archive = Archive::folder("/mnt/shared/shop").loss_max(Duration::from_secs(30));
    /// ```
    pub fn loss_max(mut self, time: Duration) -> Self {
        self.loss_max = Some(time);
        self
    }

    fn at(location: Location) -> Self {
        Self {
            location,
            options: Vec::new(),
            keys: Vec::new(),
            ends_encryption: false,
            interval: Duration::from_mins(15),
            retention: Retention { count: 24, thins_out: true },
            loss_max: None,
        }
    }
}

/// For the crates of this workspace; applications must not use these methods.
#[doc(hidden)]
impl Archive {
    /// Uses a folder for plain backups, which is created if it is missing. It keeps exactly the
    /// number of [`Self::keep`].
    pub fn new_folder(path: PathBuf) -> Self {
        let mut archive =
            Self::at(Location::Folder(Arc::new(FolderStore { path, may_create: true })));
        archive.retention.thins_out = false;
        archive
    }

    /// Replaces the store. Encryption is left out, because no seed repeats it.
    pub fn simulated(self, store: Arc<dyn ArchiveStore>) -> Self {
        Self { location: Location::Simulated(store), keys: Vec::new(), ..self }
    }

    /// Returns the interval and the count.
    pub fn schedule(&self) -> (Duration, usize) {
        (self.interval, self.retention.count)
    }

    /// Returns the time of [`Self::loss_max`].
    pub fn lease(&self) -> Option<Duration> {
        self.loss_max
    }

    /// Returns what it says about encryption.
    pub fn encryption(&self) -> Encryption {
        match (self.ends_encryption, self.keys.is_empty()) {
            (true, _) => Encryption::Ended,
            (false, false) => Encryption::On,
            (false, true) => Encryption::Unstated,
        }
    }

    /// Returns a number other than 0, by which replicas see whether they name the same archive.
    pub fn id(&self) -> u32 {
        crc32c::crc32c(self.to_string().trim_end_matches('/').as_bytes()).max(1)
    }

    /// Reads the keys and the options. It does not call the store.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::InvalidSetting`].
    pub fn open(&self) -> Result<OpenArchive, ArchiveError> {
        let store: Arc<dyn ArchiveStore> = match &self.location {
            Location::Folder(folder) => folder.clone(),
            Location::Simulated(store) => store.clone(),
            #[cfg(feature = "object-store")]
            Location::Bucket(url) => Arc::new(crate::bucket::BucketStore::new(url, &self.options)?),
            #[cfg(not(feature = "object-store"))]
            Location::Bucket(_) => {
                return Err(ArchiveError::invalid(
                    "URL",
                    "it needs Quorate's feature `object-store`",
                ));
            }
        };
        let keys = Keys::parse(&self.keys)?;
        Ok(OpenArchive {
            name: self.to_string(),
            store,
            encrypts: !keys.is_empty() && !self.ends_encryption,
            keys,
            retention: self.retention,
            is_suspect: false.into(),
            was_claimed: matches!(self.location, Location::Folder(_)).then(|| false.into()),
        })
    }
}

impl fmt::Display for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Location::Folder(folder) => folder.path.display().fmt(f),
            Location::Bucket(url) => f.write_str(url),
            Location::Simulated(_) => f.write_str("the simulated archive"),
        }
    }
}

/// Shows neither keys nor options.
impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Archive({self})")
    }
}

const FORMS: &str = "expected s3://BUCKET/PREFIX, gs://… or az://…, without credentials or a \
                     query, or an absolute path";
