//! Creation of a new cluster's data from a backup.

use std::io::Read;

use quorate_mvcc::{NewCluster, StagedSnapshot};
use quorate_supervisor::internal::Continuation;

use super::file::Head;
use super::reading::BackupReader;
use super::{BackupError, BackupInfo};
use crate::config::Config;
use crate::config::identity::Predecessor;
use crate::data::OpenData;
use crate::error::{ConfigError, OpenError};
use crate::tools::migration::import;
use crate::tools::migration::restoring::{DetectedStream, sniff};
use crate::tools::successor::{self, Succession};

/// Options of a restore. They must be equal for all members of the new cluster.
///
/// ```
/// use quorate::backup::{Restore, restore};
/// use quorate::{Config, MemoryData, Node};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let mut file = Vec::new();
/// node.backup(&mut file)?;
/// let data = MemoryData::new();
/// restore(&file[..], &Config::in_memory(&data), &Restore::default())?;
/// let restored = Node::open(Config::in_memory(&data))?;
/// assert!(restored.put("k", "v").wait()?.header.revision > 1 << 32);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Restore {
    /// The number of revisions that are skipped in addition to those of every restore. Default 0.
    pub bump_revision: u64,
}

/// All options of a restore. A [`Restore`] converts into it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RestoreOptions {
    pub(crate) bump_revision: u64,
    pub(crate) counts_elapsed_time: bool,
    pub(crate) keeps_revisions: bool,
}

impl Restore {
    /// Lets the time since the backup count for times to live, delays and sleeps, as after a
    /// restart. The keys that have expired meanwhile are deleted before the first read. By default
    /// they go on from the moment of the backup, so that a restore can bring them back.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, backup};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # let mut file = Vec::new();
    /// # node.backup(&mut file)?;
    /// let options = backup::Restore::default().counting_elapsed_time();
    /// backup::restore(&file[..], &Config::in_memory(&MemoryData::new()), &options)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn counting_elapsed_time(self) -> RestoreOptions {
        RestoreOptions::from(self).counting_elapsed_time()
    }

    /// Lets the revisions go on where the backup ends. That is right only if no write has followed
    /// the backup, as in a move. Otherwise revisions and fencing tokens repeat.
    pub fn keeping_revisions(self) -> RestoreOptions {
        RestoreOptions::from(self).keeping_revisions()
    }
}

impl RestoreOptions {
    /// Adds [`Restore::counting_elapsed_time`].
    #[must_use]
    pub fn counting_elapsed_time(self) -> Self {
        Self { counts_elapsed_time: true, ..self }
    }

    /// Adds [`Restore::keeping_revisions`].
    #[must_use]
    pub fn keeping_revisions(self) -> Self {
        Self { keeps_revisions: true, ..self }
    }

    pub(crate) fn succession(self) -> Succession {
        let how =
            if self.keeps_revisions { Continuation::default() } else { Continuation::after_loss() };
        Succession {
            bump_revision: self.bump_revision,
            ignores_downtime: !self.counts_elapsed_time,
            ..Succession::by_hand(how)
        }
    }
}

impl From<Restore> for RestoreOptions {
    fn from(Restore { bump_revision }: Restore) -> Self {
        Self { bump_revision, ..Self::default() }
    }
}

/// Creates the data of a member of a new cluster from a backup. Then open the member with the same
/// configuration.
///
/// The cluster has the members of [`Config::cluster`], or only this one. All members restore the
/// same file with the same cluster description. Their ids are derived from the description, the
/// backup and the options, and differ from those of every other cluster. A member with another
/// description or other options therefore ends up in another cluster. Further members can
/// [join](Config::join) later.
///
/// Keys, their history and leases are preserved; leases start again with their full time to live.
/// New revisions are above all that lost writes can have had, unless
/// [`Restore::keeping_revisions`]. A caller that names a lost one gets
/// [`Compacted`](crate::error::KvError::Compacted).
///
/// Times to live go on from the moment of the backup, unless [`Restore::counting_elapsed_time`].
/// Alarms and the old membership are dropped. Existing data are never overwritten. The backup is
/// verified while it is read, and takes effect only if all of it is correct. After a failure or a
/// crash, the data cannot be opened, and the restore can be repeated. It needs memory for one block
/// and the buffers of the stores, whatever the size of the backup. A snapshot of etcd is copied to
/// a temporary file first.
///
/// ```
/// # use quorate::{Config, MemoryData, Node, backup};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let mut file = Vec::new();
/// node.backup(&mut file)?;
/// let config = Config::in_memory(&MemoryData::new());
/// backup::restore(&file[..], &config, &backup::Restore::default())?;
/// let restored = Node::open(config)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// - The errors of [`verify`](super::verify).
/// - [`BackupError::Open`] if the configuration is invalid or the data cannot be created, with
///   [`OpenError::DataExists`] if there are data already.
/// - [`BackupError::Store`] or [`BackupError::Log`] if the state or the log cannot be written.
pub fn restore(
    reader: impl Read,
    config: &Config,
    options: &(impl Into<RestoreOptions> + Copy),
) -> Result<BackupInfo, BackupError> {
    let options: RestoreOptions = (*options).into();
    check(config)?;
    let file = match sniff(reader)? {
        DetectedStream::Other(reader) => BackupReader::begin(reader)?,
        DetectedStream::Etcd(mut file) => return import(&mut file, config, &options.into()),
    };
    let succession = options.succession();
    let difference = difference(file.head(), &succession);
    let identity = successor::identity(&config.name, config.described_cluster(), &difference);
    let identity = identity.expect("a valid cluster has this member");
    let cluster = succession.new_cluster(&identity, file.head().revision);
    let identity = identity.succeeding(Predecessor::Restored(file.head().cluster_id));
    let mut data = OpenData::begin_restore(config, identity)?;
    let staged = StagedSnapshot::begin_succession(&data.engine, cluster);
    let mut staged = staged.map_err(BackupError::Store)?;
    let info = file.read_into(&mut staged)?;
    let mut store = data.open_store()?;
    store.install(staged).map_err(BackupError::Store)?;
    drop(store);
    let start = NewCluster::start(info.applied);
    successor::begin_log(&mut *data.log, data.data_id, start).map_err(BackupError::Log)?;
    data.folder.seal(None)?;
    Ok(info)
}

pub(crate) fn check(config: &Config) -> Result<(), OpenError> {
    config.validate()?;
    #[cfg(feature = "discovery-no-provider")]
    if config.discovery.is_some() {
        return Err(OpenError::Config(ConfigError {
            field: "discovery",
            found: "set".to_owned(),
            expected: "none, because all members restore the same `cluster`".to_owned(),
        }));
    }
    match &config.join {
        None => Ok(()),
        Some(join) => Err(OpenError::Config(ConfigError {
            field: "join",
            found: format!("{:?}", join.via),
            expected: "none, because a backup becomes a new cluster, which others can join later"
                .to_owned(),
        })),
    }
}

/// Returns the text that distinguishes the new cluster from all others. It contains everything that
/// affects the state.
pub(crate) fn difference(head: &Head, succession: &Succession) -> String {
    let Head { cluster_id, revision, applied, made_at } = head;
    format!("restored from {cluster_id} at {revision}, {applied}, {made_at}, {succession}")
}
